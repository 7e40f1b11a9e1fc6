"""What docs/internals/wire.md forbids a peer, and what it says a node does about it."""

import socket
import struct

import pytest

from documentpeer import (HEARTBEAT, HELLO, MAGIC, MEMBERS, RECORDS, REFUSED, REFUSED_CLOCK,
                          REFUSED_CLUSTER, REFUSED_FULL, REFUSED_NAME, REFUSED_SELF,
                          REFUSED_VERSION, Link, Peer, frame, record, stamp_of_now, stream_asked,
                          text, vector)
from kvtest import eventually


@pytest.fixture
def peer():
    with Peer() as made:
        yield made


# --- refusals ----------------------------------------------------------------------------------


def refusal(link, passing=False):
    """Code and reason; `passing`: over other frames that come before."""
    kind, payload = link.wait_for(REFUSED) if passing else link.receive()
    assert kind == REFUSED
    code, size = struct.unpack_from("<HH", payload)
    reason, name = payload[4:4 + size], payload[4 + size:]
    assert name[2:] and name == text(name[2:])
    assert link.ends() == []
    return code, reason.decode()


@pytest.mark.parametrize("code,wrong", [
    (REFUSED_VERSION, {"version": 1}), (REFUSED_VERSION, {"version": 4}), (REFUSED_VERSION, {"flags": 8 + 32}),
    (REFUSED_CLUSTER, {"cluster": b"other"}), (REFUSED_NAME, {"name": b"first"})])
def test_a_stranger_is_refused_with_the_code_of_his_fault(kv, code, wrong):
    node = kv.node("first")
    with Peer(**wrong) as peer, peer.dial(node) as link:
        got, reason = refusal(link)
    assert got == code and reason
    assert node.peers() == []


@pytest.mark.parametrize("code,wrong", [
    (REFUSED_VERSION, {"version": 1}), (REFUSED_CLUSTER, {"cluster": b"other"}),
    (REFUSED_NAME, {"name": b"first"})])
def test_a_node_that_dials_a_stranger_refuses_likewise(kv, code, wrong):
    with Peer(**wrong) as peer:
        node = kv.node_with_data("first", peers=peer.address, join_timeout="100ms")
        with peer.accept()[0] as link:
            got, reason = refusal(link)
        assert got == code and reason
        assert node.number("members") == 0


def test_of_another_version_only_the_first_two_bytes_are_read(kv):
    node = kv.node()
    with Link(socket.create_connection((node.host, node.port))) as link:
        link.sock.sendall(MAGIC + frame(HELLO, struct.pack("<H", 7)))
        assert refusal(link)[0] == REFUSED_VERSION


def test_a_node_that_meets_itself_is_told_so(kv):
    node = kv.node("first")
    with Peer(b"first", origin=int(node.info()["run_id"][:16], 16)) as peer, peer.dial(node) as link:
        assert refusal(link)[0] == REFUSED_SELF


def test_a_name_that_another_run_has_now_is_refused(kv, peer):
    node = kv.node()
    with peer.dialled(node)[0], Peer(origin=peer.origin + 1) as other:
        with other.dial(node) as link:
            assert refusal(link)[0] == REFUSED_NAME


def test_there_is_room_for_so_many_members(kv, peer):
    node = kv.node()
    with peer.dialled(node)[0] as link:
        link.send(MEMBERS, struct.pack("<H", 127) + b"".join(
            text(b"m%d" % i) + text(b"") + bytes(10) for i in range(127)))
        eventually(lambda: node.number("members") == 128, 5, "they are known")
        with Peer(b"one-more", origin=5) as other, other.dial(node) as refused:
            assert refusal(refused)[0] == REFUSED_FULL
        with Peer(b"m5", origin=5) as known:
            known.dialled(node)[0].sock.close()


# --- what breaks the rules ---------------------------------------------------------------------


@pytest.mark.parametrize("bad", [
    lambda peer, stamp: frame(RECORDS, struct.pack("<QQ", 0, stamp) +
                              record(b"future", b"v", stamp, peer.origin)),
    lambda peer, stamp: frame(RECORDS, struct.pack("<QQ", 0, stamp)),
    lambda peer, stamp: frame(HEARTBEAT, bytes(10) + vector({9: stamp}) + vector({})),
    lambda peer, stamp: frame(HEARTBEAT, bytes(10) + vector({}) + vector({9: stamp})),
    lambda peer, stamp: frame(HEARTBEAT, struct.pack("<QH", stamp >> 16, 0) + vector({}) * 2),
])
def test_a_clock_that_is_ahead_is_refused_at_any_time(kv, peer, bad):
    node = kv.node(max_clock_drift="60s")
    ahead = stamp_of_now() + (100_000 << 16)
    with stream_asked(node, peer) as link:
        link.sock.sendall(bad(peer, ahead))
        code, reason = refusal(link, passing=True)
        assert code == REFUSED_CLOCK and "ahead" in reason
    assert node.cmd("COUNT") == "0" and node.number("peers_linked") == 0


def test_a_hello_from_a_clock_that_is_ahead_is_refused(kv, peer):
    node = kv.node(max_clock_drift="60s")
    peer.vector = {9: stamp_of_now() + (100_000 << 16)}
    with peer.dial(node) as link:
        assert link.receive()[0] == HELLO  # it tells the node's clock
        assert refusal(link)[0] == REFUSED_CLOCK
    assert node.peers() == []


def test_a_clock_that_is_ahead_within_the_limit_is_not(kv, peer):
    node = kv.node(max_clock_drift="60s")
    ahead = stamp_of_now() + (50_000 << 16)
    with stream_asked(node, peer) as link:
        link.send(RECORDS, struct.pack("<QQ", 0, ahead) +
                  record(b"future", b"v", ahead, peer.origin))
        eventually(lambda: node.cmd("EXISTS", "future") == "1", 5, "it is merged")
