"""The leader's machine falls sick, and an application behind a gateway gets no error.

tests/bench/sick.py has many more cases, and also judges the pauses and the pace."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from kvtest import Lab, Node, eventually
from paced import Application
from resp import encode
from sickmachines import GatewayCluster, Machines, machines_or_skip
from sicknesses import SICKNESSES
from webtest import Web


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[Machines]:
    yield from machines_or_skip(tmp_path, 3)


@contextmanager
def sick_leader(store: GatewayCluster, sickness: str) -> Iterator[tuple[str, Application]]:
    with Application(lambda: store.connect(60)) as app:
        app.wait_progress()
        leader = store.leader()
        with SICKNESSES[sickness](store, [leader]):
            yield leader, app
        eventually(store.is_whole, 60, "the cluster is whole again")
        app.wait_progress()
    assert not app.errors and not app.wrong


@pytest.mark.parametrize("sickness", ["write-200ms", "starved-300ms"])
def test_a_slow_leader_gives_way(machines: Machines, kv: Lab, sickness: str) -> None:
    store = GatewayCluster(machines, kv).start()
    with sick_leader(store, sickness) as (leader, app):
        store.wait_successor(leader)
        app.wait_progress()


def test_a_gateway_that_is_cut_from_the_leader_goes_through_a_follower(machines: Machines, kv: Lab) -> None:
    store = GatewayCluster(machines, kv, leader_timeout="4s").start()  # a busy machine must cause no election
    with sick_leader(store, "app-cut") as (leader, app):
        app.wait_progress()
        assert store.leader() == leader


def test_a_failover_needs_no_name_server(machines: Machines, kv: Lab) -> None:
    with sick_leader(GatewayCluster(machines, kv, names=True).start(), "dies-with-dns") as (_, app):
        app.wait_progress()


def test_a_leader_that_drops_large_packets_is_left(machines: Machines, kv: Lab) -> None:
    store = GatewayCluster(machines, kv, max_clock_drift="30s").start()  # connections outwait a busy machine
    with sick_leader(store, "mtu") as (leader, app):
        store.wait_successor(leader)
        app.wait_progress()
        if app.errors:  # it was elected once more, so two terms have ended with the same requests
            assert machines.logged(f"{leader} became the leader again")
            store.gateway.wait_log(r"closed; reasons: two_crashes=\d+$")
            app.errors.clear()


def test_a_gateway_leaves_a_route_that_drops_large_packets(machines: Machines, kv: Lab) -> None:
    store = GatewayCluster(machines, kv, leader_timeout="4s").start()  # a busy machine must cause no election
    with sick_leader(store, "app-mtu") as (leader, app):
        app.wait_progress()
        app.wait_progress()
        assert store.leader() == leader
        assert len(machines.logged("the leader is at")) <= 6  # the gateway does not dial it again and again


def test_a_follower_with_a_slow_disk_keeps_up_and_can_replace_the_leader(machines: Machines, kv: Lab) -> None:
    """With 64 KiB for each write to its journal, the follower would need over a minute for these values."""
    store = GatewayCluster(machines, kv).start()
    leader = store.leader()
    slow = next(name for name in store.nodes if name != leader)
    with SICKNESSES["write-200ms"](store, [slow]), store.connect(60) as conn:
        for batch in range(240):
            conn.value("MSET", *(word for key in range(100) for word in (f"{batch}:{key}", os.urandom(1000))))
        eventually(lambda: store.nodes[slow].number("keys") == 24000, 30, "the slow follower has all keys")
        store.nodes[leader].kill()
        assert conn.value("INCR", "after") == 1


def status_of(process: Node, path: str) -> int:
    with process.inside():
        return Web(process).ask(path)[0]


def test_a_leader_that_commits_nothing_is_not_ready(machines: Machines, kv: Lab) -> None:
    """Its only follower gets small packets at once, but the bytes of an entry only slowly."""
    def answers(path: str) -> list[int]:
        return [status_of(process, path) for process in (leader, follower, store.gateway)]

    store = GatewayCluster(machines, kv, max_clock_drift="200ms").start()
    leader = store.nodes[store.leader()]
    follower, other = (node for node in store.cluster if node is not leader)
    other.stop()
    with store.connect(60) as conn:
        machines.net.throttle(follower.name, 1e6)
        conn.send(encode(["SET", "large", os.urandom(8 << 20)]))
        eventually(lambda: leader.info()["leader_port_ready"] == "0" and store.gateway.status("/readyz/leader") == 503,
                   30, "the leader is stuck")
        assert "committed nothing" in leader.info()["leader_port_reason"]
        assert answers("/readyz?leader") == answers("/readyz") == answers("/livez") == [200] * 3
        eventually(lambda: answers("/readyz/leader") == [503] * 3, 10, "the follower knows it, too")
        machines.net.throttle(follower.name, None)
        assert conn.reply().plain() == b"OK"
    eventually(lambda: answers("/readyz/leader") == [200] * 3, 10, "all are ready again")
