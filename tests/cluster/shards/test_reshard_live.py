"""`kv-cli.sh reshard` moves slots while clients use them (docs/internals/resharding.md)."""

import os
import re
import shutil
import signal
import socket
import threading
import time
from contextlib import contextmanager

import pytest

from clitest import CONNECT, SERVER, Cli, fails
from disktest import Faults
from kvtest import BINARY, eventually, free_ports
from leadertest import LONG, connect, leader_port, wait_leader
from reshardtest import FROM_A, FROM_B, NEW, OLD, STAYS, UNFINISHED, fill_with_all_types
from resp import Resp, encode
from securitytest import Meddler
from shardhistories import ShardHistories
from shardtest import Shards, as_tool, give_map, leader_address, slot_of

WITHOUT_C = {name: OLD[name] for name in "ab"}
PATIENT = ("--max-pause", "60")

# The tool stops before the last word, which it sends after the others. All are of the hand-over from a to c.
STEPS = {"store": "ADOPT ADOPT", "plan": "PLAN PLAN", "copy": "RESTORE", "pause": "PAUSE", "last-round": "PAUSE PING",
         "give": "GIVE", "take": "GIVE ADOPT", "spread": "GIVE ADOPT ADOPT", "delete": "GIVE SWEEP"}


class Live(Shards):
    """Three shards that run the map OLD. Only a tool with meddled_map() connects through the meddler."""

    def __init__(self, kv, meddler, size=None, **options):
        super().__init__(kv, OLD, size, **options)
        self.directory, self.meddler = kv.directory, meddler
        self.cli = Cli(self.nodes, KV_BINARY=str(BINARY), KV_TIMEOUT="60")

    def reshard(self, *words, slots=NEW):
        path = self.directory / "given.map"
        path.write_text(self.text(slots))
        return self.cli("reshard", *words, path)

    def must(self, *words, **options):
        done = self.reshard(*(words or PATIENT), **options)
        assert done.returncode == 0, done
        return done

    def meddled_map(self, change):
        """Returns the path of the map NEW, with addresses at which the requests pass `change`."""
        text, path = self.text(NEW), self.directory / "meddled.map"
        for node, port in zip(self.nodes, free_ports(len(self.nodes))):
            self.meddler.listen(port, leader_port(node))
            text = text.replace(leader_address(node), f"127.0.0.1:{port}")
        path.write_text(text)
        self.meddler.change = change
        return path

    @contextmanager
    def stopped_at(self, step, words=PATIENT, before_pause=lambda: None):
        """Yields a tool whose request is held back. Afterwards, it arrives if the tool lives, and the tool ends."""
        left, reached, released = STEPS[step].split(), threading.Event(), threading.Event()

        def hold(pieces):
            if left and b"\nPAUSE\r" in pieces[-1]:
                before_pause()
            if left and f"\n{left[0]}\r".encode() in pieces[-1] and left.pop(0) and not left:
                reached.set()
                released.wait()
                if tool.returncode is not None:
                    raise OSError
            return pieces[-1]

        with self.cli.start("reshard", *words, self.meddled_map(hold)) as tool:
            try:
                eventually(lambda: reached.is_set() or tool.poll() is not None, 60, f"the tool reaches {step}")
                assert reached.is_set(), tool.stderr.read()
                yield tool
                released.set()
                tool.messages = tool.communicate(timeout=120)[1].decode()
            finally:
                kill(tool)
                released.set()

    def connect(self, shard):
        return connect(self[shard][0])

    def run(self, shard, *lines):
        """As a client of the leader port. Returns the last reply, also an error."""
        with self.connect(shard) as client:
            reply = [client.ask(*(line.split() if isinstance(line, str) else line)) for line in lines][-1]
        return reply.raw if reply.is_error else reply.plain()

    def moved(self, tag, shard):
        return f"-MOVED {slot_of(tag[1:-1])} {leader_address(self[shard][0])}\r\n".encode()


def kill(tool):
    if tool.poll() is None:
        os.killpg(tool.pid, signal.SIGKILL)
        tool.wait()


@pytest.fixture
def meddler():
    with Meddler() as one:
        yield one


@pytest.fixture
def shards(kv, meddler):
    return Live(kv, meddler, leader_timeout="60s")


# --- histories ----------------------------------------------------------------------------------------------------

def cause(fault, shards, tool):
    if fault == "kill-tool":
        kill(tool)
    elif fault == "second-tool":
        shards.must()
    elif fault == "old-map":
        for node in shards["a"][0], shards["b"][0]:
            node.kill()
            node.options["shards"].write_text(shards.text(WITHOUT_C))
            node.start().wait_ready()
    else:
        nodes = shards[fault[-1]]
        leader = wait_leader(nodes)
        leader.kill()
        wait_leader([node for node in nodes if node is not leader], 30)
        leader.start().wait_ready()


FAULTS = ("kill-leader-a", "kill-leader-c", "kill-tool", "second-tool", "old-map")
IN_CI = {("kill-leader-a", "give"), ("kill-tool", "take"), ("second-tool", "give")}


@pytest.mark.parametrize("fault, step", [pytest.param(fault, step, marks=[] if (fault, step) in IN_CI else [LONG])
                                         for fault in FAULTS for step in STEPS])
def test_histories_are_those_of_one_redis(kv, meddler, node_packages, fault, step):
    no_node_fails = "tool" in fault
    size = {fault[-1]: 3} if "leader" in fault else {"a": 3, "c": 3} if no_node_fails else {}
    shards = Live(kv, meddler, size, leader_timeout="60s" if no_node_fails else None)
    resting = [f"{FROM_A}resting{i}".encode() for i in range(50)]
    shards.run("a", *(["SET", key, key] for key in resting))
    shards.run("a", ["FUNCTION", "LOAD", "#!lua name=a\nredis.register_function('f', function() return 1 end)"])

    def completes():
        done = shards.reshard(*PATIENT)
        assert done.returncode in ((0,) if no_node_fails else (0, CONNECT, SERVER)), done
        return done.returncode == 0

    addresses = [leader_address(node) for name in "ab" for node in shards[name]]
    with ShardHistories(addresses, [STAYS, FROM_A, FROM_B], node_packages) as histories:
        histories.wait_progress()
        with shards.stopped_at(step, before_pause=histories.wait_progress) as tool:  # work for the last round
            if step not in ("pause", "last-round", "give"):
                histories.wait_progress()
            cause(fault, shards, tool)
        histories.wait_progress()
        eventually(completes, 60, "another run completes the move")
        histories.wait_progress()
    histories.check()
    assert not (no_node_fails and histories.errors), histories.errors
    assert shards.run("c", ["MGET", *resting]) == resting and shards.run("c", "FCALL f 0") == 1
    assert shards.run("a", "RESHARD", f"KEYS {FROM_A}*") == shards.run("b", "RESHARD", "KEYS *") == []


# --- what clients see -----------------------------------------------------------------------------------------------

def test_an_even_map_moves_keys_of_all_types_and_outlasts_old_files(kv, meddler):
    shards = Live(kv, meddler, max_value="100KiB")
    a, b, _ = shards.nodes
    for node in a, b:
        give_map(node, shards.text(WITHOUT_C))
    looks = fill_with_all_types(shards, "a", FROM_A)
    before = [shards.run("a", look) for look in looks]
    even = {"a": "0-5461", "b": "8192-13652", "c": "5462-8191,13653-16383"}
    assert shards.must("--even", *PATIENT, slots=OLD).stdout.decode() == shards.text(even)
    assert [shards.run("c", look) for look in looks] == before and a.number("keys") == 0
    assert shards.run("a", "FLUSHALL") == b"OK"
    a.kill()
    a.start().wait_ready()
    assert shards.run("a", f"GET {FROM_A}") == shards.moved(FROM_A, "c")
    eventually(lambda: not any(node.number("shards_nodes_disagreeing") for node in shards.nodes), 15, "all agree")

    wipe(b)
    eventually(lambda: b"TRYAGAIN" in (shards.run("b", f"GET {FROM_B}") or b""), 15, "b sees that it has lost the map")
    shards.must(slots=even)
    assert shards.run("b", f"GET {FROM_B}") == shards.moved(FROM_B, "c")

    assert shards.cli("restore", "--yes", "--empty").returncode == 0
    shards.must("copy", slots=OLD)
    shards.must("finish", slots=OLD)
    assert [shards.run("a", look) for look in looks] == before and shards.run("c", "DBSIZE") == 0


def test_clients_see_no_copies_and_the_local_port_writes_none(shards):
    a, _, c = shards.nodes
    shards.run("a", f"SET {FROM_A} 1")

    def has_a_hidden_key(name):
        seen = [shards.run(name, line) for line in ("DBSIZE", "KEYS *", "SCAN 0", "RANDOMKEY")]
        return seen == [0, [], [b"0", []], None] and shards[name][0].number("keys") == 1

    with shards.connect("a") as old, shards.connect("c") as new, Resp(a.host, a.port) as local:
        for listener in old, new:
            listener.value("CONFIG", "SET", "notify-keyspace-events", "KA"), listener.value("PSUBSCRIBE", "*")
        local.value("MULTI"), local.value("SET", STAYS, 1), local.value("SET", FROM_A, 2)
        with shards.stopped_at("pause") as tool:
            kill(tool)
        assert has_a_hidden_key("c") and shards.run("c", f"GET {FROM_A}") == shards.moved(FROM_A, "a")
        assert b"slots are moving" in shards.run("c", "FLUSHALL")
        assert b"is moving" in local.ask("EXEC").raw and "another shard" in c.cmd("DEL", FROM_A)
        assert "is moving" in as_tool(c, "DEL", FROM_A)
        with shards.stopped_at("delete"):
            assert has_a_hidden_key("a")
        assert old.value("PING") == new.value("PING") == [b"pong", b""]
    assert Cli([a], KV_TIMEOUT="60")("test").returncode == 0
    assert "has left" in as_tool(a, "SET", FROM_A, "2")
    assert "another shard" in a.cmd("SET", FROM_A, "2") and a.cmd("SET", STAYS, "1") == "OK"
    assert shards.run("c", f"GET {FROM_A}") == b"1"


def test_waiting_clients_learn_of_the_hand_over(shards):
    with (shards.connect("a") as blocked, shards.connect("a") as subscriber, shards.connect("a") as watcher,
          shards.connect("a") as cache, shards.connect("a") as writer, shards.connect("c") as early,
          shards.connect("b") as asker):
        shards.run("a", f"SET {FROM_A} 1")
        blocked.send(encode(["BLPOP", f"{FROM_A}list", 0]))
        subscriber.value("SSUBSCRIBE", FROM_A)
        watcher.value("WATCH", f"{FROM_A}missing"), watcher.value("MULTI"), watcher.value("SET", STAYS, 1)
        cache.ask("HELLO", 3), cache.value("CLIENT", "TRACKING", "ON"), cache.value("GET", f"{FROM_A}missing")
        with shards.stopped_at("give"):
            writer.send(encode(["INCR", FROM_A]))
            asker.send(encode(["CLUSTER", "SLOTS"]))
            early.send(encode(["GET", FROM_A]))
            assert shards.run("a", f"GET {FROM_A}") == b"1" and shards.run("c", "PING") == b"PONG"
        assert blocked.reply().raw == writer.reply().raw == shards.moved(FROM_A, "c")
        assert asker.reply().plain()[0][:2] == [0, 5460]
        assert early.reply().plain() == b"1" and watcher.value("EXEC") is None
        assert subscriber.reply().plain()[0] == b"sunsubscribe" and b"invalidate" in cache.reply().raw
        assert subscriber.value("SUNSUBSCRIBE", FROM_A) == [b"sunsubscribe", FROM_A.encode(), 0]


@pytest.mark.parametrize("write, value", [(f"SET {FROM_A} 2", b"2"), ("FLUSHALL", None)])
def test_a_write_after_a_pause_has_run_out_is_not_lost(shards, write, value):
    shards.run("a", f"SET {FROM_A} 1")
    with shards.stopped_at("give", words=()) as tool:
        assert shards.run("a", write) == b"OK"
    assert tool.returncode == 0, tool.messages
    assert shards.run("c", f"GET {FROM_A}") == value


def test_a_probe_shows_a_planned_map_only_when_it_is_in_force(shards):
    def version(node):
        with socket.create_connection((node.host, leader_port(node))) as probe, probe.makefile("rb") as answer:
            probe.sendall(b"\0KVM")
            return int(answer.readlines()[1].split()[0])

    with shards.stopped_at("give") as tool:
        eventually(lambda: list(map(version, shards.nodes)) == [3, 3, 3], 15, "all have stored the old map")
        kill(tool)
    with shards.stopped_at("take") as tool:
        kill(tool)
    eventually(lambda: list(map(version, shards.nodes)) == [5, 5, 5], 15, "all learn of the hand-over")


# --- refusals -------------------------------------------------------------------------------------------------------

def test_a_target_that_begins_to_evict_or_runs_full_leaves_all_keys_where_they_are(shards):
    shards.run("a", *(["SET", f"{FROM_A}{i}", "x" * 500_000] for i in range(6)))
    for policy, problem in ("noeviction", "OOM"), ("allkeys-lru", "may have evicted"):
        shards.run("c", "CONFIG SET maxmemory 0")
        with shards.stopped_at("plan") as tool:
            shards.run("c", f"CONFIG SET maxmemory 2000000 maxmemory-policy {policy}")
        assert tool.returncode == SERVER and problem in tool.messages
        assert [node.number("keys") for node in shards.nodes] == [6, 0, 0]
    assert shards.run("c", "FLUSHALL") == b"OK"


def test_a_source_keeps_its_keys_until_the_disk_of_the_target_has_them(kv, meddler):
    shards = Live(kv, meddler, leader_timeout="60s")
    a, b, c = shards.nodes
    faults = Faults(kv.directory / "faults")
    c.stop().env = faults.environment()
    c.options["fsync"] = "everysec"  # with always, the copy itself would wait for the disk
    del b.stop().options["data_dir"]
    a.stop().options["fsync"] = "no"
    for node in shards.nodes:
        node.start().wait_ready()
    shards.wait_ready()
    shards.run("a", f"SET {FROM_A} 1")
    with shards.stopped_at("copy") as tool:
        faults.set("fdatasync hang")
        meddler.change = lambda pieces: pieces[-1].replace(b"$5\r\n30000\r", b"$3\r\n100\r")  # WAITAOF
    faults.set()
    assert tool.returncode == SERVER and "its disk has not confirmed" in tool.messages
    assert shards.run("a", f"GET {FROM_A}") == b"1"
    for name in "cba":  # with a disk, without one, and without syncs
        shards.must(slots={**dict.fromkeys(OLD, "-"), name: "0-16383"})
        assert shards.run(name, f"GET {FROM_A}") == b"1"


def back_up(node):
    path = node.log_path.with_suffix(".backup")
    assert Cli([node], KV_BINARY=str(BINARY))("backup", "-n", node.name, path).returncode == 0
    return path


def wipe(node, backup=None):
    if node.running:
        node.stop()
    shutil.rmtree(node.options["data_dir"])
    if backup:
        os.mkdir(node.options["data_dir"])
        shutil.copy(backup, node.options["data_dir"])
    node.start().wait_ready()


def test_a_shard_of_another_installation_takes_no_slots(shards):
    a, b, c = shards.nodes
    for node in shards.nodes:
        node.stop().options["shards"].write_text(
            shards.text({"a": "0-16383"} if node is a else {"b": "0-16383", "c": "-"}))
    for node in shards.nodes:
        wipe(node)
    shards.wait_stored()
    shards.run("a", f"SET {STAYS} 1")
    fails(shards.reshard(), UNFINISHED, "do not agree", "empty data directories")
    shards.must(slots={"b": "-", "c": "0-16383"})
    done = shards.reshard()
    assert shards.run("a", f"GET {STAYS}") == b"1"
    fails(done, UNFINISHED, "another installation")


@pytest.mark.parametrize("remedy", ["file", "restore"])
def test_shards_that_are_all_restored_with_an_old_file_miss_no_key(kv, shards, remedy):
    a = shards["a"][0]
    shards.run("a", f"SET {FROM_A} 1", f"SET {STAYS} 1")
    shards.must()
    backups = {node: back_up(node) for node in shards.nodes}
    for node in shards.nodes:
        node.stop()
    wipe(a)
    fails(shards.cli("restore", "--yes", backups[a]), UNFINISHED, "waits for shard b")
    a.stop()
    printed = kv.run("check", str(backups[a])).stdout.split("\nshards")[1].split("damage")[0]
    for node, backup in backups.items():
        if remedy == "file":
            node.options["shards"].write_text(printed)
        wipe(node, backup if remedy == "file" else None)
    shards.wait_stored()
    if remedy == "restore":
        fails(shards.cli("restore", "--yes", backups[a]), UNFINISHED, "slots 5461-16383", "nothing was written")
        assert shards.cli("restore", "--yes", *backups.values()).returncode == 0
    assert shards.run("c" if remedy == "file" else "a", f"GET {FROM_A}") == shards.run("a", f"GET {STAYS}") == b"1"


def test_a_move_waits_for_the_local_writes_of_a_node_that_is_away(kv, meddler):
    shards = Live(kv, meddler, {"a": 3}, leader_timeout="60s")
    *others, away = shards["a"]
    for node in others:
        node.stop()
    assert away.cmd("SET", FROM_A, "local") == "OK"
    away.stop()
    wait_leader([node.start() for node in others], 30)
    eventually(lambda: all(node.number("leader_port_ready") for node in others), 30, "the others serve")
    fails(shards.reshard(*PATIENT), SERVER, "needs all its nodes", away.name)
    away.start()
    wait_leader(shards["a"].wait_linked(), 30)
    shards.wait_ready()
    shards.must()
    assert shards.run("c", f"GET {FROM_A}") == b"local"


def test_a_wiped_shard_asks_the_others_before_it_trusts_its_file(shards):
    a, *others = shards.nodes
    shards.must()
    for node in others:
        node.pause()
    wipe(a)
    with shards.connect("a") as client:
        client.value("PING")
        client.send(encode(["SET", FROM_A, 1]))
        assert shards.run("a", "PING") == b"PONG"
        for node in others:
            node.resume()
        assert b"has another map" in client.reply().raw


def test_a_wiped_new_shard_sends_no_clients_back_to_the_old_one(shards):
    shards.must()
    wipe(shards["c"][0])
    eventually(lambda: b"has another map" in shards.run("c", f"GET {FROM_A}"), 15, "c sees that it has lost the map")


def test_long_rounds_that_do_not_shrink_show_progress_and_end_soon(shards):
    delays_s = [0, 1, 11, 11]  # a PING begins the first copy, and each round

    def delay(pieces):
        if delays_s and b"\nPING\r" in pieces[-1]:
            time.sleep(delays_s.pop(0))
        return pieces[-1]

    shards.run("a", f"SET {FROM_A} kept")
    with shards.cli.start("reshard", shards.meddled_map(delay)) as tool:
        messages = tool.communicate(timeout=180)[1].decode()
    assert tool.returncode == UNFINISHED and "Raise --max-pause" in messages, messages
    assert "keys copied so far; the last round of changes took" in messages
    assert shards.run("a", f"SET {FROM_A} still") in ("OK", b"OK")


def test_the_reported_wait_includes_a_slow_copy(shards):
    def delay(pieces):
        if b"\nDUMP\r" in pieces[-1] and FROM_A.encode() in pieces[-1]:
            time.sleep(1)
        return pieces[-1]

    shards.run("a", f"SET {FROM_A} kept")
    with shards.cli.start("reshard", *PATIENT, shards.meddled_map(delay)) as tool:
        messages = tool.communicate(timeout=180)[1].decode()
    assert int(re.search(r"a -> c: .* writes waited (\d+) ms", messages)[1]) >= 1000, messages
