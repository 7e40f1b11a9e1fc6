"""Backups around an upgrade: the new script with the program of 0.5.0, and the other way round."""

import os

from backupfile import File
from clitest import Cli
from kvtest import BINARY
from released import released_program, unpack_release
from shardbackuptest import HALVES, KEYS, Installation


def test_an_older_program_is_known_as_such_beside_a_directory_called_backup(kv, tmp_path, monkeypatch):
    """It takes the name of any existing file for a redis.conf."""
    node = kv.node(binary=released_program("0.5.0"))
    node.cmd("SET", "key", "value")
    (tmp_path / "backup").mkdir()
    monkeypatch.chdir(tmp_path)
    done = Cli([node], KV_BINARY=os.path.abspath(node.binary))("backup", "backup/all")
    assert done.returncode == 0 and File((tmp_path / "backup/all").read_bytes()).live().keys() == {b"key"}, done


def test_the_script_of_0_5_0_backs_up_all_shards_and_keeps_a_better_file(kv, tmp_path):
    shards, path = Installation(kv, HALVES), tmp_path / "all"
    shards.fill("v")
    unpack_release("0.5.0", tmp_path / "old", "kv-cli.sh", "src/cli")
    cli = Cli(shards.nodes, script=tmp_path / "old/kv-cli.sh", KV_BINARY=BINARY, KV_TIMEOUT="60")
    assert cli("backup", "--all-shards", path).returncode == 0
    shards.run("b", "FLUSHALL")
    assert cli("backup", "--all-shards", path).returncode == 0
    assert f"keys       {len(KEYS)}\n" in kv.run("check", tmp_path / "all.1.kept").stdout
