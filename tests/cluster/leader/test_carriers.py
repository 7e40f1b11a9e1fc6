"""The leader's end of a gateway's connection, with real sockets."""

import select
import signal
from contextlib import ExitStack

import pytest

from gateway import start_gateway
from kvtest import MIB, eventually, free_ports
from leadertest import ask, followers, queue_slow, start_cluster, wait_leader
from resp import encode


@pytest.mark.parametrize("io_threads", [0, 2])
def test_a_leader_that_stops_sends_the_rest_of_a_long_reply(kv, io_threads):
    cluster = start_cluster(kv, io_threads=io_threads, leader_timeout="20s", shutdown_timeout="30s")
    gateway, leader, other = start_gateway(kv, cluster), wait_leader(cluster), followers(cluster)[0]
    value = bytes(range(256)) * (24 * MIB // 256)  # more than the sockets and the tunnel hold
    with gateway.client() as reader, gateway.client() as worker:
        worker.send(encode(["BRPOP", "jobs", 0]))
        reader.value("SET", "long", value[:MIB // 2])
        reader.send(encode(["MGET", *["long"] * 48]))
        eventually(lambda: b"cmd=mget" in ask(other, "CLIENT", "LIST"), 10, "the leader has run MGET")
        leader.send_signal(signal.SIGTERM)
        eventually(lambda: gateway.resumed() == 1, 30, "the worker goes on before the reader reads")
        assert b"".join(reader.reply().plain()) == value
        assert reader.value("LPUSH", "jobs", "job") == 1
        assert worker.reply().plain() == [b"jobs", b"job"]
    assert (leader.wait(30), gateway.not_resumed()) == (0, {})
    assert "without waiting any longer" not in leader.log()


def test_a_leader_that_is_busy_for_longer_than_its_timeout_keeps_its_gateway(kv):
    cluster = start_cluster(kv, leader_timeout="1s")
    gateway = start_gateway(kv, cluster)
    with gateway.client() as conn:
        queue_slow(conn, 2.5)
        assert conn.value("EXEC") == [1]
    assert gateway.not_resumed() == {}


@pytest.mark.parametrize("io_threads", [0, 2])
def test_a_busy_leader_is_not_taken_for_silent(kv, io_threads):
    # New clients wait 2.1 s for a silent leader, and then get LOADING.
    node = kv.node(leader_port=free_ports(1)[0], leader_timeout="1s", max_clock_drift="100ms", io_threads=io_threads)
    gateway = start_gateway(kv, [node])
    with gateway.client() as conn, ExitStack() as stack:
        queue_slow(conn, 4)
        conn.send(encode(["EXEC"]))
        newcomers = []
        while not select.select([conn.sock], [], [], 0.2)[0]:
            newcomers.append(stack.enter_context(gateway.client()))
            newcomers[-1].send(encode(["PING"]))
        assert conn.reply().plain() == [1]
        assert {newcomer.reply().plain() for newcomer in newcomers} == {b"PONG"}


def test_a_backup_and_its_restore_pass_through(kv):
    source, target = (kv.node(name, leader_port=free_ports(1)[0]) for name in ("source", "target"))
    source.write_many((f"key{i}", str(i) * 500) for i in range(2000))
    with start_gateway(kv, [source], "first").connect() as conn:
        conn.send(b"BACKUP\n")
        backup = conn.rest()
    with start_gateway(kv, [target], "second").connect() as conn:
        conn.send(b"RESTORE\n" + backup)
        conn.half_close()
        assert b"ERROR" not in conn.rest()
    assert target.cmd("COUNT") == "2000"


def test_a_new_gateway_can_end_a_script_that_runs_too_long(kv):
    node = kv.node(leader_port=free_ports(1)[0], script_timeout="100ms")
    with start_gateway(kv, [node], "first").client() as runner:
        runner.send(encode(["EVAL", "while true do end", 0]))
        eventually(lambda: "ERROR" in node.cmd("GET", "k"), 10, "the script is late")
        with start_gateway(kv, [node], "second").client() as killer:
            assert killer.value("SCRIPT", "KILL") == b"OK"
        assert "killed" in str(runner.reply().plain())
