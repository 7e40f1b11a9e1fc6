"""An expiry on one node meets a delete or a write on another one: docs/internals/replication.md ("Expiry")."""

import time

import pytest

from kvtest import eventually
from relay import Pair, run

WRITES = {"counter": "INCR counter", "hash": "HSET hash seen 1", "set": "SADD set m", "zset": "ZADD zset 1 m",
          "list": "RPUSH list m"}


@pytest.fixture
def pair(kv):
    with Pair(kv, max_clock_drift="500ms") as made:
        yield made


@pytest.mark.parametrize("delete", ["DEL " + " ".join(WRITES), "FLUSHDB"], ids=["DEL", "FLUSHDB"])
def test_a_key_that_is_deleted_and_renewed_at_once_is_gone_or_expires(pair, delete):
    renew = ["MULTI", *WRITES.values(), *(f"EXPIRE {key} 1000" for key in WRITES), "EXEC"]
    pair.a(*renew)
    with pair.held():
        pair.a(delete)
        pair.b(*renew)
    assert [key for key in WRITES if pair.both(f"PEXPIRETIME {key}") == -1] == []


def test_a_delete_wins_over_writes_under_the_old_expiry(pair):
    pair.a(*WRITES.values(), *(f"EXPIRE {key} 1000" for key in WRITES))
    with pair.held():
        pair.a("DEL " + " ".join(WRITES))
        pair.b(*WRITES.values())
    assert pair.both("EXISTS " + " ".join(WRITES)) == 0


LIMITS = pytest.mark.parametrize("count, expire, read", [
    ("INCR limit", "PEXPIRE limit {} NX", "GET limit"),
    ("HINCRBY limit f 1", "HPEXPIRE limit {} NX FIELDS 1 f", "HGET limit f")], ids=["key", "field"])


@LIMITS
def test_a_limit_that_two_nodes_begin_counts_all_calls(pair, count, expire, read):
    with pair.held():
        for node in pair.a, pair.b, pair.a, pair.a:
            node("MULTI", count, expire.format(1000000), "EXEC")
    assert pair.both(read) == b"4"


COUNTERS = pytest.mark.parametrize("count, expire, read, read_expiry", [
    ("INCR n", "PEXPIREAT n {}", "GET n", "PEXPIRETIME n"),
    ("HINCRBY n f 1", "HPEXPIREAT n {} FIELDS 1 f", "HGET n f", "HPEXPIRETIME n FIELDS 1 f")], ids=["key", "field"])
LATER_MS = 4_000_000_000_000


def in_turn(*steps):
    """Each step is a node and its commands, and gets later stamps than the one before."""
    for node, *lines in steps:
        node(*lines)
        done = time.time()
        eventually(lambda done=done: time.time() > done + 0.02, 5, "the clock moves")


@COUNTERS
@pytest.mark.parametrize("last_ms", [LATER_MS + 1, LATER_MS - 1], ids=["longer", "shorter"])
def test_the_last_expiry_wins_for_a_counter_that_two_nodes_begin(kv, pair, count, expire, read, read_expiry, last_ms):
    begin = count, expire.format(LATER_MS)
    with pair.held():
        in_turn((pair.a, *begin), (pair.b, *begin), (pair.a, expire.format(last_ms)))
    for _ in range(2):
        assert pair.both(read) == b"2" and pair.both(read_expiry) in (last_ms, [last_ms])
        pair.nodes[0].stop().start()
        pair.settle()
    with pair.nodes[1].connect() as source, (restored := kv.node("restored")).connect() as target:
        source.send(b"BACKUP\n")
        target.send(b"RESTORE\n" + source.rest())
        assert target.rest().startswith(b"OK")
    assert [run(restored, line) for line in (read, read_expiry)] == [b"2", pair.both(read_expiry)]


@LIMITS
def test_a_limit_still_expires_after_its_nodes_were_cut_off_for_two_windows(pair, count, expire, read):
    def request(node, window_ms):
        if node(count) == 1:
            node(expire.format(window_ms))
        node("HSET session seen 1", f"PEXPIRE session {window_ms}")

    with pair.held():
        for _ in range(2):
            request(pair.a, 200)
            eventually(lambda: pair.a("EXISTS limit session") == 0, 5, "the window is over")
        request(pair.b, 1000)
    # An expired key can hide a later one until its tombstone is dropped.
    eventually(lambda: all((node.number("keys"), node.number("tombstones")) == (1, 0) for node in pair.nodes), 15,
               "only the key of settle() is left")
    assert pair.both("EXISTS limit session") == 0 and pair.both(read) is None


def test_a_new_key_does_not_inherit_the_expiry_of_a_set_that_two_nodes_have_emptied(pair):
    pair.a("SADD k x y", "EXPIRE k 1000")
    with pair.held():
        pair.a("SREM k x")
        pair.b("SREM k y")
    assert pair.both("TTL k") == -2
    pair.a("HSET k keep always")
    pair.settle()
    assert (pair.both("TTL k"), pair.both("HGETALL k")) == (-1, [b"keep", b"always"])


def test_a_set_that_one_node_empties_keeps_its_expiry_for_what_another_one_adds(pair):
    expires_ms = pair.a("SADD k x", "EXPIRE k 1000", "PEXPIRETIME k")
    with pair.held():
        pair.a("SREM k x")
        pair.b("SADD k y")
    assert (pair.both("SMEMBERS k"), pair.both("PEXPIRETIME k")) == ([b"y"], expires_ms)


def test_a_list_that_two_nodes_fill_at_once_has_its_items_once(pair):
    with pair.held():
        for node in pair.a, pair.b:
            node("MULTI", "DEL menu", "RPUSH menu a b c", "EXPIRE menu 1000", "EXEC")
    assert pair.both("LRANGE menu 0 -1") == [b"a", b"b", b"c"]
    assert pair.both("PEXPIRETIME menu") > 0


@pytest.mark.parametrize("begin", ["SET k 10", "SET k 10 EX 500"])
@pytest.mark.parametrize("newer", ["counter", "string"])
def test_the_newer_expiry_counts_for_a_whole_counter_that_one_node_knows_as_a_string(pair, begin, newer):
    pair.a(begin)
    with pair.held():
        if newer == "string":
            pair.a("INCR k", "EXPIRE k 500")
        pair.b("PEXPIRE k 50", "SET probe 1 PX 50")
        if newer == "counter":
            pair.a("INCR k", "EXPIRE k 500")
    eventually(lambda: all(node.number("keys") == 1 + (newer == "counter") for node in pair.nodes), 15, "it is swept")
    wanted = b"11" if newer == "counter" else None
    assert pair.both("GET k") == wanted
    pair.nodes[0].stop().start()
    pair.settle()
    assert pair.both("GET k") == wanted
