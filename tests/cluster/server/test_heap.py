"""A node returns the memory of deleted data to the kernel."""

import pytest

from kvtest import MIB, PLAIN_BINARY, eventually


def test_the_pages_of_a_deleted_list_go_back_to_the_kernel(kv):
    node = kv.node(binary=PLAIN_BINARY)
    with node.connect(timeout_s=60) as conn:
        for key, items in (b"l", 1000), (b"after", 50):  # so the first list is not at the end of the heap
            conn.pipeline(b"RPUSH %s %s" % (key, b"x" * 100_000) for _ in range(items))
    assert node.rss_bytes() > 100 * MIB and node.cmd("DEL l") == "1"
    eventually(lambda: node.rss_bytes() < 40 * MIB, 20, "the process gets smaller")


def test_a_small_gap_at_the_end_of_the_heap_does_not_keep_the_other_pages(kv):
    """malloc hands out the smallest gap first."""
    node = kv.node(binary=PLAIN_BINARY)
    with node.connect(timeout_s=60) as conn:
        for key in [b"l"] * 1000 + [b"after"] * 5 + [b"gap"] * 3 + [b"after"]:
            conn.pipeline([b"RPUSH %s %s" % (key, b"x" * 100_000)])
        assert node.rss_bytes() > 90 * MIB and conn.cmd("DEL", "gap") == conn.cmd("DEL", "l") == "1"
        eventually(lambda: node.rss_bytes() < 40 * MIB, 20, "the process gets smaller")


@pytest.mark.parametrize("write, expire", [
    (b"SET s%d %s", b"PEXPIRE s%d 1"), (b"HSET s%d f %s", b"HPEXPIRE s%d 1 FIELDS 1 f")], ids=["keys", "fields"])
def test_pages_go_back_to_the_kernel_when_the_last_keys_between_them_expire(kv, write, expire):
    """The pass after most keys have expired finds only small pieces, and the rest frees little."""
    node = kv.node(binary=PLAIN_BINARY)
    with node.connect(timeout_s=60) as conn:
        for at in range(0, 100_000, 1000):
            conn.pipeline(write % (i, b"x" * 1000) for i in range(at, at + 1000))
        conn.pipeline(b"RPUSH witness %s" % (b"x" * 100_000) for _ in range(400))
        conn.pipeline(expire % i for i in range(100_000) if i % 50)
        eventually(lambda: node.cmd("DBSIZE") == "2001", 30, "most keys expire")
        full = node.rss_bytes()
        assert conn.cmd("DEL", "witness") == "1"
        eventually(lambda: node.rss_bytes() < full - 20 * MIB, 20, "a pass has run")
        conn.pipeline(expire % i for i in range(0, 100_000, 50))
    eventually(lambda: node.rss_bytes() < 50 * MIB, 20, "the process gets smaller")


@pytest.mark.parametrize("limit", [None, "1GiB"])
def test_small_keys_take_little_memory_and_give_it_back(kv, limit):
    node, count = kv.node(binary=PLAIN_BINARY, max_memory=limit), 200_000
    empty = node.rss_bytes()
    with node.connect(timeout_s=60) as conn:
        for at in range(0, count, 1000):
            conn.pipeline(b"SET key:%012d %016d" % (i, i) for i in range(at, at + 1000))
    full = node.rss_bytes()
    assert full - empty < 76 * count and node.cmd("FLUSHALL") == "OK"
    eventually(lambda: node.rss_bytes() < full - 7 * MIB, 20, "the process gets smaller")
