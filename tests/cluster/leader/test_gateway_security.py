"""A gateway's login and TLS, and that it undoes no protection of the nodes."""

import hashlib
import re
import signal
import ssl

import pytest

from gateway import prepare_gateway, start_gateway
from kvtest import REPOSITORY, eventually, free_ports
from leadertest import leader_port, start_cluster, wait_leader
from securitytest import PASSWORD, Authority, Client, SafeLab, replace_text

OWN_PASSWORD = "the-password-of-the-gateway"
OTHER_MACHINE = "127.0.0.2"  # as the source of a connection to 127.0.0.1


@pytest.fixture
def kv(tmp_path):
    with SafeLab(tmp_path) as lab:
        yield lab


@pytest.fixture
def login(kv):
    """The options of the nodes and those of the gateway, for the user that the guide shows."""
    rules = re.search(r'"(user gateway on) #\$\(.*\) (.*)"', (REPOSITORY / "docs/guide/gateway.md").read_text())
    acl, secret = kv.directory / "kv.acl", kv.directory / "gateway.secret"
    acl.write_text(f"{rules[1]} >{OWN_PASSWORD} {rules[2]}\nuser app on >tiger ~app:* +@all\n")
    secret.write_text(OWN_PASSWORD + "\n")
    return {"acl_file": acl}, {"gateway_user": "gateway", "gateway_password_file": secret}


@pytest.fixture
def authority(kv):
    return Authority(kv.directory, "ca")


def lone(kv, **options):
    return kv.node(leader_port=free_ports(1)[0], **options)


def files(prefix, pair):
    return {f"{prefix}_cert": pair[0], f"{prefix}_key": pair[1]}


def test_clients_keep_their_own_logins_over_tls(kv, login, authority):
    cluster = start_cluster(kv, **login[0], **files("tls", authority.sign("node")), tls_ca=authority.certificate)
    gateway = start_gateway(kv, cluster, **login[1], gateway_ca=authority.certificate,
                            **files("gateway", authority.sign("gateway")), log_level="debug")
    with gateway.client() as stranger, Client(gateway.host, gateway.port, login=("app", "tiger")) as app:
        assert app.value("INCR", "app:n") == 1
        assert stranger.ask("GET", "app:n").raw.startswith(b"-NOAUTH")
        wait_leader(cluster).kill()
        assert app.value("INCR", "app:n") == 2
        assert app.ask("GET", "other").raw.startswith(b"-NOPERM")
        assert stranger.ask("GET", "app:n").raw.startswith(b"-NOAUTH")
    assert OWN_PASSWORD not in gateway.log() and "tiger" not in gateway.log()


def test_it_reads_a_changed_password_file(kv, login):
    secret = login[1]["gateway_password_file"]
    secret.write_text("a-wrong-password\n")
    gateway = prepare_gateway(kv, [lone(kv, **login[0])], **login[1]).start()
    gateway.wait_log("wrong user name or password")
    replace_text(secret, OWN_PASSWORD)
    gateway.send_signal(signal.SIGHUP)
    gateway.wait_ready()
    replace_text(secret, "")
    gateway.send_signal(signal.SIGHUP)
    gateway.wait_log("cannot be used.*it is empty")
    assert gateway.metrics()["simplekv_gateway_credentials_valid"] == 0
    assert "a-wrong-password" not in gateway.log()


def test_its_user_in_a_users_file_needs_the_class_admin(kv, login):
    users, digest = kv.directory / "users", hashlib.sha256(OWN_PASSWORD.encode()).hexdigest()
    users.write_text(f"gateway admin {digest}\nwriter write {digest}\n")
    node = lone(kv, users_file=users)
    start_gateway(kv, [node], **login[1])
    prepare_gateway(kv, [node], "other", **{**login[1], "gateway_user": "writer"}).start().wait_log("class admin")


def test_without_a_login_it_says_what_is_missing(kv):
    prepare_gateway(kv, [lone(kv)]).start().wait_log("needs a login")


@pytest.mark.parametrize("fault, text", [("authority", "certificate is not valid"), ("name", "hostname mismatch"),
                                         ("no certificate", "certificate required|reset by peer|broken pipe")])
def test_a_failed_handshake_is_explained(kv, authority, fault, text):
    node = lone(kv, **files("tls", authority.sign("node", host="other" if fault == "name" else "localhost")),
                tls_ca=authority.certificate)
    trusted = Authority(kv.directory, "other") if fault == "authority" else authority
    own = {} if fault == "no certificate" else files("gateway", authority.sign("gateway"))
    gateway = prepare_gateway(kv, [], gateway=f"localhost:{leader_port(node)}", gateway_ca=trusted.certificate, **own)
    gateway.start().wait_log(text)
    assert gateway.status("/readyz") == 503


@pytest.mark.parametrize("fault, text", [(None, "the leader is at 127.0.0.3"), ("name", "IP address mismatch"),
                                         ("authority", "unable to get local issuer"), ("date", "has expired"),
                                         ("given", "IP address mismatch")])
def test_a_learned_address_may_prove_a_given_name(kv, login, authority, fault, text):
    """No certificate names the leader's address, as with a pod."""
    signer = Authority(kv.directory, "other") if fault == "authority" else authority
    pair = signer.sign("leader", host="other" if fault == "name" else "localhost", days=-1 if fault == "date" else 30)
    [port] = free_ports(1)
    leader = lone(kv, name="leader", host="127.0.0.3", port=port, advertise=f"127.0.0.3:{port}",
                  leader_priority=1, **login[0], **files("tls", pair))
    known = lone(kv, name="known", peers=leader.address, **login[0], **files("tls", authority.sign("known")))
    eventually(lambda: known.info()["leader"] == "leader", 30, "the preferred node leads")
    given = f"localhost:{leader_port(known)}" + (f",127.0.0.3:{leader_port(leader)}" if fault == "given" else "")
    gateway = prepare_gateway(kv, [], gateway=given, gateway_ca=authority.certificate, **login[1]).start()
    gateway.wait_log(text)
    direct = rf"the leader is at 127\.0\.0\.3:{leader_port(leader)}(?!, relayed)"
    gateway.wait_log(direct if fault is None else "relayed by ")
    assert fault is None or not re.search(direct, gateway.log())


def test_clients_on_other_machines_need_tls_and_a_certificate(kv, login, authority):
    gateway = start_gateway(kv, [lone(kv, **login[0])], **login[1], **files("tls", authority.sign("gateway")),
                            tls_ca=authority.certificate)

    def client(**options):
        return Client(gateway.host, gateway.port, source=OTHER_MACHINE, **options)
    with client(tls=authority.trust(authority.sign("app")), login=(PASSWORD,)) as conn:
        assert conn.value("SET", "large", b"v" * 300_000) == b"OK"
        assert conn.value("GET", "large") == b"v" * 300_000
    with client() as conn:
        assert b"needs TLS" in conn.ask("PING").raw
    with pytest.raises(OSError):
        client(tls=authority.trust(), login=(PASSWORD,))


def test_a_tls_client_gets_an_alert_without_a_certificate(kv, login, authority):
    gateway = start_gateway(kv, [lone(kv, **login[0])], **login[1])
    with pytest.raises(ssl.SSLError):
        Client(gateway.host, gateway.port, tls=authority.trust())
    gateway.wait_log("has no certificate")


def test_it_does_not_open_what_the_nodes_protect(kv, login, authority):
    def refusal(**options):
        gateway = prepare_gateway(kv, [], gateway=f"127.0.0.1:{free_ports(1)[0]}", bind="0.0.0.0", **options)
        done = kv.run(*gateway.arguments())
        assert done.returncode == 1, done.stderr
        return done.stderr
    tls = {**login[1], "gateway_ca": authority.certificate}
    pair = authority.sign("gateway")
    assert "without a password" in refusal()
    assert "without a password" in refusal(gateway_password_file="/dev/null")
    assert "without TLS" in refusal(**tls)
    assert "with the gateway's certificate" in refusal(**tls, **files("gateway", pair), **files("tls", pair))
    assert "No such file" in refusal(gateway_password_file=kv.directory / "missing")


def test_its_own_login_does_not_open_nodes_that_need_none(kv, login):
    node = lone(kv, passwords=(), **login[0])
    gateway = prepare_gateway(kv, [node], bind="0.0.0.0", **login[1]).start()
    gateway.wait_log("its clients need no password")
    assert gateway.status("/readyz") == 503
    gateway.stop().options["password_file"] = "none"
    gateway.start()
    eventually(lambda: gateway.cmd("PING") == "+PONG", 10, "it serves on purpose")


@pytest.mark.parametrize("first", [b"", b"\t"])  # a tab may begin the request for the line protocol
def test_a_reachable_gateway_closes_a_client_that_never_logs_in(kv, login, first):
    gateway = start_gateway(kv, [lone(kv, **login[0])], bind="0.0.0.0", login_timeout="200ms", **login[1])
    with gateway.connect() as conn:
        conn.send(first)
        assert conn.rest() == b""


def test_it_does_not_pass_other_machines_off_as_local_clients(kv, login, authority):
    node = lone(kv, **login[0], **files("tls", authority.sign("node")))
    gateway = prepare_gateway(kv, [node], bind="0.0.0.0", **login[1]).start()
    gateway.wait_log("would let them in without")
    assert gateway.status("/readyz") == 503
    start_gateway(kv, [node], "private", **login[1])
