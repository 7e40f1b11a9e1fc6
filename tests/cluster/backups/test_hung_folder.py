"""A backup folder that hangs or is missing fails only the backup."""

import os
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from disktest import Faults
from kvtest import Lab, Node, eventually
from leadertest import ask, start_cluster

WITHIN_S = 30  # a folder counts as hung after 10 s
MIB = 1 << 20
PAIRS = [(f"k{number}", "x" * 65536) for number in range(64)]  # more than a hung backup can take


def status(kv: Lab, node: Node) -> str:
    return str(kv.run("status", env={"KV_NODES": node.address}).stdout)


def wait_error(node: Node, text: str) -> None:
    eventually(lambda: text in node.info()["last_backup_error"], WITHIN_S, f"the error is {text!r}")


def wait_unfinished(folder: Path, count: int = 1) -> None:
    eventually(lambda: len(list(folder.glob("*.part"))) == count, WITHIN_S, "the backups have begun")


def overwrite_until(node: Node, condition: Callable[[], object], what: str) -> None:
    def has_happened() -> object:
        node.write_many(PAIRS)
        return condition()

    eventually(has_happened, WITHIN_S, what)


@pytest.fixture
def dead_share(tmp_path: Path) -> Iterator[Path]:
    """A mount in the data directory whose file server never answers. Name it before `kv` in a test's arguments."""
    if os.geteuid() != 0:
        pytest.skip("mounts a file system")
    (folder := tmp_path / "data" / "backups").mkdir(parents=True)
    with open("/dev/fuse", "r+b", buffering=0) as server:
        options = f"fd={server.fileno()},rootmode=40000,user_id=0,group_id=0"
        subprocess.run(["mount", "-n", "-i", "-c", "-t", "fuse", "-o", options, "share", folder], check=True,
                       pass_fds=[server.fileno()])
        yield folder
    subprocess.run(["umount", "-l", "-c", folder], check=True)


def test_a_cluster_serves_and_stops_while_its_backups_hang(kv: Lab, tmp_path: Path) -> None:
    faults, folder = Faults(tmp_path / "faults"), tmp_path / "backups"
    faults.set("pwrite:.part hang")
    nodes = list(start_cluster(kv, directory=tmp_path, fsync="always", backup_dir=folder, backup_interval="1s",
                               env={**faults.environment(), "UV_THREADPOOL_SIZE": "1"}))
    assert ask(nodes[0], "SET", "order", 1) == b"OK"
    wait_unfinished(folder, 3)
    for node in nodes:
        assert ask(node, "SET", "order", 2) == b"OK"
    nodes.pop().stop()
    for node in nodes:
        wait_error(node, "does not answer")
        assert node.number("backups_failed") >= 1
    assert str(folder) in status(kv, nodes[0])
    faults.set()
    for node in nodes:
        wait_error(node, "none")
        assert list(folder.glob(f"simple-kv-{node.name}-*.backup"))


def test_a_node_starts_and_stops_with_a_dead_file_server(dead_share: Path, kv: Lab) -> None:
    node = kv.node(data_dir=dead_share.parent, backup_dir=dead_share)
    assert node.cmd("SET", "k", "v") == "OK"
    wait_error(node, "does not answer")
    assert str(dead_share) in status(kv, node)
    node.stop()
    assert node.start().wait_ready().cmd("GET", "k") == "v"


def hang_backup(kv: Lab, faults: Faults, folder: Path, **options: str) -> Node:
    """Returns a node whose first backup hangs in its middle."""
    faults.set("pwrite:.part hang")
    node = kv.node(backup_dir=folder, backup_interval="1s", env=faults.environment(), **options)
    assert node.cmd("MSET", *(word for pair in PAIRS for word in pair)) == "OK"
    wait_unfinished(folder)
    return node


def test_a_backup_that_is_given_up_frees_its_memory(kv: Lab, tmp_path: Path) -> None:
    node = hang_backup(kv, Faults(tmp_path / "faults"), tmp_path / "backups")
    before = node.rss_bytes()
    overwrite_until(node, lambda: node.rss_bytes() > before + 24 * MIB, "the backup keeps the writes")
    held = node.rss_bytes()
    wait_error(node, "does not answer")
    eventually(lambda: node.rss_bytes() < held - 12 * MIB, WITHIN_S, "the memory is free")


def test_a_backup_that_falls_behind_leaves_no_file(kv: Lab, tmp_path: Path) -> None:
    faults, folder = Faults(tmp_path / "faults"), tmp_path / "backups"
    node = hang_backup(kv, faults, folder, max_memory="32MiB")
    unfinished, = folder.glob("*.part")
    overwrite_until(node, lambda: node.number("backups_failed"), "the backup fails")
    node.wait_log("a backup failed: it fell")
    faults.set()
    wait_error(node, "none")
    assert not unfinished.exists() and not unfinished.with_suffix("").exists()


@pytest.mark.parametrize("has_keys", [False, True])
def test_a_node_starts_without_its_folder_and_finds_it_later(kv: Lab, tmp_path: Path, has_keys: bool) -> None:
    folder = tmp_path / "share" / "backups"
    node = kv.node(backup_dir=folder, backup_interval="1s")
    node.wait_log("--backup-dir: backup directory .* cannot create it")
    assert str(folder) in status(kv, node)
    if has_keys:
        node.cmd("SET", "k", "v")
    folder.parent.mkdir()
    wait_error(node, "none")
    eventually(lambda: bool(list(folder.glob("*.backup"))) == has_keys, WITHIN_S, "the keys have a backup")
