"""`reshard` works between full shards with `cache-keys`, and lets no other key become evictable."""

import shlex
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from typing import Any

import pytest

from clitest import SERVER, Cli, fails
from kvtest import BINARY, Lab
from leadertest import connect, leader_port
from movetest import Tripwire
from released import LAST, released_program
from reshardtest import FROM_A, FROM_B, UNFINISHED
from setuptest import Site, add_first_shard, begin, join_shard, site_fixture, wait_shards_green  # noqa: F401
from shardtest import Shards, leader_address

KEYS = "cache:* !cache:lock:*"
ONLY_A = {"a": "0-16383", "b": "-"}


class Pair(Shards):
    def __init__(self, kv: Lab) -> None:
        super().__init__(kv, {"a": "0-8191", "b": "8192-16383"}, leader_timeout="60s", max_memory=2_000_000)
        self.path = kv.directory / "given.map"
        self.path.write_text(self.text(ONLY_A))

    def tool(self, *words: object, program: Any = BINARY) -> Any:
        return Cli(self.nodes, script=program, KV_TIMEOUT="60")(*words)

    def remove_b(self, program: Any = BINARY) -> Any:
        return self.tool("reshard", "--max-pause", "60", self.path, program=program)

    def run(self, shard: str, *words: object) -> Any:
        with connect(self[shard][0]) as conn:
            return conn.value(*words)

    def fill(self, shard: str, prefix: str, count: int, command: str = "SET") -> None:
        """50 KB each."""
        for i in range(count):
            self.run(shard, command, f"{prefix}{FROM_A if shard == 'a' else FROM_B}{i}", "x" * 50_000)

    def count(self, shard: str, pattern: str) -> int:
        return len(self.run(shard, "KEYS", pattern))


@pytest.fixture(name="shards")
def shards_fixture(kv: Lab) -> Pair:
    return Pair(kv)


@pytest.mark.parametrize("policy", ["noeviction", "allkeys-lfu"])
def test_slots_move_between_full_shards(shards: Pair, policy: str) -> None:
    assert shards.tool("call", "CONFIG", "SET", "cache-keys", KEYS, "maxmemory-policy", policy).returncode == 0
    fails(shards.tool("call", "CONFIG", "SET", "cache-keys", "cache"), SERVER, "such as db1")
    for name in "ab":
        assert shards.run(name, "CONFIG", "GET", "cache-keys")[1] == KEYS.encode()
        shards.fill(name, "job:", 4)
        shards.fill(name, "cache:lock:", 4)
        shards.fill(name, "cache:tag:", 4, "SADD")
        shards.fill(name, "cache:page:", 50)
    done = shards.remove_b()
    assert done.returncode == 0, done
    assert [shards.count("a", pattern) for pattern in ("job:*", "cache:lock:*", "cache:tag:*")] == [8, 8, 8]
    assert 0 < shards.count("a", "cache:page:*") <= 16


def test_no_key_moves_to_a_shard_that_could_evict_it(shards: Pair) -> None:
    shards.fill("b", "cache:lock:", 1)
    for source, target in [((KEYS, "noeviction"), ("cache:*", "noeviction")),
                           ((KEYS, "noeviction"), ("db0 !cache:lock:*", "noeviction")),
                           ((KEYS, "allkeys-lru"), ("", "allkeys-lru")),
                           ((KEYS, "noeviction"), ("", "volatile-lru")),
                           (("db0", "noeviction"), ("", "allkeys-lru")),
                           ((KEYS, "volatile-lru"), (KEYS, "noeviction")),
                           (("", "noeviction"), (KEYS, "noeviction"))]:
        for name, (keys, policy) in ("b", source), ("a", target):
            shards.run(name, "CONFIG", "SET", "cache-keys", keys, "maxmemory-policy", policy)
        fails(shards.remove_b(), UNFINISHED, "shard a could evict", "same cache-keys")
    fails(shards.remove_b(released_program(LAST)), SERVER, "newer than 0.12.0")
    assert shards.count("b", "*") == 1
    shards.run("b", "CONFIG", "SET", "cache-keys", "page:*,cache:* !cache:lock:x*", "maxmemory", "0")
    assert shards.remove_b().returncode == 0 and shards.count("a", "*") == 1


def test_a_target_that_widens_its_cache_during_the_move_gets_no_slots(shards: Pair) -> None:
    shards.tool("call", "CONFIG", "SET", "cache-keys", KEYS)
    shards.fill("b", "job:", 1)
    target = shards["a"][0]
    with closing(Tripwire(leader_port(target), "RESHARD JOIN")) as wire:
        shards.path.write_text(shards.text(ONLY_A).replace(leader_address(target), f"127.0.0.1:{wire.port}"))
        with ThreadPoolExecutor() as pool:
            done = pool.submit(shards.remove_b)
            wire.wait()
            shards.run("a", "CONFIG", "SET", "cache-keys", "db0")
            wire.release()
            fails(done.result(), SERVER, "may have evicted copies")
    assert shards.count("b", "*") == 1


def test_the_keys_that_the_target_keeps_must_fit(shards: Pair) -> None:
    shards.tool("call", "CONFIG", "SET", "cache-keys", KEYS)
    shards.fill("a", "job:", 15)
    shards.fill("b", "cache:lock:", 15)
    shards.fill("b", "cache:tag:", 15, "SADD")
    fails(shards.remove_b(), SERVER, "shard a needs 2")


def test_a_new_shard_gets_the_command_that_it_lacks(site: Site) -> None:
    a, b = site.machines(2)
    begin([a])
    keys = f"{KEYS} !cache:it's-a-long-name-of-a-lock:*"
    a.tool("call", "CONFIG", "SET", "cache-keys", keys)
    join_shard([b], add_first_shard([a], [b]))
    wait_shards_green([a, b])
    command = a.tool("reshard", "--even").split("run `simple-kv ")[1].split("`")[0]
    assert shlex.split(command) == ["call", "CONFIG", "SET", "cache-keys", keys]
