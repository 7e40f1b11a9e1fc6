"""A connection that cannot outlive its leader is closed, and its node counts the reason."""

import re
from collections import Counter
from contextlib import ExitStack, contextmanager, suppress
from urllib.request import urlopen

import pytest

from kvtest import MIB, REPOSITORY, eventually, free_ports
from leadertest import ask, connect, followers, start_cluster, wait_leader, wait_voters
from resp import encode
from resumetest import resume_counts
from sentineltest import PATIENT

# The reason, and commands of which each is answered.
STATES = [("transaction", "MULTI; INCR n; CONFIG RESETSTAT"), ("observer", "CLIENT TRACKING ON"),
          ("observer", "MONITOR"), ("message", "SET due v EX 3600; SUBSCRIBE __keyevent@0__:expired"),
          ("state", "TRANSFER STATUS"), ("state", "CLIENT PAUSE 600000 WRITE")]


@pytest.fixture
def dial():
    with ExitStack() as stack:
        yield lambda node: stack.enter_context(connect(node))


def send(conn, text):
    conn.send(b"".join(encode(command.split()) for command in text.split(";")))


def wait_counts(nodes, expected):
    with suppress(AssertionError):
        eventually(lambda: resume_counts(nodes) == expected, 15, "the nodes have counted")
    assert resume_counts(nodes) == expected


def test_what_no_other_leader_can_continue(kv, dial):
    cluster = start_cluster(kv, **PATIENT)
    old, rest = wait_voters(cluster), followers(cluster)
    assert ask(old, "CONFIG", "SET", "notify-keyspace-events", "Ex") == b"OK"
    closed = []
    for node in rest:
        closed.append(("long_input", conn := dial(node)))
        conn.send(encode(["SET", "half", "x" * 3 * MIB])[:2 * MIB])
    eventually(lambda: old.number("total_net_input_bytes") >= 4 * MIB, 15, "the leader has the long input")
    ask(old, "SETRANGE", "long", 12 * MIB, "x")
    for node in rest:
        for reason, text in ("unfinished", "PING; WAIT 3 0"), ("long_reply", "GETRANGE long 1 -1"):
            closed.append((reason, conn := dial(node)))
            send(conn, text)
            assert conn.sock.recv(1) in b"+$"
    for reason, text in STATES:
        for node in rest:
            closed.append((reason, conn := dial(node)))
            for command in text.split(";"):
                conn.value(*command.split())
    old.kill()
    wait_counts(rest, Counter(reason for reason, _ in closed))
    for _, conn in closed:
        conn.rest()
    assert ask(rest[0], "EXISTS", "n", "half") == 0


@pytest.mark.parametrize("command, reason", [("SHUTDOWN", "admin"), ("XREAD BLOCK 0 STREAMS s $", "xread")])
def test_some_commands_are_not_repeated(kv, dial, command, reason):
    cluster = start_cluster(kv, **PATIENT)
    old, rest = wait_voters(cluster), followers(cluster)
    conns = [dial(node) for node in rest]
    for conn in conns:
        send(conn, f"BLPOP go 0; {command}")
    eventually(lambda: old.number("blocked_clients") == 2, 15, "the leader has the commands")
    old.kill()
    assert ask(wait_leader(rest), "RPUSH", "go", "x", "x") == 2
    assert [conn.rest() for conn in conns] == [encode(["go", "x"])] * 2
    wait_counts(rest, {"resumed": 2, reason: 2})
    assert ask(rest[0], "PING") == b"PONG"


def test_the_request_of_a_client_that_has_left_does_not_reach_the_next_leader(kv, dial):
    cluster = start_cluster(kv, **PATIENT)
    old, rest = wait_voters(cluster), followers(cluster)
    conns = {(node, how): dial(node) for node in rest for how in ("stays", "leaves")}
    assert [conn.value("PING") for conn in conns.values()] == [b"PONG"] * 4
    old.pause()
    for (_, how), conn in conns.items():
        send(conn, f"INCR {how}")
        if how == "leaves":
            conn.close()
    old.kill()
    assert sorted(conns[node, "stays"].reply().plain() for node in rest) == [1, 2]
    assert ask(rest[0], "MGET", "stays", "leaves") == [b"2", None]


@contextmanager
def failover_behind_the_back_of(entrance, cluster):
    """The node's connections reach the next leader, which this yields, only after the block."""
    old = wait_voters(cluster)
    [new] = [node for node in cluster if node not in (old, entrance)]
    entrance.pause()
    assert old.cmd("FAILOVER", "TO", new.name, new.port) == "OK"
    yield new
    entrance.resume()


def test_the_next_leader_checks_users_and_scripts_and_brings_missed_messages(kv, dial):
    cluster = start_cluster(kv, leader_timeout="1m")
    entrance = followers(cluster)[0]
    conns = {name: dial(entrance) for name in ("deleted", "changed", "kept")}
    for name, conn in conns.items():
        conn.value("ACL", "SETUSER", name, "on", ">the-first-long-password", "~*", "+@all")
        conn.value("AUTH", name, "the-first-long-password")
    scripted, listener = dial(entrance), dial(entrance)
    scripted.value("SCRIPT", "LOAD", "return 1")
    listener.value("SUBSCRIBE", "news")
    with failover_behind_the_back_of(entrance, cluster) as new:
        assert ask(new, "ACL", "DELUSER", "deleted") == 1
        assert ask(new, "ACL", "SETUSER", "changed", "resetpass", ">the-second-long-password") == b"OK"
        assert ask(new, "SCRIPT", "FLUSH") == b"OK"
        ask(new, "PUBLISH", "news", "missed")
    assert [conns["deleted"].rest(), conns["changed"].rest(), scripted.rest()] == [b""] * 3
    assert conns["kept"].value("ACL", "WHOAMI") == b"kept"
    assert listener.reply().plain() == [b"message", b"news", b"missed"]
    wait_counts([entrance], {"login": 2, "script": 1, "resumed": 2})


def test_an_open_multi_and_an_xread_from_now_are_no_obstacles(kv, dial):
    cluster = start_cluster(kv, leader_timeout="1m")
    entrance = followers(cluster)[0]
    reader, queuer = dial(entrance), dial(entrance)
    queuer.value("XADD", "s", "1-1", "k", "old")
    send(reader, "XREAD BLOCK 0 STREAMS s $")
    eventually(lambda: wait_leader(cluster).number("blocked_clients") == 1, 15, "XREAD waits")
    assert [queuer.value("MULTI"), queuer.value("INCR", "n")] == [b"OK", b"QUEUED"]
    with failover_behind_the_back_of(entrance, cluster) as new:
        ask(new, "XADD", "s", "2-1", "k", "new")
    assert reader.reply().plain() == [[b"s", [[b"2-1", [b"k", b"new"]]]]]
    assert [queuer.value("INCR", "n"), queuer.value("EXEC")] == [b"QUEUED", [1, 2]]


def test_the_next_leader_may_be_full(kv, dial):
    cluster = start_cluster(kv, leader_timeout="1m")
    entrance = followers(cluster)[0]
    conn = dial(entrance)
    conn.value("PING")
    with failover_behind_the_back_of(entrance, cluster) as new:
        assert new.cmd("CONFIG", "SET", "maxclients", 1) == "OK"
    assert conn.rest() == b""
    wait_counts([entrance], {"no_room": 1})


def test_a_leader_without_a_majority_closes_its_own_clients(kv, dial):
    cluster = start_cluster(kv, leader_timeout="4s")
    old, rest = wait_voters(cluster), followers(cluster)
    idle, writer = dial(old), dial(old)
    assert [idle.value("PING"), writer.value("PING")] == [b"PONG"] * 2
    for node in rest:
        node.pause()
    send(writer, "INCR n")
    assert [writer.rest(), idle.rest()] == [b""] * 2
    wait_counts([old], {"doubt": 1, "no_leader": 1})
    for node in rest:
        node.kill()


def test_the_reference_explains_each_reason(kv):
    node = kv.node(leader_port=free_ports(1)[0], http_port=free_ports(1)[0])
    with urlopen(f"http://{node.host}:{node.options['http_port']}/metrics", timeout=30) as response:
        served = re.findall(r'^simplekv_connections_not_resumed_total\{reason="(\w+)"\} 0$', response.read().decode(),
                            re.M)
    section = (REPOSITORY / "docs" / "reference" / "connections.md").read_text().split("# The reasons")[1]
    listed = re.findall(r"`(\w+)`", "".join(re.findall(r"^\|[^|]+\|", section.split("\n#")[0], re.M)))
    assert sorted(served) == sorted([*listed, "version"])  # always 0, but a released metric stays
