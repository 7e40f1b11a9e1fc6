"""Backups keep the only copy, and a restore takes the newest data (docs/guide/sharding.md)."""

import shutil

from clitest import USAGE, Cli, fails
from kvtest import BINARY, eventually
from leadertest import connect, wait_leader
from olddata import DATA
from shardbackuptest import HALVES, KEYS, OF_A, OF_B, REFUSED, Installation
from shardtest import as_tool


def library(version):
    return f"#!lua name=l\nredis.register_function('f', function() return {version} end)"


def start_without_keys(shards, node):
    node.start()
    shards.wait_ready()
    shards.must("restore", "--yes", "--empty")


def wipe(shards, node):
    shutil.rmtree(node.stop().options["data_dir"])
    start_without_keys(shards, node)


def used(done):
    return {line.rsplit("/", 1)[1] for line in done.stderr.decode().splitlines() if line.startswith("using ")}


def test_the_old_file_is_kept_if_one_shard_has_lost_its_keys(kv):
    shards = Installation(kv, HALVES)
    shards.fill("v")
    jobs = [("backup", "all.zst"), ("export", "all.jsonl")]
    for command, name in jobs * 2:
        shards.must(command, "--all-shards", kv.directory / name)
    wipe(shards, shards["b"][0])
    for command, name in jobs:
        said = shards.must(command, "--all-shards", kv.directory / name).stderr.decode()
        assert f"shard b has 0 keys, but the old file has {len(OF_B)}" in said and f"{name}.1.kept" in said
    assert b"warning" not in shards.must("backup", "--all-shards", kv.directory / "all.zst").stderr
    said = shards.must("restore", "--yes", kv.directory / "all.zst").stderr
    assert b"shard b: warning: it is empty" in said and b"shard a: warning" not in said
    kept = kv.directory / "all.zst.1.kept"
    assert b"undo the newer writes of shard a" in shards.cli("restore", "--yes", kept).stderr
    assert b"warning" not in shards.must("restore", "--yes", "--shard", "a", "--shard", "b", kept).stderr
    assert shards.values() == {b"v"}


def test_the_later_file_of_a_node_that_was_cut_off_does_not_win(kv):
    shards = Installation(kv, HALVES, {"a": 3})
    leader = wait_leader(shards["a"])
    late = next(node for node in reversed(list(shards["a"])) if node is not leader)

    def write(*words):
        with connect(leader) as client:
            client.value(*words)

    for key in OF_A:
        write("SET", key, "old")
    eventually(lambda: late.number("keys") == len(OF_A), 30, "the node has the old values")
    late.stop()
    for key in OF_A:
        write("SET", key, "new")
    write("DEL", OF_A[0])
    good, whole = shards.back_up("good", "-n", leader.name), shards.back_up("whole", "--all-shards")
    for node in shards["a"]:
        if node is not late:
            node.stop()
    late.start()
    stale = shards.back_up("stale", "-n", late.name)
    assert late.cmd("SET", OF_A[1], "apart") == "OK"
    apart = shards.back_up("apart", "-n", late.name)

    lone = kv.node("lone")
    cli = Cli([lone], KV_BINARY=str(BINARY))
    fails(cli("restore", "--yes", "--partial", good, apart), REFUSED, "apart: it lacks writes that", "good has")
    for file in good, whole:
        done = cli("restore", "--yes", "--partial", stale, file)
        assert done.stdout == f"OK {len(OF_A) - 1} keys\n".encode() and used(done) == {file.name}, done
        assert cli.out("get", OF_A[1]) == b"new\n"


def test_a_later_file_of_a_lost_shard_does_not_replace_that_of_its_successor(kv):
    shards = Installation(kv, HALVES)
    [b], saved = shards["b"], kv.directory / "saved"
    shards.fill("old")
    b.stop()
    b.options["data_dir"].rename(saved)
    start_without_keys(shards, b)
    shards.fill("new")
    files = shards.back_up_each("new")
    b.stop()
    b.options["data_dir"] = saved
    b.start()
    shards.wait_ready()
    fails(shards.cli("restore", "--yes", *files, shards.back_up("stale", "-n", "b1")), REFUSED, "stale: ", "older data")


def test_of_the_backups_of_0_4_0_only_the_newest_of_each_shard_counts(kv):
    folder = DATA / "backups-0.4.0/newest"
    files = [folder / name for name in ("old.a", "old.b", "new.a", "new.b")]
    cli = Cli([kv.node("lone")], KV_BINARY=str(BINARY))
    done = cli("restore", "--yes", *files)
    assert done.stdout == b"OK 98 keys\n" and used(done) == {"new.a", "new.b"}, done
    fails(cli("restore", "--yes", *files, folder / "flushed"), REFUSED, "new.a: ", "after a loss")
    fails(cli("restore", "--yes", *files, folder / "wiped"), REFUSED, "wiped: ", "same slots as")


def test_of_the_backups_of_a_cluster_without_shards_only_the_newest_counts(kv):
    cli = Cli([kv.node("lone")], KV_BINARY=str(BINARY))
    old, new = kv.directory / "old", kv.directory / "new"
    for words in ("set", "a", "1"), ("set", "b", "1"), ("backup", old), ("del", "a"), ("backup", new):
        assert cli(*words).returncode == 0
    done = cli("restore", "--yes", new, old)
    assert done.stdout == b"OK 1 keys\n" and used(done) == {"new"}, done


def test_a_repeated_option_is_not_dropped(kv):
    shards = Installation(kv, HALVES)
    shards.fill("v")
    backup = shards.back_up("all", "--all-shards")
    shards.flush()
    fails(shards.cli("restore", "--shard", "a", "--shard", "b", backup), USAGE, "shard a and shard b hold now")
    fails(shards.cli("restore", "--yes", "--shard", "x", "--shard", "b", backup), USAGE, "no shard x")
    shards.must("restore", "--yes", "--shard", "a", "--shard=b", backup)
    assert shards.values(KEYS) == {b"v"}
    fails(shards.cli("move", "--then", "true", "--then", "false"), USAGE, "only one --then")


def test_a_backup_of_all_shards_takes_the_newest_library(kv):
    shards = Installation(kv, HALVES)
    shards.run("b", "FUNCTION", "LOAD", library(1))
    shards.run("a", "FUNCTION", "LOAD", library(2))
    assert b"versions of the library l;" in shards.must("backup", "--all-shards", kv.directory / "all").stderr
    shards.must("restore", "--yes", kv.directory / "all")
    assert [shards.run(shard, "FCALL", "f", "0") for shard in "ab"] == [2, 2]
    assert b"library" not in shards.must("backup", "--all-shards", kv.directory / "all").stderr


def test_a_backup_of_all_shards_saves_the_rest_and_fails_if_it_lacks_strays(kv):
    shards = Installation(kv, HALVES)
    assert as_tool(shards["a"][0], "SET", OF_B[0], "stray") == "OK"
    shards.ask("SET", OF_B[1], "owned")
    fails(shards.cli("backup", "--all-shards", kv.directory / "all"), REFUSED, "shard a: ", "reshard finish")
    assert shards.must("restore", "--yes", kv.directory / "all").stdout == b"OK 1 keys\n"
    shards.must("reshard", "finish", shards["a"][0].options["shards"])
    backup = shards.back_up("all", "--all-shards")
    shards.flush()
    shards.must("restore", "--yes", backup)
    assert shards.ask("GET", OF_B[0]) == b"stray"
