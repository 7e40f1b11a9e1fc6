"""`kv-cli.sh import` and `move` when Redis is stale or changes under them, and when a replica or a disk is stuck."""

import re
import shutil
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from clitest import SERVER, USAGE, Cli, fails
from disktest import fill
from kvtest import BINARY, eventually, pause
from leadertest import prepare_nodes, wait_leader
from movetest import AT_ONCE, World, tell, url

RETIRE = "--retire", "--watch", "0"


@pytest.fixture
def world(tmp_path):
    with ExitStack() as stack:
        yield World(tmp_path, stack)


@pytest.fixture
def node(kv):
    return kv.node("node1")


def start_redis(world, *options):
    server = world.redis("--enable-debug-command", "yes", *options)
    tell(server, "ACL SETUSER reader on >hush +@read +info +select +function|dump ~*", "MSET kept 1 deleted 1")
    return server


def add_replica(world, primary):
    replica = world.redis("--replicaof", "127.0.0.1", primary.port)
    assert tell(primary, "SET kept 1", "WAIT 1 0") == ":1"
    return replica


def import_from(source, node, database=""):
    return Cli([node], KV_BINARY=BINARY)("import", f"redis://reader:hush@127.0.0.1:{source.port}{database}")


def import_around(world, source, node, step, change):
    wire = world.tripwire(source, step)
    with ThreadPoolExecutor() as pool:
        done = pool.submit(import_from, wire, node)
        try:
            wire.wait()
            change()
        finally:
            wire.release()
        return done.result()


def test_import_refuses_the_incomplete_copy_of_a_way_back(world, node):
    target = start_redis(world)
    tell(node, "MSET kept 1 deleted 1")
    world.move(node, target, "--flush").follows().kill()
    tell(node, "DEL deleted")
    for database in "", "/1":
        fails(import_from(target, node, database), SERVER, "incomplete copy", "nothing was written")
    assert tell(node, "DBSIZE") == ":1"


def test_import_takes_a_redis_that_has_moved_only_into_another_or_an_empty_cluster(kv, world, node):
    source = start_redis(world)
    replica = add_replica(world, source)
    world.move(source, node, *AT_ONCE).ends()
    tell(node, "DEL deleted")
    fails(import_from(source, node), SERVER, "stale", "--cancel", "nothing was written")
    fails(Cli([node], KV_BINARY=BINARY)("import", url(replica)), SERVER, "stale")
    assert tell(node, "DBSIZE") == ":1"
    assert import_from(start_redis(world), node).returncode == 0
    tell(node, "FLUSHALL")
    for target in node, kv.node("other"):
        assert import_from(source, target).stdout.startswith(b"2 keys came")


@pytest.mark.parametrize("step, requests, told", [
    ("SCAN", ["SWAPDB 0 1"], "SWAPDB"), ("SCAN", ["FLUSHALL", "SET new 1"], "flush"),
    ("DUMP kept", ["DEBUG POPULATE 5000"], "the copy has only 2"), ("DUMP kept", ["DEBUG POPULATE 50"], None),
    ("DUMP kept", ["EVAL for\ti=1,5000\tdo\tredis.call('SETEX',i,99,i)end 0"], None)])
def test_import_fails_if_its_copy_clearly_lacks_keys(world, node, step, requests, told):
    source = start_redis(world)

    def change():
        with source.connect() as conn:
            assert not any(conn.ask(*request.split(" ")).is_error for request in requests)
    done = import_around(world, source, node, step, change)
    if told:
        fails(done, SERVER, told, "nothing was written")
    assert tell(node, "DBSIZE") == (":0" if told else ":2"), done


def test_import_fails_if_a_replica_syncs_anew(world, node):
    source, primary = start_redis(world), world.redis()

    def change():
        tell(source, f"REPLICAOF 127.0.0.1 {primary.port}")
        eventually(lambda: "link_status:up" in tell(source, "INFO replication"), 30, "it has synced")
    fails(import_around(world, source, node, "DUMP kept", change), SERVER, "new sync", "nothing was written")


@pytest.mark.parametrize("first_run", ["notices", "is killed"])
def test_a_second_run_notices_that_a_replica_may_have_taken_over(world, node, first_run):
    primary = start_redis(world)
    replica = add_replica(world, primary)
    move = world.move(primary, node, "--skip-replicas").follows()
    if first_run == "is killed":
        move.kill()
    tell(replica, "REPLICAOF NO ONE", "CONFIG RESETSTAT", "SET later 1")
    if first_run == "notices":
        assert "safe" not in move.ends(1).says("may have failed over").path.read_text()
    eventually(lambda: "connected_slaves:0" in tell(primary, "INFO replication"), 30, "the replica has left")
    world.move(primary, node, *AT_ONCE).ends(1).says(f"replica 127.0.0.1:{replica.port} has left")
    assert "cmdstat_info" not in tell(replica, "INFO commandstats")
    world.move(replica, node, "--flush", *AT_ONCE).ends()
    assert tell(node, "EXISTS later") == ":1"


def test_a_full_disk_of_a_follower_does_not_stretch_the_pause(small_disk, kv, world):
    nodes = prepare_nodes(kv, segment_size="64KiB")
    nodes[0].options["leader_priority"] = 1
    nodes[2].options["data_dir"] = small_disk / "data"
    for one in nodes:
        one.start()
    source = start_redis(world)
    eventually(lambda: wait_leader(nodes) is nodes[0], 60, "the first node leads")
    move = world.move(source, nodes[0], "--watch", "0").follows()
    fill(small_disk / "ballast")
    tell(source, "DEBUG POPULATE 20 large 20000")
    nodes[2].wait_log("No space", 30)
    move.switch().says("Not switched: .*repair the node|Switched").says("Not switched")
    assert "client|pause" not in tell(source, "INFO commandstats")


def test_a_frozen_replica_is_no_part_of_the_pause_and_is_named_on_the_way_back(world, node):
    primary = start_redis(world)
    replica = add_replica(world, primary)
    world.stack.callback(replica.process.send_signal, signal.SIGCONT)
    tell(primary, "CONFIG SET repl-timeout 1000")
    pause(replica.process)
    move = world.move(primary, node, "--watch", "0", KV_TIMEOUT="3").follows()
    begun = time.monotonic()
    move.switch().says("Switched")
    assert int(re.search(r"in (\d+) ms", move.path.read_text())[1]) < (time.monotonic() - begun - 2.9) * 1000
    move.ends()
    move = world.move(node, primary, "--flush", "--switch", KV_TIMEOUT="3")
    move.says(f"Not switched: the replica 127.0.0.1:{replica.port} .* --skip-replicas").kill()
    world.move(node, primary, "--skip-replicas", "--switch").ends()
    assert tell(primary, "SET open 1") == "+OK"


def test_retire_runs_then_only_after_a_switch(world, node):
    source, then = start_redis(world), ("--then", "echo redirecting")
    assert "redirecting" not in world.move(source, node, *RETIRE, *then).ends(1).path.read_text()
    world.move(source, node, "--switch", "--then", "echo waiting; read -r").says("waiting").kill()
    world.move(source, node, "--cancel", *then).ends(USAGE)
    world.move(source, node, *RETIRE, "--then", "false").ends(1).says("--then has failed")
    world.move(source, node, *RETIRE, *then).ends().says("redirecting")


def test_a_redis_that_cannot_save_after_the_way_back_gets_both_ways_out(world, node):
    target = world.redis("--save", "3600 1")
    tell(node, "SET key 1")
    shutil.rmtree(target.log_path.parent)
    move = world.move(node, target, "--switch").ends(1)
    target.process.kill()  # it would not stop without a save
    move.says("cannot save the data.* --retire.* --cancel")
