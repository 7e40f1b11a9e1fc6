"""A request that takes longer than --leader-timeout is answered once, and the leader stays."""

import os

import pytest

from leadertest import connect, followers, start_cluster, wait_leader
from resp import Resp, encode
from securitytest import SafeLab

LONG = pytest.mark.skipif(not os.environ.get("KV_LONG"), reason="takes long: tests/run.sh --long")

# Within MULTI, a script cannot pause. So it keeps the event loop in one turn for ARGV[1] seconds.
SPIN = """local function now() local t = redis.call('TIME') return t[1] + t[2] / 1e6 end
          local runs, stop = redis.call('INCR', 'runs'), now() + ARGV[1]
          repeat until now() > stop
          return runs"""


def queue_slow(conn, seconds):
    conn.value("MULTI")
    conn.value("EVAL", SPIN, 0, seconds)


def changes(cluster):
    return [node.number("leader_changes") for node in cluster]


def test_a_slow_request_is_answered_also_with_tls_between_the_nodes(tmp_path):
    with SafeLab(tmp_path) as lab:
        cluster = start_cluster(lab)
        leader, before = wait_leader(cluster), changes(cluster)
        with connect(followers(cluster)[0], timeout_s=30) as conn, connect(leader) as bystander:
            for one in conn, bystander:
                one.value("AUTH", leader.password)
            queue_slow(conn, 6)  # a link ends after 5 s of silence
            assert conn.value("EXEC") == [1]
            assert bystander.value("GET", "runs") == b"1"
        assert changes(cluster) == before


def test_a_leader_that_has_sent_half_a_frame_stays(kv):
    cluster = start_cluster(kv)
    leader, before = wait_leader(cluster), changes(cluster)
    with connect(leader) as conn, Resp(leader.host, leader.port) as local:
        queue_slow(conn, 3)
        local.value("SET", "large", b"x" * (12 << 20))  # a turn sends only 64 KiB of it
        assert conn.value("EXEC") == [1]
    cluster.wait_equal()
    assert changes(cluster) == before


def test_a_busy_follower_keeps_its_clients(kv):
    cluster = start_cluster(kv, count=2)
    [follower], before = followers(cluster), changes(cluster)
    with connect(follower) as conn, Resp(follower.host, follower.port) as local:
        conn.value("SET", "k", "v")
        queue_slow(local, 3)
        assert local.value("EXEC") == [1]
        assert conn.value("GET", "k") == b"v"
    assert changes(cluster) == before


@LONG
def test_an_endless_request_causes_a_failover(kv):
    cluster = start_cluster(kv)
    old, rest = wait_leader(cluster), followers(cluster)
    with connect(old) as conn:
        queue_slow(conn, 1000)
        conn.send(encode(["EXEC"]))
        old.wait_log("event loop has been blocked", 90)
        wait_leader(rest)
    old.kill()
