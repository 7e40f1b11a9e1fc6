"""What a request costs the clusters of deployed.py, in counts that hardly depend on the machine or its load."""

from __future__ import annotations

import contextlib
import os
import platform
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path

import deployed
from pages import markdown
from rounds import Plan
from store import Failed, Setup
from tracepoints import Counter, Event
from zones import COMMANDS

REQUESTS, REQUESTS_A_SECOND = 800, 200
POLLS = ["epoll_pwait", *["epoll_wait"] * (platform.machine() == "x86_64")]
WRITES = ["write", "writev", "pwrite64", "pwritev", "sendto", "sendmsg"]
SEND = Event("sock/sock_send_length")
# Each column adds up its events, with these signs.
COLUMNS = {
    "messages": {SEND: 1},
    "wake-ups": {Event(f"syscalls/sys_enter_{call}", "timeout != 0"): 1 for call in POLLS},
    "timers and empty polls": {Event(f"syscalls/sys_exit_{call}", "ret == 0"): 1 for call in POLLS},
    "file writes": {**{Event(f"syscalls/sys_enter_{call}"): 1 for call in WRITES}, SEND: -1},
    "system calls": {Event("raw_syscalls/sys_enter"): 1},
}
EVENTS = {event for signs in COLUMNS.values() for event in signs}

Counters = Mapping[Event, Sequence[Counter]]  # one for each process


def why_not() -> str:
    try:
        with contextlib.ExitStack() as stack:
            for event in EVENTS:
                Counter(stack, os.getpid(), event)
    except Failed as failed:
        return str(failed)
    return deployed.why_not()


def during(counters: Counters, work: Callable[[], object]) -> tuple[list[int], float]:
    """Returns the count of each column, and the seconds."""
    def read() -> list[int]:
        totals = {event: sum(counter.read() for counter in its) for event, its in counters.items()}
        return [sum(sign * totals[event] for event, sign in signs.items()) for signs in COLUMNS.values()]

    before, begin = read(), time.monotonic()
    work()
    return [now - then for now, then in zip(read(), before)], time.monotonic() - begin


def per_request(counters: Counters, request: Callable[[], object], count: int) -> list[float]:
    """Returns the figure of each column, without what idle processes do."""
    def send() -> None:
        for _ in range(count):
            next_at = time.monotonic() + 1 / REQUESTS_A_SECOND
            request()
            time.sleep(max(next_at - time.monotonic(), 0))

    busy, busy_s = during(counters, send)
    idle, idle_s = during(counters, lambda: time.sleep(count / REQUESTS_A_SECOND))
    return [max(total - anyway * busy_s / idle_s, 0) / count for total, anyway in zip(busy, idle)]


def rows(cluster: deployed.Deployment, plan: Plan) -> Iterator[list[str]]:
    with cluster.open(cluster.hosts[0]).connect() as client, contextlib.ExitStack() as stack:
        counters = {event: [Counter(stack, its.process.pid, event) for its in cluster.processes] for event in EVENTS}
        yield [f"**{cluster.title}**", *[""] * len(COLUMNS)]
        for command in COMMANDS:
            figures = per_request(counters, lambda: client.execute_command(*command), REQUESTS // plan.scale)
            yield [f"`{command[0]}`", *(f"{figure:.1f}" for figure in figures)]


def measure(ours: Setup, theirs: Setup, plan: Plan, directory: Path) -> str:
    with contextlib.ExitStack() as stack:
        hosts = deployed.one_machine(stack)
        sentinels = deployed.WithSentinels(stack, theirs.program, hosts, directory)
        nodes = deployed.WithGateways(stack, ours.program, hosts, directory)
        lines = [*rows(nodes, plan), *rows(sentinels, plan)]
    return markdown([f"{ours.title} and {theirs.title}", *COLUMNS], lines)
