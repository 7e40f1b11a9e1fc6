"""What the leader port costs, beside a Redis with two replicas whose clients send WAIT 1."""

from __future__ import annotations

import contextlib
import socket
import statistics
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from store import Failed, Store, until

KEYS = 100_000
SETS = {1: 20_000, 16: 240_000}  # at each P
SINGLE_REQUESTS = 400
SET = ["SET", "key:__rand_int__", "v" * 16]


@dataclass(frozen=True)
class Row:
    title: str
    program: int  # 0: simple-kv, 1: Redis
    port: Callable[[Store], int]  # of the leader's or the primary's Store
    waits: bool = False


ROWS = [Row("leader port of the leader", 0, lambda store: store.leader_port),
        Row("leader port of another node", 0, lambda store: store.peers[0].leader_port),
        Row("local port", 0, lambda store: store.port),
        Row("`WAIT 1`", 1, lambda store: store.port, waits=True),
        Row("no `WAIT`", 1, lambda store: store.port)]


def add_peer(store: Store, program: str, directory: Path) -> None:
    store.peers.append(Store(program, "follower", directory, store))
    store.client.set("key:000000000000", "v")
    until(lambda: bool(store.client.wait(len(store.peers), 100) == len(store.peers)), "a new peer has all data")


def send_sets(store: Store, row: Row, count: int, pipeline: int, keys: int) -> None:
    """One WAIT follows each batch in the same packet, which is the cheapest way for Redis."""
    words = [str(pipeline), *SET, *([";", "WAIT", "1", "0"] if row.waits else [])]
    commands = pipeline + row.waits  # of a batch. The load generator counts each WAIT as a request
    store.load("-r", keys, "-n", count // pipeline * commands, "--", *words, port=row.port(store))


def wait_us(port: int, commands: list[str], reply_lines: int, count: int) -> float:
    """Returns the median time for which a client that is alone waits for the replies."""
    request = "".join(f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words)
                      for words in map(str.split, commands)).encode()
    times = []
    with socket.create_connection(("127.0.0.1", port)) as conn, conn.makefile("rb") as replies:
        for _ in range(count):
            begin = time.perf_counter()
            conn.sendall(request)
            for _ in range(reply_lines):
                if (line := replies.readline())[:1] in b"-":
                    raise Failed(f"{commands}: {line!r}")
            times.append(time.perf_counter() - begin)
    return statistics.median(times) * 1e6


def measure(store: Store, row: Row, scale: int) -> dict[str, float]:
    """Returns microseconds for each column."""
    own, together = {}, {}
    keys, nodes = KEYS // scale, [store, *store.peers]
    for pipeline, count in SETS.items():
        store.settle()
        before = [node.cpu_ns() for node in nodes]
        send_sets(store, row, count // scale, pipeline, keys)
        store.settle()
        used = [(node.cpu_ns() - begin) / 1000 / (count // scale) for node, begin in zip(nodes, before)]
        own[f"leader P={pipeline}"], together[f"all three P={pipeline}"] = used[0], sum(used)
    count, write = SINGLE_REQUESTS // scale, ["SET k v", *(["WAIT 1 0"] if row.waits else [])]
    return {**own, **together,
            "wait for SET": wait_us(row.port(store), write, len(write), count),
            "wait for GET": wait_us(row.port(store), ["GET k"], 2, count)}


def measure_round(programs: list[str], directory: Path, scale: int) -> list[dict[str, float]]:
    """Returns the figures of each of ROWS."""
    with contextlib.ExitStack() as running:
        stores = []
        for program in programs:
            stores.append(Store(program, "leader", directory))
            running.callback(stores[-1].stop)
            for _ in range(2):
                add_peer(stores[-1], program, directory)
            stores[-1].fill(KEYS // scale, 16)
        found = [measure(stores[row.program], row, scale) for row in ROWS]
        if stores[0].client.info()["leader"] != "a":
            raise Failed("the measured node is not the leader")
    return found
