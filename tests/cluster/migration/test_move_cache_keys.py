"""`move` lets neither side evict a key outside the cluster's `cache-keys`."""

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from kvtest import Lab
from movetest import AT_ONCE, World, tell


@pytest.fixture(name="world")
def world_fixture(tmp_path: Path) -> Iterator[World]:
    with ExitStack() as stack:
        yield World(tmp_path, stack)


def test_the_cluster_names_its_cache_keys_and_keeps_its_policy(kv: Lab, world: World) -> None:
    redis = world.redis("--maxmemory", "16mb", "--maxmemory-policy", "volatile-lru")
    node = kv.node("node1", max_memory="16MiB", cache_keys="db1 cache:*")
    tell(redis, "SET lock 1 EX 1000")
    world.move(redis, node, *AT_ONCE).ends().says('cache-keys "db1 cache:.", and no others. Redis evicts by volatile')
    assert node.info()["maxmemory_policy"] == "noeviction" and tell(node, "EXISTS lock") == ":1"


def test_no_key_moves_back_to_a_redis_that_could_evict_it(kv: Lab, world: World) -> None:
    redis = world.redis("--maxmemory", "16mb", "--maxmemory-policy", "volatile-lru")
    node = kv.node("node1", max_memory="16MiB", cache_keys="db1 cache:*")
    tell(node, "SET lock 1 EX 1000")
    world.move(node, redis, *AT_ONCE).ends(1).says("could evict keys .volatile-lru. that the cluster keeps")
    assert tell(redis, "DBSIZE") == ":0" and tell(node, "SET open 1") == "+OK"
    tell(redis, "CONFIG SET maxmemory-policy noeviction")
    world.move(node, redis, *AT_ONCE).ends().says("Redis has no cache-keys")
    assert tell(redis, "DBSIZE") == ":2"
