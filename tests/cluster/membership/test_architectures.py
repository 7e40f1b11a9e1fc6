"""Nodes for amd64 and for arm64 in one cluster. tests/arm64/run names the second program in KV_ARM64_BINARY."""

import os
import random

import pytest

from disktest import make_snapshot
from kvtest import BINARY, Cluster, eventually
from leadertest import SPIN, ask, connect, leader_port, prepare_nodes, wait_leader, wait_voters
from olddata import IN_2100_MS, everything_of
from resp import Resp

ARM64 = os.environ.get("KV_ARM64_BINARY")

pytestmark = pytest.mark.skipif(not ARM64, reason="needs a build for arm64: tests/run.sh --long")

HIGH_BYTES = bytes(range(0x70, 0x100))  # most are negative in a signed char
SCRIPT = """local sum = 0
            for i = 1, 1000 do sum = sum + i * 0.1 end
            local packed = cmsgpack.pack({sum, ARGV[1]}) .. struct.pack('>dl', sum, -2^40)
            return redis.call('SET', KEYS[1], cjson.encode({sum, bit.bxor(-1, 2^31), redis.sha1hex(packed)}))"""
LIBRARY = "#!lua name=mixed\nredis.register_function('push', function(k, a) return redis.call('RPUSH', k[1], a[1]) end)"


def write_all_types(conn, prefix):
    for name, key, *words in [
            ("SET", "string", HIGH_BYTES, "PXAT", IN_2100_MS), ("SET", "long", HIGH_BYTES * 2000),
            ("INCRBY", "counter", -(1 << 62)), ("INCRBYFLOAT", "float", "1000.1"), ("SETBIT", "bits", 77, 1),
            ("HSET", "hash", HIGH_BYTES, 1, "a", 2), ("HPEXPIREAT", "hash", IN_2100_MS, "FIELDS", 1, "a"),
            ("RPUSH", "list", *range(500)), ("LTRIM", "list", 7, -7), ("SADD", "set", HIGH_BYTES, *range(500)),
            ("ZADD", "zset", "-inf", "a", 0.1, HIGH_BYTES, 0.1, "b"), ("GEOADD", "places", 13.4, 52.5, "Berlin"),
            ("PFADD", "visitors", *range(5000)), ("XADD", "stream", "*", HIGH_BYTES, 1),
            ("SET", "deleted", 1), ("DEL", "deleted")]:
        conn.value(name, f"{prefix}:{key}", *words)
    conn.value("XGROUP", "CREATE", f"{prefix}:stream", "group", 0)
    conn.value("XREADGROUP", "GROUP", "group", "reader", "STREAMS", f"{prefix}:stream", ">")
    conn.value("EVAL", SCRIPT, 1, f"{prefix}:script", HIGH_BYTES)
    conn.value("FUNCTION", "LOAD", "REPLACE", LIBRARY)
    conn.value("FCALL", "push", 1, f"{prefix}:list", "last")


def start_mixed(kv):
    """The first node is for amd64. The others are for arm64, with the larger pages that its kernels can have."""
    nodes = prepare_nodes(kv, leader_timeout="3s", io_threads=2, link_compression="on")
    for node, page_bytes in zip(nodes[1:], (16384, 65536)):
        node.binary, node.env = ARM64, {**node.env, "QEMU_PAGESIZE": str(page_bytes)}
    cluster = Cluster([node.start() for node in nodes]).wait_linked(60)
    wait_voters(cluster, 60)
    return cluster


def assert_same_data(cluster):
    cluster.wait_equal(60)
    first, *others = map(everything_of, cluster)
    assert all(other == first for other in others)


def test_each_node_gets_the_writes_of_all_ports(kv):
    cluster = start_mixed(kv)
    for node in cluster:
        with Resp(node.host, node.port) as local, connect(node) as leader:
            write_all_types(local, f"local-{node.name}")
            write_all_types(leader, f"leader-{node.name}")
            local.value("EVAL", SPIN, 0, 0.4)  # so long that it pauses, which switches stacks
    assert_same_data(cluster)
    assert len({cluster[0].cmd("GET", f"local-{node.name}:script") for node in cluster}) == 1


def test_each_architecture_takes_over_from_the_other(kv):
    cluster = start_mixed(kv)
    for count, node in enumerate(cluster, 1):
        if wait_leader(cluster, 60) is not node:
            assert ask(node, "FAILOVER", "TO", node.host, leader_port(node)) == b"OK"
            eventually(lambda node=node: wait_leader(cluster, 60) is node, 60, f"{node.name} leads")
        with connect(node) as conn:
            write_all_types(conn, node.name)
            assert conn.value("INCR", "leaders") == count
        node.kill()
        successor = wait_leader([other for other in cluster if other is not node], 60)
        assert ask(successor, "GET", "leaders") == b"%d" % count
        node.start()
        wait_voters(cluster.wait_linked(60), 60)
    assert_same_data(cluster)


@pytest.mark.parametrize("writer, reader", [(BINARY, ARM64), (ARM64, BINARY)], ids=["to arm64", "to amd64"])
def test_a_data_directory_moves_to_the_other_architecture(kv, tmp_path, writer, reader):
    node = kv.node(binary=writer, data_dir=tmp_path / "data")
    with Resp(node.host, node.port) as conn:
        write_all_types(conn, "snapshot")
        make_snapshot(node)
        write_all_types(conn, "journal")
    written = everything_of(node)
    node.kill().binary = reader
    assert everything_of(node.start().wait_ready()) == written


def calculations():
    """Without INCRBYFLOAT: as in Redis, it uses the long double of the processor."""
    for _ in range(300):
        a, b = (f"{random.uniform(-1, 1) * 10 ** random.randint(-3, 9):.{random.randint(1, 9)}f}" for _ in range(2))
        yield from [("ZADD", "a", a, "m"), ("ZADD", "b", b, "m"),
                    ("ZUNION", 2, "a", "b", "WEIGHTS", 0.1, 0.7, "WITHSCORES"),
                    ("GEOADD", "g", random.uniform(-180, 180), random.uniform(-85, 85), a), ("GEOPOS", "g", a),
                    ("PFADD", "p", a, b), ("PFCOUNT", "p")]
    yield "GEOSEARCH", "g", "FROMLONLAT", 0, 0, "BYRADIUS", 9000, "km", "ASC", "WITHDIST"


def test_both_architectures_calculate_the_same_digits(kv):
    amd64, arm64 = kv.node(), kv.node(binary=ARM64)
    with Resp(amd64.host, amd64.port) as expected, Resp(arm64.host, arm64.port) as actual:
        for words in calculations():
            assert actual.ask(*words).raw == expected.ask(*words).raw, words
