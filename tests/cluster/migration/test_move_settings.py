"""`move` brings the eviction policy of Redis, and never leaves the cluster less durable than either side was."""

from contextlib import ExitStack

import pytest

from kvtest import eventually
from leadertest import followers, prepare_nodes, wait_voters
from movetest import World, tell

DURABLE = "--appendonly", "yes", "--appendfsync", "always"
CACHE = "--maxmemory-policy", "allkeys-lru"


@pytest.fixture
def world(tmp_path):
    with ExitStack() as stack:
        yield World(tmp_path, stack)


def settings(node):
    return tuple(tell(node, f"CONFIG GET {name}").split()[-1] for name in ("appendfsync", "maxmemory-policy"))


def test_all_nodes_get_the_settings_at_the_switch_and_keep_them(kv, world, tmp_path):
    nodes = prepare_nodes(kv, bootstrap_expect=3, fsync="everysec")
    for node in nodes:
        node.options["data_dir"] = tmp_path / node.name
    wait_voters([node.start() for node in nodes])
    node = followers(nodes)[0]
    move = world.move(world.redis(*DURABLE, *CACHE), node).follows()
    assert settings(node) == ("everysec", "noeviction")
    move.switch().says("now has .appendfsync always")
    eventually(lambda: {settings(one) for one in nodes} == {("always", "allkeys-lru")}, 30, "all nodes have both")
    move.kill()
    node.stop().start().wait_ready()
    assert settings(node) == ("always", "allkeys-lru")


@pytest.mark.parametrize("of_redis, before, after, said", [
    (("--appendonly", "yes", *CACHE), ("always", "allkeys-lfu"), ("always", "allkeys-lfu"), "keeps its maxmemory"),
    (("--appendfsync", "always"), ("no", "noeviction"), ("no", "noeviction"), "Switched"),
    (("--appendonly", "yes"), ("no", "noeviction"), ("everysec", "noeviction"), "Give all nodes --fsync everysec"),
    (DURABLE, None, ("no", "noeviction"), "refuses .appendfsync always.*no journal"),
    ((*DURABLE, *CACHE, "--rename-command", "CONFIG", ""), ("no", "noeviction"), ("no", "allkeys-lru"),
     "Redis refuses CONFIG GET")], ids=["chosen", "no aof", "no leader port", "no disk", "no CONFIG"])
def test_a_node_keeps_its_own_choices_and_a_refusal_stops_nothing(kv, world, tmp_path, of_redis, before, after, said):
    options = {"data_dir": tmp_path / "data", "fsync": before[0], "max_memory_policy": before[1]} if before else {}
    node = kv.node("node1", **options)
    world.move(world.redis(*of_redis), node).follows().switch().says(said).says("Switched")
    assert settings(node) == after
