"""A backup keeps the keys that are on the wrong shard, and no dump has the hidden copies of a hand-over."""

import json
import shutil
import socket
import subprocess

import pytest

from clitest import Cli, fails
from kvtest import BINARY, SLOWNESS
from leadertest import connect
from released import released_program
from shardbackuptest import HALVES, KEYS, OF_A, OF_B, ONLY_A, REFUSED, HandOver, Installation

LOST, KEPT = OF_B[:2]


def converted(task, data, program=BINARY):
    return subprocess.run([program, task], input=data, capture_output=True, check=True).stdout


def with_strays(kv, shard, lost, kept):
    """Shard a of 0.4.0 gives half of its slots to b. Then a restore puts two keys of the other shard on `shard`."""
    shards = Installation(kv, ONLY_A, binary=released_program("0.4.0"))
    shards.fill("good")
    shards.reshard(HALVES)
    shards.ask("DEL", lost)
    lines = "".join(json.dumps({"key": key, "value": "stray"}) + "\n" for key in (lost, kept))
    with shards[shard][0].connect() as conn:
        conn.send(b"RESTORE\n" + converted("--import", lines.encode(), released_program("0.4.0")))
        assert conn.line() == b"OK 2 keys"
    return shards


def upgrade(shards):
    shards.cli.env["KV_BINARY"] = str(BINARY)
    for node in shards.nodes:
        node.stop()
        node.binary = BINARY
        node.start()
        shards.wait_ready()


def back_up_and_lose_all(shards):
    files = shards.back_up_each("all")
    for node in shards.nodes:
        node.stop()
        shutil.rmtree(node.options["data_dir"])
        node.binary = BINARY
    shards.cli.env["KV_BINARY"] = str(BINARY)
    for node in shards.nodes:
        node.options["shards"] = shards.directory / "new.map"
        node.start()
    shards.wait_ready()
    assert shards.stored() == 0
    return files


@pytest.mark.parametrize("made_by", ["0.4.0", "this version"])
def test_strays_in_slots_that_were_given_away_can_be_restored(kv, made_by):
    shards = with_strays(kv, "a", LOST, KEPT)
    if made_by != "0.4.0":
        upgrade(shards)
    files = back_up_and_lose_all(shards)
    said = shards.must("restore", "--yes", *files).stderr
    assert b"all.a: leaving out 2 keys" in said and b"simple-kv --export" in said
    assert (shards.ask("GET", LOST), shards.ask("GET", KEPT)) == (None, b"good")

    shards.must("import", stdin=converted("--export", files[0].read_bytes()))
    shards.must("restore", "--yes", *files)
    assert shards.ask("GET", LOST) == b"stray" and shards.values(set(KEYS) - {LOST}) == {b"good"}
    lone = Cli([kv.node("lone")], KV_BINARY=str(BINARY))
    assert lone("restore", "--yes", files[0]).stdout == f"OK {len(OF_A) + 2} keys\n".encode()


def test_a_backup_of_all_shards_names_the_way_to_its_strays(kv):
    shards = with_strays(kv, "a", LOST, OF_B[2])
    shards.ask("DEL", OF_B[2])
    upgrade(shards)
    fails(shards.cli("backup", "--all-shards", kv.directory / "all"), REFUSED, "lacks 2 keys", "reshard finish")
    shards.must("reshard", "finish", kv.directory / "new.map")
    assert shards.ask("GET", LOST) == b"stray"


def test_strays_that_a_backup_of_0_4_0_cannot_tell_apart_overwrite_nothing(kv):
    lost, kept = OF_A[:2]
    shards = with_strays(kv, "b", lost, kept)
    a, b = back_up_and_lose_all(shards)
    fails(shards.cli("restore", "--yes", a, b), REFUSED, "all.b: ", "alone first", "nothing was written")
    for words in [b], ["--shard", "a", a], ["--shard", "b", b]:
        shards.must("restore", "--yes", *words)
    assert shards.ask("GET", lost) == b"stray" and shards.values(set(KEYS) - {lost}) == {b"good"}


def test_sync_and_save_omit_the_hidden_copies_of_a_hand_over(kv):
    shards = Installation(kv, HALVES, dbfilename="dump.rdb")
    shards.fill("v")
    move, [b] = HandOver(shards), shards["b"]
    move.b.value("SET", OF_A[0], "copy")
    assert b.number("keys") == len(OF_B) + 1
    with socket.create_connection((b.host, b.port), 30 * SLOWNESS) as sock:
        sock.sendall(b"*1\r\n$4\r\nSYNC\r\n")
        synced = sock.makefile("rb").read()
    with connect(b) as client:
        client.value("SAVE")
    move.close()
    for dump in synced[synced.index(b"REDIS"):], (b.options["data_dir"] / "dump.rdb").read_bytes():
        exported = converted("--export", converted("--import", dump))
        assert {json.loads(line)["key"] for line in exported.splitlines()} == set(OF_B)
