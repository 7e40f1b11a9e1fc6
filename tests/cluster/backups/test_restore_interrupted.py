"""After an interrupted restore, the log and `status` warn until a restore finishes."""

import json
import subprocess

import pytest

from backuptest import restore
from clitest import Cli
from kvtest import BINARY, eventually

KEYS = 1000
WARNING = "a restore, import or rewind was interrupted"


@pytest.fixture(scope="module")
def backup():
    lines = "".join(json.dumps({"key": f"key{i}", "value": "v"}) + "\n" for i in range(KEYS))
    return subprocess.run([BINARY, "--import"], input=lines.encode(), capture_output=True, check=True).stdout


def warns(node):
    done = Cli([node])("status")
    return WARNING.encode() in done.stdout + done.stderr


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
