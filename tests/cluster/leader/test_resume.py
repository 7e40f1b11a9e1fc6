"""The connections of surviving nodes outlive the leader, with their state, and each command runs once."""

from contextlib import ExitStack

import pytest

from kvtest import SLOWNESS, eventually
from leadertest import ask, connect, followers, leader_port, start_cluster, wait_leader, wait_voters
from resumetest import Traffic, resume_counts
from securitytest import PASSWORD, Authority, Client, SafeLab
from sentineltest import PATIENT
from shardtest import Shards


def fail_under_load(cluster, fault, dial=connect):
    old = wait_voters(cluster)
    survivors = list(cluster) if fault == "FAILOVER" else followers(cluster)
    with Traffic(survivors, dial) as traffic:
        traffic.wait_progress(survivors)
        if fault == "FAILOVER":
            assert old.cmd("FAILOVER") == "OK"
        else:
            getattr(old, fault)()
        eventually(lambda: wait_leader(survivors) is not old, 30, "another node leads")
        traffic.wait_progress(survivors)
    with dial(survivors[0]) as conn:
        traffic.check(conn, undisturbed=survivors)
    assert resume_counts(survivors) == {"resumed": len(traffic.callers)}


@pytest.mark.parametrize("fault, io_threads",
                         [("FAILOVER", 0), ("FAILOVER", 2), ("stop", 0), ("kill", 0), ("pause", 0)])
def test_busy_clients_notice_nothing(kv, fault, io_threads):
    # On a busy machine, only the frozen leader may be suspected.
    timeout = {"leader_timeout": f"{2 * SLOWNESS}s"} if fault == "pause" else PATIENT
    fail_under_load(start_cluster(kv, io_threads=io_threads, **timeout), fault)


def test_also_with_passwords_tls_and_io_threads(tmp_path):
    authority = Authority(tmp_path, "authority")
    certificate, key = authority.sign("node")
    trust = authority.trust()
    with SafeLab(tmp_path) as lab:
        fail_under_load(start_cluster(lab, tls_cert=certificate, tls_key=key, io_threads=2, **PATIENT), "kill",
                        lambda node: Client(node.host, leader_port(node), trust, [PASSWORD]))


def describe(conn):
    info = dict(word.split(b"=", 1) for word in conn.value("CLIENT", "INFO").removeprefix(b"txt:").split())
    return {name: info[name.encode()] for name in ("id", "addr", "laddr", "name", "db", "user", "resp", "lib-name")}


def test_a_connection_keeps_its_state_from_leader_to_leader(kv):
    cluster = start_cluster(kv, **PATIENT)
    assert ask(cluster[0], "ACL", "SETUSER", "app", "on", ">a-long-password-of-the-app", "~app:*", "+@all") == b"OK"
    with ExitStack() as stack:
        conns = [stack.enter_context(connect(node, protocol=3)) for node in cluster]
        listeners = [stack.enter_context(connect(node)) for node in cluster]
        for number, (conn, listener) in enumerate(zip(conns, listeners)):
            conn.value("AUTH", "app", "a-long-password-of-the-app")
            conn.value("SELECT", 1 + number)
            conn.value("CLIENT", "SETNAME", f"client{number}")
            conn.value("CLIENT", "SETINFO", "LIB-NAME", "library")
            listener.value("PSUBSCRIBE", "new?")
        digests = [conn.value("SCRIPT", "LOAD", f"return redis.call('INCR', KEYS[1]) -- {number}")
                   for number, conn in enumerate(conns)]
        before = list(map(describe, conns))
        for count in 1, 2, 3:  # each node leads once
            target = cluster[cluster.nodes.index(wait_voters(cluster)) - 1]
            assert target.cmd("FAILOVER", "TO", target.name, target.port) == "OK"
            assert list(map(describe, conns)) == before
            assert [conn.value("EVALSHA", digest, 1, "app:n") for conn, digest in zip(conns, digests)] == [count] * 3
            assert all(conn.ask("GET", "other").raw.startswith(b"-NOPERM") for conn in conns)
            with connect(target) as new:
                assert new.value("CLIENT", "ID") not in [int(state["id"]) for state in before]
                assert new.value("PUBLISH", "news", count) == 3
            assert [one.reply().plain() for one in listeners] == [[b"pmessage", b"new?", b"news", b"%d" % count]] * 3
    assert resume_counts(cluster) == {"resumed": 18}
    cluster[0].wait_log(r"client connections that had lost their leader: \d resumed, 0 closed$")
    assert cluster[0].cmd("CONFIG", "RESETSTAT") == "OK" and resume_counts(cluster[:1]) == {}


def test_the_clients_of_a_shard_stay_in_cluster_mode(kv):
    shards = Shards(kv, {"a": "0-8191", "b": "8192-16383"}, size={"b": 3}, **PATIENT)
    old = wait_voters(shards["b"])
    with ExitStack() as stack:
        conns = [stack.enter_context(connect(node)) for node in shards["b"]]
        listener = stack.enter_context(connect(old))
        listener.value("SSUBSCRIBE", "foo")
        assert [conn.value("INCR", "foo") for conn in conns] == [1, 2, 3]
        assert old.cmd("FAILOVER") == "OK"
        assert [conn.value("INCR", "foo") for conn in conns] == [4, 5, 6]
        assert all(conn.ask("GET", "bar").raw.startswith(b"-MOVED") for conn in conns)
        conns[0].value("SPUBLISH", "foo", "text")
        assert listener.reply().plain() == [b"smessage", b"foo", b"text"]
