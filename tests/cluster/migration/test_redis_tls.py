"""The settings tls-… of Redis, and its two ports."""

import ssl
import subprocess

import pytest

from kvtest import eventually, free_ports
from likeredis import like_redis
from securitytest import Authority, Client

FAR = "127.0.0.2"  # a client from this address counts as one of another machine
REFUSED = (OSError, EOFError)


class Site:
    def __init__(self, kv, directory):
        self.kv, self.authority = kv, Authority(directory, "ca")
        self.pair = self.authority.sign("node")
        self.plain, self.secure = free_ports(2)

    def start(self, *words, port=0):
        return like_redis(self.kv, "redis-server", "--save", "", "--port", port, "--tls-port", self.secure,
                          "--tls-cert-file", self.pair[0], "--tls-key-file", self.pair[1], *words)

    def ask(self, *words, certificate=None, version=None):
        """Returns the reply, and the cipher."""
        context = self.authority.trust(certificate)
        if version:
            context.minimum_version = context.maximum_version = version
        with Client("127.0.0.1", self.secure, tls=context, source=FAR) as client:
            return client.value(*words), client.sock.cipher()[0]


@pytest.fixture
def site(kv, tmp_path):
    return Site(kv, tmp_path)


def test_port_is_plain_beside_the_tls_port(site):
    site.start("--tls-auth-clients", "no", port=site.plain)
    with Client("127.0.0.1", site.plain, source=FAR) as client:
        client.value("SET", "k", "v")
    assert site.ask("GET", "k")[0] == b"v"
    with Client("127.0.0.1", site.secure, source=FAR) as client:
        assert b"needs TLS" in client.ask("GET", "k").raw


def test_the_port_of_the_peers_does_not_undo_port_0(site, kv, tmp_path):
    conf = tmp_path / "redis.conf"
    conf.write_text(f'save ""\nport 0\ntls-port {site.secure}\ntls-auth-clients no\n'
                    f"tls-cert-file {site.pair[0]}\ntls-key-file {site.pair[1]}\n")
    node = like_redis(kv, conf, "--peers", kv.node().address)
    with Client("127.0.0.1", node.port, source=FAR) as client:
        assert b"needs TLS" in client.ask("GET", "k").raw
    assert site.ask("SET", "k", "v")[0] == b"OK"


@pytest.mark.parametrize("protocol, other, setting, cipher", [
    ("TLSv1.3", "TLSv1_2", "--tls-ciphersuites", "TLS_CHACHA20_POLY1305_SHA256"),
    ("TLSv1.2", "TLSv1_3", "--tls-ciphers", "ECDHE-ECDSA-CHACHA20-POLY1305")])
def test_clients_get_only_the_chosen_protocol_and_cipher(site, protocol, other, setting, cipher):
    site.start("--tls-auth-clients", "no", "--tls-protocols", protocol, setting, cipher)
    assert site.ask("PING") == (b"PONG", cipher)
    with pytest.raises(REFUSED):
        site.ask("PING", version=ssl.TLSVersion[other])
    with pytest.raises(RuntimeError, match=setting[2:] + " names"):
        (wrong := site.kv.prepare(tls_cert=site.pair[0], tls_key=site.pair[1], **{setting[2:]: "nonsense"})).start()
    wrong.wait()


def test_an_optional_certificate_is_checked_and_a_key_may_have_a_passphrase(site, tmp_path):
    good, locked = site.pair, tmp_path / "locked.key"
    subprocess.run(["openssl", "pkey", "-in", good[1], "-aes128", "-passout", "pass:tiger", "-out", locked], check=True)
    site.pair = good[0], locked
    site.start("--tls-key-file-pass", "tiger", "--tls-auth-clients", "optional",
               "--tls-ca-cert-file", site.authority.certificate)
    assert site.ask("PING")[0] == site.ask("PING", certificate=good)[0] == b"PONG"
    with pytest.raises(REFUSED):
        site.ask("PING", certificate=Authority(tmp_path, "other").sign("client"))


def test_without_a_password_only_a_certificate_lets_anybody_in(site, kv, tmp_path):
    (trusted := tmp_path / "trusted").mkdir()
    (trusted / "ca.crt").write_bytes(site.authority.certificate.read_bytes())
    subprocess.run(["openssl", "rehash", trusted], check=True)
    node = site.start("--protected-mode", "no", "--tls-ca-cert-dir", trusted)
    assert site.ask("SET", "k", "v", certificate=site.pair)[0] == b"OK"
    with pytest.raises(REFUSED):
        site.ask("GET", "k")
    with Client("127.0.0.1", site.secure) as client:
        assert b"certificate" in client.ask("GET", "k").raw
    assert kv.run("--healthcheck", "--port", site.secure).returncode == 0
    kv.prepare(peers=node.address).start()
    eventually(lambda: "refused a link" in node.log(), 10, "the node refuses the peer")
    assert b"peers_linked:0" in site.ask("INFO", certificate=site.pair)[0]
