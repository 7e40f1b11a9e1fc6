"""The leader's machine falls sick, and an application behind a gateway gets no error.

tests/bench/sick.py has many more cases, and also judges the pauses and the pace."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from kvtest import Lab, eventually
from paced import Application
from sickmachines import GatewayCluster, Machines, machines_or_skip
from sicknesses import SICKNESSES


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
