"""`rewind before-flush` while other clients write."""

import json
import re
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from threading import Event
from typing import Any

import pytest

from kvtest import BINARY, Cluster, Lab, Node, eventually
from leadertest import ask, connect, start_cluster, wait_leader
from resp import Resp, encode
from rewindcli import earlier, moment

ORDERS = {f"order{number}" for number in range(5)}
WRITE_AND_FLUSH = ("EVAL", "redis.call('SET', 'half', 1) redis.call('FLUSHALL')", 0)


def flush_in_a_group(kv: Lab, requests: list[tuple[Any, ...]]) -> list[Node]:
    """The leader gets the orders and then the requests in one turn."""
    nodes = list(start_cluster(kv, directory=kv.directory, fsync="always", leader_timeout="60s"))
    leader = wait_leader(nodes)
    assert ask(leader, "SET", "old", 1) == b"OK"
    with ExitStack() as stack:
        shop, admin = (stack.enter_context(connect(leader)) for _ in range(2))
        for conn in shop, admin:
            conn.value("PING")
        leader.pause()
        shop.send(b"".join(encode(("SET", order, 1)) for order in ORDERS))
        admin.send(b"".join(map(encode, requests)))
        leader.resume()
        assert not any(conn.reply().is_error for conn in [shop] * len(ORDERS) + [admin] * len(requests))
    eventually(lambda: all(node.number("keys") == 0 for node in nodes), 20, "all nodes have the flush")
    for node in nodes:
        node.stop()
    return nodes


def keys_of(backup: bytes) -> set[str]:
    lines = subprocess.run([BINARY, "--export"], input=backup, capture_output=True, check=True).stdout
    return {json.loads(line)["key"] for line in lines.splitlines()}


@pytest.mark.parametrize("requests", [[("FLUSHALL",)], [("MULTI",), ("SET", "half", 1), ("FLUSHDB",), ("EXEC",)]])
def test_each_node_gives_back_the_writes_that_share_the_group(kv: Lab, requests: list[tuple[Any, ...]]) -> None:
    for node in flush_in_a_group(kv, requests):
        done = earlier(node.options["data_dir"], "before-flush")
        assert done.returncode == 0, done.stderr
        assert keys_of(done.stdout) == {"old", *ORDERS}


def test_writes_that_must_be_left_out_are_counted_and_need_consent(kv: Lab) -> None:
    data = flush_in_a_group(kv, [WRITE_AND_FLUSH])[0].options["data_dir"]
    refused, accepted = earlier(data, "before-flush"), earlier(data, "before-flush", "--inexact")
    assert (refused.returncode, refused.stdout) == (1, b"") and b"to lose them, add --inexact" in refused.stderr
    assert accepted.returncode == 0 and keys_of(accepted.stdout) == {"old"}
    assert all(b"lacks 5 earlier writes" in done.stderr for done in (refused, accepted))


@pytest.mark.parametrize("on_leader, on_local_ports", [(False, False), (True, False), (False, True)])
def test_writes_that_race_with_the_flush_of_a_local_port_come_back_or_are_counted(
        kv: Lab, on_leader: bool, on_local_ports: bool) -> None:
    nodes = list(start_cluster(kv, directory=kv.directory, fsync="always", leader_timeout="60s"))
    leader = wait_leader(nodes)
    flusher = next(node for node in nodes if (node is leader) == on_leader)
    written: set[str] = set()
    done = Event()

    def write(writer: int) -> None:
        node = nodes[writer % len(nodes)]
        with Resp(node.host, node.port) if on_local_ports else connect(node) as conn:
            while not done.is_set():
                key = f"{writer}:{len(written)}"
                assert conn.value("SET", key, 1) == b"OK"
                written.add(key)

    with ThreadPoolExecutor(12) as pool, Resp(flusher.host, flusher.port) as admin:
        writers = [pool.submit(write, writer) for writer in range(12)]
        try:
            eventually(lambda: len(written) > 200, 30, "the writers run")
            assert admin.value("FLUSHALL") == b"OK"
        finally:
            done.set()
    assert [writer.result() for writer in writers]
    assert ask(leader, "SET", "last", 1) == b"OK"
    for node in nodes:
        assert node.cmd("SET", f"last:{node.port}", 1) == "OK"
    for key in "last", *(f"last:{node.port}" for node in nodes):
        Cluster(nodes).wait_everywhere(key, "1")
    deleted = written - {key.decode() for key in ask(leader, "KEYS", "*")}
    data = flusher.stop().options["data_dir"]
    accepted = earlier(data, "before-flush", "--inexact")
    lacking = len(deleted - keys_of(accepted.stdout))
    assert lacking == sum(map(int, re.findall(rb"lacks (\d+) earlier write", accepted.stderr))), accepted.stderr
    assert earlier(data, "before-flush").returncode == (1 if lacking else 0)


def test_writes_that_a_catch_up_has_skipped_need_consent(kv: Lab) -> None:
    cluster = start_cluster(kv, directory=kv.directory)
    flusher, writer, third = cluster
    assert flusher.cmd("SET", "old", 1) == "OK"
    cluster.wait_everywhere("old", "1")
    flusher.stop()
    third.stop()
    time.sleep(2.1)  # a shorter silence is no sign of writes
    assert writer.cmd("SET", "order", 1) == "OK"
    before = moment()
    writer.stop()
    for node in flusher.start(), third.start():
        node.wait_ready()
    assert flusher.cmd("FLUSHALL") == "OK"
    eventually(lambda: third.number("keys") == 0, 20, "the third node has the flush")
    flusher.pause()
    writer.start()
    eventually(lambda: writer.number("deltas_received") > 0, 20, "the writer has the flush")
    flusher.resume()
    assert writer.wait_ready().cmd("SET", "last", 1) == "OK"
    eventually(lambda: writer.cmd("WAIT", 2, 100) == "2", 20, "the flusher has caught up")
    data = flusher.stop().options["data_dir"]
    for when in "before-flush", before:
        refused, accepted = earlier(data, when), earlier(data, when, "--inexact")
        assert (refused.returncode, refused.stdout) == (1, b"") and b"add --inexact" in refused.stderr
        assert accepted.returncode == 0 and keys_of(accepted.stdout) == {"old"}
        assert all(b"cannot count them" in done.stderr for done in (refused, accepted))
    assert keys_of(earlier(writer.stop().options["data_dir"], "before-flush", "--inexact").stdout) == {"old", "order"}
