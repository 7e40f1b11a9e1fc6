"""Keys and fields that expire on several nodes, by the real clock."""

import pytest

from kvtest import Clock, eventually
from resp import Resp


# For a key and for a field: each command, with places for the key and the other words.
KEY = {"SETEX": "SETEX {0} {1} {2}", "SET": "SET {0} {1}", "GET": "GET {0}", "TTL": "TTL {0}",
       "EXPIRE": "EXPIRE {0} {1}", "PERSIST": "PERSIST {0}"}
FIELD = {"SETEX": "HSETEX {0} EX {1} FIELDS 1 f {2}", "SET": "HSET {0} f {1}", "GET": "HGET {0} f",
         "TTL": "HTTL {0} FIELDS 1 f", "EXPIRE": "HEXPIRE {0} {1} FIELDS 1 f", "PERSIST": "HPERSIST {0} FIELDS 1 f"}
BOTH = pytest.mark.parametrize("forms", [KEY, FIELD], ids=["keys", "fields"])


def ask(node, forms, name, *words):
    with Resp(node.host, node.port) as conn:
        reply = conn.value(*forms[name].format(*words).split())
    return reply[0] if isinstance(reply, list) else reply


@pytest.mark.parametrize("words", (("PX", 10000), ("EX", 10)))
def test_no_node_tells_more_time_than_was_given(kv, words):
    """Their milliseconds begin when those of the clock do, not when those of their loops do."""
    first, second = kv.cluster(2)
    with Resp(first.host, first.port) as writer, Resp(second.host, second.port) as reader:
        for i in range(300):
            key, value = f"k{i}", str(i).encode()
            writer.value("SET", key, value, *words)
            eventually(lambda key=key, value=value: reader.value("GET", key) == value, 5, "it arrives")
            assert 0 < reader.value("PTTL", key) <= 10000


@BOTH
def test_the_memory_of_expired_values_comes_back_without_a_read(kv, forms):
    def write(seconds):
        with node.connect() as conn:
            replies = conn.pipeline(forms["SETEX"].format(f"k{i}", seconds, "x" * 10_000).encode() for i in range(1000))
        assert set(replies) <= {b"OK", b"1"}

    node = kv.node()
    write(1000)
    assert node.number("memory_bytes") > 10_000_000
    write(1)
    eventually(lambda: node.number("memory_bytes") < 3_000_000, 15, "expired values are freed")
    eventually(lambda: node.number("keys") == 0, 5, "they are no longer counted")


@BOTH
@pytest.mark.parametrize("count", (1, 2))
def test_dbsize_leaves_out_what_has_expired_while_the_nodes_were_down(kv, forms, count):
    clock = Clock(kv.directory / "clock")
    nodes = [kv.node("node1", data_dir=kv.directory / "data1", clock=clock)]
    if count == 2:
        nodes.append(kv.node("node2", data_dir=kv.directory / "data2", clock=clock, peers=nodes[0].address))
    with nodes[0].connect() as conn:
        conn.pipeline(forms["SETEX"].format(f"k{i}", 1000 if i >= 7 else 9000, "v").encode() for i in range(50_000))
    for node in nodes:
        node.stop()
    clock.set(2000)
    for node in nodes:
        node.start()
    assert nodes[0].wait_ready().cmd("DBSIZE") == "7"


@BOTH
def test_an_expiry_is_replicated_and_ends_everywhere(kv, forms):
    cluster = kv.cluster(3)

    def everywhere(name, key, *replies):
        eventually(lambda: all(ask(node, forms, name, key) in replies for node in cluster), 5, f"{name} {key}")

    ask(cluster[0], forms, "SETEX", "e", 100, "v")
    everywhere("TTL", "e", *range(90, 101))
    ask(cluster[0], forms, "SETEX", "e", 2, "v")
    ask(cluster[1], forms, "SET", "p", "v")
    everywhere("GET", "p", b"v")
    assert ask(cluster[2], forms, "EXPIRE", "p", 100) == 1
    everywhere("TTL", "p", *range(90, 101))
    assert ask(cluster[0], forms, "PERSIST", "p") == 1
    everywhere("TTL", "p", -1)
    everywhere("GET", "e", None)
    eventually(lambda: cluster.wait_equal() == 1, 15, "only the other key is counted")


@BOTH
@pytest.mark.parametrize("policy", ["noeviction", "allkeys-lru"])
def test_expired_values_take_no_room_while_a_node_is_down(kv, forms, policy):
    limit = 2 << 20
    writer, peer, absent = kv.cluster(3, max_memory=limit, max_value=limit, max_memory_policy=policy)
    writer.cmd("SET", "kept", "v")
    absent.kill()
    for batch in range(3):
        with writer.connect() as conn:
            replies = conn.pipeline(forms["SETEX"].format(f"{batch}:{i}", 1, "x" * 10_000).encode() for i in range(120))
        assert set(replies) <= {b"OK", b"1"}
        # Each node sweeps in its own tick, and counts the batch until then.
        assert writer.cmd("SET", "kept", f"{batch}") == "OK"
        eventually(lambda batch=batch: peer.cmd("GET", "kept") == f"{batch}", 15, "the peer has the batch")
        eventually(lambda: writer.number("keys") == peer.number("keys") == 1, 15, "the batch has expired")
    assert writer.number("evicted_keys") == peer.number("evicted_keys") == 0
