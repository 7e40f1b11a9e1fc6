#!/usr/bin/python3
"""Compares the hits of a cache under a Zipf load: simple-kv, Redis with the same policy, and an exact LRU.

Usage: KV_BINARY=build/simple-kv tests/bench/eviction.py [POLICY, by default allkeys-lru]"""

import collections
import itertools
import random
import sys
import tempfile
from pathlib import Path
from typing import Any

import redis

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "cluster"))
from kvtest import Lab  # noqa: E402
from resp import RedisServer  # noqa: E402

KEYS, REQUESTS, BATCH, SKEW = 100_000, 240_000, 40, 0.9
VALUE = b"v" * 200
POLICY = sys.argv[1] if len(sys.argv) > 1 else "allkeys-lru"
CACHE = {"max_memory": "3MiB", "max_value": "1MiB", "max_memory_policy": POLICY}

Load = list[list[str]]


def batches(groups: int) -> Load:
    """Each group of clients has keys of its own. The batches belong to the groups in turn."""
    draw = random.Random(1)
    weights = list(itertools.accumulate((rank + 1) ** -SKEW for rank in range(KEYS // groups)))
    return [[f"{i % groups}:{rank:06}" for rank in draw.choices(range(len(weights)), cum_weights=weights, k=BATCH)]
            for i in range(REQUESTS // BATCH)]


def hits(load: Load, servers: list[Any]) -> float:
    """Reads the keys, and writes those that are missing. Returns the percentage of hits in the second half."""
    clients = [redis.Redis(server.host, server.port) for server in servers]
    misses = []
    for batch, client in zip(load, itertools.cycle(clients)):
        missing = [key for key, value in zip(batch, client.mget(batch)) if value is None]
        if missing:
            client.mset(dict.fromkeys(missing, VALUE))
        misses.append(len(missing))
    return percent(misses)


def percent(misses: list[int]) -> float:
    late = misses[len(misses) // 2:]
    return 100 - 100 * sum(late) / len(late) / BATCH


def exact_hits(load: Load, keys: int) -> float:
    cache: collections.OrderedDict[str, None] = collections.OrderedDict()
    misses = []
    for batch in load:
        misses.append(sum(key not in cache for key in batch))
        for key in batch:
            cache[key] = cache.pop(key, None)
        while len(cache) > keys:
            cache.popitem(last=False)
    return percent(misses)


def redis_hits(load: Load, keys: int, directory: Path) -> tuple[float, int]:
    server = RedisServer(directory, "--maxmemory-policy", POLICY)
    try:
        client = redis.Redis(server.host, server.port)
        for first in range(0, keys, BATCH):
            client.mset({f"x:{i:06}": VALUE for i in range(first, first + BATCH)})
        client.config_set("maxmemory", client.info()["used_memory"] + 40_000)  # and a second client
        client.flushall()
        return hits(load, [server]), client.dbsize()
    finally:
        server.close()


def compare(name: str, size: int, groups: int, directory: Path, moves: bool) -> None:
    lab, load = Lab(directory), batches(groups)
    try:
        nodes = list(lab.cluster(size, **CACHE)) if size > 1 else [lab.node(**CACHE)]
        if moves:
            hits(load[::-3], nodes)
            nodes = [lab.node("new", peers=nodes[0].address, **CACHE)]
        ours, keys = hits(load, nodes), nodes[0].number("keys")
    finally:
        lab.close()
    theirs, their_keys = redis_hits(load, keys, directory)
    print(f"{name:28} simple-kv {ours:.1f} % ({keys} keys), Redis {theirs:.1f} % ({their_keys} keys), "
          f"exact LRU {exact_hits(load, keys):.1f} %", flush=True)


def main() -> None:
    for name, size, groups, moves in [("one node", 1, 1, False), ("three, clients spread", 3, 1, False),
                                      ("three, clients stay", 3, 3, False), ("all moved to a new node", 3, 1, True)]:
        with tempfile.TemporaryDirectory() as directory:
            compare(name, size, groups, Path(directory), moves)


if __name__ == "__main__":
    main()
