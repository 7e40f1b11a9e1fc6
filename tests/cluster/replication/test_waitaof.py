"""WAITAOF starts the syncs that it waits for. With --fsync no, the timer would start one only every 30 s."""

import contextlib

from disktest import Faults, ready
from kvtest import eventually
from leadertest import connect, start_cluster, wait_voters
from resp import Resp, encode


def test_this_node_and_its_peers_sync_at_once(kv):
    cluster = start_cluster(kv, fsync="no", leader_timeout="20s")
    wait_voters(cluster)
    for node in cluster:
        with connect(node) as led, Resp(node.host, node.port) as local:
            for key, conn in [("led", led), ("local", local)] * 2:
                conn.send(encode(["SET", key, 1]) + encode(["WAITAOF", 1, 2, 10000]))
                assert [conn.reply().plain(), conn.reply().plain()] == [b"OK", [1, 2]]


def test_clients_that_come_during_a_sync_share_the_next_one(kv, tmp_path):
    faults = Faults(tmp_path / "faults")
    node = ready(kv.node(data_dir=tmp_path / "data", fsync="no", env=faults.environment()))
    before = node.number("disk_syncs")
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(Resp(node.host, node.port)) for _ in range(20)]
        faults.set("fdatasync hang")
        for count, conn in enumerate(clients, 1):
            conn.value("SET", count, 1)
            conn.send(encode(["WAITAOF", 1, 0, 25000]))
            eventually(lambda: node.number("blocked_clients") == count, 20, "the client waits")
        faults.set()
        assert [conn.reply().plain() for conn in clients] == [[1, 0]] * 20
    assert node.number("disk_syncs") - before <= 5  # two, and those of the timer
