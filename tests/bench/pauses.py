"""How long a client waits while a server with many keys is busy with all of them."""

from __future__ import annotations

import contextlib
import multiprocessing
import os
import time
from collections.abc import Callable
from multiprocessing.connection import Connection
from pathlib import Path

import redis

from store import CORES, Store, until

COLUMNS = ["idle", "snapshot", "restart", "new peer", "peer returns", "keys expire"]


def ask(port: int, owner: Connection) -> None:
    """Sends one GET after the other, until its owner sends something. Then returns the longest wait."""
    with contextlib.suppress(PermissionError):  # it goes before peers, which share its core
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
    client = redis.Redis(port=port)
    client.ping()
    owner.send("connected")
    longest_s = 0.0
    while not owner.poll(0.0003):  # the pause leaves time to peers and the load
        begin = time.perf_counter()
        client.get("key:000000000000")
        longest_s = max(longest_s, time.perf_counter() - begin)
    owner.send(longest_s)


def longest_wait(store: Store, work: Callable[[], object]) -> str:
    """Returns how long a client waits at most for a reply while work() runs."""
    ours, its = multiprocessing.Pipe()
    client = multiprocessing.Process(target=ask, args=(store.port, its), daemon=True)
    client.start()
    its.close()  # so that recv() fails if the client does
    ours.recv()
    work()
    ours.send("end")
    longest_s = ours.recv()
    client.join()
    return f"{longest_s * 1000:.1f} ms"


def idle(keys: int) -> Callable[[], object]:
    """Returns work that does nothing: it shows how long the machine itself makes a client wait."""
    return lambda: time.sleep(min(5, keys / 100_000))


def expire(store: Store, keys: int) -> Callable[[], object]:
    """Writes keys that all expire at the same moment. Returns what waits until they are gone."""
    before, wait_s = store.client.dbsize(), 1 + keys / 100_000
    store.load("-P", 64, "--sequential", "-r", keys, "-n", keys, "--", "SET", "gone:__rand_int__", "v",
               "PXAT", int((time.time() + wait_s) * 1000))
    return lambda: until(lambda: bool(store.client.dbsize() == before), "keys expire")


def restart(store: Store) -> str:
    """Returns the time until the server has read its snapshot, with all cores."""
    store.stop()
    its_cores, store.cores = store.cores, CORES
    begin = time.monotonic()
    store.start()
    took_s = time.monotonic() - begin
    store.pin(its_cores)
    return f"{took_s:.2f} s"


def measure(program: str, directory: Path, keys: int) -> list[str]:
    """Returns a cell for each of COLUMNS."""
    store = Store(program, "snapshots", directory)
    try:
        store.fill(keys, 16)
        store.settle()
        cells = [longest_wait(store, idle(keys)),
                 longest_wait(store, store.snapshot),
                 restart(store)]

        def join() -> None:
            store.peers.append(Store(program, "snapshots", directory, store))
            until(lambda: store.peers[0].has_data_of(store), "a new peer has all data")

        def rejoin() -> None:
            store.peers[0].start()
            until(lambda: store.peers[0].has_data_of(store), "a peer that returns has all data")

        cells.append(longest_wait(store, join))
        store.peers[0].stop()
        store.load("-P", 64, "--sequential", "-r", keys // 5, "-n", keys // 5, "--", "DEL",
                   "key:__rand_int__")
        cells.append(longest_wait(store, rejoin))
        return [*cells, longest_wait(store, expire(store, keys // 10))]
    finally:
        store.stop()
