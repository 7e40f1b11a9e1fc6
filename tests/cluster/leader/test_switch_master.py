"""Subscribers on the leader ports hear of the next leader, although their subscriptions were at the last one."""

import os
import subprocess

import pytest

from gateway import start_gateway
from kvtest import REPOSITORY, Lab, eventually
from leadertest import ask, connect, followers, leader_port, start_cluster, wait_leader
from resp import Resp
from securitytest import SafeLab, password_of, user_line
from sentineltest import PATIENT, Counter, address


def subscriber(node, *words, protocol=2):
    conn = connect(node, protocol=protocol)
    conn.value(*words)
    return conn


def switch(old, new):
    return f"simple-kv {old.host} {leader_port(old)} {new.host} {leader_port(new)}".encode()


def test_ioredis_without_a_timeout_leaves_a_frozen_leader(kv, node_packages):
    cluster = start_cluster(kv)
    old, rest = wait_leader(cluster), followers(cluster)
    with subprocess.Popen(["node", REPOSITORY / "tests" / "clients" / "sentinel-detector.js", *map(address, rest)],
                          bufsize=0, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                          env={**os.environ, "NODE_PATH": str(node_packages)}) as process:
        try:
            program = Counter("ioredis", process)
            assert program.count() == address(old)
            with connect(old) as conn:
                eventually(lambda: conn.value("PUBSUB", "NUMSUB", "+switch-master")[1] == 3, 15, "ioredis subscribes")
            old.pause()
            assert program.count() in map(address, rest)
        finally:
            process.kill()
            old.kill()


def test_each_subscriber_gets_the_news_in_its_own_form_and_then_the_end(kv):
    cluster = start_cluster(kv, **PATIENT)
    old, rest = wait_leader(cluster), followers(cluster)
    with (subscriber(rest[0], "SUBSCRIBE", "+switch-master") as plain,
          subscriber(rest[1], "SUBSCRIBE", "+switch-master", protocol=3) as pushed,
          subscriber(rest[0], "PSUBSCRIBE", "+slave") as pattern,
          subscriber(rest[0], "SUBSCRIBE", "news") as other,
          subscriber(rest[0], "SUBSCRIBE", "+switch-master") as gone,
          subscriber(rest[0], "SUBSCRIBE", "+switch-master") as killed):
        gone.value("UNSUBSCRIBE")
        with connect(old) as conn:
            last = conn.value("CLIENT", "LIST", "TYPE", "pubsub").splitlines()[-1]
            assert conn.value("CLIENT", "KILL", "ID", last.split()[0].removeprefix(b"id=")) == 1
        assert killed.rest() == b""
        old.stop()
        new = wait_leader(rest)
        assert plain.reply().plain() == [b"message", b"+switch-master", switch(old, new)]
        reply = pushed.reply()
        assert (reply.kind, reply.plain()) == (">", [b"message", b"+switch-master", switch(old, new)])
        assert pattern.reply().plain()[:3] == [b"pmessage", b"+slave", b"+slave"]
        assert [conn.rest() for conn in (plain, pushed, pattern)] == [b""] * 3
        assert gone.value("PUBLISH", "news", "next") == 1
        assert other.reply().plain() == [b"message", b"news", b"next"]


def listen(conn: Resp, library: str = "Lettuce(spring-data-redis_v4.0.0)", pattern: str = "*") -> Resp:
    conn.value("CLIENT", "SETINFO", "lib-name", library)
    conn.value("PSUBSCRIBE", pattern)
    return conn


@pytest.mark.parametrize("fault", ["kill", "pause", "stop"])
def test_lettuce_gets_the_news_only_at_a_failover_and_never_through_a_gateway(kv: Lab, fault: str) -> None:
    """With Spring's read-from, Lettuce asks for the master again only after a message for its PSUBSCRIBE *."""
    def expect_no_news(*listeners: Resp) -> None:
        ask(rest[0], "PUBLISH", "+own", "text")
        for conn in listeners:
            assert conn.reply().plain()[2:] == [b"+own", b"text"]

    cluster = start_cluster(kv)
    gateway = start_gateway(kv, cluster)
    old, rest = wait_leader(cluster), followers(cluster)
    with (listen(connect(rest[0]), "Lettuce") as plain,
          listen(connect(rest[1], protocol=3)) as spring,
          listen(gateway.client()) as behind_gateway,
          listen(connect(rest[0]), "redis-py") as other_library,
          listen(connect(rest[0]), pattern="+*") as other_pattern):
        expect_no_news(plain, spring, behind_gateway, other_library, other_pattern)
        getattr(old, fault)()
        news = [b"pmessage", b"*", b"+switch-master", switch(old, wait_leader(rest))]
        for conn, kind in (plain, "*"), (spring, ">"):
            reply = conn.reply()
            assert (reply.kind, reply.plain(), conn.rest()) == (kind, news, b"")
        with listen(connect(rest[0])) as again:
            expect_no_news(again, behind_gateway, other_library, other_pattern)
    if old.running:
        old.kill()


def test_without_a_next_leader_the_connection_ends(kv):
    cluster = start_cluster(kv, count=2)
    old, [last] = wait_leader(cluster), followers(cluster)
    with subscriber(last, "SUBSCRIBE", "+switch-master") as conn:
        old.kill()
        assert conn.rest() == b""


def test_a_user_with_key_prefixes_may_subscribe_but_not_publish(tmp_path):
    with SafeLab(tmp_path) as lab:
        node = lab.node(users=user_line("bob", "write", "app:"))
        with node.connect(password=None) as conn:
            assert conn.cmd("AUTH", "bob", password_of("bob")) == "OK"
            assert "only use channels" in conn.cmd("PUBLISH", "+switch-master", "x")
            assert "only use channels" in conn.cmd("PSUBSCRIBE", "+switch-master*")
            assert not conn.cmd("SUBSCRIBE", "+switch-master", "+replica-reconf-done").startswith("ERROR")
