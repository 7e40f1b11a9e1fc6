"""Nodes whose peers' names stop resolving. Peers with a password use TLS."""

import os
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from discoverytest import Dns
from kvtest import SANITIZED, Node, eventually, free_ports, known_keys, pause
from securitytest import SafeLab

OLD, NEW = "127.0.0.2", "127.0.0.3"
FAULTS: dict[str, Callable[[Dns], object]] = {
    "dies": Dns.kill, "hangs": lambda dns: pause(dns.process), "forgets": lambda dns: dns.answer({})}


@pytest.fixture
def kv(tmp_path: Path) -> Iterator[SafeLab]:
    with SafeLab(tmp_path) as lab:
        yield lab


@pytest.fixture
def dns(tmp_path: Path) -> Iterator[Dns]:
    if os.geteuid() != 0 or not shutil.which("dnsmasq"):
        pytest.skip("needs root and dnsmasq (package dnsmasq-base)")
    with Dns(tmp_path) as server:
        (tmp_path / "resolv.conf").write_text(f"nameserver {server.address}\noptions timeout:30 attempts:5\n")
        # A module after `dns`, like RHEL's myhostname, turns a dead name server into "no such name".
        (order := tmp_path / "nsswitch.conf").write_text("hosts: dns files\n")
        server.prefix += ["sh", "-c", 'mount --bind "$0" /etc/nsswitch.conf && exec "$@"', str(order)]
        if not SANITIZED:  # the harness shares derived keys only between nodes without a prefix
            server.prefix += ["env", *map("=".join, known_keys().items())]
        yield server


def wait_linked(node: Node, name: str) -> None:
    """Only a link that this node has dialled is "live"."""
    eventually(lambda: node.peer(name=name, state="live"), 10, f"{node.name} is linked to {name}")


def start_pair(kv: SafeLab, dns: Dns, **options: object) -> tuple[Node, Node]:
    """The first node knows the second only as peer.test."""
    [port] = free_ports(1)
    dns.answer({"peer.test": [OLD]})
    peer = kv.node("peer", host=OLD, port=port, advertise=f"peer.test:{port}", prefix=dns.prefix, **options)
    node = kv.node("node", peers=f"peer.test:{port}", prefix=dns.prefix, **options)
    wait_linked(node, "peer")
    return node, peer


@pytest.mark.parametrize("fault", FAULTS)
def test_a_node_dials_the_last_answer(kv: SafeLab, dns: Dns, fault: str) -> None:
    node, peer = start_pair(kv, dns)
    FAULTS[fault](dns)
    peer.kill()
    node.wait_log("cannot reach peer peer.test.*the name does not resolve")
    peer.start()
    wait_linked(node, "peer")
    node.stop()


def test_without_tls_a_missing_name_deletes_the_last_answer(kv: SafeLab, dns: Dns) -> None:
    node, peer = start_pair(kv, dns, passwords=("none",))
    dns.answer({})
    node.pause()  # so that the peer listens at each dial
    peer.kill()
    peer.start()
    node.resume()
    node.wait_log("cannot reach peer peer.test.*the name does not resolve")


def move(node: Node, host: str) -> None:
    node.host = node.options["bind"] = host
    node.start()


@pytest.mark.parametrize("is_member", [True, False], ids=["a member", "another cluster"])
def test_a_peer_returns_elsewhere_after_another_node_got_its_address(kv: SafeLab, dns: Dns, is_member: bool) -> None:
    """Like two pods that Kubernetes replaces."""
    node, peer = start_pair(kv, dns)
    options = {"peers": node.address} if is_member else {"passwords": ("that-of-another-cluster",)}
    heir = kv.prepare("heir", host=NEW, port=peer.port, advertise=f"heir.test:{peer.port}", prefix=dns.prefix,
                      **options)
    if is_member:
        heir.start()
        eventually(lambda: node.peer(name="heir"), 10, "the heir is a member")
        heir.kill()
    dns.answer({})
    peer.kill()
    move(heir, OLD)
    node.wait_log("it has the former address of peer" if is_member else "cannot link to")
    eventually(lambda: "does not resolve" in node.peer(name="peer")["reason"], 10, "it leaves the heir alone")
    move(peer, NEW)
    dns.answer({"peer.test": [NEW]})
    wait_linked(node, "peer")


def test_a_shared_name_that_goes_leaves_only_the_addresses_of_members(kv: SafeLab, dns: Dns) -> None:
    [port] = free_ports(1)
    peer = kv.node("peer", host=OLD, port=port, advertise=f"unknown.test:{port}", prefix=dns.prefix)
    dns.answer({"kv.test": [OLD, NEW]})
    node = kv.node("node", peers=f"kv.test:{port}", prefix=dns.prefix)
    wait_linked(node, "peer")
    assert any(row["address"] == f"{NEW}:{port}" for row in node.peers())
    dns.kill()
    peer.kill()
    eventually(lambda: all(row["address"] != f"{NEW}:{port}" for row in node.peers()), 20, "the unmet address goes")
    peer.start()
    wait_linked(node, "peer")
