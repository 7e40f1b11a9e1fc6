"""Streams: the CPU time of adding and reading entries at P=16, and their memory."""

from __future__ import annotations

from pathlib import Path

from store import Store, until

ENTRY = ["*", "event", "completed", "job", "job-12345678"]
REQUESTS = 400_000
SETTLED_S = 5
COLUMNS = {"XADD MAXLEN ~": "µs", "XREADGROUP": "µs", "entry of a long stream": "bytes",
           "stream of one entry": "bytes"}


def cpu_us(store: Store, requests: int, *words: str | int) -> float:
    store.settle()
    before = store.cpu_ns()
    store.load("-P", 16, "-n", requests, "-r", 1_000_000, *words)
    store.settle()
    return (store.cpu_ns() - before) / 1000 / requests


def bytes_each(store: Store, count: int, key: str) -> float:
    before = store.memory_bytes()
    store.load("-c", 1, "-P", 64, "--sequential", "-r", count, "-n", count, "XADD", key, *ENTRY)
    return (store.memory_bytes() - before) / count


def measure(program: str, directory: Path, scale: int, entries: int = 1_000_000) -> dict[str, float]:
    """Returns the figure of each column. The stream keeps about so many entries."""
    store = Store(program, "", directory)
    requests, entries = REQUESTS // scale, entries // scale
    try:
        stream = bytes_each(store, 100_000 // scale, "job:__rand_int__")
        entry = bytes_each(store, entries, "x")
        # In its first seconds, a node keeps tombstones for peers that may still link.
        until(lambda: scale > 1 or store.client.info()["uptime_in_seconds"] > SETTLED_S, "the start is over")
        add = cpu_us(store, requests, "XADD", "x", "MAXLEN", "~", entries, *ENTRY)
        store.client.execute_command("XGROUP", "CREATE", "x", "g", 0)
        read = cpu_us(store, min(requests, entries), "XREADGROUP", "GROUP", "g", "c", "COUNT", 1, "STREAMS", "x", ">")
        return dict(zip(COLUMNS, (add, read, entry, stream)))
    finally:
        store.stop()
