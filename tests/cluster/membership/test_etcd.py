"""Nodes and the ways in which an etcd can be protected."""

import os
import shutil
import socket
import subprocess
from pathlib import Path

import pytest

from discoverytest import PASSWORD, USER, Etcd
from kvtest import Lab, eventually
from securitytest import Authority

pytestmark = pytest.mark.skipif(not shutil.which("etcd"), reason="needs etcd (packages etcd-server and etcd-client)")


@pytest.fixture
def authority(tmp_path):
    return Authority(tmp_path, "authority")


def registered(etcd, node):
    return f"/kv/one/{node.address}\n{node.name}\n" == etcd.ctl("get", f"/kv/one/{node.address}")


def fails(kv, etcd, reason, **options):
    """The node starts all the same, but cannot look up its peers."""
    node = kv.prepare(join_timeout="1s", **{**etcd.options("one"), **options}).start()
    node.wait_log(f"cannot look up peers.*{reason}")
    node.stop()


def test_a_node_logs_in_once_etcd_needs_it(kv, authority, tmp_path):
    with Etcd(tmp_path, authority, protected=False) as etcd:
        etcd.login.write_text(f"\ufeff{USER}:{PASSWORD}\r\n")  # as editors of Windows save it
        node = kv.node(**etcd.options("one"))
        assert registered(etcd, node)
        etcd.protect()
        etcd.ctl("del", f"/kv/one/{node.address}")
        eventually(lambda: registered(etcd, node), 20, "the node logs in and registers again")


def test_a_node_registers_soon_after_an_outage(kv, authority, tmp_path):
    """If it tried again later, etcd might list no nodes."""
    with Etcd(tmp_path, authority, protected=False) as etcd:
        node = kv.node(**etcd.options("one"))
        etcd.kill()
        with socket.create_server(("127.0.0.1", etcd.port)) as instead:
            instead.settimeout(20)
            for _ in range(7):  # the pause doubles from 0.25 s, so the next one would be 16 s
                instead.accept()[0].close()
        etcd.start()
        etcd.ctl("del", f"/kv/one/{node.address}")
        eventually(lambda: registered(etcd, node), 13, "the node tries again within 10 s")


def test_new_nodes_do_not_replace_the_data_of_nodes_that_etcd_has_forgotten(kv, authority, tmp_path):
    """They ask before the old ones have registered again."""
    with Etcd(tmp_path, authority, protected=False) as etcd:
        old = kv.node("old", **etcd.options("one"))
        old.cmd("SET", "counter", "1000")
        etcd.kill()
        shutil.rmtree(tmp_path / "etcd.data")
        etcd.start()
        new = [kv.prepare(name, **etcd.options("one")).start() for name in ("new1", "new2")]
        for node in new:
            assert node.wait_ready().cmd("INCR", "counter") > "1000"


def test_an_etcd_without_json_is_reported_with_what_to_set(kv, authority, tmp_path):
    with Etcd(tmp_path, authority, "--enable-grpc-gateway=false", protected=False) as etcd:
        fails(kv, etcd, "etcd 3.4 needs enable-grpc-gateway: true")


def test_a_missing_login_and_a_wrong_authority_are_reported_with_what_to_set(
        kv: Lab, authority: Authority, tmp_path: Path) -> None:
    with Etcd(tmp_path, authority) as etcd:
        fails(kv, etcd, "Set --discover-login", discover_login=None)
        fails(kv, etcd, "Check that --discover-ca", discover_ca=Authority(tmp_path, "other").certificate)


def test_a_node_has_a_certificate_for_etcd(kv, authority, tmp_path):
    flags = "--client-cert-auth", "--trusted-ca-file", authority.certificate
    certificate, key = authority.sign("node")
    with Etcd(tmp_path, authority, *flags, protected=False) as etcd:
        fails(kv, etcd, "certificate")
        fails(kv, etcd, "client certificate", discover_cert=tmp_path / "none", discover_key=key)
        node = kv.node(**etcd.options("one"), discover_cert=certificate, discover_key=key)
        assert registered(etcd, node)
        etcd.protect()
        node.wait_log("cannot look up peers.*CommonName")


def test_an_encrypted_key_for_etcd_is_an_error_and_no_question(kv, authority, tmp_path):
    certificate, key = authority.sign("node")
    encrypted = tmp_path / "encrypted.key"
    subprocess.run(["openssl", "ec", "-in", key, "-aes256", "-passout", "pass:secret", "-out", encrypted],
                   check=True, capture_output=True, timeout=30)
    with Etcd(tmp_path, authority, protected=False) as etcd:
        fails(kv, etcd, "private key", discover_cert=certificate, discover_key=encrypted)


def test_the_authority_of_etcd_replaces_those_of_the_system(kv, authority, tmp_path):
    if os.geteuid() != 0:
        pytest.skip("needs root")
    system = tmp_path / "system"
    system.mkdir()
    shutil.copy(authority.certificate, system / "authority.pem")
    shutil.copy(authority.certificate, system / "ca-certificates.crt")
    subprocess.run(["openssl", "rehash", system], check=True, timeout=30)
    prefix = ["unshare", "-m", "sh", "-c", f'mount --bind {system} /etc/ssl/certs && exec "$@"', "sh"]
    other = Authority(tmp_path, "other").certificate
    with Etcd(tmp_path, authority, protected=False) as etcd:
        node = kv.node(prefix=prefix, **{**etcd.options("one"), "discover_ca": None})
        assert registered(etcd, node)
        fails(kv, etcd, "certificate", prefix=prefix, discover_ca=other)


def test_only_a_node_that_looks_into_etcd_needs_libcurl(kv, tmp_path):
    (tmp_path / "libcurl.so.4").write_text("no library")
    without = {"LD_LIBRARY_PATH": str(tmp_path)}
    assert kv.node(env=without).cmd("PING") == "+PONG"
    done = kv.run("--port", 0, "--discover", "etcd://127.0.0.1:1/nodes", env=without)
    assert done.returncode == 1 and "--discover needs libcurl" in done.stderr
