"""A node drops tombstones that its peer has not confirmed. That may let a write in, but must remove none."""

import shutil
import time

import pytest

import olddata
from backupfile import File
from disktest import check
from kvtest import Cluster, eventually
from olddata import LONG
from relay import Pair, run

OPTIONS = {"max_clock_drift": "300ms", "replication_backlog": "1MiB"}
FUTURE_STAMP = olddata.DATA / "future-stamp"


def pair_that_drops(kv, reason):
    return Pair(kv, **OPTIONS, tombstone_memory="1KiB" if reason == "memory" else None)


def drop_tombstones(node, reason):
    """The node is cut off from b."""
    if reason == "forget":
        assert node.cmd("FORGET", "b") == "OK"
    eventually(lambda: node.number("tombstones") == 0, 20, "the tombstones are dropped")


def has_future_stamp(backup):
    return any(stamp >> 16 > (time.time() + 3600) * 1000
               for mark in File(backup).marks for stamp in mark.dropped.values())


@pytest.mark.parametrize("reason", ["memory", "forget"])
def test_a_restart_does_not_repeat_a_delete_whose_tombstone_was_dropped(kv, reason):
    with pair_that_drops(kv, reason) as pair:
        a = pair.nodes[0]
        pair.b(f"INCR {LONG}")
        with pair.cut():
            pair.a(f"DEL {LONG}")
            pair.b(f"INCR {LONG}")
            a.write_many(("filler", "x" * 50_000) for _ in range(50))  # the delete leaves the backlog
            drop_tombstones(a, reason)
        assert pair.b(f"INCRBY {LONG} 1000") == 1002
        pair.settle()
        assert pair.both(f"GET {LONG}") == b"1002"
        a.stop().start()
        pair.settle()
        assert pair.both(f"GET {LONG}") == b"1002"


@pytest.mark.parametrize("reason", ["memory", "forget"])
def test_expire_keeps_what_a_node_has_written_while_it_was_cut_off(kv, reason):
    keys = "cart", "visits", "orders"
    with pair_that_drops(kv, reason) as pair:
        with pair.cut():
            pair.b("HSET cart from-b 1", "INCRBY visits 100", "RPUSH orders from-b")
            pair.a(f"SET {LONG} 1", f"DEL {LONG}")
            drop_tombstones(pair.nodes[0], reason)
            pair.a("HSET cart from-a 1", "INCR visits", "RPUSH orders from-a", *(f"EXPIRE {key} 1000" for key in keys))
        assert sorted(pair.both("HKEYS cart")) == [b"from-a", b"from-b"]
        assert pair.both("GET visits") == b"101"
        assert pair.both("LRANGE orders 0 -1") == [b"from-b", b"from-a"]
        assert all(pair.both(f"PEXPIRETIME {key}") > 0 for key in keys)


def test_an_empty_set_with_a_future_expiry_does_not_keep_a_new_node_out(kv):
    with pair_that_drops(kv, "memory") as pair:
        a, b = pair.nodes
        olddata.drop_set_with_future_expiry(pair)
        assert not has_future_stamp(olddata.backup_of(a))
        shutil.rmtree(b.options["data_dir"])
        b.start()
        pair.settle()
        assert pair.both("GET greeting") == b"hello"


@pytest.mark.parametrize("source", ["directory", "backup"])
def test_files_of_0_1_0_with_a_future_stamp_heal(kv, tmp_path, source):
    backup, data = (FUTURE_STAMP / "backup").read_bytes(), tmp_path / "data"
    assert has_future_stamp(backup) and check(FUTURE_STAMP / "backup").returncode == 0
    if source == "directory":
        shutil.copytree(FUTURE_STAMP, data, ignore=shutil.ignore_patterns("backup"))
    first = kv.node("first", data_dir=data)
    if source == "backup":
        with first.connect() as conn:
            conn.send(b"RESTORE\n" + backup)
            assert conn.rest().startswith(b"OK")
    nodes = Cluster([first, kv.prepare("new", peers=first.address).start()])
    for _ in range(2):  # the second start reads what the first one has written
        nodes.wait_linked(10).wait_equal()
        for node in nodes:
            assert run(node, "GET greeting") == b"hello"
            assert not has_future_stamp(olddata.backup_of(node))
        first.stop().start()
