"""How long ordinary events hold up a client of three servers, and how much memory a snapshot needs."""

from __future__ import annotations

import contextlib
import itertools
import re
import statistics
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

import large
import strings
from batches import connect
from cpu import finish_work
from pages import markdown
from programs import DRAW, noise
from rounds import Plan, digits, quotient
from store import Failed, Setup, Store, running, until

KEYS, ROUNDS = 1_000_000, 3
PIPELINE, PERIOD_S = 20, 0.002  # of the client that is timed: up to 10,000 writes a second
NEW_KEYS_AT_ONCE = 200
NO_EVENT_S, AFTER_S, POLL_S = 10, 0.5, 0.05
AMPLE_BYTES = 4 << 30


@dataclass
class Result:
    """Of one round on one cluster."""

    turns_ms: dict[str, float] = field(default_factory=dict)  # by event, like the next two
    waits_ms: dict[str, float] = field(default_factory=dict)
    calm_waits_ms: dict[str, float] = field(default_factory=dict)  # in as much time without an event
    memory_mb: list[float] = field(default_factory=list)  # before a snapshot, and during it


@contextlib.contextmanager
def writer(store: Store) -> Iterator[Callable[[Iterable[int]], bool]]:
    """Yields a function that writes keys in one pipeline. It returns False if the server has no room for one."""
    with connect(store.clients_port) as conn, conn.makefile("rb") as lines:
        def write(keys: Iterable[int]) -> bool:
            requests = [large.set_key(key) for key in keys]
            conn.sendall(b"".join(requests))
            errors = {lines.readline() for _ in requests} - {b"+OK\r\n"}
            if not all(error.startswith(b"-OOM") for error in errors):
                raise Failed(f"{store.setup.title}: SET got the replies {errors}")
            return not errors

        yield write


@contextlib.contextmanager
def repeated(action: Callable[[], object], period_s: float) -> Iterator[None]:
    """Calls action() in another thread, at least once."""
    done = threading.Event()

    def repeat() -> None:
        while True:
            due = time.monotonic() + period_s
            action()
            if done.wait(due - time.monotonic()):
                return

    with ThreadPoolExecutor(1) as pool:
        task = pool.submit(repeat)
        try:
            yield
        finally:
            done.set()
        task.result()


def take_longest_turn_ms(store: Store) -> float:
    with store.turns_path.open("r+b", buffering=0) as file:
        longest_ns = int.from_bytes(file.read(8), sys.byteorder)
        file.seek(0)
        file.write(bytes(8))
    return longest_ns / 1e6


def longest_within(waits_ms: dict[float, float], seconds: float) -> float:
    """The longest wait of the first seconds. The longer a client writes, the more noise it meets."""
    end = min(waits_ms) + seconds
    return max(wait_ms for begin, wait_ms in waits_ms.items() if begin <= end)


def memory_mb(store: Store) -> float:
    """Includes the pages that a forked child no longer shares with the server."""
    total, pid = store.memory_bytes(), store.process.pid
    for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
        with contextlib.suppress(OSError):  # the child has ended
            found = re.findall(r"Private_Dirty:\s+(\d+)", Path(f"/proc/{child}/smaps_rollup").read_text())
            total += 1024 * sum(map(int, found))
    return total / 1e6


class Events:
    """Takes one new cluster through all events. A quick run has too little data for evictions."""

    def __init__(self, store: Store, keys: int, scale: int) -> None:
        self.store, self.keys, self.scale, self.result = store, keys, scale, Result()
        self.calm_waits_ms: dict[float, float] = {}

    def run(self) -> Result:
        fill_s = self.fill("key")
        finish_work([self.store])
        with self.writes() as self.calm_waits_ms:
            time.sleep(NO_EVENT_S / self.scale)
        with self.timed("a snapshot"):
            large.compact(self.store)
        self.weigh_snapshot()
        with self.timed("a new node or replica joins"):
            large.join_ms(self.store, self.store.client.dbsize())
        self.evict()
        self.expire(fill_s)
        return self.result

    def fill(self, prefix: str, *options: str | int) -> float:
        """Returns the seconds that it took."""
        begin = time.monotonic()
        strings.generate(self.store, "-P", 100, "-c", 5, "--sequential", "-r", self.keys, "-n", self.keys,
                         "--", "SET", f"{prefix}:__rand_int__", noise(64), *options)
        until(self.store.is_copied, "the peers have all data")
        return time.monotonic() - begin

    @contextlib.contextmanager
    def writes(self) -> Iterator[dict[float, float]]:
        """Overwrites random keys, and collects the waits in ms, by the time at which they begin.
        A refused pipeline waits until one is accepted."""
        waits_ms: dict[float, float] = {}
        with writer(self.store) as write:
            def write_once() -> None:
                keys, begin = DRAW.choices(range(self.keys), k=PIPELINE), time.monotonic()
                until(lambda: write(keys), "the server accepts writes", PERIOD_S)
                waits_ms[begin] = (time.monotonic() - begin) * 1000

            with repeated(write_once, POLL_S if self.store.quick else PERIOD_S):
                yield waits_ms

    @contextlib.contextmanager
    def timed(self, title: str) -> Iterator[None]:
        take_longest_turn_ms(self.store)
        with self.writes() as waits_ms:
            yield
            time.sleep(AFTER_S / self.scale)
        self.result.turns_ms[title] = take_longest_turn_ms(self.store)
        self.result.waits_ms[title] = max(waits_ms.values())
        self.result.calm_waits_ms[title] = longest_within(self.calm_waits_ms, max(waits_ms) - min(waits_ms))

    def weigh_snapshot(self) -> None:
        """This snapshot is not timed, because reading the pages of a child takes CPU time from the client."""
        sizes = self.result.memory_mb
        sizes.append(memory_mb(self.store))
        with self.writes(), repeated(lambda: sizes.append(memory_mb(self.store)), POLL_S):
            large.compact(self.store)

    def counted_bytes(self) -> int:
        info = self.store.client.info("memory")
        return int(info["used_memory"] - info.get("mem_not_counted_for_evict", 0))

    def has_evicted(self) -> bool:
        return self.store.quick or bool(self.store.client.info("stats")["evicted_keys"] >= self.keys // 100)

    def have_expired(self) -> bool:
        return self.store.quick or not self.store.client.info("keyspace").get("db0", {}).get("expires")

    def evict(self) -> None:
        client, new_keys = self.store.client, itertools.count(self.keys)
        client.config_set("maxmemory-policy", "allkeys-lru")
        limit = AMPLE_BYTES if self.store.quick else int(self.counted_bytes() * 1.005)
        with self.timed("the first eviction"), writer(self.store) as write:
            client.config_set("maxmemory", limit)
            until(lambda: write(itertools.islice(new_keys, NEW_KEYS_AT_ONCE)) and self.has_evicted(),
                  "the server evicts keys")
        with self.timed("`maxmemory` is halved"):
            client.config_set("maxmemory", limit // 2)
            until(lambda: self.counted_bytes() < limit * 0.52, "the data fits into half of the memory", POLL_S)
        client.config_set("maxmemory", AMPLE_BYTES)

    def expire(self, fill_s: float) -> None:
        """Starts again if the keys have expired before all were written."""
        self.store.client.flushall()
        due_s = time.time() + (2.5 * fill_s + 1) / self.scale
        fill_s = self.fill("old", "PXAT", int(due_s * 1000))
        if time.time() > due_s - AFTER_S and not self.store.quick:
            return self.expire(fill_s)
        time.sleep(max(due_s - POLL_S - time.time(), 0))
        with self.timed("all keys expire at once"):
            until(self.have_expired, "the keys expire", POLL_S)


def compared(figures: Iterable[Iterable[float]], unit: str) -> list[str]:
    """Takes the rounds of simple-kv, and those of Redis."""
    ours, theirs = (statistics.median(rounds) for rounds in figures)
    return [f"{digits(ours)} {unit}", f"{digits(theirs)} {unit}", quotient(ours, theirs)]


def measure(setups: Sequence[Setup], keys: int, plan: Plan, directory: Path) -> Iterator[tuple[str, str]]:
    """Yields the names and the texts of two tables."""
    results: list[list[Result]] = [[] for _ in setups]
    for _ in range(plan.exact_rounds or ROUNDS):
        for setup, rounds in zip(setups, results):
            with running([setup], ["everysec", "turns"], directory, plan.quick) as [store]:
                store.await_voters()
                rounds.append(Events(store, keys // plan.scale, plan.scale).run())
    ours, redis = (setup.title for setup in setups)
    yield "stalls", markdown(
        [f"{keys:,} keys", f"longest turn: {ours}", redis, "÷ Redis", "longest wait: simple-kv", "Redis", "÷ Redis",
         "without the event: simple-kv", "Redis"],
        [[title, *compared(([its.turns_ms[title] for its in rounds] for rounds in results), "ms"),
          *compared(([its.waits_ms[title] for its in rounds] for rounds in results), "ms"),
          *compared(([its.calm_waits_ms[title] for its in rounds] for rounds in results), "ms")[:2]]
         for title in results[0][0].turns_ms])
    yield "stalls-memory", markdown(["", ours, redis, "÷ Redis"], [
        ["before a snapshot", *compared(([its.memory_mb[0] for its in rounds] for rounds in results), "MB")],
        ["at the peak", *compared(([max(its.memory_mb) for its in rounds] for rounds in results), "MB")]])
