"""A request that takes longer than --leader-timeout is answered once, and the leader stays."""

import os

import pytest

from kvtest import SANITIZED, eventually
from leadertest import SPIN, changes, connect, followers, queue_slow, start_cluster, wait_leader
from resp import Resp, encode
from securitytest import SafeLab

LONG = pytest.mark.skipif(not os.environ.get("KV_LONG"), reason="takes long: tests/run.sh --long")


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


def test_a_busy_follower_keeps_its_clients_and_trusts_the_clock_of_the_leader(kv):
    cluster = start_cluster(kv, count=2, max_clock_drift="1s")
    leader, [follower], before = wait_leader(cluster), followers(cluster), changes(cluster)
    with Resp(follower.host, follower.port) as local, connect(follower) as conn:
        conn.value("SET", "k", "v")
        # The follower finds the request and bytes of the leader at once. It reads the link only after the request.
        follower.pause()
        local.send(encode(["MULTI"]) + encode(["EVAL", SPIN, 0, 3]) + encode(["EXEC"]))
        sent = leader.number("peer_bytes_sent")
        eventually(lambda: leader.number("peer_bytes_sent") > sent, 5, "the leader sends something")
        follower.resume()
        assert [local.reply().plain() for _ in range(3)][-1] == [1]
        assert conn.value("GET", "k") == b"v"
    assert changes(cluster) == before and "--max-clock-drift" not in follower.log()


@LONG
def test_commands_on_millions_of_members_are_answered(kv):
    # A sanitized node is ten times slower, and its peers replace it if one command takes a minute.
    count, step = 200_000 if SANITIZED else 2_000_000, 5000
    cluster = start_cluster(kv)
    before = changes(cluster)
    with connect(followers(cluster)[0], timeout_s=120) as conn:
        for first in range(0, count, step):
            conn.value("SADD", "a", *range(first, first + step))
        assert conn.value("RENAME", "a", "b") == b"OK"
        assert conn.value("SUNIONSTORE", "a", "b") == conn.value("SORT", "a", "STORE", "sorted") == count
    assert changes(cluster) == before
    cluster.wait_equal(120)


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
