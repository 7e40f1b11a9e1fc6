"""How long a request takes from each of three zones, with the clusters of deployed.py."""

from __future__ import annotations

import contextlib
import statistics
import time
from collections.abc import Sequence
from pathlib import Path

import redis

from deployed import WithGateways, WithSentinels  # puts the harness on the path
from pages import markdown
from rounds import Plan, in_turn
from store import Failed, Setup

import wan

ZONES = {"a": "the leader's zone", "b": "the second zone", "c": "the third zone"}
ROUND_TRIP_S, BITS_PER_S = 0.002, 10e9
ROUNDS, REQUESTS = 12, 25
COMMANDS = [["SET", "key", "v" * 100], ["GET", "key"]]
NEAREST = "--gateway-way nearest"
WARM_UP_S = 11  # a gateway that has started on another way tries the nearest one about every 5 s


def why_not() -> str:
    return str(wan.why_not() or "")


def wait_ms(client: redis.Redis, command: Sequence[str]) -> float:
    begin = time.monotonic()
    client.execute_command(*command)
    return (time.monotonic() - begin) * 1000


def medians_ms(clients: Sequence[redis.Redis], command: Sequence[str], plan: Plan) -> dict[redis.Redis, float]:
    waits_ms: dict[redis.Redis, list[float]] = {client: [] for client in clients}
    for number in range(plan.exact_rounds or ROUNDS):
        for client in in_turn(clients, number):
            waits_ms[client] += [wait_ms(client, command) for _ in range(max(REQUESTS // plan.scale, 1))]
    return {client: statistics.median(waits) for client, waits in waits_ms.items()}


def measure(ours: Setup, theirs: Setup, plan: Plan, directory: Path) -> str:
    with contextlib.ExitStack() as stack:
        net = stack.enter_context(contextlib.closing(wan.Wan(list(ZONES), ROUND_TRIP_S, BITS_PER_S)))
        hosts = [net[zone] for zone in ZONES]
        sentinels = WithSentinels(stack, theirs.program, hosts, directory)
        nodes = WithGateways(stack, ours.program, hosts, directory)
        ways = [(nodes.title, nodes, ""), (f"the same, with `{NEAREST}`", nodes, NEAREST),
                (sentinels.title, sentinels, "")]
        rows = {title: [stack.enter_context(cluster.open(host, options.split()).connect()) for host in hosts]
                for title, cluster, options in ways}
        clients = [client for row in rows.values() for client in row]
        time.sleep(WARM_UP_S / plan.scale)
        medians = [medians_ms(clients, command, plan) for command in COMMANDS]
        if not plan.quick and not nodes.is_whole():
            raise Failed("the node of the first zone is no longer the leader of a whole cluster")
    return markdown([f"{ours.title} and {theirs.title}: `SET` / `GET` from", *ZONES.values()],
                    [[title, *(" / ".join(f"{its[client]:.1f}" for its in medians) + " ms" for client in row)]
                     for title, row in rows.items()])
