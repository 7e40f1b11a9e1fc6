"""The expiry of hash fields: compared with Redis 8.8, on the ways in and out, and the version that announces it."""

import json
import random
import subprocess
from contextlib import ExitStack, closing

import pytest

from kvtest import BINARY, eventually
from leadertest import followers, leader_port, start_cluster
from likeredis import convert, directory_with
from movetest import AT_ONCE, World
from rediscommands import Some, changed, command
from resp import RedisServer, Resp, conda_server, encode
from seeds import one_seed

LATER = 4102444800000  # the year 2100
NAMES = "hexpire hpexpire hexpireat hpexpireat httl hpttl hexpiretime hpexpiretime hpersist hgetex hsetex".split()


def newer(directory, *options, name="redis"):
    directory.mkdir(exist_ok=True)
    return closing(RedisServer(directory, *options, program=conda_server(name, name)))


def connect(server):
    return Resp(server.host, server.port)


def tell(server, *requests):
    """Returns the last reply."""
    with connect(server) as conn:
        return [conn.value(*request.encode("latin-1").split()) for request in requests][-1]


def hashes_of(server):
    with connect(server) as conn:
        return {(key, name): (conn.value("HGET", key, name), *conn.value("HPEXPIRETIME", key, "FIELDS", 1, name))
                for key in conn.value("KEYS", "*") for name in conn.value("HKEYS", key)}


# --- the commands -----------------------------------------------------------------------------------

KEYS, FIELDS, VALUES = [b"h", b"h", b"h", b"i", b"i", b"string"], [b"a", b"b", b"c"], [b"1", b"7", b"x" * 70]
ODD = [b"0", b"-1", b"x", b"%d" % 2**46, b"%d" % (2**63 - 1)]
AT_MS = [b"%d" % (LATER + more) for more in (0, 1, 1000)] * 5 + [b"5", b"%d" % (2**46 - 1), *ODD]
AT_S = [b"%d" % (LATER // 1000 + more) for more in (0, 1)] * 7 + [b"5", *ODD]
LIST = Some([(b"FIELDS", b"1", FIELDS), (b"fields", b"2", FIELDS, FIELDS), (b"FIELDS", b"3", *FIELDS)], 1, 1)
PAIRS = Some([(b"FIELDS", b"1", FIELDS, VALUES), (b"FIELDS", b"2", FIELDS, VALUES, FIELDS, VALUES)], 1, 1)
CONDITION = Some([b"NX", b"XX", b"GT", b"lt"], 0, 1)
TIMES = [(b"PXAT", AT_MS), (b"EXAT", AT_S), ([b"EX", b"PX"], ODD)]
FIELD_FORMS = [
    ("hpexpireat", [KEYS, AT_MS, CONDITION, LIST]), ("hexpireat", [KEYS, AT_S, CONDITION, LIST, CONDITION]),
    *((name, [KEYS, LIST]) for name in ("hexpiretime", "hpexpiretime", "hpersist", "hgetdel")),
    ("hgetex", [KEYS, Some([*TIMES[:2], b"PERSIST"], 0, 2), LIST]),
    ("hsetex", [KEYS, Some([*TIMES[:2], b"KEEPTTL", b"FNX", b"FXX"], 0, 3), PAIRS])]
FORMS = [
    *FIELD_FORMS * 2, ("hexpire", [KEYS, ODD, CONDITION, LIST]), ("hpexpire", [KEYS, ODD, LIST]),
    *[("hsetex", [KEYS, PAIRS, Some(TIMES, 0, 1)])] * 3, ("hgetex", [KEYS, LIST, Some(TIMES, 1, 1)]),
    ("hset", [KEYS, FIELDS, VALUES]), ("hsetnx", [KEYS, FIELDS, VALUES]), ("hdel", [KEYS, FIELDS]), ("hlen", [KEYS]),
    ("hincrby", [KEYS, FIELDS, b"2"]), ("hincrbyfloat", [KEYS, FIELDS, b"2"]), ("hmget", [KEYS, *FIELDS]),
    ("copy", [b"h", b"i", b"REPLACE"]), ("rename", [b"i", b"h"]), ("pexpireat", [KEYS, b"%d" % LATER]),
    ("persist", [KEYS]), ("pexpiretime", [KEYS])]


def events_of(listener):
    events = []
    while (event := listener.reply().plain()[2:])[0] != b"end":
        events.append(event)
    return events


@pytest.mark.parametrize("port", ["alone", "local", "leader"])
def test_random_commands_get_the_replies_and_events_of_redis(kv, tmp_path, port):
    node = kv.node() if port == "alone" else followers(start_cluster(kv))[0]
    seed = one_seed()
    rng = random.Random(seed)
    story = [changed(command(*rng.choice(FIELD_FORMS), rng), rng) if rng.random() < 0.15
             else command(*rng.choice(FORMS), rng) for _ in range(3000)]
    with newer(tmp_path / "redis") as redis, ExitStack() as stack:
        results = []
        for number in redis.port, leader_port(node) if port == "leader" else node.port:
            conn, listener = (stack.enter_context(Resp(node.host, number)) for _ in range(2))
            conn.value("SET", "string", 1)
            conn.value("CONFIG", "SET", "notify-keyspace-events", "Kgh")
            listener.value("PSUBSCRIBE", "*")
            eventually(lambda: conn.value("PUBSUB", "NUMPAT") == 1, 10, "the subscription has arrived")
            results.append([])
            for at in range(0, len(story), 100):
                conn.send(b"".join(encode(words) + encode(["PUBLISH", "end", ""]) for words in story[at:at + 100]))
                results[-1] += [(conn.reply().raw, conn.reply().raw, events_of(listener)) for _ in range(100)]
    wrong = [str((b" ".join(words), theirs, ours)) for words, theirs, ours in zip(story, *results) if theirs != ours]
    assert not wrong, "\n".join([f"KV_SEED={seed}", *wrong[:10]])


def test_the_commands_have_the_flags_of_redis(kv, tmp_path):
    with newer(tmp_path / "redis") as redis:
        theirs, ours = ([row[:7] for row in tell(server, "COMMAND INFO " + " ".join(NAMES))]
                        for server in (redis, kv.node()))
    assert ours == theirs


# --- the version ------------------------------------------------------------------------------------

def offers_expiry(port):
    """All ways to find out must agree."""
    with Resp("127.0.0.1", port) as conn:
        tried = conn.ask("HEXPIRE", "missing", 1, "FIELDS", 1, "f").raw
        offered = not tried.startswith(b"-ERR unknown command 'HEXPIRE'")
        version = b"7.4.0" if offered else b"7.2.4"
        assert conn.value("HELLO")[3] == conn.value("EVAL_RO", "return redis.REDIS_VERSION", 0) == version
        assert b"redis_version:" + version in conn.value("INFO", "server")
        listed = [name for name in conn.value("COMMAND", "LIST") if b"|" not in name]
        assert len(listed) == conn.value("COMMAND", "COUNT") == len(conn.value("COMMAND"))
        assert len(listed) * 2 == len(conn.value("COMMAND", "DOCS"))
        assert {tried == b"*1\r\n:-2\r\n", *(name.encode() in listed for name in NAMES),
                conn.value("COMMAND", "INFO", "HEXPIRE") != [None],
                not conn.ask("EVAL_RO", "return redis.call('HTTL', 'h', 'FIELDS', 1, 'f')", 0).is_error} == {offered}
        return offered


def test_with_rmw_reject_only_the_leader_port_is_7_4(kv):
    for node in start_cluster(kv, rmw="reject"):
        assert offers_expiry(leader_port(node)) and not offers_expiry(node.port)


# --- in and out -------------------------------------------------------------------------------------

EXPECTED = {(b"h", b"a"): (b"1", -1), (b"h", b"b"): (b"2", LATER + 5), (b"h", b"\xff"): (b"3", LATER),
            (b"h", b"n"): (b"6", LATER), (b"h", b"m"): (b"1", -1), (b"long", b"f"): (b"v" * 99, LATER),
            (b"counter", b"n"): (b"1", -1), (b"counter", b"limit"): (b"8", LATER)}


def fill(server):
    """The first deadline of the field b has passed at the end, and so has that of a counter."""
    tell(server, f"HSETEX h PXAT {LATER} FIELDS 3 a 1 \xff 3 n 4", "HPERSIST h FIELDS 1 a", "HINCRBY h n 2",
         "HINCRBY h m 1", "HINCRBY counter n 1", f"HSETEX long PXAT {LATER} FIELDS 1 f {'v' * 99}",
         "HSET counter limit 3", "HINCRBY counter limit 5",
         f"HPEXPIREAT counter {LATER} FIELDS 1 limit", "HINCRBY gone due 1", "HPEXPIRE gone 100 FIELDS 1 due",
         "MULTI", "HSETEX h PX 100 FIELDS 2 b 2 due 1", "HINCRBY h due 1", f"HPEXPIREAT h {LATER + 5} FIELDS 1 b",
         "HSETEX gone PX 100 FIELDS 1 f v", "EXEC")
    eventually(lambda: tell(server, "HGET h due") is None and hashes_of(server) == EXPECTED, 10, "fields expire")
    return server


def exported(option, backup):
    return subprocess.run([BINARY, option], input=backup, capture_output=True, check=True)


def test_backups_and_exports_have_the_deadlines_and_no_due_fields(kv, tmp_path):
    source, absent = kv.cluster(2)
    absent.stop()  # so the due fields are not freed
    with fill(source).connect() as conn:
        conn.send(b"BACKUP\n")
        backup = conn.rest()
    lines, dump = exported("--export", backup).stdout, exported("--export-rdb", backup)
    assert {"key": "long", "hash": {"f": "v" * 99}, "hash_expires_ms": {"f": LATER}} in \
        map(json.loads, lines.splitlines())
    assert b"due" not in lines and b"gone" not in lines and b"needs Redis 7.4" in dump.stderr
    for file in backup, convert(lines)[1], convert(dump.stdout)[1]:
        with (node := kv.node()).connect() as conn:
            conn.send(b"RESTORE\n" + file)
            assert conn.rest() == b"OK 3 keys\n"
        assert hashes_of(node) == EXPECTED
    with newer(directory_with(tmp_path / "redis", {"dump.rdb": dump.stdout})) as redis:
        assert hashes_of(redis) == EXPECTED
    with connect(source) as conn:
        assert b"due" not in conn.value("DUMP", "h") and conn.value("DUMP", "gone") is None
    tell(source, "RENAME h i", "MOVE i 1", "SWAPDB 0 1", "COPY i h DB 1", "SWAPDB 0 1")
    assert hashes_of(source) == EXPECTED


@pytest.mark.parametrize("deadlines", [{"other": 1}, {"f": 0}, {"f": "1"}, {"f": 2**46}, [1]])
def test_import_refuses_wrong_deadlines(deadlines):
    status, _, said = convert(json.dumps({"key": "h", "hash": {"f": "v"}, "hash_expires_ms": deadlines}).encode())
    assert status == 1 and 'expected "hash_expires_ms"' in said


@pytest.mark.parametrize("name", ["redis", "valkey"])
def test_deadlines_come_from_an_append_only_file(kv, tmp_path, name):
    with newer(tmp_path / "data", "--appendonly", "yes", name=name) as server, connect(fill(server)) as conn:
        conn.value("RESTORE", "long", 0, conn.value("DUMP", "long"), "REPLACE")
    server.log_path.unlink()
    assert hashes_of(kv.node(data_dir=tmp_path / "data")) == EXPECTED


@pytest.mark.parametrize("name", ["redis", "valkey"])
def test_deadlines_move_in_and_back(kv, tmp_path, name):
    with ExitStack() as stack:
        world, node = World(tmp_path, stack), kv.node_with_data("node1")
        old, back = (world.redis(program=conda_server(name, name)) for _ in range(2))
        world.move(fill(old), node, *AT_ONCE).ends()
        assert hashes_of(node) == EXPECTED
        world.move(node, back, *AT_ONCE).ends()
        assert hashes_of(back) == EXPECTED
