"""The worst cases: commands on whole collections and bitmaps, batches, and the bytes that reach the disk."""

from __future__ import annotations

import functools
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from batches import Clients, Commands, connected, encode, pack
from cpu import finish_work
from programs import DRAW, noise
from store import Row, Store, until

ELEMENTS, AT_ONCE = 100_000, 500
SESSIONS, SESSION_BYTES = 1_000, 3_000
EARLY_RENEWALS = 3  # a node writes the value again until all nodes have synced the first renewal
AGE_S = 2.5
BATCH, PAGE_BYTES = 100, 100_000
FEW_TOMBSTONES = 100  # to wait for these would cost more than to drop them

Fill = Callable[[str, range], Commands]  # writes the elements with these numbers into a key


def element(number: int) -> str:
    """Has 16 bytes, in no order."""
    return f"elm:{number * 2654435761 % 2**32:012}"


def items(key: str, numbers: range) -> Commands:
    return [["RPUSH", key, *map(element, numbers)]]


def members(key: str, numbers: range) -> Commands:
    return [["ZADD", key, *(word for number in numbers for word in (number, element(number)))]]


def tags(key: str, numbers: range) -> Commands:
    return [["SADD", key, *map(element, numbers)]]


def page(key: str, numbers: range) -> Commands:
    return [["SET", key, noise(PAGE_BYTES)]] if numbers.start == 0 else []


def nothing(_key: str, _numbers: range) -> Commands:
    return []


def fields(key: str, numbers: range) -> Commands:
    return [["HSET", key, *(word for number in numbers for word in (element(number), "v" * 16))]]


def entries(key: str, numbers: range) -> Commands:
    return [["XADD", key, f"{number + 1}-0", "job", element(number)] for number in numbers]


def visitors(key: str, numbers: range) -> Commands:
    return [["PFADD", key, *map(element, numbers)]]


def bits(key: str, numbers: range) -> Commands:
    """The bitmap is changed in place, as by SETBIT. Each number stands for 10 bytes."""
    return [["SETRANGE", key, numbers.start % ELEMENTS * 10, noise(len(numbers) * 10)]]


@dataclass(frozen=True)
class Bulk:
    title: str
    fill: Fill
    command: str  # or several, with "; ". On the key `a`, and perhaps `b`, which has half of the same elements
    calls: int = 1
    shows_bytes: bool = False
    needs_age: bool = False  # it is cheaper once all nodes have confirmed the elements
    builds_new: bool = False  # the time includes filling the key `new`


BULKS = [
    Bulk("`LTRIM` to the last 10 items", items, "LTRIM a -10 -1", needs_age=True),
    Bulk("`XTRIM` to the last 10 entries", entries, "XTRIM a MAXLEN 10", needs_age=True),
    Bulk("`LPOP` of 1,000 items", items, "LPOP a 1000", calls=90, needs_age=True),
    Bulk("`LRANGE` and `LTRIM` of 1,000 items", items, "LRANGE a 0 999; LTRIM a 1000 -1", calls=90, needs_age=True),
    Bulk("the same, of 125 items", items, "LRANGE a 0 124; LTRIM a 125 -1", calls=400),
    Bulk("`DEL` of 100 missing keys", nothing, "DEL {batch}", calls=400),
    Bulk("`SADD` of 100 members that the set has", tags, "SADD a {batch}", calls=400),
    Bulk("`ZADD` of 100 unchanged scores", members, "ZADD a {scored_batch}", calls=400),
    Bulk("`EXPIRE` of a value of 100 KB, for 50 s", page, "EXPIRE a 50", calls=200),
    Bulk("`COPY` of a list", items, "COPY a new"),
    Bulk("`RENAME` of a sorted set", members, "RENAME a new", shows_bytes=True),
    Bulk("building a sorted set, and `RENAME` over the old one", members, "RENAME new a", builds_new=True),
    Bulk("`ZREMRANGEBYSCORE` of all members", members, "ZREMRANGEBYSCORE a -inf +inf", needs_age=True),
    Bulk("the same, of the older half", members, "ZREMRANGEBYSCORE a -inf {half}", needs_age=True),
    Bulk("the same, of the newer half", members, "ZREMRANGEBYSCORE a {half} +inf"),
    Bulk("`ZUNIONSTORE` of two", members, "ZUNIONSTORE new 2 a b"),
    Bulk("`HEXPIRE` of all fields", fields, "HEXPIRE a 86400 FIELDS {count} {all}"),
    Bulk("`BITCOUNT` of 1 MB", bits, "BITCOUNT a", calls=200),
    Bulk("`BITOP AND` of two", bits, "BITOP AND new a b", calls=20),
    Bulk("`PFMERGE` of two", visitors, "PFMERGE new:{call} a b", calls=200),
]


@functools.cache
def encoded(fill: Fill, key: str, first: int, count: int) -> list[bytes]:
    numbers = range(first, first + count)
    return pack([fill(key, numbers[at:at + AT_ONCE]) for at in range(0, count, AT_ONCE)], 10)


def thread_ns(store: Store) -> int:
    """The CPU time of the thread that runs commands. The other threads may still be syncing earlier writes."""
    return int(Path(f"/proc/{store.process.pid}/task/{store.process.pid}/schedstat").read_text().split()[0])


def written_bytes(store: Store) -> int:
    return int(store.client.info()["disk_bytes_written" if store.is_ours else "aof_current_size"])


def finish(store: Store) -> None:
    store.settle()
    store.await_end_of_tombstones(but=FEW_TOMBSTONES)


def measure_calls(clients: Clients, calls: bytes) -> tuple[float, int]:
    """Returns the CPU time in ms, and the bytes written."""
    store = clients.store
    finish(store)
    before = written_bytes(store)
    begin_ns, before_ns = time.monotonic_ns(), thread_ns(store)
    clients.send([calls])
    finish(store)
    used_ns = thread_ns(store) - before_ns - store.idle_part * (time.monotonic_ns() - begin_ns)
    return max(used_ns, 0) / 1e6, written_bytes(store) - before


def commands_of_call(bulk: Bulk, call: int, count: int) -> Commands:
    batch = range(call * BATCH, (call + 1) * BATCH)
    text = bulk.command.format(
        call=call, count=count, half=count // 2, batch=" ".join(map(element, batch)),
        scored_batch=" ".join(f"{number} {element(number)}" for number in batch),
        all=" ".join(map(element, range(count))) if "{all}" in bulk.command else "")
    return [command.split() for command in text.split("; ")]


def measure_bulk(bulk: Bulk, clients: dict[Store, Clients], scale: int) -> Iterator[Row]:
    count, calls = ELEMENTS // scale, max(bulk.calls // scale, 1)
    fills = encoded(bulk.fill, "a", 0, count)
    if "b" in bulk.command.split():
        fills = fills + encoded(bulk.fill, "b", count // 2, count)
    commands = b"".join(encoded(bulk.fill, "new", 0, count) if bulk.builds_new else [])
    commands += b"".join(encode(commands_of_call(bulk, call, count)) for call in range(calls))
    for store, its in clients.items():
        its.send([encode([["DEL", "a", "b", "new"]]), *fills])
        until(store.is_copied, "the peers have all data")
    time.sleep(AGE_S / scale if bulk.needs_age else 0)
    times_ms, written = zip(*(measure_calls(its, commands) for its in clients.values()))
    factor, unit = (1, "ms") if bulk.calls == 1 else (1000, "µs")
    yield Row(bulk.title, [ms * factor / calls for ms in times_ms], unit)
    if bulk.shows_bytes:
        yield Row("the same, written to the disk", [size / 1000 for size in written], "KB")


def measure_renewals(clients: dict[Store, Clients], scale: int) -> Row:
    """A web application renews its session with each request."""
    stores, keys = list(clients), [f"session:{DRAW.getrandbits(128):032x}" for _ in range(SESSIONS // scale)]

    def send(commands: Commands) -> list[int]:
        batches = pack([[command] for command in commands], 16)
        for its in clients.values():
            its.send(batches)
        finish_work(stores)
        return [written_bytes(store) for store in stores]

    send(["SET", key, noise(SESSION_BYTES), "EX", 1800] for key in keys)
    *_, before, after = (send(["EXPIRE", key, 1800] for key in keys) for _ in range(EARLY_RENEWALS + 1))
    return Row("a repeated `EXPIRE` of a session of 3 KB, written to the disk",
               [(end - begin) / len(keys) for begin, end in zip(before, after)], "bytes")


def measure(stores: list[Store], scale: int) -> list[Row]:
    with connected(stores, 1) as clients:
        return [measure_renewals(clients, scale),
                *(row for bulk in BULKS for row in measure_bulk(bulk, clients, scale))]
