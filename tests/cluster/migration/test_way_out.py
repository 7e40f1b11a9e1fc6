"""Data leaves for Redis with --export-rdb, and goes both ways with DUMP and RESTORE.

KV_OTHER_SERVERS  further programs to test with (Redis 7.0 or later), between colons.
                  Those that `tests/run.sh bench` has installed are used, too.
"""

import os
import subprocess
import time

import pytest

import dumped
from kvtest import BINARY, REPOSITORY, Lab, eventually
from resp import RedisServer, Resp, encode

INSTALLED = [REPOSITORY / "build-test" / name / "bin" / f"{name}-server" for name in ("redis", "valkey")]
SERVERS = ["redis-server", *(str(path) for path in INSTALLED if path.exists()),
           *filter(None, os.environ.get("KV_OTHER_SERVERS", "").split(":"))]
LATER_MS = 4102444800000
GREATEST = 2**64 - 1
# Each form of a length, and each side of the sizes at which a listpack changes its form.
SIZES = [0, 63, 64, 125, 126, 4095, 4096, 16377, 16379, 16383, 16384, 2097145, 2097147]
DISPUTED_SIZES = [16378, 2097146]  # Redis 7.0 packs these in another way than newer servers


def connect(server):
    return Resp(server.host, server.port)


def run_all(server, commands):
    with connect(server) as conn:
        conn.send(b"".join(encode([w if isinstance(w, bytes) else str(w) for w in words]) for words in commands))
        for words in commands:
            reply = conn.reply()
            assert not reply.is_error, (words[:3], reply)


def streams():
    yield from (("XADD", "stream", f"{1 + i // 3 * 1000}-{i % 3 * 70000}", "a", i, *["b", "-7"] * (i % 5 == 0))
                for i in range(250))
    yield from (("XADD", "sizes", 1 + i, "f", b"x" * size) for i, size in enumerate(SIZES))
    yield from (("XADD", "far", at, "f", "v") for at in (f"1-{GREATEST}", "2-0", f"{2**40}-5", f"{GREATEST}-1"))
    yield "XADD", "wide", "1-1", *[1] * 66000
    for line in ("XDEL stream 1-70000|XGROUP CREATE stream g 0|XGROUP CREATE stream idle $|"
                 "XREADGROUP GROUP g zoe COUNT 3 STREAMS stream >|XREADGROUP GROUP g al COUNT 4 STREAMS stream >|"
                 "XGROUP CREATECONSUMER stream g new|XCLAIM stream g zoe 0 2001-0|XDEL stream 1-0|"
                 "XGROUP CREATE bare g $ MKSTREAM|XADD emptied 5-5 a 1|XTRIM emptied MAXLEN 0").split("|"):
        yield line.split()


def all_types():
    yield from (("SET", f"string{size}", b"\xff" * size) for size in SIZES[:-2])
    yield from (("SET", "", "empty key"), ("RPUSH", "list", "", *range(300), "a", "a"),
                ("SADD", "set", "", *range(700)), ("SET", "long", "x" * 3000), ("PFADD", "dense", *range(5000)))
    for line in ("SET counter 5|INCRBY counter 7|DECR fresh|HSET hash a 1 b x|HINCRBY hash a 2|HINCRBY hash c 3|"
                 "ZADD zset 1.1 a -inf b inf c|ZINCRBY zset 2 a|ZINCRBY zset 0.5 d|LPUSH list first|"
                 "LINSERT list BEFORE 7 new|SETRANGE long 2000 changed|SETBIT long 80000 1|PFADD sparse a b|"
                 "PFADD sparse c|SET gone 1|DEL gone|SET expired 1 PXAT 1").split("|"):
        yield line.split()
    yield from streams()
    yield from (("PEXPIREAT", key, LATER_MS) for key in ("counter", "hash", "long", "stream", "string63"))
    yield from (("SELECT", 15), ("SET", "counter", "other"), ("SADD", "hash", "m"))


def stream_of(conn, key):
    info = conn.value("XINFO", "STREAM", key)
    groups = [(group[:8],
               [pending[:2] + pending[3:] for pending in conn.value("XPENDING", key, group[1], "-", "+", "99")],
               [consumer[:4] for consumer in conn.value("XINFO", "CONSUMERS", key, group[1])])
              for group in conn.value("XINFO", "GROUPS", key)]
    return (conn.value("XRANGE", key, "-", "+"), conn.value("XREVRANGE", key, "+", "-"), groups,
            info[info.index(b"last-generated-id") + 1], conn.value("XLEN", key))


def value_of(conn, key):
    kind = conn.value("TYPE", key)
    if key == b"wide":  # more elements than a listpack counts; Python would take seconds to read them
        return conn.value("EVAL", "return table.concat(redis.call('XRANGE', KEYS[1], '-', '+')[1][2], ' ')", "1", key)
    if kind == b"string":
        return conn.value("PFCOUNT" if key in (b"sparse", b"dense") else "GET", key)
    if kind == b"hash":
        words = conn.value("HGETALL", key)
        return sorted(zip(words[::2], words[1::2]))
    if kind == b"zset":
        words = conn.value("ZRANGE", key, "0", "-1", "WITHSCORES")
        return list(zip(words[::2], map(float, words[1::2])))
    if kind == b"set":
        return sorted(conn.value("SMEMBERS", key))
    return conn.value("LRANGE", key, "0", "-1") if kind == b"list" else stream_of(conn, key)


def keys_of(conn):
    for database in "0", "15":
        conn.value("SELECT", database)
        yield from ((database, key) for key in conn.value("KEYS", "*"))


def data_of(server):
    def expires(left_ms):
        return left_ms > 0 and abs(left_ms + time.time() * 1000 - LATER_MS) < 60000
    with connect(server) as conn:
        return {(database, key): (value_of(conn, key), expires(conn.value("PTTL", key)))
                for database, key in keys_of(conn)}


def differences(server, expected):
    found = data_of(server)
    return [key for key in {*found, *expected} if found.get(key) != expected.get(key)]


def copy_all(source, target):
    with connect(source) as old, connect(target) as new:
        for database, key in keys_of(old):
            new.value("SELECT", database)
            new.value("RESTORE", key, str(max(0, old.value("PTTL", key))), old.value("DUMP", key), "REPLACE")


def backup_of(node):
    with connect(node) as conn:
        conn.send(encode(["BACKUP"]))
        return conn.rest()


def convert(option, data):
    return subprocess.run([BINARY, option], input=data, capture_output=True, timeout=60, check=False)


@pytest.fixture(scope="module")
def filled(tmp_path_factory):
    """A node with all types. It has a peer, so that increments have records of their own."""
    lab = Lab(tmp_path_factory.mktemp("filled"))
    try:
        cluster = lab.cluster(2)
        run_all(cluster[0], list(all_types()))
        cluster.wait_equal()
        run_all(cluster[1], [("INCR", "counter"), ("HINCRBY", "hash", "a", 10), ("ZINCRBY", "zset", 4, "a")])
        cluster.wait_equal()
        yield cluster[0]
    finally:
        lab.close()


@pytest.fixture
def start(tmp_path):
    """Starts a server that checks all that it loads."""
    started = []

    def start_one(program="redis-server", rdb=None):
        if rdb is not None:
            (tmp_path / "dump.rdb").write_bytes(rdb)
        started.append(RedisServer(tmp_path, "--sanitize-dump-payload", "yes", program=program))
        return started[-1]
    yield start_one
    for server in started:
        server.close()


@pytest.mark.parametrize("program", SERVERS)
def test_redis_loads_an_export_with_all_types(filled, start, program):
    expected, done = data_of(filled), convert("--export-rdb", backup_of(filled))
    assert (done.returncode, done.stderr) == (0, b"%d keys\n" % len(expected))
    assert expected["0", b"counter"] == (b"13", True)
    assert not differences(start(program, done.stdout), expected)


def test_redis_loads_what_two_nodes_can_leave_of_a_group(start):
    """A pending entry of a consumer that was deleted, and a consumer of a group that was."""
    line = (b'{"key":"s","stream":[{"group":"g","last_id":"1-0","entries_read":1},'
            b'{"group":"gone","consumer":"c","seen_ms":5},'
            b'{"group":"g","consumer":"lost","pending":"1-0","delivered_ms":5,"deliveries":2},'
            b'{"id":"1-0","fields":["f","v"]}]}\n')
    with connect(start(rdb=convert("--export-rdb", convert("--import", line).stdout).stdout)) as conn:
        assert conn.value("XPENDING", "s", "g") == [1, b"1-0", b"1-0", [[b"lost", b"1"]]]
        assert len(conn.value("XINFO", "GROUPS", "s")) == 1


def test_an_export_names_a_stream_that_only_older_servers_read(kv, start):
    node = kv.node()
    run_all(node, [("XADD", "odd", "*", "f", b"x" * size) for size in DISPUTED_SIZES])
    run_all(node, [("XADD", "even", "*", "f", "v")])
    done = convert("--export-rdb", backup_of(node))
    assert b'the stream "odd" in database 0 has a field or value of exactly' in done.stderr
    assert b"even" not in done.stderr
    assert not differences(start(rdb=done.stdout), data_of(node))


@pytest.mark.parametrize("program", SERVERS)
def test_restore_reads_the_disputed_sizes_of_every_server(kv, start, program):
    redis, node = start(program), kv.node()
    run_all(redis, [("XADD", "odd", "*", "f", b"x" * size) for size in DISPUTED_SIZES])
    copy_all(redis, node)
    assert not differences(node, data_of(redis))


def test_an_export_says_how_many_databases_redis_needs(kv):
    node = kv.node(databases=40)
    run_all(node, [("SELECT", 33), ("SET", "k", "v")])
    assert b"start Redis with --databases 34\n1 keys\n" in convert("--export-rdb", backup_of(node)).stderr


def test_the_export_of_a_backup_that_is_cut_off_fails_and_has_no_end(filled, start):
    done = convert("--export-rdb", backup_of(filled)[:-100])
    assert done.returncode == 1 and b"is cut off" in done.stderr
    with pytest.raises(AssertionError, match="Short read|Unexpected EOF"):
        start(rdb=done.stdout)


@pytest.mark.parametrize("program", SERVERS)
def test_dump_and_restore_copy_all_types_to_redis_and_back_into_a_cluster(kv, filled, start, program):
    expected, redis, cluster = data_of(filled), start(program), kv.cluster(2)
    copy_all(filled, redis)
    assert not differences(redis, expected)
    run_all(cluster[0], [("SADD", "list", "old"), ("HSET", "hash", "old", 1), ("SETEX", "set", 1000, "old")])
    copy_all(redis, cluster[0])
    cluster.wait_equal()
    assert not differences(cluster[1], expected)


def test_dump_keeps_the_numbers_of_a_stream(filled, start):
    redis = start()
    with connect(filled) as ours, connect(redis) as theirs:
        theirs.value("RESTORE", "stream", "0", ours.value("DUMP", "stream"))
        assert theirs.value("XINFO", "GROUPS", "stream") == ours.value("XINFO", "GROUPS", "stream")
        assert theirs.value("XINFO", "STREAM", "stream")[6:] == ours.value("XINFO", "STREAM", "stream")[6:]


def test_a_refused_restore_changes_nothing(kv):
    node = kv.node(max_value=50, max_memory="1MiB", rmw="reject")
    too_long = dumped.sealed(b"\x01\x02\x01a\x33" + b"x" * 51)
    with connect(node) as conn:
        conn.value("SET", "k", "old")
        for payload in *dumped.BAD, too_long, dumped.sealed(b"\x07\x01\x00"):
            assert conn.ask("RESTORE", "k", "0", payload, "REPLACE").is_error, payload
        assert b"--rmw reject" in conn.ask("RESTORE", "new", "0", dumped.STRING).raw
        assert conn.value("MGET", "k", "new") == [b"old", None]


def test_restore_stays_within_the_memory_limit(kv, filled):
    with connect(filled) as source, connect(kv.node(max_memory="1MiB")) as conn:
        assert conn.ask("RESTORE", "k", "0", source.value("DUMP", "sizes")).raw.startswith(b"-OOM")
        assert conn.value("DBSIZE") == 0


def test_restore_wakes_a_client_that_waits_for_the_key(kv):
    node = kv.node()
    with connect(node) as waiting, connect(node) as conn:
        waiting.send(encode(["BLPOP", "k", "0"]))
        eventually(lambda: b"blocked_clients:1" in conn.value("INFO", "clients"), 10, "the client waits")
        conn.value("RESTORE", "k", "0", dumped.LIST)
        assert waiting.reply().plain() == [b"k", b"a"]
