"""A gateway whose name server hangs, fails, or changes its answers."""

import os
import socket
import threading
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from discoverytest import DnsServer, with_hosts
from gateway import Gateway, prepare_gateway
from kvtest import Lab, eventually, free_ports
from leadertest import followers, leader_port, prepare_nodes, wait_voters
from securitytest import Authority

SERVFAIL, NXDOMAIN = 2, 3


class NameServer(DnsServer):
    """Answers from `hosts`, unless `fault` is "hangs" or "fails". `asked` counts the questions for IPv4."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        (directory / "resolv.conf").write_text(f"nameserver {self.address}\noptions timeout:30 attempts:5\n")
        self.hosts: dict[str, str] = {}
        self.asked: Counter[str] = Counter()
        self.found: set[str] = set()
        self.fault = ""
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.socket.bind((self.address, 53))
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self) -> None:
        with self.socket:
            while (received := self.socket.recvfrom(512))[0]:
                self.answer(*received)

    def answer(self, query: bytes, client: tuple[str, int]) -> None:
        host, is_ipv4 = query[13:13 + query[12]].decode(), query.endswith(b"\0\1\0\1")
        address, record = self.hosts.get(host), b""
        code = SERVFAIL if self.fault else 0 if address else NXDOMAIN
        if address and is_ipv4 and code == 0:
            record = b"\xc0\x0c\0\1\0\1\0\0\0\0\0\4" + socket.inet_aton(address)
        # Only the questions for IPv4 hang, so the look-up of a host in `found` always ends.
        if self.fault != "hangs" or not is_ipv4:
            header = query[:2] + bytes([0x81, 0x80 | code, 0, 1, 0, bool(record), 0, 0, 0, 0])
            self.socket.sendto(header + query[12:] + record, client)
        self.asked[host] += is_ipv4
        if record:
            self.found.add(host)


@pytest.fixture
def dns(tmp_path: Path) -> Iterator[NameServer]:
    if os.geteuid() != 0:
        pytest.skip("needs root, to give the gateway a name server of its own")
    (tmp_path / "dns").mkdir()
    server = NameServer(tmp_path / "dns")
    yield server
    server.socket.sendto(b"", (server.address, 53))


def open_gateway(kv: Lab, dns: NameServer, address: str, **options: object) -> Gateway:
    gateway = prepare_gateway(kv, [], gateway=address, prefix=dns.prefix, log_level="debug", **options)
    return gateway.start().wait_ready()


def test_it_looks_up_the_members_before_it_needs_them(kv: Lab, dns: NameServer) -> None:
    nodes = prepare_nodes(kv, prefix=with_hosts(kv.directory, "127.0.0.1 node1.test node2.test node3.test"))
    for node in nodes:
        node.options["advertise"] = f"{node.name}.test:{node.port}"
        node.start()
    leader, others = wait_voters(nodes, 60), followers(nodes)
    gateway = open_gateway(kv, dns, f"127.0.0.1:{leader_port(leader)}")
    # The gateway asks twice before it believes that a name does not exist.
    eventually(lambda: all(dns.asked[node.name] >= 2 for node in others), 30, "the first look-ups")
    dns.hosts = {node.name: "127.0.0.1" for node in nodes}
    eventually(lambda: all(node.name in dns.found for node in others), 30, "the next look-ups")
    with gateway.client(timeout_s=30) as conn:
        assert conn.value("INCR", "n") == 1
        dns.fault = "hangs"
        leader.kill()
        assert conn.value("INCR", "n") == 2


@pytest.mark.parametrize("fault", ["hangs", "fails"])
def test_it_dials_the_last_answer(kv: Lab, dns: NameServer, fault: str) -> None:
    node = kv.node(leader_port=free_ports(1)[0])
    dns.hosts = {"kv": "127.0.0.1"}
    gateway = open_gateway(kv, dns, f"kv.test:{leader_port(node)}")
    dns.fault, asked = fault, dns.asked["kv"]
    node.kill()
    refusal = f"kv.test:{leader_port(node)}: connection refused"
    eventually(lambda: gateway.log().count(refusal) >= 5, 20, "several dials")
    assert fault == "fails" or dns.asked["kv"] <= asked + 1
    node.start()
    assert gateway.wait_ready().cmd("SET", "fruit", "apple") == "OK"
    gateway.stop()


@pytest.mark.parametrize("has_tls", [True, False], ids=["TLS", "plain"])
def test_only_tls_keeps_the_last_answer_after_a_false_no_such_name(kv: Lab, dns: NameServer, has_tls: bool) -> None:
    """A failure reads as "no such name" if a module follows `dns`, such as RHEL's myhostname."""
    (order := dns.directory / "nsswitch.conf").write_text("hosts: dns files\n")
    dns.prefix += ["sh", "-c", 'mount --bind "$0" /etc/nsswitch.conf && exec "$@"', str(order)]
    authority = Authority(kv.directory, "ca")
    certificate, key = authority.sign("node", host="kv.test") if has_tls else (None, None)
    node = kv.node(leader_port=free_ports(1)[0], tls_cert=certificate, tls_key=key)
    dns.hosts = {"kv": "127.0.0.1"}
    trusted = authority.certificate if has_tls else None
    gateway = open_gateway(kv, dns, f"kv.test:{leader_port(node)}", gateway_ca=trusted)
    dns.fault = "fails"
    node.kill()
    failure = f"kv.test:{leader_port(node)}: " + ("connection refused" if has_tls else "the name does not resolve")
    eventually(lambda: gateway.log().count(failure) >= 5, 20, "several dials")
    node.start()
    if not has_tls:
        dns.fault = ""
    assert gateway.wait_ready().cmd("SET", "fruit", "apple") == "OK"


def test_a_new_answer_replaces_the_last_one(kv: Lab, dns: NameServer) -> None:
    [port] = free_ports(1)
    old = kv.node(leader_port=port)
    dns.hosts = {"kv": "127.0.0.1"}
    gateway = open_gateway(kv, dns, f"kv.test:{port}")
    dns.hosts = {}
    old.kill()
    gateway.wait_log("the name does not resolve")
    kv.node(host="127.0.0.2", leader_port=port).cmd("SET", "fruit", "pear")
    dns.hosts = {"kv": "127.0.0.2"}
    assert gateway.wait_ready().cmd("GET", "fruit") == "pear"
