"""A command with many elements runs if it fits into the smallest node, and gets OOM otherwise."""

import os
import re
import struct
from itertools import count
from pathlib import Path

import pytest

from cgroupfiles import container
from documentpeer import partition
from kvtest import PLAIN_BINARY, eventually
from leadertest import ask, connect, followers, prepare_nodes, wait_leader, wait_voters
from resp import Resp

LIMIT_MIB = 105  # for --max-memory 64MiB
VECTOR_MARK = b"\0\0\x80\x01"  # after its size: see docs/internals/files.md
FILL = "for i = ARGV[1] + 1, ARGV[1] + 5000 do redis.call('ZADD', 'next', i * 7919 % 1000003, ('%099d'):format(i)) end"
COPIES = "for i = 1, 9 do redis.call('COPY', 'ranking', i) end"


def peak_mib(node):
    """Without mapped files, which the kernel can drop."""
    kib = dict(re.findall(r"(\w+):\s*(\d+) kB", Path(f"/proc/{node.pid}/status").read_text()))
    return (int(kib["VmHWM"]) - int(kib["RssFile"])) >> 10


def test_a_ranking_is_copied_while_the_smallest_node_has_the_memory(kv):
    nodes = prepare_nodes(kv, max_memory="64MiB", binary=PLAIN_BINARY)
    nodes[0].options["leader_priority"] = 1
    nodes[2].prefix = container(LIMIT_MIB)["prefix"]
    for node in nodes:
        node.start()
    eventually(lambda: wait_voters(nodes, 60) is nodes[0], 60, "a node without a limit leads")
    with connect(nodes[0], timeout_s=60) as conn, Resp(nodes[1].host, nodes[1].port, timeout_s=60) as local:
        for first in range(0, 75000, 5000):
            conn.value("EVAL", FILL, 0, first)
        assert conn.value("MEMORY", "USAGE", "next") > 16 << 20
        assert conn.value("RENAME", "next", "ranking") == b"OK"
        assert conn.value("WAIT", 2, 60000) == 2
        eventually(lambda: local.value("EXISTS", "ranking"), 60, "the follower has the new key")
        assert local.ask("RENAME", "ranking", "long" * 200).raw.startswith(b"-OOM this command needs")
        assert conn.ask("EVAL", COPIES, 0).raw.startswith(b"-OOM this command needs")
        keys = conn.value("KEYS", "*")
        assert {conn.value("ZCARD", key) for key in keys} == {75000}
    eventually(lambda: nodes[2].cmd("COUNT") == str(len(keys)), 60, "the smallest node has all copies")
    assert peak_mib(nodes[2]) < LIMIT_MIB


def test_a_node_has_the_memory_to_start_after_a_large_request(kv):
    nodes = [node.start() for node in prepare_nodes(kv, max_memory="64MiB", snapshot_size="1GiB",
                                                    **container(LIMIT_MIB))]
    leader, name = wait_voters(nodes, 60), "long" * 250
    with connect(leader, timeout_s=60) as conn:
        conn.value("RPUSH", "short", *range(55000))
        conn.value("RENAME", "short", name)
    for node in nodes:
        node.kill()
    for node in nodes:
        node.start()
    wait_voters(nodes, 60)
    for node in nodes:
        eventually(lambda node=node: node.wait_ready().cmd("LLEN", name) == "55000", 60, "the node has the list")
        assert peak_mib(node) < LIMIT_MIB


def cut_journal_after(node, text):
    """As if the node had been killed right after the last batch that has the text."""
    for path in sorted(Path(node.options["data_dir"]).glob("journal-*"), reverse=True):
        data = path.read_bytes()
        if text in data:
            mark = data.index(VECTOR_MARK, data.rindex(text))
            os.truncate(path, mark + len(VECTOR_MARK) + struct.unpack_from("<I", data, mark - 4)[0])
            return
        path.unlink()


@pytest.mark.parametrize("states", ["committed committed stored", "stored stored stored", "missed stored lost"])
def test_an_election_needs_no_memory_for_a_second_copy_of_a_large_request(kv, states):
    """states: how far each node has got with the request. A lost node does not start again."""
    nodes = [node.start() for node in prepare_nodes(kv, max_memory="64MiB", snapshot_size="1GiB",
                                                    **container(LIMIT_MIB))]
    state, name = dict(zip(nodes, states.split())), "long" * 250

    def wait_list(nodes, key):
        eventually(lambda: all(node.cmd("LLEN", key) == "55000" for node in nodes), 60, "the nodes have the list")

    ask(wait_voters(nodes, 60), "RPUSH", "short", *range(55000))
    wait_list(nodes, "short")
    if state[nodes[0]] == "missed":
        nodes[0].stop()
    running = [node for node in nodes if node.running]
    with connect(wait_leader(running), timeout_s=60) as conn:
        conn.value("RENAME", "short", name)
    wait_list(running, name)
    for node in running:
        node.pause()
    for node in running:
        node.kill()
        if state[node] == "stored":
            cut_journal_after(node, name.encode())
    running = [node.start() for node in nodes if state[node] != "lost"]
    wait_list(running, name)
    ask(wait_leader(running, 60), "RENAME", name, "short")
    wait_list(running, "short")
    assert max(map(peak_mib, running)) < LIMIT_MIB


@pytest.mark.parametrize("limit_mib, fails", [(LIMIT_MIB + 15, True), (4 * LIMIT_MIB, False)])
def test_a_backup_fails_instead_of_its_node_if_a_large_request_fills_the_memory(kv, limit_mib, fails):
    nodes = [node.start() for node in prepare_nodes(kv, max_memory="64MiB", **container(limit_mib))]
    leader = wait_voters(nodes, 60)
    node, name = followers(nodes)[0], next(key for n in count() if partition(key := b"%01000d" % n) == 0)
    for number in range(150):  # more than the sockets hold, so that the backup waits
        ask(leader, "SET", number, "x" * 100000)
    ask(leader, "RPUSH", "short", *range(55000))
    eventually(lambda: node.cmd("LLEN", "short") == "55000", 60, "the follower has the data")
    with node.connect(receive_bytes=4096, timeout_s=60) as backup, connect(leader, timeout_s=60) as conn:
        backup.send(b"BACKUP\n")
        assert backup.sock.recv(1)
        conn.value("RENAME", "short", name)
        eventually(lambda: node.cmd("LLEN", name.decode()) == "55000", 60, "the follower has the new key")
        assert peak_mib(node) < limit_mib
    assert ("a backup failed: out of memory" in node.stop().log()) == fails


def test_the_values_of_a_script_stay_within_the_memory_of_a_small_container(kv):
    node = kv.node(max_memory="16MiB", **container(45))
    grow = "local t = {} for i = 1, ARGV[1] do t[i] = ('x'):rep(1000) .. i end return #t"
    with Resp(node.host, node.port, timeout_s=60) as conn:
        assert b"memory" in conn.ask("EVAL", grow, 0, 55000).raw
        repeat = "local text, t = ('x'):rep(1e5), {} for i = 1, 600 do t[i] = text end return t"
        assert b"not enough memory for the reply" in conn.ask("EVAL", repeat, 0).raw[:200]
        assert peak_mib(node) < 45
        assert conn.value("EVAL", grow, 0, 10000) == 10000


def test_a_script_returns_what_it_has_removed_even_if_memory_is_short(kv):
    node = kv.node(max_memory="16MiB", **container(45))
    take = ("local t = {} for i = 1, 80 do t[i] = redis.call('LINDEX', 'jobs', i - 1) end "
            "redis.call('DEL', 'jobs') return t")
    with Resp(node.host, node.port, timeout_s=60) as conn:
        for number in range(150):
            conn.value("RPUSH", "jobs", f"{number:0100000}")
        assert len(conn.value("EVAL", take, 0)) == 80
