"""A node in place of a Redis keeps its dump.rdb current, for the backup job of this Redis."""

import os
import pathlib
import shutil
import signal
import tempfile
import time
from contextlib import closing

import pytest

from disktest import Faults
from kvtest import MIB, Cluster, Lab, eventually, free_ports
from leadertest import ask, connect, followers, prepare_nodes, start_cluster, wait_voters
from likeredis import commands, directory_with, dump_of, like_redis
from processes import children, written_bytes
from redisdumps import contents, fill
from resp import RedisServer, Resp, encode


def loaded(dump, read=lambda conn: conn.value("GET", "k")):
    """What a Redis has that starts from a copy of the dump."""
    with tempfile.TemporaryDirectory() as name:
        shutil.copy(dump, f"{name}/dump.rdb")
        with closing(RedisServer(pathlib.Path(name))) as server, server.connect() as conn:
            return read(conn)


def persistence(conn):
    return dict(line.split(":") for line in conn.value("INFO", "persistence").decode().split() if ":" in line)


def last_save(conn):
    """Returns once a new save would change LASTSAVE."""
    last = conn.value("LASTSAVE")
    eventually(lambda: time.time() >= last + 1, 10, "the next second has begun")
    return last


def wait_saved(conn):
    eventually(lambda: persistence(conn)["rdb_bgsave_in_progress"] == "0", 60, "the save has ended")
    return persistence(conn)["rdb_last_bgsave_status"]


def test_the_backup_job_of_a_redis_gets_the_current_data(kv, tmp_path):
    dump = directory_with(tmp_path / "data", {"my.rdb": dump_of({"k": "old"}), "dump.rdb": dump_of({})}) / "my.rdb"
    os.utime(dump, (1000, 1000))
    dump.chmod(0o644)
    node = like_redis(kv, "redis-server", "--dir", dump.parent, "--dbfilename", dump.name,
                      "--leader-port", port := free_ports(1)[0])
    with Resp(node.host, port) as conn:
        assert conn.value("GET", "k") == b"old" and conn.value("LASTSAVE") == 1000
        fill(conn)
        conn.value("BGSAVE")
        eventually(lambda: conn.value("LASTSAVE") != 1000, 60, "LASTSAVE changes")
        assert loaded(dump, contents) == contents(conn) and dump.stat().st_mode & 0o777 == 0o644
        assert persistence(conn).items() >= {"rdb_changes_since_last_save": "0", "rdb_saves": "1"}.items()
        assert b"/".join(conn.value("CONFIG", "GET", name)[1] for name in ("dir", "dbfilename")) == bytes(dump)


def test_a_rule_saves_also_the_writes_before_a_crash(kv, tmp_path):
    node = kv.node(data_dir=tmp_path / "data", save="1000 1")
    node.cmd("SET", "k", "first")
    node.kill()
    with Resp(node.start().wait_ready().host, node.port) as conn:
        assert conn.ask("CONFIG", "SET", "save", "1").is_error and node.number("rdb_saves") == 0
        conn.value("CONFIG", "SET", "save", "1000 1 1 1")
    for saves, value in (1, b"first"), (2, b"second"):
        eventually(lambda saves=saves: node.number("rdb_saves") == saves, 30, "the rule saves")
        assert loaded(tmp_path / "data/dump.rdb") == value
        node.cmd("SET", "k", "second")


@pytest.mark.parametrize("rules, words, expected", [("1000 1", [], b"new"), ("1000 1", ["NOSAVE"], b"old"),
                                                    ("", [], b"old"), ("", ["SAVE"], b"new")])
def test_a_node_saves_at_its_stop_if_redis_would_and_restarts_from_its_journal(kv, tmp_path, rules, words, expected):
    node = kv.node(data_dir=tmp_path / "data", save=rules)
    with Resp(node.host, node.port) as conn:
        for request in ("SET", "k", "old"), ("SAVE",), ("SET", "k", "new"):
            conn.value(*request)
        conn.send(encode(["SHUTDOWN", *words]))
        assert node.wait() == 0
    assert loaded(tmp_path / "data/dump.rdb") == expected
    assert node.start().wait_ready().cmd("GET", "k") == "new" and "WARN" not in node.log()


@pytest.mark.parametrize("rules, words, port", [("", ["SAVE"], "local"), ("1000 1", [], "leader")])
def test_a_node_without_a_journal_does_not_stop_if_its_save_fails(kv, tmp_path, rules, words, port):
    data, leader_port = directory_with(tmp_path / "data", {"notes": b""}), free_ports(1)[0]
    node = like_redis(kv, "redis-server", "--save", "", "--dir", data, "--leader-port", leader_port, "--name", "node1")
    wait_voters([node])
    with Resp(node.host, node.port if port == "local" else leader_port) as conn:
        conn.value("CONFIG", "SET", "save", rules)
        conn.value("SET", "k", "old")
        data.rename(tmp_path / "away")
        assert conn.ask("SHUTDOWN", *words).raw == b"-ERR Errors trying to SHUTDOWN. Check logs.\r\n"
        conn.value("SET", "k", "new")
        (tmp_path / "away").rename(data)
        conn.send(encode(["SHUTDOWN", *words]))
        assert node.wait() == 0
    assert loaded(data / "dump.rdb") == b"new"


@pytest.mark.parametrize("rules, words", [("", ["SAVE"]), ("1000 1", [])])
def test_a_backup_job_learns_of_a_failed_save_at_a_stop_despite_the_journal(kv, tmp_path, rules, words):
    data = tmp_path / "data"
    node = kv.node(data_dir=data, save=rules, shutdown_on_sigterm="save" if words else None)
    (data / ".dump-unfinished").mkdir()
    with Resp(node.host, node.port) as conn:
        assert conn.ask("SHUTDOWN", *words).raw == b"-ERR Errors trying to SHUTDOWN. Check logs.\r\n"
        conn.value("SET", "k", "v")
    node.send_signal(signal.SIGTERM)
    assert node.wait() == 1 and not (data / "dump.rdb").exists()
    (data / ".dump-unfinished").rmdir()
    with Resp(node.start().wait_ready().host, node.port) as conn:
        conn.send(encode(["SHUTDOWN", *words]))
        assert conn.rest() == b"" and loaded(data / "dump.rdb") == b"v"
    assert node.wait() == 0


def test_a_stop_in_the_middle_of_a_script_saves_nothing_and_says_so(kv, tmp_path):
    node = kv.node(data_dir=tmp_path / "data", save="1000 1", script_timeout="10ms", shutdown_timeout="10ms")
    with Resp(node.host, node.port) as conn, Resp(node.host, node.port) as other:
        conn.send(encode(["EVAL", "redis.call('SET', 'k', 'half') while true do end", 0]))
        eventually(lambda: other.ask("PING").is_error, 30, "the script runs")
        node.send_signal(signal.SIGTERM)
        assert node.wait() == 1 and "cannot save dump.rdb" in node.log()
        assert not (tmp_path / "data/dump.rdb").exists()


def test_a_node_without_keys_does_not_start_from_its_own_dump(kv, tmp_path):
    node = kv.node(data_dir=tmp_path / "data", save="")
    for requests in ["SAVE"], ["SET k v", "SAVE", "FLUSHALL"]:
        assert {node.cmd(request) for request in requests} == {"OK"} and (tmp_path / "data/dump.rdb").exists()
        assert node.stop().start().wait_ready().number("keys") == 0 and "starting from" not in node.log()


def test_a_dump_that_the_node_has_not_written_is_kept(kv, tmp_path):
    dumps = [dump_of({"k": "beside the append-only file"}), dump_of({"k": "copied here later"})]
    path = directory_with(tmp_path / "data", {"dump.rdb": dumps[0], "appendonly.aof": commands("SET k v")})
    node = kv.node(data_dir=path, appendonly="yes")
    assert node.cmd("SAVE") == node.stop().start().wait_ready().cmd("SAVE") == "OK"
    (path / "dump.rdb").write_bytes(dumps[1])
    assert node.cmd("SAVE") == "OK" and loaded(path / "dump.rdb") == b"v"
    assert [file.read_bytes() for file in sorted(path.glob("dump.rdb.*.kept"))] == dumps


@pytest.mark.parametrize("number, status", [(signal.SIGCONT, "ok"), (signal.SIGKILL, "err")])
def test_clients_work_during_a_save_and_the_file_is_always_whole(kv, tmp_path, number, status):
    node, dump, keys = kv.node(data_dir=tmp_path / "data", save=""), tmp_path / "data/dump.rdb", range(50)
    with Resp(node.host, node.port) as conn:
        def count():
            conn.value("EVAL", "for _, key in ipairs(KEYS) do redis.call('INCR', key) end", len(keys), *keys)

        def stopped_in_a_save():
            conn.ask("BGSAVE")
            for child in children(node):
                os.kill(child, signal.SIGSTOP)
                if 0 < written_bytes(child) < 14 * MIB:  # it still copies the backup
                    return child
                os.kill(child, signal.SIGCONT)
            return None

        count()
        conn.value("SAVE")
        conn.value("EVAL", "for i = 1, 30000 do redis.call('SET', 'fill' .. i, string.rep('x', 500)) end", 0)
        child = eventually(stopped_in_a_save, 60, "the process of a save is stopped")
        before = dump.read_bytes()
        count()
        assert b"already in progress" in conn.ask("BGSAVE").raw
        os.kill(child, number)
        while persistence(conn)["rdb_bgsave_in_progress"] == "1":
            count()
        assert wait_saved(conn) == status
    assert status == "ok" or dump.read_bytes() == before
    assert len({int(value) for value in loaded(dump, lambda redis: redis.value("MGET", *keys))}) == 1


def test_a_save_on_the_leader_port_counts_when_all_nodes_have_their_dump(kv):
    nodes = start_cluster(kv, save="", leader_timeout="1m")
    entrance, other = followers(nodes)
    with connect(entrance) as conn:
        last = last_save(conn)
        conn.send(encode(["SET", "k", "v"]) + encode(["BGSAVE"]))
        assert not conn.reply().is_error and not conn.reply().is_error
        eventually(lambda: conn.value("LASTSAVE") != last, 60, "LASTSAVE changes")
        assert [node.number("rdb_saves") for node in nodes] == [1] * 3
        assert [loaded(node.options["data_dir"] / "dump.rdb") for node in nodes] == [b"v"] * 3
        (other.options["data_dir"] / ".dump-unfinished").mkdir()
        last = last_save(conn)
        assert conn.ask("SAVE").is_error and wait_saved(conn) == "err" and conn.value("LASTSAVE") == last
        other.stop().wait_log("cannot save dump.rdb: File exists")
        assert conn.value("SAVE") == b"OK" and wait_saved(conn) == "ok"
        assert conn.ask("SPUBLISH", "__simple-kv__:save", "x").is_error


def test_of_the_saved_dumps_of_several_nodes_only_one_counts(kv, tmp_path):
    node = kv.node(data_dir=tmp_path / "data", save="")
    for name, request in ("older", "RPUSH jobs a b"), ("newer", "LPOP jobs"):
        node.cmd(request)
        node.cmd("SAVE")
        directory_with(tmp_path / name, {"dump.rdb": (tmp_path / "data/dump.rdb").read_bytes()})
    first = kv.node(data_dir=tmp_path / "newer")
    Cluster([first, kv.node(data_dir=tmp_path / "older", peers=first.address)]).wait_equal()
    assert first.cmd("LLEN jobs") == "1"
    first.wait_log("WARN .* the dump that was read first counts, even if this one is newer")


@pytest.mark.parametrize("options", [{}, {"save": ""}], ids=["snapshot", "dump"])
def test_a_save_fails_at_once_on_a_full_disk_and_works_at_once_afterwards(kv, tmp_path, options):
    faults = Faults(tmp_path / "faults")
    node = kv.node(data_dir=tmp_path / "data", env=faults.environment(), **options)
    with Resp(node.host, node.port) as conn:
        faults.set("fallocate ENOSPC")
        for _ in range(2):
            assert conn.ask("SAVE").is_error and persistence(conn)["rdb_last_bgsave_status"] == "err"
        faults.set()
        assert conn.value("SAVE") == b"OK" and wait_saved(conn) == "ok"


def test_a_save_fails_and_names_the_follower_whose_disk_hangs(kv, tmp_path):
    nodes = prepare_nodes(kv, save="")
    faults = {node.name: Faults(tmp_path / f"faults-{node.name}") for node in nodes}
    for node in nodes:
        node.env = {**node.env, **faults[node.name].environment()}
    leader = wait_voters([node.start() for node in nodes])
    sick = followers(nodes)[0]
    with connect(leader) as conn:
        faults[sick.name].set("fdatasync hang")
        try:
            conn.value("SET", "k", "v")
            conn.value("BGSAVE")
            leader.wait_log(f"because {sick.name} does not finish its dump", 30)
            assert wait_saved(conn) == "err" and loaded(leader.options["data_dir"] / "dump.rdb") == b"v"
        finally:
            faults[sick.name].set()
        assert conn.value("SAVE") == b"OK"


def test_a_node_that_has_missed_a_save_saves_when_it_returns_even_to_another_leader(kv):
    nodes = start_cluster(kv, save="")
    leader, (absent, successor) = wait_voters(nodes), followers(nodes)
    absent.stop()
    assert ask(leader, "SET", "k", "v") == ask(leader, "SAVE") == b"OK"
    assert leader.cmd("FAILOVER", "TO", successor.name, successor.port) == "OK"
    absent.start().wait_log("saved dump.rdb")
    assert loaded(absent.options["data_dir"] / "dump.rdb") == b"v"
    assert [node.number("rdb_saves") for node in nodes] == [1] * 3


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_a_restarted_node_does_not_repeat_a_save_that_another_has_missed(kv: Lab, role: str) -> None:
    nodes = start_cluster(kv, 5, save="")
    leader, (absent, follower, *_) = wait_voters(nodes), followers(nodes)
    absent.kill()
    assert ask(leader, "SET", "k", "night") == ask(leader, "SAVE") == ask(leader, "SET", "k", "day") == b"OK"
    restarted = (leader if role == "leader" else follower).stop().start().wait_ready()
    absent.start().wait_log("saved dump.rdb", 60)
    with Resp(restarted.host, restarted.port) as conn:
        wait_saved(conn)
    assert loaded(restarted.options["data_dir"] / "dump.rdb") == b"night"


@pytest.mark.parametrize("name, keys, warning", [("dump.rdb.bak", 1, ", although Redis would load only dump.rdb"),
                                                 ("dump.rdb.1.kept", 0, " is not loaded, because a later save")])
def test_a_node_starts_beside_a_renamed_dump_and_warns(kv, tmp_path, name, keys, warning):
    node = kv.node(data_dir=directory_with(tmp_path / "data", {name: dump_of({"k": "v"})}))
    node.wait_log(f"WARN .*{name}{warning}")
    assert node.number("keys") == keys


def test_a_cache_that_is_still_evicting_saves_at_its_stop(kv, tmp_path):
    keys = {"k": "old", **{f"key{i}": "v" * 60 for i in range(50000)}}
    dump = directory_with(tmp_path / "data", {"dump.rdb": dump_of(keys)}) / "dump.rdb"
    node = like_redis(kv, "redis-server", "--dir", dump.parent, "--maxmemory", "2mb",
                      "--maxmemory-policy", "allkeys-lru")
    eventually(lambda: node.number("evicted_keys") > 0, 30, "the node evicts")
    node.cmd("DEL", "k")
    node.stop()
    assert loaded(dump) is None
