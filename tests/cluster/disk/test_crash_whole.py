"""No kill, and no cut in the journal, leaves half of a request."""

import random
import shutil
import time

import pytest

from disktest import ready
from kvtest import eventually
from relay import run
from resp import Resp, encode

KILLS = 200
JOBS = 200
MOVE_ALL = """local from, to = 'a', 'b'
if redis.call('EXISTS', from) == 0 then from, to = to, from end
while redis.call('LMOVE', from, to, 'LEFT', 'RIGHT') do end"""
TRANSFER = "MULTI", "DECRBY x 5", "INCRBY y 5", "EXEC"
STUCK = "redis.call('LPOP', 'jobs') redis.call('PUBLISH', 'taken', 1) while true do end"


def assert_whole(node):
    assert sorted(run(node, f"LLEN {name}") for name in "ab") == [0, JOBS]
    assert sum(map(int, run(node, "MGET x y"))) == 0


def test_200_kills_leave_no_half(kv, tmp_path):
    node = kv.prepare(data_dir=tmp_path / "data", snapshot_size="1MiB", fsync="no")
    requests = b"".join(map(encode, [["EVAL", MOVE_ALL, 0], *map(str.split, TRANSFER)]))
    run(ready(node.start()), "MSET x 0 y 0", "RPUSH a " + " ".join(f"{job:02000}" for job in range(JOBS)))
    for _ in range(KILLS):
        with Resp(node.host, node.port) as conn:
            conn.send(requests * 2)
            conn.reply()
            conn.send(requests * 2)
            time.sleep(random.uniform(0, 0.003))  # the moment of the kill: no condition could be as unkind
            node.kill()
        assert_whole(ready(node.start()))


def test_a_journal_that_is_cut_at_any_byte_of_a_request_leaves_no_half(kv, tmp_path):
    directory, copy = tmp_path / "data", tmp_path / "copy"
    node = kv.node(data_dir=directory, fsync="no")
    run(node, "MSET x 0 y 0")
    journal, = directory.glob("journal*")
    first = len(journal.read_bytes().rstrip(b"\0"))
    run(node, *TRANSFER)
    node.kill()
    data = journal.read_bytes().rstrip(b"\0") + bytes(16)
    shutil.move(directory, copy)
    seen = []
    for cut in range(first, len(data)):
        shutil.copytree(copy, directory, ignore=shutil.ignore_patterns("journal*"))
        journal.write_bytes(data[:cut] + bytes(16 + cut % 2 * 1000))
        seen.append(run(ready(node.start()), "MGET x y"))
        node.kill()
        shutil.rmtree(directory)
    whole = seen.index([b"-5", b"5"])
    assert whole > 100 and seen == [[b"0", b"0"]] * whole + [[b"-5", b"5"]] * (len(seen) - whole)


@pytest.mark.parametrize("end", ["SHUTDOWN NOSAVE", "SIGTERM", "SIGKILL"])
def test_a_script_that_hangs_leaves_nothing(kv, tmp_path, end):
    nodes = kv.cluster(2, linked=False, script_timeout="50ms", shutdown_timeout="1s" if end == "SIGTERM" else "30s")
    node, peer = nodes
    node.stop().options["data_dir"] = tmp_path / "data"
    node.start()
    nodes.wait_linked()
    with Resp(node.host, node.port) as stuck, Resp(node.host, node.port) as other:
        stuck.send(encode(["RPUSH", "jobs", "a", "b"]) + encode(["EVAL", STUCK, 0]))
        eventually(lambda: other.ask("PING").raw.startswith(b"-BUSY"), 10, "the script has paused")
        eventually(lambda: run(peer, "LLEN jobs") == 2, 10, "the peer has the write before the script")
        assert run(peer, "SET meanwhile 1") == b"OK"
        assert b"SHUTDOWN NOSAVE" in other.ask("SCRIPT", "KILL").raw
        assert other.ask("SHUTDOWN").raw.startswith(b"-BUSY")
        if end == "SHUTDOWN NOSAVE":
            other.send(encode(end.split()))
            assert other.rest() == b"" and node.wait() == 0
            assert "what it has written is discarded" in node.log() and "without waiting" not in node.log()
        else:
            (node.stop if end == "SIGTERM" else node.kill)()
    assert run(peer, "LLEN jobs") == 2
    peer.stop()
    node.options["join_timeout"] = "100ms"
    assert run(ready(node.start()), "LLEN jobs") == 2


def test_shutdown_stops_the_node_and_keeps_its_data(kv, tmp_path):
    node = kv.node(data_dir=tmp_path / "data")
    with Resp(node.host, node.port) as conn:
        assert conn.ask("SHUTDOWN", "LATER").raw == b"-ERR syntax error\r\n"
        conn.send(encode(["SET", "a", 1]) + encode(["SHUTDOWN", "NOSAVE"]))
        assert conn.rest() == b"+OK\r\n" and node.wait() == 0
    assert run(ready(node.start()), "GET a") == b"1"


def test_a_script_that_runs_longer_than_a_link_may_be_silent_keeps_the_link(kv):
    nodes = kv.cluster(2, script_timeout="1m")
    script = """local function now() return redis.call('TIME')[1] + 0 end
    local begin = now()
    redis.call('SET', 'x', 1)
    while now() < begin + 7 do end
    return redis.call('SET', 'y', 1)"""
    before = nodes[1].log()
    address = nodes[0].host, nodes[0].port
    with Resp(*address, timeout_s=30) as slow, Resp(*address, timeout_s=30) as other:
        slow.send(encode(["PING"]) + encode(["EVAL", script, 0]))
        slow.reply()
        assert other.value("MGET", "x", "y") == [b"1", b"1"]  # it waits, and gets no BUSY
    nodes.wait_equal()
    assert "ended" not in nodes[1].log().removeprefix(before)
