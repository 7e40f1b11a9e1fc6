"""simple-kv rewind --from, beside running nodes and on copies of their histories."""

import json
import os
import pty
import shutil
import signal
import subprocess
import time

import pytest

import leadertest
from disktest import check, names
from kvtest import BINARY, SLOWNESS, eventually
from resp import encode
from rewindcli import earlier
from shardbackuptest import HALVES, OF_A, Installation


def run(*arguments, **options):
    return subprocess.run([BINARY, *map(str, arguments)], timeout=60 * SLOWNESS, stderr=subprocess.PIPE,
                          **{"stdout": subprocess.PIPE, **options})


def rewound(directory, when):
    """The strings in the backup, and the report."""
    done = earlier(directory, when)
    assert done.returncode == 0, done.stderr
    lines = map(json.loads, run("--export", input=done.stdout, check=True).stdout.splitlines())
    return {line["key"]: line["value"] for line in lines}, done.stderr.decode()


def refusal(directory, when):
    done = earlier(directory, when)
    assert (done.returncode, done.stdout) == (1, b""), done.stderr
    return done.stderr.decode()


def moment():
    """A time after all earlier writes, and before all later ones."""
    ms = time.time_ns() // 10**6 + 1
    eventually(lambda: time.time_ns() // 10**6 > ms, 5, "the next millisecond")
    return f"@{ms}"


def test_a_running_node_is_rewound_to_a_time_and_to_before_a_pipelined_flush(kv, tmp_path):
    data = tmp_path / "data"
    node = kv.node(data_dir=data)
    node.cmd("SET", "a", "1")
    then = moment()
    assert "no flush" in refusal(data, "before-flush")
    with node.connect() as conn:
        assert conn.pipeline([b"SET a 2", b"SET b 2", b"FLUSHALL", b"FLUSHDB"]) == [b"OK"] * 4
    assert rewound(data, then)[0] == {"a": "1"}
    assert rewound(data, "latest")[0] == {}
    keys, report = rewound(data, "before-flush")
    assert keys == {"a": "2", "b": "2"} and "warning" not in report
    listing = run("rewind", "--from", data).stdout.decode().partition("\n\n")[0]
    assert " to now\n" in listing and "databases 0-15  (before-flush)" in listing and listing in check(data).stdout
    assert " to now\n" in refusal(data, "1h")


@pytest.mark.parametrize("flush", [[["FLUSHALL"]], [["MULTI"], ["SET", "half", "1"], ["FLUSHDB"], ["EXEC"]]])
def test_a_flush_on_the_leader_port_keeps_the_writes_of_its_pipeline(kv, tmp_path, flush):
    nodes = leadertest.start_cluster(kv, directory=tmp_path)
    leader = leadertest.wait_leader(nodes)
    with leadertest.connect(leader) as conn:
        requests = [["SET", "a", "1"], *flush]
        conn.send(b"".join(map(encode, requests)))
        assert not any(conn.reply().is_error for _ in requests)
    assert rewound(leader.options["data_dir"], "before-flush")[0] == {"a": "1"}


def test_a_backup_goes_neither_to_a_terminal_nor_silently_nowhere(kv, tmp_path):
    kv.node(data_dir=tmp_path / "data").cmd("SET", "a", "1")
    (main, terminal), (closed, pipe), full = pty.openpty(), os.pipe(), os.open("/dev/full", os.O_WRONLY)
    os.close(closed)
    for output, status, text in [(terminal, 2, b"redirect it"), (pipe, 128 + signal.SIGPIPE, b""),
                                 (full, 1, b"No space left")]:
        done = earlier(tmp_path / "data", "latest", stdout=output)
        os.close(output)
        assert done.returncode == status and text in done.stderr, done
    os.close(main)


def test_of_several_copies_the_closest_one_counts_and_gaps_and_strangers_are_refused(kv, tmp_path):
    first, second = (kv.prepare(name, data_dir=tmp_path / name) for name in ("first", "second"))
    stranger = kv.node("stranger", data_dir=tmp_path / "stranger")
    stranger.cmd("SET", "other", "1")
    times = []
    for value in "123":  # each run ends a segment
        first.start().wait_ready().cmd("SET", "a", value)
        times.append(moment())
        first.stop()
    stranger.cmd("SET", "other", "2")
    stranger.stop()
    second.start().wait_ready().stop()  # an empty replacement
    copies = tmp_path / "copies"
    for name, node in ("full", first), ("holed", first), ("new", second):
        shutil.copytree(node.options["data_dir"] / "history", copies / name)
    holed, = (copies / "holed").iterdir()
    (holed / names(holed)[1]).unlink()

    assert [rewound(copies, when)[0]["a"] for when in (*times[:2], "latest")] == ["1", "2", "3"]
    assert f"{names(holed)[1]} does not follow" in refusal(holed, times[1])
    assert "outside the history" in refusal(copies, moment())
    shutil.copytree(tmp_path / "stranger" / "history", copies / "stranger")
    assert "different shards or clusters" in refusal(copies, "latest")


def test_a_chain_that_has_lost_its_base_is_refused_by_any_path(kv, tmp_path):
    node = kv.node(data_dir=tmp_path / "data")
    node.cmd("SET", "a", "1")
    node.stop()
    chain, = (tmp_path / "data" / "history").iterdir()
    chain = chain.rename(tmp_path / (chain.name[:-1] + "b"))  # it has not begun empty
    for path in chain, f"{chain}/", f"{chain}/.":
        assert "no exact state" in refusal(path, "latest")


def test_the_backup_of_a_shard_names_its_slots(kv):
    shards = Installation(kv, HALVES)
    shards.fill("good")
    data, then = shards["a"][0].options["data_dir"], kv.directory / "then.backup"
    eventually(lambda: b"backup-slots1 8192 0 16384" in earlier(data, "latest").stdout, 20, "a stored map")
    shards.flush()
    then.write_bytes(earlier(data, "before-flush").stdout)
    shards.must("restore", "--yes", "--shard", "a", then)
    assert shards.values(OF_A) == {b"good"}


def test_the_writes_of_the_flush_itself_need_no_consent(kv, tmp_path):
    node = kv.node(data_dir=tmp_path / "data")
    with node.connect() as conn:
        conn.pipeline([b"SET a 1", b"MULTI", b"SET half 1", b"FLUSHALL", b"EXEC"])
    keys, report = rewound(tmp_path / "data", "before-flush")
    assert keys == {"a": "1"} and "own MULTI" in report
