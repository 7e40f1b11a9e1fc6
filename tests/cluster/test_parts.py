"""Counters and hashes on several nodes."""

import os
import threading
import time
from contextlib import contextmanager
from multiprocessing import Pipe, Process

import pytest

from disktest import ready
from kvtest import MIB, PLAIN_BINARY, SLOWNESS, Cluster, Conn, eventually, fields, to_text
from resp import Resp

LONG = bool(os.environ.get("KV_LONG"))  # set by tests/run.sh --long
RESTARTS = 12 if LONG else 2  # a node keeps up to 8 sums of its own earlier runs apart
EACH = 10_000  # increments of a client
BATCH = 10
COMMANDS = b"INCR n\nHINCRBY h n 1\nINCR e\nEXPIRE e 1000\n"


class Counter(threading.Thread):
    """A client that increments EACH times at least, and until `over` is set. If its node ends, it goes on when
    `back` is set."""

    def __init__(self, node, over):
        super().__init__(name=f"counter of {node.name}", daemon=True)
        self.node, self.over = node, over
        self.sent = self.acknowledged = 0
        self.back = threading.Event()
        self.failure = None

    def goes_on(self):
        return self.acknowledged < EACH or not self.over.is_set()

    def run(self):
        try:
            while self.goes_on():
                try:
                    self.count()
                except ConnectionError:
                    assert self.back.wait(60), "the node does not come back"
                    self.back.clear()
        except Exception as error:
            self.failure = error
            raise

    def count(self):
        with self.node.connect(timeout_s=60) as conn:
            while self.goes_on():
                self.sent += BATCH
                conn.send(COMMANDS * BATCH)
                for _ in range(BATCH):
                    assert all(conn.line().isdigit() for _ in COMMANDS.splitlines())
                    self.acknowledged += 1


@pytest.mark.parametrize("how", ["kill", "stop"])
def test_increments_on_all_nodes_add_up_while_one_restarts(kv, tmp_path, how):
    cluster = kv.cluster(3, binary=PLAIN_BINARY)
    restarted = cluster[2].stop()
    restarted.options.update(data_dir=tmp_path / "data", fsync="always")
    restarted.start()
    cluster.wait_linked()
    over = threading.Event()  # the last restart; all count until then
    counters = [Counter(node, over) for node in cluster]
    for counter in counters:
        counter.start()
    for number in range(RESTARTS):
        enough = counters[2].acknowledged + EACH // (RESTARTS + 1)
        eventually(lambda: counters[2].acknowledged >= enough or not counters[2].is_alive(), 60, "increments")
        getattr(restarted, how)()
        ready(restarted.start())
        counters[2].back.set()
    over.set()
    for counter in counters:
        counter.join()
        assert counter.failure is None
    cluster.wait_equal()
    sent, acknowledged = (sum(getattr(counter, name) for counter in counters) for name in ("sent", "acknowledged"))
    for read in "GET n", "HGET h n", "GET e":
        sums = {int(node.cmd(read)) for node in cluster}
        print(f"{read}: {sums}, {sent} sent")
        assert len(sums) == 1 and 3 * EACH <= acknowledged <= min(sums) <= sent


# --- many of them -------------------------------------------------------------------------------------

MANY = 10_000_000 if LONG else 200_000
AT_ONCE = 100  # in a command
# A step takes up to 3 ms. On a busy machine, caches and the threads that sync files add to it.
BUSY_MS_MAX = 15 * SLOWNESS


def ask_on(host, port, pid, pipe):
    """Sends one INFO after the other until the pipe says something. Answers for how many ms of processor time the
    node was busy while a request waited, at most."""
    clock = ~pid << 3 | 2  # of the node's processor time: see clock_getcpuclockid(3)
    longest = [0.0] * 3
    with Conn(host, port, timeout_s=60) as conn:
        conn.ask(b"PING")
        pipe.send("begun")
        while not pipe.poll(0.0005):
            # The reply says when the node has made it. Until this process runs again, the node may do much more.
            conn.send(b"INFO CPU\n")
            begin_s = time.clock_gettime(clock)
            cpu = fields(to_text(conn.line()) for _ in range(int(conn.line())))
            end_s = float(cpu["used_cpu_sys"]) + float(cpu["used_cpu_user"])
            longest = sorted([*longest, (end_s - begin_s) * 1000])[1:]
    pipe.send(longest)


@contextmanager
def short_waits(what, *nodes):
    """Checks that other clients of the nodes do not wait for what is done meanwhile."""
    clients = []
    for node in nodes:
        ours, its = Pipe()
        Process(target=ask_on, args=(node.host, node.port, node.pid, its), daemon=True).start()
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


def fill(node, command, name):
    with node.connect(timeout_s=60) as conn:
        replies = conn.pipeline((command + b" " + b" ".join(b"%s%d v%d" % (name, i, i)
                                                            for i in range(first, first + AT_ONCE))
                                 for first in range(0, MANY, AT_ONCE)), window=100)
    assert set(replies) <= {b"OK", b"%d" % AT_ONCE}


def wait_freed(node, full):
    """Waits until most of the memory is free. Returns how many steps were seen."""
    seen = set()

    def is_free():
        seen.add(node.number("memory_bytes"))
        return min(seen) < full / 10
    eventually(is_free, 30 + MANY / 100_000, f"{node.name} frees the memory")
    return len(seen)


def scan(node):
    """Reads the whole hash while another client adds and removes fields. All that stay must be seen: one of a hundred
    is checked."""
    seen, cursor, other = set(), b"0", 0
    with Resp(node.host, node.port) as reader, Resp(node.host, node.port) as writer:
        while cursor != b"0" or not seen:
            cursor, found = reader.value("HSCAN", "h", cursor, "COUNT", "1000")
            seen.update(field for field in found[::2] if field.startswith(b"f") and field.endswith(b"77"))
            other += 1
            writer.value("HSET", "h", f"other{other}", "v")
            writer.value("HDEL", "h", f"other{other - 5}")
    assert len(seen) == MANY // 100


def test_a_large_hash_holds_up_no_other_client(kv, tmp_path):
    node = kv.node(data_dir=tmp_path / "data", binary=PLAIN_BINARY)
    node.cmd("SET other v")
    fill(node, b"HSET h", b"f")
    full = node.number("memory_bytes")
    with short_waits("SNAPSHOT", node):
        assert node.cmd("SNAPSHOT") == "OK"
        eventually(lambda: node.info()["snapshot_running"] == "no", 120, "the snapshot is complete")
    with short_waits("BACKUP", node), node.connect(timeout_s=60) as conn:
        conn.send(b"BACKUP\n")
        conn.half_close()
        while conn.sock.recv(1 << 20):
            pass
    with short_waits("HSCAN", node):
        scan(node)
    with short_waits("COPY", node), node.connect(timeout_s=300) as conn:
        assert [conn.cmd("COPY h copy"), conn.cmd("DEL copy")] == ["1", "1"]
    node.stop().start()
    with short_waits("restart", node):
        node.wait_ready(120)
    other = kv.prepare(peers=node.address, binary=PLAIN_BINARY).start()
    with short_waits("a new node", node, other):
        other.wait_ready(300)
    fields = node.cmd("HLEN h")
    assert int(fields) >= MANY and other.cmd("HLEN h") == fields
    with short_waits("expiry", node, other):
        node.cmd("PEXPIRE h 10")
        eventually(lambda: other.cmd("HLEN h") == "0", 5, "it expires")
        assert wait_freed(node, full) > (2 if LONG else 0)
        wait_freed(other, full)
    fill(node, b"HSET h", b"f")
    Cluster([node, other]).wait_equal(120)
    with short_waits("DEL", node, other):
        assert node.cmd("DEL h") == "1"
        assert wait_freed(node, full) > (2 if LONG else 0)
        wait_freed(other, full)


def test_flushall_of_many_keys_holds_up_no_other_client(kv):
    cluster = kv.cluster(2, binary=PLAIN_BINARY)
    fill(cluster[0], b"MSET", b"k")
    cluster.wait_equal(120)
    full = cluster[0].number("memory_bytes")
    with short_waits("FLUSHALL", *cluster):
        with Resp(cluster[0].host, cluster[0].port) as conn:
            assert [conn.value("FLUSHALL"), conn.value("DBSIZE")] == [b"OK", 0]
        cluster[0].cmd("SET new v")
        assert wait_freed(cluster[0], full) > (2 if LONG else 0)
        wait_freed(cluster[1], full)
    cluster.wait_equal()
    assert {node.cmd("COUNT") for node in cluster} == {"1"}


def test_the_expiry_of_a_large_sorted_set_changes_as_fast_as_that_of_a_small_one(kv):
    """Rate limiters send it with each request."""
    node = kv.node(binary=PLAIN_BINARY)
    with node.connect(timeout_s=60) as conn:
        conn.pipeline(b"ZADD z " + b" ".join(b"%d m%d" % (i, i) for i in range(first, first + AT_ONCE))
                      for first in range(0, MANY, AT_ONCE))
        with short_waits("EXPIRE", node):
            assert set(conn.pipeline([b"EXPIRE z 1000", b"PERSIST z"] * 200)) == {b"1"}


def test_the_pages_of_a_deleted_list_go_back_to_the_kernel(kv):
    node = kv.node(binary=PLAIN_BINARY)
    with node.connect(timeout_s=60) as conn:
        for key, items in (b"l", 1000), (b"after", 50):  # so the first list is not at the end of the heap
            conn.pipeline(b"RPUSH %s %s" % (key, b"x" * 100_000) for _ in range(items))
    assert node.rss_bytes() > 100 * MIB and node.cmd("DEL l") == "1"
    eventually(lambda: node.rss_bytes() < 40 * MIB, 20, "the process gets smaller")


def test_a_key_that_was_written_again_after_its_expiry_is_there_after_a_restart(kv, tmp_path):
    node = kv.node(data_dir=tmp_path / "data", max_clock_drift="100ms")
    assert [node.cmd("HSET h old 1"), node.cmd("PEXPIRE h 1")] == ["1", "1"]
    eventually(lambda: node.number("tombstones_dropped") == 1, 20, "the tombstone is dropped")
    assert node.cmd("HSET h new 2") == "1"
    assert node.kill().start().wait_ready().lines("HGETALL h") == ["new", "2"]
