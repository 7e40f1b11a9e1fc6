"""Large collections and many keys hold up no other client."""

import os
import subprocess
import time
from contextlib import contextmanager
from multiprocessing import Pipe, Process

import pytest

from kvtest import MIB, PLAIN_BINARY, SLOWNESS, Cluster, Conn, eventually, fields, to_text
from resp import Resp

LONG = bool(os.environ.get("KV_LONG"))  # set by tests/run.sh --long
MANY = 10_000_000 if LONG else 200_000
AT_ONCE = 100  # in a command
# Beside other tests, the caches are cold, and the threads that sync files add to the time.
BUSY_MS_MAX = 5 if LONG and SLOWNESS == 1 else 15 * SLOWNESS

# For each type: the commands that add, count and remove, and the words that add the element with a number.
TYPES = {
    "hash": (b"HSET", "HLEN", lambda i: b"HDEL h e%d" % i, lambda i: b"e%d v%d" % (i, i)),
    "set": (b"SADD", "SCARD", lambda i: b"SPOP h", lambda i: b"e%d" % i),
    "sorted set": (b"ZADD", "ZCARD", lambda i: b"ZPOPMIN h", lambda i: b"%d e%d" % (i * 7919 % MANY, i)),
    "list": (b"RPUSH", "LLEN", lambda i: b"LPOP h", lambda i: b"e%d" % i),
}


def ask_on(host, port, pid, first, pipe):
    """Sends one request after the other until the pipe says something: the command `first`, and INFO. Answers for how
    many ms of processor time the node was busy while a request waited, at most."""
    clock = ~pid << 3 | 2  # of the node's processor time: see clock_getcpuclockid(3)
    longest = [0.0] * 3
    with Conn(host, port, timeout_s=60) as conn:
        conn.ask(b"PING")
        pipe.send("begun")
        while not pipe.poll(0.0005):
            # The reply says when the node has made it. Until this process runs again, the node may do much more.
            sent_s = time.monotonic()
            conn.send(first + b"\nINFO CPU\n")
            begin_s = time.clock_gettime(clock)
            reply = conn.line()
            assert first == b"PING" or not reply.startswith(b"ERROR")  # a starting node refuses PING
            cpu = fields(to_text(conn.line()) for _ in range(int(conn.line())))
            end_s = float(cpu["used_cpu_sys"]) + float(cpu["used_cpu_user"])
            busy_s = min(end_s - begin_s, time.monotonic() - sent_s)  # several threads may have run at once
            longest = sorted([*longest, busy_s * 1000])[1:]
    pipe.send(longest)


@contextmanager
def short_waits(what, *nodes, first=b"PING"):
    """Checks that other clients of the nodes do not wait for what is done meanwhile."""
    clients = []
    for node in nodes:
        ours, its = Pipe()
        Process(target=ask_on, args=(node.host, node.port, node.pid, first, its), daemon=True).start()
        assert ours.recv() == "begun"
        clients.append((node, ours))
    begin = time.monotonic()
    yield
    took_s = time.monotonic() - begin
    for node, pipe in clients:
        pipe.send("end")
        longest = pipe.recv()
        print(f"{what}: {took_s:.1f} s; {node.rss_bytes() / MIB:.0f} MiB; {node.name} was busy for",
              ", ".join(f"{busy_ms:.1f} ms" for busy_ms in longest), flush=True)
        assert longest[-1] < BUSY_MS_MAX


def fill(node, command, words_of, count=MANY):
    with node.connect(timeout_s=60) as conn:
        replies = conn.pipeline((b" ".join([command, *map(words_of, range(first, first + AT_ONCE))])
                                 for first in range(0, count, AT_ONCE)), window=100)
    assert not any(reply.startswith(b"ERROR") for reply in replies)


def send_all(node, lines):
    """Sends commands in pipelines of 50, and checks that none fails. Longer pipelines would delay other clients."""
    with node.connect(timeout_s=60) as conn:
        for first in range(0, len(lines), 50):
            conn.send(b"\n".join([*lines[first:first + 50], b"PING\n"]))
            while (reply := conn.line()) != b"+PONG":
                assert not reply.startswith(b"ERROR")


def snapshot(node):
    assert node.cmd("SNAPSHOT") == "OK"
    eventually(lambda: node.info()["snapshot_running"] == "no", 120, "the snapshot is complete")


def wait_freed(node, full):
    eventually(lambda: node.number("memory_bytes") < full / 10, 30 + MANY / 100_000, f"{node.name} frees the memory")


def scan(node):
    """Reads the whole hash while another client adds and removes fields. All that stay must be seen: one of a hundred
    is checked."""
    seen, cursor, other = set(), b"0", 0
    with Resp(node.host, node.port) as reader, Resp(node.host, node.port) as writer:
        while cursor != b"0" or not seen:
            cursor, found = reader.value("HSCAN", "h", cursor, "COUNT", "1000")
            seen.update(field for field in found[::2] if field.startswith(b"e") and field.endswith(b"77"))
            other += 1
            writer.value("HSET", "h", f"other{other}", "v")
            writer.value("HDEL", "h", f"other{other - 5}")
    assert len(seen) == MANY // 100


def work_alone(node, kind):
    with short_waits("SNAPSHOT", node):
        snapshot(node)
    with short_waits("BACKUP", node), node.connect(timeout_s=60) as conn:
        conn.send(b"BACKUP\n")
        conn.half_close()
        while conn.sock.recv(1 << 20):
            pass
    if kind == "hash":
        with short_waits("HSCAN", node):
            scan(node)
        with short_waits("COPY", node), node.connect(timeout_s=300) as conn:
            assert [conn.cmd("COPY h copy"), conn.cmd("DEL copy")] == ["1", "1"]
    node.stop().start()
    with short_waits("restart", node):
        node.wait_ready(120)


def remove_a_tenth(node, other, remove):
    with short_waits("a tenth is removed", node, other):
        send_all(node, [remove(i) for i in range(MANY // 10)])
        if LONG:
            eventually(lambda: node.number("tombstones") == other.number("tombstones") == 0, 120,
                       "the tombstones are dropped")


def scrub(nodes, add):
    """While records are on their way, digests differ. Then a node lists the collection: 32 bytes for an element."""
    def unexplained_bytes():
        return sum(node.number("peer_bytes_sent") - 70 * node.number("records_received") for node in nodes)

    sums = [unexplained_bytes()]

    def has_listed():
        sums.append(unexplained_bytes())
        return sum(max(0, after - before) for before, after in zip(sums, sums[1:])) > 24 * MANY

    loads = [subprocess.Popen(["redis-benchmark", "-p", str(node.port), "-l", "-c", "2", "-P", "4", *add.split()],
                              stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) for node in nodes]
    try:
        with short_waits("scrub", *nodes):
            eventually(has_listed, 120, "a node has listed the collection")
    finally:
        for load in loads:
            load.kill()
            load.wait()


@pytest.mark.parametrize("kind", TYPES if LONG else ["hash"])
def test_a_large_collection_holds_up_no_other_client(kv, tmp_path, kind):
    add, count, remove, words_of = TYPES[kind]
    node = kv.node(data_dir=tmp_path / "data", binary=PLAIN_BINARY)
    node.cmd("SET other v")
    fill(node, add + b" h", words_of)
    full = node.number("memory_bytes")
    work_alone(node, kind)
    other = kv.prepare(peers=node.address, binary=PLAIN_BINARY).start()
    with short_waits("a new node", node, other):
        other.wait_ready(300)
    elements = node.cmd(count, "h")
    assert int(elements) >= MANY and other.cmd(count, "h") == elements
    if LONG:
        scrub([node, other], add + b" h " + words_of(MANY))
    remove_a_tenth(node, other, remove)
    with short_waits("expiry", node, other):
        node.cmd("PEXPIRE h 10")
        eventually(lambda: other.cmd(count, "h") == "0", 5, "it expires")
        wait_freed(node, full)
        wait_freed(other, full)
    if kind != "hash":
        return
    fill(node, add + b" h", words_of)
    Cluster([node, other]).wait_equal(120)
    with short_waits("DEL", node, other):
        assert node.cmd("DEL h") == "1"
        wait_freed(node, full)
        wait_freed(other, full)


@pytest.mark.parametrize("kind,ending", [*((kind, "DEL h") for kind in TYPES), ("hash", "FLUSHALL"),
                                         ("hash", "PEXPIRE h 1")] if LONG else [("hash", "DEL h")])
def test_a_late_delete_holds_up_no_other_client(kv, tmp_path, kind, ending):
    """Not even one that writes to this collection. The node must pick the newer tenth out of all pages."""
    add, count, _, words_of = TYPES[kind]
    away = kv.node(data_dir=tmp_path / "away", join_timeout="100ms", binary=PLAIN_BINARY)
    node = kv.node(data_dir=tmp_path / "data", peers=away.address, binary=PLAIN_BINARY)
    Cluster([node, away]).wait_linked()
    away.cmd(add, "h", *words_of(0).split())
    away.stop()
    fill(node, add + b" h", words_of)
    node.pause()
    away.start().wait_ready()
    away.cmd(*ending.split())
    away.pause()
    node.resume()
    fill(node, add + b" h", lambda i: words_of(MANY + i), MANY // 10)
    full = node.number("memory_bytes")
    with short_waits(f"late {ending}", node, first=b"PING" if kind == "list" else b"%s h %s" % (add, words_of(MANY))):
        away.resume()
        eventually(lambda: node.cmd(count, "h") == str(MANY // 10), 60, "only the newer elements are left")
        eventually(lambda: node.number("memory_bytes") < full / 4, 60, "the node frees the memory")
    Cluster([node, away]).wait_equal(120)
    assert away.cmd(count, "h") == str(MANY // 10)


def test_flushall_of_many_keys_holds_up_no_other_client(kv, tmp_path):
    node = kv.node(data_dir=tmp_path / "data", binary=PLAIN_BINARY)
    cluster = Cluster([node, kv.node(peers=node.address, binary=PLAIN_BINARY)])
    fill(node, b"MSET", lambda i: b"k%d v%d" % (i, i))
    cluster.wait_equal(120)
    eventually(lambda: node.info()["snapshot_running"] == "no", 120, "no snapshot runs")
    full = node.number("memory_bytes")
    with short_waits("FLUSHALL", *cluster):
        with Resp(node.host, node.port) as conn:
            assert [conn.value("FLUSHALL"), conn.value("DBSIZE"), conn.value("SCAN", "0")[1]] == [b"OK", 0, []]
        node.cmd("SNAPSHOT")
        send_all(node, [b"SET k%d new" % i for i in range(5000)])
        wait_freed(node, full)
        wait_freed(cluster[1], full)
    assert cluster.wait_equal(60) == 5000


def test_the_expiry_of_a_large_sorted_set_changes_as_fast_as_that_of_a_small_one(kv):
    """Rate limiters send it with each request."""
    node = kv.node(binary=PLAIN_BINARY)
    with node.connect(timeout_s=60) as conn:
        fill(node, b"ZADD z", lambda i: b"%d m%d" % (i, i))
        with short_waits("EXPIRE", node):
            assert set(conn.pipeline([b"EXPIRE z 1000", b"PERSIST z"] * 200)) == {b"1"}


def test_the_pages_of_a_deleted_list_go_back_to_the_kernel(kv):
    node = kv.node(binary=PLAIN_BINARY)
    with node.connect(timeout_s=60) as conn:
        for key, items in (b"l", 1000), (b"after", 50):  # so the first list is not at the end of the heap
            conn.pipeline(b"RPUSH %s %s" % (key, b"x" * 100_000) for _ in range(items))
    assert node.rss_bytes() > 100 * MIB and node.cmd("DEL l") == "1"
    eventually(lambda: node.rss_bytes() < 40 * MIB, 20, "the process gets smaller")


def test_pages_go_back_to_the_kernel_when_the_last_keys_between_them_expire(kv):
    """The pass after most keys have expired finds only small pieces, and the rest frees little."""
    node = kv.node(binary=PLAIN_BINARY)
    with node.connect(timeout_s=60) as conn:
        for at in range(0, 100_000, 1000):
            conn.pipeline(b"SET s%d %s" % (i, b"x" * 1000) for i in range(at, at + 1000))
        conn.pipeline(b"RPUSH witness %s" % (b"x" * 100_000) for _ in range(400))
        conn.pipeline(b"PEXPIRE s%d 1" % i for i in range(100_000) if i % 50)
        eventually(lambda: node.cmd("DBSIZE") == "2001", 30, "most keys expire")
        full = node.rss_bytes()
        assert conn.cmd("DEL", "witness") == "1"
        eventually(lambda: node.rss_bytes() < full - 20 * MIB, 20, "a pass has run")
        conn.pipeline(b"PEXPIRE s%d 1" % i for i in range(0, 100_000, 50))
    eventually(lambda: node.rss_bytes() < 50 * MIB, 20, "the process gets smaller")
