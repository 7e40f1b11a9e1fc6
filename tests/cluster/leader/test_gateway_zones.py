"""--gateway-way nearest, with a node and a busy gateway in each of three zones."""

import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

import wan
from gateway import Gateway, start_gateway
from kvtest import Cluster, Lab, eventually
from leadertest import start_cluster, wait_voters
from resp import encode

ZONES = ["node1", "node2", "node3"]


@pytest.fixture
def zones() -> Iterator[wan.Wan]:
    if reason := wan.why_not():
        pytest.skip(reason)
    with closing(wan.Wan(ZONES, round_trip_s=0.004)) as network:
        yield network


def count(gateway: Gateway, done: threading.Event) -> None:
    """Always has a command in flight."""
    with gateway.client() as conn:
        request, expected = encode(["INCR", gateway.name]), 0
        conn.send(request * 4)
        while not done.is_set():
            conn.send(request)
            expected += 1
            assert conn.reply().plain() == expected


def all_stay_in_their_zones(nodes: Cluster, gateways: list[Gateway]) -> bool:
    ways = [[line for line in gateway.log().splitlines() if "the leader is at" in line][-1] for gateway in gateways]
    return all(way.split()[-1].startswith(f"{node.host}:") for way, node in zip(ways, nodes))


def test_each_gateway_returns_to_its_zone_after_a_rolling_restart(zones: wan.Wan, kv: Lab) -> None:
    # On a busy machine, a short timeout would make a follower late, which bars it for minutes.
    nodes = start_cluster(kv, nets=[zones[name] for name in ZONES], leader_timeout="20s")
    gateways = [start_gateway(kv, nodes, f"app-{name}", net=zones[name], gateway_way="nearest") for name in ZONES]
    leader, done = wait_voters(nodes), threading.Event()
    with ThreadPoolExecutor() as pool:
        counters = [pool.submit(count, gateway, done) for gateway in gateways]
        try:
            eventually(lambda: all_stay_in_their_zones(nodes, gateways), 60, "the gateways find their zones")
            for node in sorted(nodes, key=lambda node: node is leader):
                node.stop()
                node.start()
                wait_voters(nodes.wait_linked(60), 60)
            eventually(lambda: all_stay_in_their_zones(nodes, gateways), 120, "the gateways return")
        finally:
            done.set()
    for counter, gateway, node in zip(counters, gateways, nodes):
        counter.result()
        assert gateway.not_resumed() == {}
        assert "cannot reach" not in gateway.log()
        assert node is leader or "the relay stops" in gateway.log()
