"""After an interrupted restore, the log and `status` warn until a restore finishes."""

import json
import subprocess
from contextlib import contextmanager

import pytest

from backuptest import backup_of, fill, restore
from clitest import Cli
from kvtest import BINARY, eventually
from shardbackuptest import HALVES, OF_A, OF_B, Installation

KEYS = 1000
WARNING = "a restore, import or rewind was interrupted"


@pytest.fixture(scope="module")
def backup():
    lines = "".join(json.dumps({"key": f"key{i}", "value": "v"}) + "\n" for i in range(KEYS))
    return subprocess.run([BINARY, "--import"], input=lines.encode(), capture_output=True, check=True).stdout


def warns(node):
    done = Cli([node])("status")
    return WARNING.encode() in done.stdout + done.stderr


@contextmanager
def killed_afterwards(node, *words):
    with Cli([node], script=BINARY).start(*words) as process:
        try:
            yield process
        finally:
            process.kill()


def send_half(conn, backup, nodes):
    conn.send(b"RESTORE\n" + backup[:len(backup) // 2])
    eventually(lambda: all(node.cmd("EXISTS", "key400") == "1" for node in nodes), 20, "some keys are written")
    assert not any(warns(node) for node in nodes), "the restore still runs"


def test_a_node_that_was_killed_warns_after_each_start(kv, tmp_path, backup):
    node = kv.node(data_dir=tmp_path / "data")
    with node.connect() as conn:
        send_half(conn, backup, [node])
        assert node.cmd("SET", "after-the-keys", "in the journal") == "OK"
        node.kill()
    for _ in range(2):
        node.start().wait_ready().wait_log(WARNING)
        assert Cli([node], script=BINARY)("restore", "--try", "-", stdin=backup).returncode == 0
        assert warns(node)
        node.stop()
    assert restore(node.start().wait_ready(), backup) == f"OK {KEYS} keys" and not warns(node)
    node.kill()
    assert not warns(node.start().wait_ready())


@pytest.mark.parametrize("lost", ["client", "node"])
def test_the_peers_warn_until_any_node_finishes_a_restore(kv, backup, lost):
    nodes = list(kv.cluster(3))
    with nodes[0].connect() as conn:
        send_half(conn, backup, nodes)
        if lost == "node":
            nodes.pop(0).kill()
    for node in nodes:
        node.wait_log(WARNING)
        assert warns(node)
    assert restore(nodes[-1], backup) == f"OK {KEYS} keys"
    eventually(lambda: not any(warns(node) for node in nodes), 20, "no node warns")


def test_an_empty_import_accepts_the_keys_as_they_are(kv, backup):
    node = kv.node()
    with node.connect() as conn:
        send_half(conn, backup, [node])
        conn.reset()
    node.wait_log(WARNING)
    assert Cli([node], KV_BINARY=BINARY).out("import", "/dev/null") == b"OK 0 keys\n"
    assert not warns(node)


def test_a_rewind_that_finds_all_keys_equal_ends_the_warning(kv, tmp_path, backup):
    node = kv.node()
    restore(node, backup)
    with node.connect() as conn:
        conn.send(b"RESTORE\n" + backup[:len(backup) // 2])
    node.wait_log(WARNING)
    (tmp_path / "backup").write_bytes(backup)
    for flag in "--try", "--yes":
        assert warns(node)
        assert Cli([node], script=BINARY)("rewind", tmp_path / "backup", flag).stdout.endswith(b"OK 0 keys\n")
    assert not warns(node)


def test_a_restore_that_is_killed_during_a_pause_writes_nothing_later(kv, tmp_path):
    node = kv.node()
    fill(node, 500, "v" * 4000)
    (tmp_path / "backup").write_bytes(backup_of(node))
    node.cmd("FLUSHALL")
    node.cmd("CLIENT", "PAUSE", "600000", "WRITE")
    with killed_afterwards(node, "restore", "--yes", tmp_path / "backup"):
        eventually(lambda: node.number("blocked_clients") == 1, 30, "the restore waits")
    eventually(lambda: node.number("blocked_clients") == 0, 10, "the node has dropped the restore")
    node.cmd("CLIENT", "UNPAUSE")
    assert node.cmd("COUNT") == "0" and not warns(node)


def test_a_pause_just_before_the_first_key_ends_the_restore(kv, backup):
    node = kv.node()
    with node.connect() as conn:
        conn.send(b"RESTORE\n" + b"READY".ljust(63) + b"\n")
        assert conn.line() == b"OK 0 keys"
        node.cmd("CLIENT", "PAUSE", "600000", "WRITE")
        conn.send(backup[:1000])
        assert conn.line().endswith(b"run the command again; 0 keys were written")


def test_a_shard_that_has_got_no_key_yet_warns_too(kv, tmp_path):
    shards = Installation(kv, HALVES)
    a, b = shards["a"][0], shards["b"][0]
    # Larger than the buffers of a socket, so the command cannot finish while the first shard is paused.
    lines = (json.dumps({"key": key, "list": ["v" * 100] * 4000}) + "\n" for key in [*OF_A, OF_B[0]])
    (tmp_path / "keys").write_text("".join(lines))
    with killed_afterwards(a, "import", tmp_path / "keys") as process, a.connect() as conn:
        while conn.cmd("COUNT") == "0":
            assert process.poll() is None
        conn.cmd("CLIENT", "PAUSE", "600000", "WRITE")
        assert not warns(b), "the import still runs"
    b.wait_log(WARNING)
    assert warns(b) and b.cmd("COUNT") == "0"
