"""A key that has expired on one node is not taken for deleted.

docs/internals/replication.md ("Expired is not deleted") has the rules.
"""

import os
import time

import pytest

from kvtest import eventually
from leadertest import connect, followers, start_cluster, wait_leader
from relay import Pair, run
from resp import Resp

SESSIONS = [f"session:{i}" for i in range(50)]


@pytest.mark.parametrize("expire", ["PEXPIREAT {} {}", "HPEXPIREAT {} {} FIELDS 2 user cart"], ids=["keys", "fields"])
def test_a_node_without_clients_deletes_no_renewed_session_when_it_returns(kv, expire):
    with Pair(kv, max_clock_drift="300ms", tombstone_memory="1KiB") as pair:
        a, b = pair.nodes
        pair.a(*(f"HSET {key} user 1 cart {'c' * 500}" for key in SESSIONS))
        expires_ms = int(time.time() * 1000) + 8000
        pair.a(*(expire.format(key, expires_ms) for key in SESSIONS))
        with pair.cut():
            assert pair.a(*(expire.format(key, expires_ms + 1_000_000) for key in SESSIONS)) in (1, [1, 1])
            eventually(lambda: b.number("keys") == 1, 30, "the sessions expire on b")
            # A tombstone that is newer than the expiry shows that the search for tombstones has run.
            pair.b(f"DEL {'x' * 2000}")
            eventually(lambda: b.number("tombstones_dropped_unconfirmed") > 0, 20, "b drops what it may")
        assert [pair.both(f"HLEN {key}") for key in SESSIONS] == [2] * len(SESSIONS)


def test_a_restarted_node_does_not_hide_the_next_life_of_an_expired_key(kv):
    nodes = start_cluster(kv, max_clock_drift="500ms")
    leader, (successor, third) = wait_leader(nodes), followers(nodes)
    with connect(third) as conn:
        for line in "INCR n", "HSET h owner eve", "PEXPIRE n 300", "PEXPIRE h 300":
            conn.value(*line.split())
    nodes.wait_equal()
    successor.stop().start().wait_ready()  # for some seconds, it does not sweep
    eventually(lambda: leader.number("tombstones_dropped") == 2, 20, "the leader drops the expired keys")
    with connect(leader) as conn:
        assert [conn.value("INCR", "n"), conn.value("HSETNX", "h", "owner", "ann")] == [1, 1]
        conn.value("SET", "later", 1)
    eventually(lambda: run(successor, "GET later"), 10, "the successor has applied the writes")
    assert [run(successor, "INCR n"), run(successor, "HSETNX h owner bob")] == [2, 0]


def test_a_session_is_renewed_without_its_value_on_both_ports_and_survives_a_restart(kv):
    nodes = start_cluster(kv)
    leader, value = wait_leader(nodes), os.urandom(3000)

    def bytes_of_a_renewal(conn, words):
        before = leader.number("journal_bytes_on_disk")
        for key in SESSIONS:
            assert conn.value(words[0], key, *words[1:]) in (1, value)
        nodes.wait_equal()
        return (leader.number("journal_bytes_on_disk") - before) / len(SESSIONS)

    with connect(leader) as of_leader, Resp(leader.host, leader.port) as local:
        for key in SESSIONS:
            of_leader.value("SET", key, value, "EX", 600)
        for conn, words in (of_leader, ("GETEX", "EX", 900)), (local, ("PEXPIRE", 9_000_000)):
            eventually(lambda conn=conn, words=words: 0 < bytes_of_a_renewal(conn, words) < 500, 30,
                       "a renewal writes only its expiry")
    for node in nodes:
        node.stop()
    for node in nodes:
        node.start()
    for node in nodes:
        with Resp(node.wait_ready().host, node.port) as conn:
            assert all(conn.value("GET", key) == value and conn.value("TTL", key) > 8000 for key in SESSIONS)
