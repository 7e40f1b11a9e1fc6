"""A node without keys starts from the append-only files of Redis or Valkey, and has what that server would have.

To write data/aof/redis-6.2.aof again, run in tests/cluster:
PYTHONPATH=harness python3 migration/test_append_only.py SERVER-PROGRAM FILE"""

import os
import pathlib
import shutil
import sys
import tempfile
import time
from contextlib import closing

import pytest

from kvtest import REPOSITORY, eventually, free_ports
from likeredis import commands, data_of, directory_with, dump_of, values_of
from redisdumps import LATER, contents, fill
from resp import RedisServer, Resp

OLD_FILE = pathlib.Path(__file__).resolve().parents[1] / "data/aof/redis-6.2.aof"
MANIFEST = "appendonlydir/appendonly.aof.manifest"

# Most of these reach the file in another form.
HISTORY = [
    ("SELECT", 1), ("SET", "flushed", 1), ("FLUSHDB",), ("SET", "swapped", 1), ("SWAPDB", 1, 15), ("SELECT", 0),
    ("MULTI",), ("INCR", "number:12"), ("SELECT", 1), ("RPUSH", "queue", "a", "b", "c"), ("SELECT", 0), ("EXEC",),
    ("EVAL", "redis.call('LPOP', KEYS[1]) return redis.call('SADD', 'popped', 'a', 'b', 'c')", 1, "list"),
    ("SPOP", "popped"), ("BRPOPLPUSH", "list", "moved", 1), ("BZPOPMIN", "zset:small", 1),
    ("RENAME", "set:15", "renamed"),
    ("INCRBYFLOAT", "float", "0.1"), ("HINCRBYFLOAT", "hash:large", 1, "0.5"), ("GETSET", "number:13", "new"),
    ("SETEX", "session", 10**9, "x"), ("SET", "lock", "x", "NX", "PX", 10**12), ("PERSIST", "expires:list"),
    ("PEXPIREAT", "hash:small", LATER), ("HSET", "hash:small", "later", 1), ("GETDEL", "number:0"),
    ("SETBIT", "bits", 20000, 1), ("APPEND", 12345, "more"), ("PFADD", "hll", "d"), ("PFCOUNT", "hll"),
    ("GEOADD", "places", 13.4, 52.5, "Berlin"), ("SORT", "set:31", "STORE", "sorted"), ("MOVE", "set:63", 1),
    ("XADD", "stream", "MAXLEN", "~", 10, "LIMIT", 500, "*", "LIMIT", 1),
    ("XADD", "recent", "MINID", "~", 1, "LIMIT", 500, "5-1", "f", "v"),
    ("XREADGROUP", "GROUP", "mail", "c", "COUNT", 3, "STREAMS", "stream", ">"),
    ("XAUTOCLAIM", "stream", "mail", "d", 0, "101", "COUNT", 1), ("XACK", "stream", "mail", "103-97")]


def write_files(path, *options, program="redis-server", read=lambda conn: None):
    """Returns what `read` returns."""
    path.mkdir(exist_ok=True)
    server = RedisServer(path, "--appendonly", "yes", *options, program=program)
    with closing(server), server.connect() as conn:
        fill(conn)
        conn.value("BGREWRITEAOF")
        eventually(lambda: b"aof_rewrite_in_progress:0\r\naof_rewrite_scheduled:0" in conn.value("INFO", "persistence"),
                   60, "Redis has written the base")
        for words in HISTORY:
            assert not conn.ask(*words).is_error, words
        return read(conn)


def all_files(path):
    return {file: file.read_bytes() for file in path.rglob("*") if file.is_file() and file.name != "lock"}


def refusal(kv, path, *options):
    before = all_files(path)
    done = kv.run("--port", free_ports(1)[0], "--data-dir", path, *options)
    assert done.returncode == 1 and all_files(path) == before, done.stderr
    return done.stderr


def test_a_node_starts_from_the_files_once_and_leaves_them_unchanged(kv, tmp_path):
    path = tmp_path / "data"
    names = {"appendfilename": "my data", "appenddirname": "logs"}
    options = [word for name, value in names.items() for word in (f"--{name}", value)]
    expected = write_files(path, "--aof-timestamp-enabled", "yes", *options, read=contents)
    before = all_files(path / "logs")
    node = kv.node(data_dir=path, **names)
    assert data_of(node) == expected
    assert node.cmd("DEL", "list") == "1"
    node.stop().start().wait_ready().wait_log("logs of Redis in the data directory is not loaded")
    assert set(expected) - set(data_of(node)) == {(0, b"list")}
    assert all_files(path / "logs") == before


@pytest.mark.parametrize("line", [b"#", b"*", b"*1\r\n$", b"*1\r\n$2147483648\r\n", b"SET "])
def test_an_endless_line_is_refused_at_once(kv, tmp_path, line):
    whole = commands("SET k v")
    path = directory_with(tmp_path / "data", {"appendonly.aof": whole + line})
    os.truncate(path / "appendonly.aof", 2 << 30)
    done = kv.run("--port", 0, "--data-dir", path)
    assert done.returncode == 1 and f"is damaged at offset {len(whole)};" in done.stderr


@pytest.mark.parametrize("name, preamble", [("installed", "no"), ("redis", "yes"), ("valkey", "yes")])
def test_the_files_of_other_servers_load(kv, tmp_path, name, preamble):
    newer = REPOSITORY / f"build-test/{name}/bin/{name}-server"
    program = shutil.which("redis-server") if name == "installed" else newer
    if not os.path.exists(program):
        pytest.skip(f"{name}-server is not installed in build-test")
    path = tmp_path / "data"
    write_files(path, "--aof-use-rdb-preamble", preamble, program=str(program))
    node = kv.node(data_dir=shutil.copytree(path, tmp_path / "copy"))
    with closing(RedisServer(path, "--appendonly", "yes", program=str(program))) as server, server.connect() as conn:
        assert data_of(node) == contents(conn)


def test_the_single_file_of_redis_6_loads(kv, tmp_path):
    files = {"appendonly.aof": OLD_FILE.read_bytes()}
    node = kv.node(data_dir=directory_with(tmp_path / "data", files))
    with closing(RedisServer(directory_with(tmp_path / "redis", files), "--appendonly", "yes")) as server:
        with server.connect() as conn:
            assert data_of(node) == contents(conn)


def test_the_files_of_a_replica_bring_no_deleted_key_back(kv, tmp_path):
    def start(name, *lines, **options):
        return kv.node(name, data_dir=directory_with(tmp_path / name, {"appendonly.aof": commands(*lines)}), **options)
    first = start("primary", "SET kept 1", "SET session 1", "DEL session").wait_ready()
    second = start("replica", "SET kept 1", "SET session 1", peers=first.address).wait_ready()
    second.wait_log("that this node has read is not loaded")
    assert values_of(first) == values_of(second) == {"kept": b"1"}


def test_keys_expire_only_after_the_last_command(kv, tmp_path):
    def expired(name):
        return b"\xfc" + (10**12).to_bytes(8, "little") + b"\x01\x01" + name + b"\x01\x01a"
    base = b"REDIS0009" + expired(b"x") + expired(b"y") + b"\xff" + bytes(8)
    node = kv.node(data_dir=directory_with(tmp_path / "data", {"appendonly.aof": base + commands(
        "RPUSH x b", f"PEXPIREAT x {LATER} GT", "RPUSH y b",
        f"SET counter 5 PXAT {10**12}", "INCR counter", f"SET kept 5 EXAT {10**9}", "INCR kept", "PERSIST kept",
        "SET relative 1 EX 1000000", "SET script 1", "EVAL return(redis.call('INCR','script')) 0")}))
    assert values_of(node) == {"x": [b"a", b"b"], "kept": b"6", "relative": b"1", "script": b"2"}
    with Resp(node.host, node.port) as conn:
        assert conn.value("PEXPIRETIME", "x") == LATER and 900000 < conn.value("TTL", "relative") <= 1000000


@pytest.mark.parametrize("tail", [commands("SET b 2")[:-1], b"#TS:17", commands("MULTI", "SET b 2", "DEL a")],
                         ids=["command", "annotation", "transaction"])
def test_only_the_last_file_may_be_cut_off(kv, tmp_path, tail):
    whole = commands("MULTI", "SET a 1", "EXEC")
    path = directory_with(tmp_path / "data", {"appendonlydir/1": whole + tail, "appendonlydir/2": b"",
                                              MANIFEST: b"file 1 seq 1 type i\nfile 2 seq 2 type i\n"})
    assert f"appendonlydir/1 is cut off at offset {len(whole)}" in refusal(kv, path)
    (path / MANIFEST).write_bytes(b"# old\nfile 0 seq 1 type h\nfile 1 seq 1 type i\nfile 2 seq 2 type b\n")
    node = kv.node(data_dir=path)
    assert values_of(node) == {"a": b"1"} and f"everything before offset {len(whole)} is loaded" in node.log()


@pytest.mark.parametrize("files, reason", [
    ({"appendonly.aof": commands("SET a 1") + b"\0" + commands("SET b 2")}, "is damaged at offset 27"),
    ({"appendonly.aof": dump_of({"a": "1"})[:-3]}, "ends too early"),
    ({"appendonly.aof": commands("SELECT 16", "SET a 1")}, 'key "a" is in database 16'),
    ({"appendonly.aof": commands("SETRANGE a 17000000 x")}, "raise --max-value"),
    ({"appendonly.aof": commands("BACKUP")}, "cannot replay BACKUP"),
    ({"appendonly.aof": b"", MANIFEST: b""}, "move one of the two elsewhere"),
    ({"other.aof": b"", "dump.rdb": dump_of({})}, "set --appendfilename"),
    ({MANIFEST: b"file 1 seq 1 type b\n" * 2, "appendonlydir/1": b""}, "more than one base"),
    ({MANIFEST: b"file gone seq 1 type b\n"}, "cannot read appendonlydir/gone"),
    ({MANIFEST: b"file ../x seq 1 type b\n"}, "line 1 of the manifest is damaged")])
def test_files_that_cannot_be_loaded_change_nothing(kv, tmp_path, files, reason):
    assert reason in refusal(kv, directory_with(tmp_path / "data", files))


def test_a_command_that_cannot_be_replayed_is_named(kv, tmp_path):
    path = directory_with(tmp_path / "data", {"appendonly.aof": commands(
        "SET a 1", "MULTI", "JSON.SET doc\033 $ {}", "EXEC", f"HSETEX h PXAT {LATER} FIELDS 1 f v", "SET a 2 IFNE 0")})
    said = refusal(kv, path)
    assert 'cannot replay JSON.SET "doc' in said and "at offset 42 of appendonly.aof" in said and "\033" not in said
    node = kv.node(data_dir=path, skip_unsupported=True)
    assert [node.cmd("GET", "a"), node.cmd("HGET", "h", "f")] == ["2", "v"]
    assert "left out: JSON.SET" in node.log() and node.log().count("left out: ") == 1


@pytest.mark.parametrize("dump_age, setting, winner", [
    (-1000, "yes", b"log"), (1000, "no", b"dump"), (1000, None, b"log"), (-1000, None, b"dump")])
def test_the_setting_or_else_the_time_chooses_between_dump_and_files(kv, tmp_path, dump_age, setting, winner):
    dump = dump_of({"from": "dump"}, ctime=str(int(time.time()) - dump_age))
    path = directory_with(tmp_path / "data", {"appendonly.aof": commands("SET from log"), "dump.rdb": dump})
    if setting == "no":
        done = kv.run("redis-server", "--port", free_ports(1)[0], "--dir", path)
        assert done.returncode == 1 and 'choose with "--appendonly yes"' in done.stderr
    node = kv.node(data_dir=path, appendonly=setting)
    assert values_of(node) == {"from": winner}
    assert f"{'dump.rdb' if winner == b'log' else 'appendonly.aof'} of Redis in the data directory is not" in node.log()


def test_the_files_are_as_new_as_the_newest_of_them(kv, tmp_path):
    now = int(time.time())
    path = directory_with(tmp_path / "data", {
        MANIFEST: b"file 1 seq 1 type b\nfile 2 seq 1 type i\n", "appendonlydir/1": b"",
        "appendonlydir/2": commands("SET from log"), "dump.rdb": dump_of({"from": "dump"}, ctime=str(now - 1000))})
    os.utime(path / "appendonlydir/1", (now - 2000, now - 2000))
    assert values_of(kv.node(data_dir=path)) == {"from": b"log"}


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        write_files(pathlib.Path(directory), program=sys.argv[1])
        shutil.copyfile(f"{directory}/appendonly.aof", sys.argv[2])
