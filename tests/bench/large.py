"""What takes long with much data: BGSAVE, a start and a join."""

from __future__ import annotations

import contextlib
import random
import time
from collections.abc import Callable, Iterator

import redis

from batches import connected
from cpu import finish_work
from rounds import Plan, Series
from store import Failed, Store, until

KEYS = 500_000
AT_ONCE = 1_000  # keys in a batch
POLL_S = 0.005
RUNNING = ["snapshot_running", "rdb_bgsave_in_progress", "aof_rewrite_in_progress"]
DRAW = random.Random(1)


def set_key(key: int) -> bytes:
    """The value has 64 bytes. Half of it is random hex digits."""
    return (b'*3\r\n$3\r\nSET\r\n$16\r\nkey:%012d\r\n$64\r\n{"user":"%010d","token":"%032x"}\r\n'
            % (key, key, DRAW.getrandbits(128)))


def fill(stores: list[Store], keys: int) -> None:
    batches = [b"".join(map(set_key, range(first, min(first + AT_ONCE, keys)))) for first in range(0, keys, AT_ONCE)]
    with connected(stores, 2) as clients:
        for its in clients.values():
            its.send(batches)


def run_to_end(store: Store, command: str, counter: str) -> None:
    """Starts a command that works in the background. Waits until this counter of INFO grows, and nothing runs."""
    before = store.client.info()[counter]

    def has_ended() -> bool:
        info = store.client.info()
        if "err" in (info["rdb_last_bgsave_status"], info["aof_last_bgrewrite_status"]):
            raise Failed(f"{command} has failed on {store.setup.title}: {store.log_path.read_text()[-1000:]}")
        return info[counter] > before and all(info.get(name, 0) in (0, "no") for name in RUNNING)

    try:
        store.client.execute_command(command)
    except redis.ResponseError as error:
        if not (store.quick and "in progress" in str(error)):  # a new server may have begun on its own
            raise
    until(has_ended, f"{command} ends on {store.setup.title}", POLL_S if store.quick else 0.05)


def bgsave(store: Store) -> None:
    run_to_end(store, "BGSAVE", "rdb_saves")


def compact(store: Store) -> None:
    """Afterwards, the server has no log to replay at its start."""
    run_to_end(store, *(("SNAPSHOT", "snapshots") if store.is_ours else ("BGREWRITEAOF", "aof_rewrites")))


def cpu_ms(store: Store, work: Callable[[Store], object]) -> float:
    """Includes the processes that the server starts, and its work afterwards."""
    store.settle()
    before = store.cpu_ns()
    work(store)
    store.settle()
    return (store.cpu_ns() - before) / 1e6


def await_keys(store: Store, keys: int) -> None:
    def has_all() -> bool:
        with contextlib.suppress(redis.BusyLoadingError):  # a replica answers before it begins to load
            return store.is_ready() and bool(store.client.dbsize() >= keys)
        return False

    until(has_all, f"{store.setup.title} has all keys", POLL_S)


def start_ms(store: Store, keys: int) -> float:
    store.stop()
    begin = time.monotonic()
    store.start()
    await_keys(store, keys)
    took_s = time.monotonic() - begin
    store.settle()
    return took_s * 1000


def forgets(store: Store, member: str) -> bool:
    with contextlib.suppress(redis.ResponseError):  # the node still has a link to the member
        return bool(store.client.execute_command("FORGET", member))
    return False


def join_ms(store: Store, keys: int) -> float:
    begin = time.monotonic()
    with contextlib.closing(store.new_peer()) as peer:
        await_keys(peer, keys)
        took_s = time.monotonic() - begin
    if store.is_ours:  # otherwise the next new node would wait for this one
        until(lambda: forgets(store, f"b{peer.port}"), "the node forgets its peer")
    return took_s * 1000


def settled_join_ms(store: Store, keys: int) -> float:
    took_ms = join_ms(store, keys)
    store.settle()
    return took_ms


def many_keys(stores: list[Store], plan: Plan) -> Iterator[Series]:
    keys = KEYS // plan.scale
    fill(stores, keys)
    finish_work(stores)
    yield Series("`BGSAVE`, CPU time", plan.each(stores, lambda store: cpu_ms(store, bgsave)), "ms")
    for store in stores:
        compact(store)
    yield Series("a start", plan.each(stores, lambda store: start_ms(store, keys)), "ms")
    yield Series("a new node or replica joins", plan.each(stores, lambda store: settled_join_ms(store, keys)), "ms")
