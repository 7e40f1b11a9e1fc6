"""The process stays below 1.25 times --max-memory plus 25 MiB, while clients write as fast as they can.

Each node runs in a memory cgroup with this limit, if the test may make one below its own (root, with cgroup v1).
The peak of the resident memory is checked in any case. With -s, the tests print the peaks.
"""

import os
import resource
import subprocess
import time
from contextlib import contextmanager
from pathlib import Path

import pytest

from kvtest import MIB, PLAIN_BINARY, Cluster, eventually, free_ports
from resp import Resp

LONG = pytest.mark.skipif(not os.environ.get("KV_LONG"), reason="takes long: tests/run.sh --long")
END_OF_BACKUP_S = 120


def aim_bytes(limit_mib):
    return limit_mib * MIB * 5 // 4 + 25 * MIB


def own_memory_cgroup():
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        directory = Path("/sys/fs/cgroup/memory" + path)
        if controllers == "memory" and os.access(directory, os.W_OK):
            return directory
    return None


@pytest.fixture
def tmp_path(tmp_path_factory):
    """On the disk in any case, because a cgroup pays for its files in a tmpfs."""
    return tmp_path_factory.mktemp("memory")


@pytest.fixture
def confine():
    """Returns a function that makes a cgroup, and returns the words that start a program in it. A test must name
    this fixture before `kv`: only an empty cgroup can be removed."""
    parent, made = own_memory_cgroup(), []

    def prefix(limit_bytes):
        if parent is None:
            return []
        group = parent / f"simple-kv-test-{os.getpid()}-{len(made)}"
        group.mkdir()
        made.append(group)
        (group / "memory.limit_in_bytes").write_text(str(limit_bytes))
        (group / "memory.swappiness").write_text("0")
        return ["sh", "-c", f'echo $$ > {group}/cgroup.procs && exec "$@"', "sh"]

    print("\nlimit of the kernel:", "a memory cgroup" if parent else "none; this process may not make a cgroup")
    yield prefix
    for group in made:
        group.rmdir()


def start_cache(kv, confine, count, limit_mib):
    ports = free_ports(count)
    peers = ",".join(f"127.0.0.1:{port}" for port in ports) if count > 1 else None
    nodes = [kv.prepare(port=port, peers=peers, binary=PLAIN_BINARY, prefix=confine(aim_bytes(limit_mib)),
                        env={"KV_REPLICATION_BACKLOG": "auto"}, data_dir=kv.directory / f"{port}.data",
                        max_memory=f"{limit_mib}MiB", max_memory_policy="allkeys-lru") for port in ports]
    return Cluster([node.start() for node in nodes]).wait_linked()


@contextmanager
def flood(node, value_bytes, kind="keys"):
    """Clients set new keys, or fields that expire. redis-benchmark ends at the first error."""
    pipeline, clients = 64 if value_bytes < 1000 else 1, 50 if value_bytes < 100_000 else 10
    words = ["redis-benchmark", "-p", node.port, "-n", 10 ** 9, "-r", 10 ** 9, "-P", pipeline, "-c", clients, "-q"]
    if kind == "keys":
        words += ["-t", "set", "-d", value_bytes]
    else:
        words += ["HSETEX", "key:__rand_int__", "EX", 1000, "FIELDS", 1, "f", "x" * value_bytes]
    process = subprocess.Popen([str(word) for word in words], stdout=subprocess.DEVNULL)
    try:
        yield
        assert process.poll() is None, "a write was refused"
    finally:
        process.kill()
        process.wait()


@contextmanager
def phase(name, cluster, limit_mib):
    """Checks the peaks at the end. The first node is the one that clients write to."""
    began, commands = time.monotonic(), cluster[0].number("commands")
    yield
    rate = (cluster[0].number("commands") - commands) / (time.monotonic() - began)
    peaks = [node.rss_bytes(peak=True) for node in cluster if node.running]
    print(f"{name}: peaks {[peak // MIB for peak in peaks]} of {aim_bytes(limit_mib) // MIB} MiB, "
          f"{rate:.0f} writes a second")
    assert max(peaks) < aim_bytes(limit_mib), name


def wait_for_turnover(node, limit_mib, value_bytes):
    """Until the node has evicted about as many keys as it can hold, and at least 100 MiB of large values."""
    keys = (limit_mib if value_bytes < 1000 else max(limit_mib, 100)) * MIB // (value_bytes + 50)
    wanted = node.number("evicted_keys") + keys
    eventually(lambda: not node.running or node.number("evicted_keys") >= wanted, 30 + limit_mib,
               "the cache turns over")


def read_backup_slowly(node):
    """Returns the size. The node ends the connection after QUIT."""
    size = 0
    with node.connect(timeout_s=END_OF_BACKUP_S) as conn:
        conn.send(b"BACKUP\nQUIT\n")
        while chunk := conn.sock.recv(256 << 10):
            size += len(chunk)
            time.sleep(0.002)
    return size


@pytest.mark.parametrize("limit_mib, value_bytes, kind", [
    (16, 30, "keys"), (32, 20_000, "keys"), (16, 900, "fields"),
    *(pytest.param(256, size, "keys", marks=LONG) for size in (30, 20_000, 1_000_000))])
def test_the_memory_of_a_cluster_stays_within_the_aim(confine, kv, limit_mib, value_bytes, kind):
    cluster = start_cache(kv, confine, 3, limit_mib)
    writer, _, absent = cluster
    with flood(writer, value_bytes, kind):
        with phase("healthy", cluster, limit_mib):
            wait_for_turnover(writer, limit_mib, value_bytes)
        with phase("a node is away", cluster, limit_mib):
            absent.kill()
            wait_for_turnover(writer, limit_mib, value_bytes)
        with phase("it returns", cluster, limit_mib):
            absent.start()
            eventually(lambda: not absent.running or absent.info()["state"] == "up", 30 + limit_mib, "it has joined")
            assert absent.running, "the kernel has ended it"
        with phase("snapshot", cluster, limit_mib), Resp(writer.host, writer.port, timeout_s=120) as conn:
            assert conn.value("SAVE") == b"OK"
        with phase("backup", cluster, limit_mib):
            assert read_backup_slowly(writer) > limit_mib * MIB // 3
            assert "a backup failed" not in writer.log()
    with phase("at rest", cluster, limit_mib):
        cluster.wait_equal(30 + limit_mib)
    print("deltas:", [node.number("deltas_received") for node in cluster])


@pytest.mark.parametrize("kind, counted_bytes", [("keys", 3), ("fields", 200)])
def test_the_memory_of_one_node_stays_within_the_aim(confine, kv, kind, counted_bytes):
    limit_mib = 16
    cluster = start_cache(kv, confine, 1, limit_mib)
    with flood(cluster[0], 3, kind), phase("alone", cluster, limit_mib):
        for _ in range(2):
            wait_for_turnover(cluster[0], limit_mib, counted_bytes)


@pytest.mark.parametrize("write, read, old_bytes, new_bytes", [
    (b"SET old%d", b"GET old%d", 1000, 20_000),
    (b"HSET old%d f", b"HGET old%d f", 1000, 200_000),
    (b"SET old%d", b"GET old%d", 100_000, 1000)], ids=["strings grow", "hashes grow", "strings shrink"])
def test_the_memory_stays_within_the_aim_when_sizes_change(kv, write, read, old_bytes, new_bytes):
    """Every tenth old key stays, so the others leave only small holes."""
    limit_mib = 64
    node = kv.node(binary=PLAIN_BINARY, max_memory=f"{limit_mib}MiB", max_memory_policy="volatile-lru")
    old, new = (range(limit_mib * MIB // (size + 200)) for size in (old_bytes, new_bytes))
    with node.connect(timeout_s=60) as conn:
        conn.pipeline(write % i + b" %0*d" % (old_bytes, i) for i in old)
        conn.pipeline(b"EXPIRE old%d 1000" % i for i in old if i % 10)
        assert set(conn.pipeline(b"SETEX new%d 1000 %0*d" % (i, new_bytes, i) for i in new)) == {b"OK"}
        assert node.rss_bytes(peak=True) < aim_bytes(limit_mib)
        assert conn.pipeline(read % i for i in old[::10]) == [b"%0*d" % (old_bytes, i) for i in old[::10]]


def test_the_memory_of_the_backlog_goes_back_once_the_peers_have_its_records(kv):
    writer, _ = kv.cluster(2, binary=PLAIN_BINARY, replication_backlog="48MiB")
    writer.write_many((("k", "v" * 100_000) for _ in range(480)), window=10)
    eventually(lambda: writer.rss_bytes() < 25 * MIB, 20, "the process gets smaller")
    assert writer.number("backlog_bytes") < 2 * MIB


RUNAWAY = "local v = string.rep('x', 10000) while true do redis.call('SET', 'k', v) end"


def test_a_runaway_script_ends_within_the_aim_for_memory(confine, kv):
    node, = start_cache(kv, confine, 1, 50)
    with Resp(node.host, node.port) as conn:
        assert b"Split it, or raise --max-memory" in conn.ask("EVAL", RUNAWAY, 0).raw
    assert node.cmd("SET", "after", "1") == "OK" and node.rss_bytes(peak=True) < aim_bytes(50)


def test_a_node_takes_writes_after_a_script_has_used_up_its_memory(kv):
    node = kv.node(binary=PLAIN_BINARY, data_dir=kv.directory / "data")
    mapped_bytes = int(Path(f"/proc/{node.pid}/statm").read_text().split()[0]) * resource.getpagesize()
    resource.prlimit(node.pid, resource.RLIMIT_AS, (mapped_bytes + 100 * MIB, resource.RLIM_INFINITY))
    with Resp(node.host, node.port) as conn:
        assert b"out of memory" in conn.ask("EVAL", RUNAWAY, 0).raw
    assert node.cmd("SET", "after", "1") == "OK"
