"""`rewind before-flush` while other clients write through the leader port."""

import json
import subprocess
from contextlib import ExitStack
from typing import Any

import pytest

from kvtest import BINARY, Lab, Node, eventually
from leadertest import ask, connect, start_cluster, wait_leader
from resp import encode
from rewindcli import earlier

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
