"""A node without --peers loses its data, and leads alone. Its writes must neither undo the cluster's, nor vanish."""

import json
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from disktest import Faults
from kvtest import BINARY, eventually
from leadertest import ask, prepare_nodes, wait_leader, wait_reason, wait_voters


def lead_alone(kv, env=None, prefix=(), **options):
    """Returns the first node, which has given out an id and a lock a second time, and the others, which are frozen."""
    first, *others = nodes = prepare_nodes(kv)
    first.options.update(peers=None, **options)
    assert ask(first.start(), "MSET", "id", 100, "lock", "ann") == b"OK"
    for node in others:
        node.options["peers"] = first.address
        node.start()
    wait_voters(nodes)
    first.stop()
    wait_leader(others)
    for node in others:
        node.pause()
    if first.options["data_dir"]:
        shutil.rmtree(first.options["data_dir"])
    first.env, first.prefix = env or {}, [*first.prefix, *prefix]
    assert ask(first.start(), "INCR", "id") == 1
    assert ask(first, "SET", "lock", "bob", "NX") == b"OK"
    assert ask(first, "SET", "own", "v") == b"OK"
    return first, others


def resume(nodes):
    for node in nodes:
        node.resume()


def problems(node):
    return "\n".join(text for field, text in node.info().items() if field.startswith("problem"))


def assert_set_aside(first, others, directory):
    found = eventually(lambda: re.search(r"not in the cluster, but in (\S+\.backup)", problems(first)), 20, "a file")
    wait_voters([first, *others])
    for node in first, *others:
        assert ask(node, "MGET", "id", "lock", "own") == [b"100", b"ann", None]
        assert node.cmd("GET", "lock") == "ann"
    path = Path(found[1])
    assert list(directory.glob("set-aside-*")) == [path]
    lines = subprocess.run([BINARY, "--export"], input=path.read_bytes(), capture_output=True, check=True).stdout
    assert {key["key"]: key["value"] for key in map(json.loads, lines.splitlines())} == {
        "id": "1", "lock": "bob", "own": "v"}
    return path


def test_its_writes_go_to_a_backup_that_the_status_names_until_it_is_removed(kv):
    first, others = lead_alone(kv)
    assert first.cmd("CONFIG", "SET", "maxmemory-policy", "allkeys-lru") == "OK"
    resume(others)
    path = assert_set_aside(first, others, first.options["data_dir"])
    first.wait_log(f"has set its 3 keys aside in the backup {path}")
    assert Path(f"/proc/{first.pid}/comm").read_text().strip() == Path(BINARY).name[:15]
    assert all(node.info()["maxmemory_policy"] == "noeviction" for node in (first, *others))
    assert str(path) in problems(first.stop().start().wait_ready())
    path.unlink()
    assert "set-aside" not in problems(first)


def test_it_keeps_the_settings_from_stdin_when_it_restarts_itself(kv):
    first, others = lead_alone(kv, prefix=["bash", "-c", 'exec "$0" redis-server - "$@" < <(echo maxclients 77)'])
    resume(others)
    assert_set_aside(first, others, first.options["data_dir"])
    assert first.number("maxclients") == 77


@pytest.mark.parametrize("option", ["backup_dir", None])
def test_without_a_disk_the_backup_goes_elsewhere(kv, tmp_path, option):
    for name in "backup_dir", "tmp":
        (tmp_path / name).mkdir()
    first, others = lead_alone(kv, {"TMPDIR": str(tmp_path / "tmp")}, data_dir=None,
                               backup_dir=option and tmp_path / option)
    resume(others)
    assert assert_set_aside(first, others, tmp_path / (option or "tmp")).stat().st_mode & 0o077 == 0


def test_the_backup_goes_elsewhere_if_the_backup_folder_hangs(kv, tmp_path):
    (tmp_path / "tmp").mkdir()
    faults = Faults(tmp_path / "faults")
    first, others = lead_alone(kv, {"TMPDIR": str(tmp_path / "tmp"), **faults.environment()}, data_dir=None,
                               backup_dir=tmp_path / "share")
    faults.set("fsync:share hang")
    resume(others)
    first.wait_log("cannot set this node's writes aside in .*share.*; trying", 20)
    faults.set()
    assert_set_aside(first, others, tmp_path / "tmp")


def test_it_stays_apart_until_it_can_write_the_file(kv, tmp_path):
    first, others = lead_alone(kv, {"TMPDIR": str(tmp_path / "tmp")}, data_dir=None)
    resume(others)
    eventually(lambda: "cannot set those writes aside" in problems(first), 20, "the status says why")
    wait_reason(first, "must set those writes aside")
    assert b"LOADING" in ask(first, "INCR", "id")
    assert first.cmd("GET", "lock") == "bob"
    wait_leader(others)
    assert ask(others[0], "GET", "lock") == b"ann"
    assert first.log().count("linked to") < 20  # the nodes do not dial each other without a pause
    (tmp_path / "tmp").mkdir()
    assert_set_aside(first, others, tmp_path / "tmp")


def test_a_crash_before_the_file_is_complete_and_a_start_with_peers_lose_nothing(kv, tmp_path):
    faults = Faults(tmp_path / "faults")
    faults.set("renameat:set-aside hang")
    first, others = lead_alone(kv, faults.environment())
    directory = first.options["data_dir"]
    eventually(lambda: (directory / "members").exists(), 20, "the node has noted that it is alone")
    resume(others)
    eventually(lambda: list(directory.glob("set-aside-*.tmp")), 20, "it writes the file")
    first.kill().env = {}
    first.options["peers"] = others[0].address
    assert_set_aside(first.start(), others, directory)


def test_a_node_that_was_never_a_member_brings_its_data(kv):
    lone, *others = nodes = prepare_nodes(kv)
    peers = lone.options.pop("peers")
    for node in others:
        node.options["peers"] = ",".join(one.address for one in others)
        node.start()
    assert ask(lone.start(), "SET", "own", "v") == b"OK"
    wait_voters(others)
    lone.stop().options["peers"] = peers
    lone.start()
    wait_voters(nodes)
    # Joined clusters merge their data, which need not be done when the voters are settled.
    eventually(lambda: ask(others[0], "GET", "own") == b"v", 20, "the cluster has the key")
