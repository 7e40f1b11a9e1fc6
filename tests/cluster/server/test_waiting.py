"""A node or gateway that waits for a peer, its disk or a client sleeps meanwhile."""

import select
import time
from pathlib import Path

from disktest import Faults
from gateway import start_gateway
from kvtest import eventually
from leadertest import ask, connect, followers, prepare_nodes, wait_voters
from resp import Resp, encode

PAGE = b"x" * 1_000_000
WINDOW_S = 0.3
DEADLINE_S = 3  # after 5 s, a node closes a silent link, which would also end a spin


def awake_s(node):
    """Includes the wait for a processor, so a loop that spins is always awake, however busy the machine is."""
    return sum(map(int, Path(f"/proc/{node.pid}/schedstat").read_text().split()[:2])) / 1e9


def assert_sleep(*nodes):
    def sleeps(node):
        before_s = awake_s(node)
        time.sleep(WINDOW_S)
        return awake_s(node) - before_s < WINDOW_S / 2

    for node in nodes:
        eventually(lambda: sleeps(node), DEADLINE_S, f"{node.name} sleeps")


def start_with_page(kv):
    """Returns the leader, its followers and a gateway."""
    nodes = [node.start() for node in prepare_nodes(kv, leader_timeout="60s")]
    leader = wait_voters(nodes)
    assert ask(leader, "SET", "page", PAGE) == b"OK"
    return leader, followers(nodes), start_gateway(kv, nodes)


def test_the_leader_sleeps_while_a_large_reply_waits_for_the_quorum(kv):
    leader, others, gateway = start_with_page(kv)
    with gateway.client() as far, connect(leader) as near:
        far.value("EXISTS", "page")
        for node in others:
            node.pause()
        for conn in far, near:
            conn.send(encode(["GET", "page"]))
        eventually(lambda: leader.number("keyspace_hits") == 3, 10, "the leader has run both reads")
        assert_sleep(leader, gateway)
        for node in others:
            node.resume()
        assert far.reply().plain() == near.reply().plain() == PAGE


def test_the_leader_sleeps_while_a_flush_waits_for_the_commit_of_an_earlier_write(kv):
    leader, others, gateway = start_with_page(kv)
    with gateway.client() as conn:
        conn.value("EXISTS", "page")
        for node in others:
            node.pause()
        conn.send(encode(["EXISTS", "page"]) + encode(["DEL", "page"]) + encode(["FLUSHALL"]))
        eventually(lambda: leader.number("keyspace_hits") == 2, 10, "the leader has run the write")
        assert_sleep(leader, gateway)
        for node in others:
            node.resume()
        assert [conn.reply().plain() for _ in range(3)] == [1, 1, b"OK"]


def test_all_sleep_while_clients_do_not_read(kv):
    leader, others, gateway = start_with_page(kv)
    with gateway.client() as far, connect(leader) as near, connect(others[0]) as passed:
        for conn in far, near, passed:
            conn.send(encode(["GET", "page"]) * 30)
            eventually(lambda: select.select([conn.sock], [], [], 0)[0], 10, "the replies begin")
        assert_sleep(leader, others[0], gateway)
        assert all(conn.reply().plain() == PAGE for conn in (far, near, passed) for _ in range(30))


def test_a_node_sleeps_while_its_disk_is_full(kv):
    faults = Faults(kv.directory / "faults")
    node = kv.node(data_dir=kv.directory / "data", fsync="always", env=faults.environment())
    faults.set("pwrite ENOSPC", "fallocate ENOSPC")
    with Resp(node.host, node.port) as conn:
        conn.send(encode(["SET", "page", PAGE]) + encode(["SNAPSHOT"]))
        node.wait_log("No space left")
        assert_sleep(node)
    faults.set()
