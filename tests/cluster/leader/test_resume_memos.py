"""Receipts and messages take no room on a disk, and publishers notice neither full disks nor a failover."""

import pytest

from disktest import Faults, contents
from gateway import start_gateway
from kvtest import eventually
from leadertest import ask, connect, followers, prepare_nodes, start_cluster, wait_leader, wait_voters
from resp import Resp, encode
from resumetest import Caller, resume_counts
from sentineltest import PATIENT


def test_replies_and_messages_stay_out_of_the_journal(kv):
    cluster = start_cluster(kv, **PATIENT)
    wait_voters(cluster)
    text = b"only read or published" * 2000
    with connect(followers(cluster)[0]) as conn, connect(followers(cluster)[1]) as listener:
        listener.value("SUBSCRIBE", "news")
        for count in range(1, 11):
            conn.send(encode(["ECHO", text]) + encode(["INCR", "n"]) + encode(["PUBLISH", "news", text]))
            assert [conn.reply().plain() for _ in range(3)][:2] == [text, count]
            assert listener.reply().plain()[2] == text
        conn.value("SET", "last", "the last write")
    cluster.wait_equal()
    for node in cluster:
        node.stop()
        written = b"".join(contents(node.options["data_dir"]).values())
        assert b"the last write" in written and b"only read or published" not in written


def start_with_faults(kv, tmp_path):
    nodes = prepare_nodes(kv, **PATIENT)
    faults = {node.name: Faults(tmp_path / f"{node.name}.faults") for node in nodes}
    for node in nodes:
        node.env = faults[node.name].environment()
    leader = wait_voters([node.start() for node in nodes])
    return leader, [node for node in nodes if node is not leader], faults


def test_guests_publish_while_disks_are_full(kv, tmp_path):
    leader, rest, faults = start_with_faults(kv, tmp_path)
    with connect(rest[0]) as listener, connect(rest[1]) as publisher, connect(leader) as writer:
        listener.value("SUBSCRIBE", "news")
        assert publisher.value("PING") == b"PONG"
        for node in rest:
            faults[node.name].set("pwrite ENOSPC")
        writer.send(encode(["SET", "never", "answered"]))
        assert writer.rest() == b""
        assert publisher.ask("SET", "k", "v").raw.startswith(b"-MISCONF")

        assert publisher.value("PUBLISH", "news", "text") == 1
        assert listener.reply().plain() == [b"message", b"news", b"text"]

        leader.kill()
        for node in rest:
            faults[node.name].set()
        assert listener.rest() == b"", "no log shows whether it has got all messages"
    assert resume_counts(rest[:1]).get("message") == 1


def test_a_subscriber_that_has_got_all_messages_outlives_full_disks(kv, tmp_path):
    leader, rest, faults = start_with_faults(kv, tmp_path)
    with connect(rest[0]) as listener, connect(leader) as writer:
        listener.value("SUBSCRIBE", "news")
        for node in rest:
            faults[node.name].set("pwrite ENOSPC")
        writer.send(encode(["SET", "never", "answered"]))
        assert writer.rest() == b""
        assert ask(leader, "PUBLISH", "news", "first") == 1
        assert listener.reply().plain()[2] == b"first"

        for node in rest:
            faults[node.name].set()
        for node in rest:
            node.wait_log("writable again")
        eventually(lambda: ask(leader, "FAILOVER") == b"OK", 30, "the leader hands over")
        eventually(lambda: wait_leader(rest) is not leader, 30, "another node leads")
        assert listener.value("PING") == [b"pong", b""]


def test_an_idle_subscriber_outlives_a_restart_of_the_followers(kv):
    cluster = start_cluster(kv, leader_timeout="1m")
    wait_voters(cluster)
    rest, gateway = followers(cluster), start_gateway(kv, cluster)
    with gateway.client() as listener:
        listener.value("SUBSCRIBE", "news")
        for node in rest:
            node.kill()
        for node in rest:
            node.start()
        wait_voters(cluster)
        assert listener.value("PING") == [b"pong", b""]


def counts(conn):
    return [conn.value("PUBSUB", "NUMSUB", "news")[1], conn.value("PUBSUB", "CHANNELS"),
            conn.value("PUBSUB", "NUMPAT"), conn.value("PUBSUB", "SHARDNUMSUB", "part")[1]]


@pytest.mark.parametrize("fault", ["kill", "FAILOVER"])
def test_subscribers_count_before_they_have_resumed(kv, fault):
    cluster = start_cluster(kv, leader_timeout="1m")
    old, rest, gateway = wait_voters(cluster), followers(cluster), start_gateway(kv, cluster)
    subscribed = [1, [b"news"], 1, 1]
    with gateway.client() as listener:
        for words in ("SUBSCRIBE", "news"), ("PSUBSCRIBE", "other*"), ("SSUBSCRIBE", "part"):
            listener.value(*words)
        for node in rest:
            with Resp(node.host, node.port) as local:
                eventually(lambda local=local: counts(local) == subscribed, 15, "the node knows the subscriber")
        gateway.pause()
        if fault == "kill":
            old.kill()
        else:
            assert ask(old, "FAILOVER") == b"OK"
        eventually(lambda: wait_leader(rest) is not old, 30, "another node leads")
        with connect(rest[0]) as conn:
            assert counts(conn) == subscribed
            assert [conn.value("PUBLISH", "news", 1), conn.value("PUBLISH", "others", 2),
                    conn.value("SPUBLISH", "part", 3)] == [1, 1, 1]
            gateway.resume()
            assert [listener.reply().plain()[-1] for _ in range(3)] == [b"1", b"2", b"3"]
            assert counts(conn) == subscribed, "it counts once"
            listener.value("UNSUBSCRIBE")
            assert conn.value("PUBLISH", "news", 4) == 0


class Administrator(Caller):
    def step(self, conn):
        self.results += self.ask(conn, ["ACL", "SETUSER", "app", "on", "resetkeys", f"~{self.next_numbers(1)[0]}"])


def test_a_change_of_users_outlives_the_leader(kv):
    cluster = start_cluster(kv, **PATIENT)
    old, rest, gateway = wait_voters(cluster), followers(cluster), start_gateway(kv, cluster)
    callers = [Administrator(rest[0], connect), Administrator(rest[1], lambda _: gateway.client())]

    def wait_progress():
        for one, goal in [(one, len(one.results) + 10) for one in callers]:
            eventually(lambda one=one, goal=goal: one.failure or len(one.results) > goal, 30, "users are changed")
    for caller in callers:
        caller.start()
    wait_progress()
    old.kill()
    wait_progress()
    for caller in callers:
        caller.ended.set()
        caller.join()
    assert [(one.failure, one.errors) for one in callers] == [(None, [])] * 2
