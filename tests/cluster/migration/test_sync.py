"""redis-cli --rdb gets a dump of one moment, on both ports."""

import os
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from itertools import takewhile

from kvtest import MIB, SLOWNESS, eventually
from leadertest import followers, leader_port, start_cluster
from processes import children
from redisdumps import contents, fill
from resp import RedisServer, Resp, encode


def fetch(port, path, *options):
    path.mkdir(exist_ok=True)
    return subprocess.run(["redis-cli", "-p", str(port), *options, path / "dump.rdb"], capture_output=True, text=True,
                          timeout=60 * SLOWNESS)


def loaded(port, path, read=contents):
    """What a Redis has that starts from the dump of a node."""
    done = fetch(port, path, "--rdb")
    assert done.returncode == 0, done.stderr
    with closing(RedisServer(path)) as server, server.connect() as conn:
        return read(conn)


def test_redis_loads_the_dump_of_either_port(kv, tmp_path):
    node = followers(start_cluster(kv, 2, leader_timeout="1m"))[0]
    with Resp(node.host, node.port) as conn:
        fill(conn)
        expected = contents(conn)
        assert conn.value("WAIT", 1, 0) == 1
    for port in node.port, leader_port(node):
        assert loaded(port, tmp_path / str(port)) == expected


def test_transactions_are_whole_in_the_dump(kv, tmp_path):
    node, keys = kv.node(), [f"key:{i}" for i in range(50)]
    with Resp(node.host, node.port) as conn, ThreadPoolExecutor() as pool:
        conn.value("MSET", *(word for i in range(3000) for word in (i, "x" * 1000)))
        conn.value("MSET", *(word for key in keys for word in (key, 0)))
        values = pool.submit(loaded, node.port, tmp_path / "redis", lambda redis: redis.value("MGET", *keys))
        for _ in takewhile(lambda _: not values.done(), range(1000)):
            conn.value("EVAL", "for _, key in ipairs(KEYS) do redis.call('INCR', key) end", len(keys), *keys)
    assert len(set(values.result())) == 1 and None not in values.result()


def test_processes_are_limited_and_end_with_their_clients(kv, tmp_path):
    node = kv.node(data_dir=tmp_path / "data", max_output="64KiB", output_timeout="10m")
    with ExitStack() as stack:
        conn, *stalled = (stack.enter_context(Resp(node.host, node.port)) for _ in range(5))
        conn.value("SET", "large", b"x" * (12 * MIB))  # more than the sockets take
        for client in stalled:
            client.send(encode(["SYNC"]))
        eventually(lambda: node.number("backups_running") == 4, 30, "four dumps are under way")
        assert b"too many are under way" in conn.ask("SYNC").raw
        os.kill(children(node)[0], signal.SIGKILL)
    eventually(lambda: node.number("backups_running") == 0 and children(node) == [], 60, "all processes have ended")


def test_a_replica_and_a_dump_of_functions_are_refused(kv, tmp_path):
    node = kv.node()
    assert fetch(node.port, tmp_path / "functions", "--functions-rdb").returncode != 0
    with Resp(node.host, node.port) as conn:
        assert b"has no replicas" in conn.ask("REPLCONF", "listening-port", 6379).raw and conn.rest() == b""
