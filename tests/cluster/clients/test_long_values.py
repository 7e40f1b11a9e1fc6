"""Values of about the size of one read or write of a socket."""

import random
from pathlib import Path

import pytest
import redis

from kvtest import eventually

KIB = 1024
REQUESTS = 200


def system_calls(node, counter):
    words = Path(f"/proc/{node.process.pid}/io").read_text().split()
    return int(words[words.index(counter) + 1])


@pytest.mark.parametrize("counter, command", [("syscr:", ["SET", "k", b"x" * 20 * KIB]), ("syscw:", ["GET", "k"])])
def test_a_long_value_takes_one_system_call(kv, counter, command):
    node = kv.node(io_threads=0)
    conn = redis.Connection(port=node.port)
    redis.Redis(port=node.port).set("k", b"x" * 64 * KIB)
    before = system_calls(node, counter)
    for _ in range(REQUESTS):
        conn.send_packed_command([b"".join(conn.pack_command(*command))])  # in one packet
        assert conn.read_response()
    assert system_calls(node, counter) - before < 2 * REQUESTS


@pytest.mark.parametrize("threads", [0, 2])
def test_a_pipeline_of_long_values_arrives_whole(kv, threads):
    pipeline = redis.Redis(port=kv.node(io_threads=threads).port).pipeline(transaction=False)
    values = [random.Random(less).randbytes(kib * KIB - less) for kib in (16, 64, 128, 192) for less in range(0, 40, 3)]
    for value in values:
        pipeline.getset("k", value)
    assert pipeline.get("k").execute() == [None, *values]


@pytest.mark.parametrize("threads", [0, 2])
def test_the_rest_of_a_long_value_is_read_into_its_place(kv, threads):
    node = kv.node(io_threads=threads)
    conn, observer = redis.Connection(port=node.port), redis.Redis(port=node.port)
    value = random.Random(0).randbytes(1024 * KIB)
    request = b"".join(conn.pack_command("SET", "k", value))
    conn.send_packed_command([request[:300 * KIB]])
    eventually(lambda: any(int(c["qbuf"]) + int(c["qbuf-free"]) >= len(request) for c in observer.client_list()),
               20, "the connection has room for the whole request")
    conn.send_packed_command([request[300 * KIB:]])
    assert conn.read_response() == b"OK"
    assert observer.get("k") == value
