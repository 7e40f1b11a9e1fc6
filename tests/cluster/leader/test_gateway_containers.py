"""--gateway-containers, with network namespaces for the containers and for another machine."""

import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

import netns
from gateway import Gateway, prepare_gateway
from kvtest import eventually, free_ports
from resp import Resp
from securitytest import PASSWORD, Authority, SafeLab

DOCKER0 = "172.17.0.1"


@pytest.fixture
def net() -> Iterator[netns.Network]:
    if reason := netns.why_not():
        pytest.skip(reason)
    network = netns.Network(["host", "other", "plain", "compose", "swarm"])
    yield network
    network.close()


@pytest.fixture
def kv(tmp_path: Path) -> Iterator[SafeLab]:
    with SafeLab(tmp_path) as lab:
        yield lab


def ip(host: netns.Host, *lines: str) -> None:
    subprocess.run(["ip", "-n", host.name, "-batch", "-"], input="\n".join(lines) + "\n", text=True, check=True)


def attach(net: netns.Network, name: str, bridge: str = "docker0", subnet: str = "172.17.0") -> netns.Host:
    """Creates a bridge with one container, as Docker does."""
    ip(net["host"], f"link add {bridge} up type bridge", f"addr add {subnet}.1/24 dev {bridge}",
       f"link add veth-{name} up master {bridge} type veth peer name eth1 netns {net[name].name}")
    ip(net[name], f"addr add {subnet}.2/24 dev eth1", "link set eth1 up", f"route add default via {subnet}.1")
    return net[name]


def prepare(kv: SafeLab, net: netns.Network, is_open: bool = False, **options: object) -> Gateway:
    acl, secret = kv.directory / "kv.acl", kv.directory / "gateway.secret"
    acl.write_text("user gateway on >the-password-of-the-gateway +gateway\n")
    secret.write_text("the-password-of-the-gateway")
    local = {"net": net["host"], "host": "127.0.0.1", "bind": "127.0.0.1"}
    node = kv.node(**local, leader_port=6380, acl_file=acl, **({"passwords": ()} if is_open else {}))
    return prepare_gateway(kv, [node], **local, port=6379, gateway_user="gateway", gateway_password_file=secret,
                           **{"gateway_containers": "yes", **options})


def writes(client: netns.Host, address: str = DOCKER0) -> bool:
    with client.entered(), Resp(address, 6379) as conn:
        assert conn.ask("SET", "a", "1").raw.startswith(b"-NOAUTH")
        conn.value("AUTH", PASSWORD)
        return conn.value("SET", "a", "1") == b"OK"


def test_containers_need_a_login_but_no_tls(net: netns.Network, kv: SafeLab) -> None:
    plain = attach(net, "plain")
    certificate, key = Authority(kv.directory, "ca").sign("gateway")
    prepare(kv, net, tls_cert=certificate, tls_key=key).start().wait_ready()
    assert writes(plain)
    assert writes(attach(net, "compose", "br-0123456789ab", "172.18.0"))
    assert writes(attach(net, "swarm", "docker_gwbridge", "172.19.0"))
    assert writes(net["host"], "127.0.0.1") and writes(net["host"])


def test_nothing_opens_without_the_option(net: netns.Network, kv: SafeLab) -> None:
    plain = attach(net, "plain")
    prepare(kv, net, gateway_containers=None).start().wait_ready()
    with pytest.raises(ConnectionRefusedError):
        writes(plain)


@pytest.mark.parametrize("uplink", ["eth0", "br0", "br-ex"])
def test_another_machine_stays_out_despite_a_route(net: netns.Network, kv: SafeLab, uplink: str) -> None:
    host, other, plain = net["host"], net["other"], attach(net, "plain")
    if uplink != "eth0":
        ip(host, f"link add {uplink} up type bridge", "addr flush dev eth0", f"link set eth0 master {uplink}",
           f"addr add {host.address}/24 dev {uplink}")
    like_a_container = "172.17.0.99"
    ip(other, f"route add {DOCKER0} via {host.address}", f"addr add {like_a_container} dev eth0")
    ip(host, f"route add {like_a_container} via {other.address}")
    gateway = prepare(kv, net, login_timeout="600s").start().wait_ready()
    for source in other.address, like_a_container:
        with other.entered(), socket.create_connection((DOCKER0, 6379), 20, (source, 0)) as conn:
            assert conn.recv(1) == b""
    gateway.wait_log(f"arrived on {uplink};")
    with pytest.raises(ConnectionRefusedError):
        writes(other, host.address)
    assert writes(plain)


def test_the_bridge_may_come_late_and_be_created_anew(net: netns.Network, kv: SafeLab) -> None:
    prepare(kv, net).start().wait_ready()
    for subnet in "172.17.0", "172.17.0", "172.30.0":
        assert writes(net["host"], "127.0.0.1")
        attach(net, "plain", subnet=subnet)
        eventually(lambda address=f"{subnet}.1": writes(net["plain"], address), 20, "the container connects")
        ip(net["host"], "link del veth-plain", "link del docker0")


def test_a_taken_port_opens_once_it_is_free(net: netns.Network, kv: SafeLab) -> None:
    plain, gateway = attach(net, "plain"), prepare(kv, net)
    with net["host"].entered(), socket.create_server((DOCKER0, 6379)):
        gateway.start().wait_ready().wait_log("containers cannot connect.*already in use")
    eventually(lambda: writes(plain), 20, "the container connects")


def test_nodes_without_a_password_are_never_served(net: netns.Network, kv: SafeLab) -> None:
    gateway = prepare(kv, net, is_open=True, password_file="none").start()
    gateway.wait_log("its clients need no password")
    assert gateway.status("/readyz") == 503


@pytest.mark.parametrize("words, text", [
    ("", "without --gateway-password-file"),
    ("--gateway-password-file p --bind 0.0.0.0", "expected --bind 127.0.0.1"),
    ("--gateway-password-file p --gateway-ca a --gateway-cert c --gateway-key k", "without a certificate"),
    ("--gateway-password-file p --tls-ca a --tls-cert c --tls-key k", "without a certificate")])
def test_it_undoes_no_other_protection(kv: SafeLab, words: str, text: str) -> None:
    done = kv.run("--gateway", f"127.0.0.1:{free_ports(1)[0]}", "--gateway-containers", "yes", *words.split())
    assert done.returncode == 2 and text in done.stderr, done.stderr
