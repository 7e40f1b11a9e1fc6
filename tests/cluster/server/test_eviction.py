"""Nodes that evict: they stay within --max-memory, refuse no write, and end with equal data."""

import pytest

from kvtest import eventually
from resp import Resp

LIMIT = 2 << 20
VALUE = "v" * 4000
CACHE = {"max_memory": LIMIT, "max_value": LIMIT, "max_memory_policy": "allkeys-lru"}


def counted(node):
    info = node.info()
    return int(info["used_memory"]) - int(info["mem_not_counted_for_evict"])


def flood(nodes, prefix):
    """Writes ten times the limit, as strings, hashes and fields that expire, to the nodes in turn."""
    for batch in range(10 * LIMIT // len(VALUE) // 20):
        node = nodes[batch % len(nodes)]
        requests = [f"SET {prefix}:s{batch}:{i} {VALUE}" for i in range(10)]
        requests += [f"HSET {prefix}:h{batch}:{i} field {VALUE}" for i in range(5)]
        requests += [f"HSETEX {prefix}:f{batch}:{i} EX 1000 FIELDS 1 field {VALUE}" for i in range(5)]
        with node.connect() as client:
            assert set(client.pipeline([line.encode() for line in requests])) == {b"OK", b"1"}
        eventually(lambda: counted(node) <= LIMIT, 10, f"{node.name} is within the limit")


def assert_settled(cluster, least):
    eventually(lambda: all(counted(node) <= LIMIT for node in cluster), 30, "all nodes are within the limit")
    cluster.wait_equal(deadline_s=40)
    for node in cluster:
        assert least * LIMIT < counted(node) <= LIMIT
        assert node.number("divergence_repaired") == 0


def test_three_nodes_take_ten_times_their_memory_also_while_one_is_down(kv, tmp_path):
    cluster = kv.cluster(3, **CACHE)
    a, b, c = cluster
    flood(cluster, "all")
    assert_settled(cluster, 0.7)
    assert all(node.number("evicted_keys") > 0 for node in cluster)
    c.kill()
    flood([a, b], "two")
    c.start().wait_ready()
    assert_settled(cluster, 0.7)


def test_both_sides_of_a_split_evict_and_end_equal(net, kv):
    cluster = kv.cluster(3, nets=[net["a"], net["b"], net["c"]], **CACHE)
    a, b, c = cluster
    net.unplug("a")
    flood([a], "alone")
    flood([b, c], "two")
    net.plug("a")
    assert_settled(cluster, 0.5)


@pytest.mark.parametrize("policy", ["volatile-lru", "volatile-ttl"])
def test_a_volatile_policy_keeps_keys_without_an_expiry(kv, policy):
    node = kv.node(**{**CACHE, "max_memory_policy": policy})
    with Resp(node.host, node.port) as client:
        for i in range(1000):
            assert not client.ask("SET", f"cached{i}", VALUE, "EX", 1000).is_error
        kept = 0
        while not client.ask("SET", f"kept{kept}", VALUE).is_error:
            kept += 1
            assert kept < 1000
        assert client.value("DBSIZE") == client.value("EXISTS", *(f"kept{i}" for i in range(kept))) == kept
    assert node.number("evicted_keys") == 1000


def write_pages(client, *options):
    """Writes three times the limit, in requests that take the peers over it."""
    for batch in range(3 * LIMIT // len(VALUE) // 50):
        script = "for i = 1, 50 do redis.call('SET', KEYS[1] .. i, unpack(ARGV)) end"
        client.value("EVAL", script, 1, f"page{batch}:", VALUE, *options)


def test_volatile_ttl_keeps_the_sessions_of_another_node(kv):
    a, b, c = cluster = kv.cluster(3, **{**CACHE, "max_memory_policy": "volatile-ttl"})
    sessions = [f"session{i}" for i in range(100)]
    with Resp(a.host, a.port) as first, Resp(b.host, b.port) as second:
        for key in sessions:
            first.value("SET", key, VALUE, "EX", 14 * 86400)
        write_pages(second, "EX", 600)
        assert_settled(cluster, 0.5)
        assert first.value("EXISTS", *sessions) == len(sessions)


def test_lfu_keeps_keys_that_are_read_on_another_node(kv):
    a, b, c = cluster = kv.cluster(3, **{**CACHE, "max_memory_policy": "allkeys-lfu"})
    popular = [f"popular{i}" for i in range(100)]
    with Resp(a.host, a.port) as reader, Resp(b.host, b.port) as crawler:
        for key in popular:
            crawler.value("SET", key, VALUE)
        cluster.wait_equal()
        for _ in range(1000):
            reader.value("TOUCH", *popular)
        eventually(lambda: min(crawler.value("OBJECT", "FREQ", key) for key in popular) > 8, 10, "the uses are known")
        write_pages(crawler)
        assert_settled(cluster, 0.5)
        assert reader.value("EXISTS", *popular) == len(popular)
