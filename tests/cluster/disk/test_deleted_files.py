"""Somebody deletes, moves or changes files of the data directory while the node runs: the node notices it, and
writes all its data again, so that the next start has it."""

import os
import shutil
import signal
import subprocess

import pytest

from disktest import Faults, names, ready
from kvtest import eventually

NOTICED_WITHIN_S = 15


def filled(kv, directory, **options):
    node = ready(kv.node(data_dir=directory, **{"fsync": "always", **options}))
    node.write_many((f"k{i}", f"v{i}") for i in range(500))
    return node


def write_when_possible(node, key="later"):
    """The node has said that it refuses writes, and takes them again."""
    node.wait_log(r"client writes are refused until all data is written again", NOTICED_WITHIN_S)
    node.wait_log(r"disk: writable again; accepting client writes", NOTICED_WITHIN_S)
    assert node.cmd("SET", key, "value") == "OK"
    assert node.info()["disk_error"] == "none"


def assert_restart_has_all(node, *keys):
    if node.running:
        node.kill()
    ready(node.start())
    with node.connect() as conn:
        assert conn.pipeline(b"GET k%d" % i for i in range(500)) == [b"v%d" % i for i in range(500)]
    for key in keys:
        assert node.cmd("GET", key) == "value"


def remove_with_parents(directory):
    shutil.rmtree(directory.parent.parent)


def empty(directory):
    for path in filter(os.path.isfile, directory.iterdir()):
        path.unlink()


def put_another_in_its_place(directory):
    directory.rename(directory.with_name("moved"))
    directory.mkdir()


def make_files_empty(directory):
    for path in filter(os.path.isfile, directory.iterdir()):
        path.write_bytes(b"")


def copy_over_them(directory):
    for path in directory.glob("journal-*"):
        path.write_bytes(b"another file" * 200_000)


def edit(directory):
    """As an editor or `sed -i` does: a new file replaces the old one."""
    for path in directory.glob("journal-*"):
        copy = path.with_name("copy")
        copy.write_bytes(path.read_bytes().replace(b"v7", b"v8"))
        copy.replace(path)


@pytest.mark.parametrize("fsync", ["always", "everysec"])
@pytest.mark.parametrize("harm", [shutil.rmtree, remove_with_parents, empty, put_another_in_its_place,
                                  make_files_empty, copy_over_them])
def test_all_data_is_written_again(kv, tmp_path, harm, fsync):
    directory = tmp_path / "run" / "nodes" / "data"
    directory.parent.mkdir(parents=True)
    node = filled(kv, directory, fsync=fsync)
    with node.paused():
        harm(directory)
    write_when_possible(node)
    assert_restart_has_all(node, "later")


def test_writes_after_an_edit_are_not_lost(kv, tmp_path):
    node = filled(kv, tmp_path / "data")
    with node.connect() as conn:
        assert conn.cmd("PING") == "+PONG"
        node.pause()  # so it gets the write before it notices the edit
        edit(tmp_path / "data")
        conn.send(b"SET later value\n")
        node.resume()
        assert conn.line() == b"OK"
    node.wait_log(r"client writes are refused until all data is written again", NOTICED_WITHIN_S)
    node.wait_log(r"disk: writable again; accepting client writes", NOTICED_WITHIN_S)
    assert_restart_has_all(node, "later")


@pytest.mark.parametrize("prefix", ["journal-", "snapshot-"])
def test_one_file_is_enough(kv, tmp_path, prefix):
    node = filled(kv, tmp_path / "data")
    assert node.cmd("SNAPSHOT") == "OK"
    eventually(lambda: names(tmp_path / "data", "snapshot-")[-1:] and len(names(tmp_path / "data", "journal-")) == 1 and
               node.info()["snapshot_running"] == "no", 10, "there is a snapshot, and only the new journal is left")
    (tmp_path / "data" / names(tmp_path / "data", prefix)[0]).unlink()
    write_when_possible(node)
    assert_restart_has_all(node, "later")


@pytest.mark.parametrize("stops", [False, True])
def test_writes_are_refused_until_all_data_is_there(kv, tmp_path, stops):
    """With --fsync always, no OK may be lost by a crash, once the loss was noticed."""
    faults = Faults(tmp_path / "faults")
    node = filled(kv, tmp_path / "data", env=faults.environment())
    faults.set("renameat:snapshot ENOSPC")
    with node.paused():
        shutil.rmtree(tmp_path / "data")
    node.wait_log(r"disk: the snapshot failed", NOTICED_WITHIN_S)
    assert "files of the data directory were deleted" in node.cmd("SET", "refused", "value")
    assert node.cmd("GET", "k7") == "v7"
    info = node.info()
    assert info["state"] == "readonly" and "deleted" in info["disk_error"]
    faults.set()
    if stops:
        node.stop()
    else:
        write_when_possible(node)
    assert_restart_has_all(node)


def test_a_stop_writes_what_was_lost(kv, tmp_path):
    """It does not end before, even if that takes longer than --shutdown-timeout."""
    node = filled(kv, tmp_path / "data", shutdown_timeout="0s")
    with node.paused():
        shutil.rmtree(tmp_path / "data")
    node.wait_log(r"client writes are refused until all data is written again", NOTICED_WITHIN_S)
    node.stop()
    assert_restart_has_all(node)


@pytest.mark.parametrize("harm", [shutil.rmtree, put_another_in_its_place, empty, make_files_empty])
def test_a_stop_writes_what_was_lost_just_before(kv, tmp_path, harm):
    """The node has not noticed it yet."""
    node = filled(kv, tmp_path / "data", fsync="everysec", shutdown_timeout="0s")
    with node.paused():
        harm(tmp_path / "data")
        node.send_signal(signal.SIGTERM)
    assert node.wait() == 0
    assert_restart_has_all(node)


def test_a_stop_that_cannot_write_what_was_lost_fails(kv, tmp_path):
    faults = Faults(tmp_path / "faults")
    node = filled(kv, tmp_path / "data", env=faults.environment())
    faults.set("renameat:snapshot ENOSPC")
    with node.paused():
        shutil.rmtree(tmp_path / "data")
        node.send_signal(signal.SIGTERM)
    assert node.wait() == 1
    node.wait_log("the data directory does not contain all data")


def test_a_deleted_lock_and_list_of_members_are_created_again(kv, tmp_path):
    cluster = kv.cluster(2, data_dir=None)
    node = filled(kv, tmp_path / "data", peers=cluster[0].address)
    eventually(lambda: (tmp_path / "data" / "members").exists(), 10, "it has a list of members")
    for name in ("lock", "members"):
        (tmp_path / "data" / name).unlink()
        node.wait_log(f"disk: the file {name} was deleted", NOTICED_WITHIN_S)
        eventually((tmp_path / "data" / name).exists, 10, f"{name} is there again")
        assert node.cmd("SET", "at-once", "value") == "OK"
    other = kv.run("--port", "0", "--data-dir", str(tmp_path / "data"))
    assert "in use by another process" in other.stderr
    assert "client writes are refused" not in node.log()


def test_files_of_others_are_left_alone(kv, tmp_path):
    """Another node has begun in a new directory at the same path: this one keeps its data in memory."""
    directory = tmp_path / "data"
    node = filled(kv, directory)
    node.pause()  # it would begin anew in the directory before the other one has started
    directory.rename(tmp_path / "moved")
    other = ready(kv.node(data_dir=directory))
    node.resume()
    assert other.cmd("SET", "other", "value") == "OK"
    node.wait_log(r"replaced by one that contains other files", NOTICED_WITHIN_S)
    assert "replaced by one that contains other files" in node.cmd("SET", "refused", "value")
    other.stop()
    with node.paused():
        shutil.copytree(directory, tmp_path / "copy")
        empty(directory)
    node.wait_log(r"disk: writable again; accepting client writes", NOTICED_WITHIN_S)
    assert_restart_has_all(node)
    other.options["data_dir"] = tmp_path / "copy"
    ready(other.start())
    assert other.cmd("GET", "other") == "value"


def run(*command):
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == 0, f"{' '.join(map(str, command))}: {done.stderr}"
    return done.stdout.strip()


@pytest.mark.skipif(os.geteuid() != 0, reason="mounts a file system")
def test_a_node_waits_until_its_file_system_is_mounted_again(kv, tmp_path):
    image, mount = tmp_path / "image", tmp_path / "mount"
    with open(image, "wb") as file:
        file.truncate(32 << 20)
    run("mkfs.ext4", "-q", str(image))
    device = run("losetup", "--find", "--show", str(image))
    try:
        mount.mkdir()
        run("mount", device, str(mount))
        node = filled(kv, mount / "data")
        run("umount", "--lazy", str(mount))
        node.wait_log(r"the file system of the data directory is no longer mounted", NOTICED_WITHIN_S)
        assert "no longer mounted" in node.cmd("SET", "refused", "value")
        assert not list(mount.iterdir()), "it would fill another file system"
        run("mount", device, str(mount))
        write_when_possible(node)
        assert_restart_has_all(node, "later")
        node.stop()
        run("umount", "--lazy", str(mount))
    finally:
        run("losetup", "--detach", device)


def test_periodic_backups_go_on_in_a_new_directory(kv, tmp_path):
    directory = tmp_path / "backups"
    node = kv.node(backup_dir=directory, backup_interval="1s")
    node.cmd("SET", "k", "v")
    eventually(lambda: names(directory, "", ".backup"), 10, "there is a backup")
    with node.paused():
        shutil.rmtree(directory)
    eventually(lambda: directory.exists() and names(directory, "", ".backup"), 10, "there is another")
    node.wait_log(r"the backup directory .* was removed or replaced")
