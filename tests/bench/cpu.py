"""CPU time in short rounds, with the work that a server puts off, and without the time in which it only waits."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Generic

from rounds import Figures, Plan, Server, in_turn
from store import Process, Store

SYNC_S = 1.1  # with `everysec`, a server has synced its writes after this time


def finish_work(stores: list[Store]) -> None:
    """Waits until the servers have done what they had put off."""
    if any(store.syncs_later and not store.quick for store in stores):
        time.sleep(SYNC_S)
    for store in stores:
        store.await_end_of_tombstones()
    for store in stores:
        store.settle()


class Meter:
    """The CPU clock of a server. It runs without a gap, so it also counts work during the turn of another server."""

    def __init__(self, store: Process) -> None:
        self.store, self.used_ns, self.read_at_ns = store, store.cpu_ns(), time.monotonic_ns()

    def read_ns(self, own_turn_ns: int) -> float:
        """Returns the CPU time since the last call, less what an idle server uses outside of its own turn."""
        used_ns, now_ns = self.store.cpu_ns(), time.monotonic_ns()
        idle_ns = self.store.idle_part * (now_ns - self.read_at_ns - own_turn_ns)
        result = used_ns - self.used_ns - idle_ns
        self.used_ns, self.read_at_ns = used_ns, now_ns
        return result


class SharedMeter(Generic[Server]):
    """The CPU time of servers that consist of several processes, and may share them. Idle time never counts."""

    def __init__(self, servers: Mapping[Server, Sequence[Process]]) -> None:
        self.servers = servers
        self.meters = {process: Meter(process) for processes in servers.values() for process in processes}
        self.late_ns = dict.fromkeys(self.meters, 0.0)
        self.turns_ns: dict[Server, list[float]] = {server: [] for server in servers}

    @contextlib.contextmanager
    def turn(self, server: Server) -> Iterator[None]:
        for process in self.servers[server]:
            self.late_ns[process] += self.meters[process].read_ns(0)
        yield
        self.turns_ns[server].append(sum(self.meters[process].read_ns(0) for process in self.servers[server]))

    def finish(self) -> dict[Server, list[float]]:
        """Returns the time of each turn. The turns of a process get equal parts of its work outside of them."""
        for process, meter in self.meters.items():
            users = [turns for server, turns in self.turns_ns.items() if process in self.servers[server]]
            part_ns = (self.late_ns[process] + meter.read_ns(0)) / sum(map(len, users))
            for turns in users:
                turns[:] = [used_ns + part_ns for used_ns in turns]
        return self.turns_ns


def cpu_us(stores: list[Store], plan: Plan, work: Callable[[Store], object], operations: int,
           prepare: Callable[[], object] = lambda: None) -> list[Figures]:
    """Returns the CPU time for an operation. Each round calls prepare() once, and then work() for each server."""
    def turn_ns(store: Store) -> int:
        begin = time.monotonic_ns()
        work(store)
        took_ns = time.monotonic_ns() - begin
        store.settle(windows=1)
        return took_ns

    def one_round(number: int) -> Figures:
        prepare()
        turns = {store: turn_ns(store) for store in in_turn(stores, number)}
        return [meter.read_ns(turns[store]) for store, meter in zip(stores, meters)]

    if not stores[0].quick:  # warms up
        prepare()
        for store in stores:
            work(store)
    finish_work(stores)
    meters = [Meter(store) for store in stores]
    rounds = plan.repeat(one_round)
    finish_work(stores)
    late_ns = [meter.read_ns(0) / len(rounds) for meter in meters]
    return [[((used or 0) + late) / 1000 / operations for used, late in zip(figures, late_ns)] for figures in rounds]
