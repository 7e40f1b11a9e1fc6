"""A shard that has lost its data stays closed until it is restored, and its old nodes stay out afterwards."""

import json
import shutil
from pathlib import Path

import pytest

from clitest import fails
from gateway import prepare_gateway, start_gateway
from kvtest import BINARY, Lab, Node, eventually, free_ports
from leadertest import wait_leader
from released import LAST, released_program
from shardbackuptest import HALVES, OF_A, OF_B, ONLY_A, REFUSED, UNEVEN, Installation
from shardtest import give_map
from webtest import page_of

LOST = b"-TRYAGAIN this shard has lost its data"
REPLACED = b"-TRYAGAIN other machines have replaced this shard"


@pytest.fixture(autouse=True)
def keep_files_of_rewinds(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def filled(kv: Lab, **options) -> tuple[Installation, Path]:
    """The backup has the value "old" in each key, and shard a has "new" by now."""
    shards = Installation(kv, HALVES, **options)
    shards.fill("old")
    backup = shards.back_up("all.backup", "--all-shards")
    assert {shards.run("a", "SET", key, "new") for key in OF_A} == {b"OK"}
    return shards, backup


def wipe(shards: Installation, name: str) -> None:
    for node in shards[name]:
        node.kill()
    for node in shards[name]:
        shutil.rmtree(node.options["data_dir"])
        node.start()
    wait_leader(shards[name].wait_linked(), 30)


def lose(shards: Installation, name: str) -> None:
    wipe(shards, name)
    eventually(lambda: all(node.number("shard_is_lost") and node.number("shards_epoch") for node in shards[name]), 30,
               "the shard has stored its loss")


def says(shards: Installation, name: str, key: str, beginning: bytes) -> bool:
    return (shards.run(name, "GET", key) or b"").startswith(beginning)


def test_it_refuses_clients_backups_and_moves_until_a_plain_restore(kv: Lab) -> None:
    shards, backup = filled(kv, size={"b": 3})
    gateway = start_gateway(kv, shards["b"])
    wipe(shards, "b")
    assert shards.run("b", "INCR", OF_B[0]).startswith(b"-TRYAGAIN")
    eventually(lambda: says(shards, "b", OF_B[0], LOST), 30, "the shard knows of its loss")
    for words in ("DBSIZE",), ("SCAN", 0), ("SYNC",), ("EVAL", f"return redis.call('INCR', '{OF_B[0]}')", 0):
        assert b"has lost its data" in shards.run("b", *words)
    assert says(shards, "b", OF_A[0], b"-MOVED") and shards.values(OF_A) == {b"new"}
    with gateway.client() as client:
        assert client.ask("SET", OF_B[0], 1).is_error
    eventually(lambda: all(node.number("shard_is_lost") and node.number("shards_epoch") for node in shards["b"]), 30,
               "the shard has stored its loss")
    assert "has lost its data" in shards["b"][0].cmd("SET", OF_B[0], "1")

    status = shards.cli("status")
    assert status.returncode == 1 and b"simple-kv restore FILE" in status.stdout
    eventually(lambda: shards.cli("status", "--json").returncode == 1, 30, "the program's status fails, too")
    for words in ("backup", "--all-shards"), ("backup", "-n", "b1"), ("export", "--all-shards"):
        fails(shards.cli(*words, kv.directory / "later"), REFUSED, "has lost its data")
    assert b"use -n" not in shards.cli("backup", "-n", "b1", kv.directory / "later").stderr
    (plan := kv.directory / "new.map").write_text(shards.text(ONLY_A))
    fails(shards.cli("reshard", plan), REFUSED, "shard b has lost its data")
    fails(shards.cli("import", stdin=json.dumps({"key": OF_B[0], "value": "1"}).encode()), REFUSED, "restore --empty")

    assert shards.must("restore", "--yes", backup).stdout == f"OK {len(OF_B)} keys\n".encode()
    assert (shards.values(OF_A), shards.values(OF_B)) == ({b"new"}, {b"old"})
    eventually(lambda: shards.cli("status").returncode == 0, 30, "all is well")


@pytest.mark.parametrize("words", [("restore", "all.backup"), ("restore", "--with-users", "all.backup"),
                                   ("rewind", "all.backup"), ("restore", "--empty")], ids=" ".join)
def test_it_gets_the_present_users_and_no_revoked_one(kv: Lab, words: tuple[str, ...]) -> None:
    shards = Installation(kv, HALVES)
    shards.fill("old")

    def change_users(*rules: str) -> None:
        shards.must("call", "ACL", *rules)

    for name in "app", "revoked":
        change_users("SETUSER", name, "on", ">first", "~*", "+@all")
    backup = shards.back_up("all.backup")
    change_users("DELUSER", "revoked")
    change_users("SETUSER", "later", "on", ">first")
    lose(shards, "b")
    change_users("SETUSER", "app", "resetpass", ">second")
    shards.run("b", "ACL", "SETUSER", "only-b", "on", ">first")
    shards.must(*[backup if word == backup.name else word for word in words], "--yes")
    assert shards.run("b", "ACL", "DELUSER", "only-b") in (1, b"1")
    assert shards.run("b", "ACL", "LIST") == shards.run("a", "ACL", "LIST")


def test_the_restore_says_that_it_leaves_another_empty_shard_alone(kv: Lab) -> None:
    shards = Installation(kv, HALVES)
    shards.fill("old")
    backup = shards.back_up("all.backup")
    lose(shards, "b")
    assert b"no keys either" not in shards.must("restore", "--try", backup).stderr
    shards.run("a", "FLUSHALL")
    assert b"no keys either" in shards.must("restore", "--yes", backup).stderr


def test_the_other_shard_names_the_loss_and_blames_no_map(kv: Lab) -> None:
    def names_only_the_loss() -> bool:
        page, status = page_of(a), shards.cli("status").stdout
        return ("has lost its data" in page and "restore FILE" in page and "another map" not in page
                and b"restore FILE" in status and b"do not agree" not in status)

    shards = Installation(kv, HALVES)
    (a,), (b,) = shards["a"], shards["b"]
    a.stop().options["http_port"] = free_ports(1)[0]
    a.start().wait_ready()
    shutil.rmtree(b.kill().options["data_dir"])
    b.options["shards"].write_text(shards.text(ONLY_A))  # as after init --shard, which leaves the slots to reshard
    b.start().wait_ready()
    eventually(names_only_the_loss, 30, "the page and the status name the cause")


def test_no_advice_harms_its_recovery_or_the_other_shards(kv: Lab) -> None:
    shards = Installation(kv, HALVES)
    shards.fill("old")
    shards.must("call", "CONFIG", "SET", "notify-keyspace-events", "KEA")
    backup = shards.back_up("all.backup")
    lose(shards, "b")
    status = shards.cli("status", "--json").stdout
    assert b"restore FILE" in status and b"CONFIG SET" not in status
    fails(shards.cli("restore", "--yes", "--empty", "--shard", "a"), REFUSED, "but not shard a")
    assert b"1970" not in shards.must("restore", "--try", "--empty").stderr
    assert b"--with-users" in shards.must("restore", "--yes", backup).stderr
    fails(shards.cli("restore", "--yes", "--with-users", backup), REFUSED, "shard b has been recovered", "--shard NAME")
    assert shards.run("b", "CONFIG", "SET", "maxmemory-policy", "noeviction") == b"OK"
    again = shards.must("restore", "--yes", "--with-users", "--shard", "b", backup)
    assert b"Run that command only for shard b" in again.stderr
    assert shards.run("b", "CONFIG", "GET", "notify-keyspace-events")[1] == b"AKE"


def test_a_repeated_recovery_spares_the_other_shard_unless_that_is_named(kv: Lab) -> None:
    shards = Installation(kv, HALVES)
    shards.fill("old")
    backup, (of_a, _) = shards.back_up("all.backup"), shards.back_up_each("one")
    copies = []
    for node in shards.nodes:
        copies += ["--from", shutil.copytree(node.stop().options["data_dir"], kv.directory / f"{node.name}.copy")]
        node.start().wait_ready()
    shards.wait_ready()
    eventually(lambda: {shards.run("a", "SET", key, "new") for key in OF_A} == {b"OK"}, 30, "shard a takes writes")
    lose(shards, "b")
    shards.must("rewind", "--yes", "latest", *copies)
    for words in ("rewind", "latest", *copies), ("rewind", "--force", backup), ("restore", backup):
        fails(shards.cli(*words, "--yes"), REFUSED, "undo the newer writes of shard a; nothing was written")
    assert b"warning: shard b has been recovered" in shards.must("restore", "--try", backup).stderr
    for words in ("--partial", of_a, "--try"), ("--shard", "b", backup), (shards.back_up("later.backup"),):
        assert b"recovered" not in shards.must("restore", "--yes", *words).stderr
    fails(shards.cli("restore", "--yes", backup), REFUSED, "shard b has been recovered")  # although a has had one
    assert (shards.values(OF_A), shards.values(OF_B)) == ({b"new"}, {b"old"})

    lose(shards, "b")  # the last restore of shard a is now older than the loss
    shards.must("restore", "--yes", backup)
    fails(shards.cli("restore", "--yes", backup), REFUSED, "shard b has been recovered")
    shards.must("rewind", "--yes", "--match", OF_A[0], backup)
    assert shards.values(OF_A[:1]) == {b"old"} and shards.values(OF_A[1:]) == {b"new"}
    shards.must("restore", "--yes", "--shard", "a", "--shard", "b", backup)
    assert shards.values() == {b"old"}


def test_a_later_restore_does_not_close_it_again(kv: Lab) -> None:
    shards, backup = filled(kv)
    lose(shards, "b")
    shards.must("restore", "--yes", backup)
    with shards["b"][0].connect() as interrupted:
        interrupted.send(b"RESTORE\n")
        for line in b"READY", b"BEGIN":
            interrupted.send(line.ljust(63) + b"\n")
            assert interrupted.line() == b"OK 0 keys"
        assert shards.values(OF_B) == {b"old"}


def test_it_serves_nothing_while_no_other_shard_can_tell_of_the_loss(kv: Lab) -> None:
    shards, _ = filled(kv)
    shards["a"][0].kill()
    wipe(shards, "b")
    gateway = prepare_gateway(kv, shards["b"]).start()
    gateway.wait_log("shard b: the leader is", 30)
    for words in ("INCR", OF_B[0]), ("GET", OF_B[0]), ("SCAN", 0):
        assert "waits for shard a" in shards["b"][0].cmd(*map(str, words))
        with gateway.client() as client:
            assert client.ask(*words).is_error
    assert shards.cli("backup", "-n", "b1", kv.directory / "later").returncode != 0


def test_only_restore_empty_opens_it_without_keys_also_after_a_restart(kv: Lab) -> None:
    shards, _ = filled(kv)
    fails(shards.cli("restore", "--yes", "--empty"), REFUSED, "no shard that answers has lost its data")
    shards.run("b", "FLUSHALL")
    without = shards.back_up("without.backup", "--all-shards")
    lose(shards, "b")
    shards["a"][0].stop()
    shards["b"][0].stop().start().wait_ready()
    eventually(lambda: says(shards, "b", OF_B[0], LOST), 30, "the loss needs no witness any more")
    shards["a"][0].start().wait_ready()
    fails(shards.cli("restore", "--yes", without), REFUSED, "restore --empty --shard b")
    fails(shards.cli("rewind", without, "--yes"), REFUSED, "stays closed")
    shards.must("restore", "--yes", "--empty")
    assert (shards.values(OF_A), shards.values(OF_B)) == ({b"new"}, {None})


def test_a_plain_rewind_writes_only_the_lost_shard_and_gives_it_its_slots(kv: Lab) -> None:
    shards = Installation(kv, ONLY_A)
    shards.fill("old")
    shards.reshard(HALVES)
    backup = shards.back_up("all.backup", "--all-shards")
    shards.run("a", "SET", OF_A[0], "new")
    wipe(shards, "b")
    fails(shards.cli("rewind", backup, "--yes", "--match", OF_B[0]), REFUSED, "only some keys")
    shards.must("rewind", backup, "--yes")
    assert (shards.values(OF_A[:1]), shards.values(OF_B)) == ({b"new"}, {b"old"})


def test_a_cache_opens_by_itself(kv: Lab) -> None:
    shards, _ = filled(kv, max_memory="64MiB", max_memory_policy="allkeys-lru")
    wipe(shards, "b")
    eventually(lambda: shards.run("b", "SET", OF_B[0], 1) == b"OK", 30, "the cache serves")


def test_a_new_installation_may_start_in_any_order(kv: Lab) -> None:
    slots = {**UNEVEN, "c": "-"}
    shards = Installation(kv, slots)
    for node in shards.nodes:
        shutil.rmtree(node.stop().options["data_dir"])
    for node in reversed(shards.nodes):
        assert "has lost" not in str(node.start().wait_ready().cmd("GET", OF_A[0]))
    shards.wait_stored()
    wipe(shards, "c")
    shards.wait_stored()
    shards.fill("new")
    assert not any(node.number("shard_is_closed") for node in shards.nodes)


def test_shards_of_the_last_release_are_protected_after_the_upgrade_and_can_go_back(kv: Lab) -> None:
    shards, backup = filled(kv, binary=released_program(LAST))

    def restart(node: Node, binary: Path) -> None:
        node.stop().binary = binary
        node.start().wait_ready()
        shards.wait_ready()

    for node in shards.nodes:
        restart(node, BINARY)
        assert (shards.values(OF_A), shards.values(OF_B)) == ({b"new"}, {b"old"})
    shards.wait_stored()
    lose(shards, "b")
    restart(shards["b"][0], released_program(LAST))
    shards.must("restore", "--yes", "--shard", "b", backup)
    restart(shards["b"][0], BINARY)
    assert shards.values(OF_B) == {b"old"}


def test_its_old_nodes_refuse_a_gateway_that_missed_the_recovery(kv: Lab) -> None:
    shards, backup = filled(kv)
    a, old = shards.nodes
    old.kill()
    old_map = shards.text(HALVES)
    shards.shards["b"] = shards._prepare(kv, "b", 1, {})
    new = shards["b"][0]
    new.options.update(data_dir=kv.directory / "new.data", shards=kv.directory / "new.shards")
    new.options["shards"].write_text(shards.text(HALVES))
    new.start().wait_ready()
    give_map(a, shards.text(HALVES))
    eventually(lambda: new.number("shard_is_lost") and new.number("shards_epoch"), 30, "the new shard has its slots")
    shards.must("restore", "--yes", backup)
    eventually(lambda: new.number("shards_epoch") > 1, 30, "the shards have met")

    def set_through_gateway() -> bytes:
        with gateway.client() as client:
            return client.ask("SET", OF_B[0], "astray").raw

    old.start().wait_ready()
    gateway = start_gateway(kv, [old])
    eventually(lambda: set_through_gateway().startswith(REPLACED), 30, "the old node knows of its successor")
    a.stop()
    old.stop().start().wait_ready()
    assert not set_through_gateway().startswith(b"+OK")
    eventually(lambda: set_through_gateway().startswith(REPLACED), 30, "it needs no witness any more")

    new.stop()
    a.options["shards"].write_text(old_map)
    a.start().wait_ready()
    eventually(lambda: set_through_gateway() == b"+OK\r\n", 30, "the operator has chosen the old node again")
