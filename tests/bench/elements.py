"""Hashes, sets, sorted sets and lists with many elements: their memory."""

from __future__ import annotations

import random
from collections.abc import Callable
from pathlib import Path

from store import Store

AT_ONCE = 100  # elements in a command

# How elements are added: the command, and the words for the element with a name of 16 bytes.
TYPES: dict[str, tuple[str, Callable[[str], list[str | float]]]] = {
    "hash": ("HSET", lambda name: [name, name]),
    "set": ("SADD", lambda name: [name]),
    "sorted set": ("ZADD", lambda name: [random.random(), name]),
    "list": ("RPUSH", lambda name: [name]),
}

MEMORY_COLUMNS = [*TYPES, "small hashes"]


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
