"""Hashes, sets, sorted sets and lists with many elements: their memory, and how long other clients wait for them."""

from __future__ import annotations

import random
from collections.abc import Callable
from pathlib import Path

from pauses import idle, longest_wait
from store import Store, until

AT_ONCE = 100  # elements in a command

# How elements are added: the command, and the words for the element with a name of 16 bytes.
TYPES: dict[str, tuple[str, Callable[[str], list[str | float]]]] = {
    "hash": ("HSET", lambda name: [name, name]),
    "set": ("SADD", lambda name: [name]),
    "sorted set": ("ZADD", lambda name: [random.random(), name]),
    "list": ("RPUSH", lambda name: [name]),
}
# How one of them is removed; valkey-benchmark fills in the number.
REMOVALS = {"hash": "HDEL k elm:__rand_int__", "set": "SPOP k", "sorted set": "ZPOPMIN k", "list": "LPOP k"}

MEMORY_COLUMNS = [*TYPES, "small hashes"]
PAUSE_COLUMNS = ["idle", "snapshot", "new peer", "a tenth is removed", "expires"]


def fill(store: Store, kind: str, count: int) -> None:
    """Writes the key k."""
    command, words_of = TYPES[kind]
    for first in range(0, count, AT_ONCE):
        words = [word for number in range(first, first + AT_ONCE) for word in words_of(f"elm:{number:012}")]
        store.client.execute_command(command, "k", *words)


def fill_small_hashes(store: Store, count: int) -> None:
    """Each has 10 fields with a name of 8 bytes and a value of 16."""
    fields = [word for number in range(10) for word in (f"field:{number:02}", "v" * 16)]
    store.load("-c", 1, "-P", 16, "--sequential", "-r", count // 10, "-n", count // 10, "--",
               "HSET", "key:__rand_int__", *fields)


def bytes_each(program: str, directory: Path, column: str, count: int) -> str:
    store = Store(program, "", directory)
    try:
        before = store.memory_bytes()
        if column in TYPES:
            fill(store, column, count)
        else:
            fill_small_hashes(store, count)
        return f"{(store.memory_bytes() - before) / count:.1f}"
    finally:
        store.stop()


def measure_pauses(program: str, directory: Path, kind: str, count: int) -> list[str]:
    """Returns a cell for each of PAUSE_COLUMNS."""
    store = Store(program, "snapshots", directory)

    def join() -> None:
        store.peers.append(Store(program, "snapshots", directory, store))
        until(lambda: store.peers[0].has_data_of(store), "a new peer has all data")

    def remove() -> None:
        store.load("-c", 4, "-P", 8, "--sequential", "-r", count, "-n", count // 10, "--", *REMOVALS[kind].split())
        until(lambda: bool(store.client.info()["tombstones"] == 0), "the tombstones are dropped")

    def expire() -> None:
        store.client.pexpire("k", 1)
        until(lambda: bool(store.client.info()["memory_bytes"] < count), "the memory is free")

    try:
        fill(store, kind, count)
        store.settle()
        return [longest_wait(store, work) for work in (idle(count), store.snapshot, join, remove, expire)]
    finally:
        store.stop()
