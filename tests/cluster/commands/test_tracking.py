"""Client-side caching: the messages of a real Redis, and caches that stay right across nodes."""

import itertools
import random
import re

import pytest

from clientprograms import CLIENTS, run
from leadertest import connect, leader_port, start_cluster, wait_leader
from resp import RedisServer, Resp, encode
from seeds import one_seed

MODES = ["", "NOLOOP", "OPTIN", "OPTOUT", "OPTIN NOLOOP", "BCAST", "BCAST NOLOOP", "BCAST PREFIX a PREFIX b"]
READS = ["GET a1", "GET b1", "MGET a1 a3 c", "EXISTS a2 c", "TTL b1", "HGET h f", "HGETALL h", "GET h", "STRLEN c",
         "OBJECT IDLETIME a1", "SUNION bs as", "DBSIZE", "CLIENT CACHING yes", "CLIENT CACHING no", "NOSUCH",
         "CLIENT GETREDIR", ["EVAL", "return redis.call('GET', KEYS[1])", "1", "a2"]]
WRITES = ["SET a1 1", "INCR a2", "SET b1 x EX 1000", "MSET a1 2 c 3", "DEL a1 b1", "HSET h f 1 g 2", "PERSIST b1",
          "GETDEL c", "EXPIRE a2 1000", "RENAME a2 c", "SET c 1 NX", "APPEND b1 y", "SELECT 1", "SELECT 0",
          ["EVAL", "redis.call('SET', 'a3', 'z')", "0"]]
REFUSED = ["", "maybe", "on x", "on PREFIX", "on PREFIX a", "on OPTIN OPTOUT", "on BCAST OPTIN", "on REDIRECT",
           "on REDIRECT x", "on REDIRECT 0", "off REDIRECT 9999", "on REDIRECT -1",
           "on BCAST PREFIX ab PREFIX a", "on BCAST PREFIX a PREFIX a"]
CHANGED = ["on", "on BCAST", "on OPTIN", "on OPTOUT", "on NOLOOP", "on OPTOUT", "on OPTIN", "off", "off BCAST",
           "on BCAST PREFIX a", "on", "on BCAST PREFIX ab", "on BCAST PREFIX b NOLOOP", "off", "on BCAST", "on BCAST",
           "on BCAST PREFIX a"]


@pytest.fixture
def redis(tmp_path):
    server = RedisServer(tmp_path)
    yield server
    server.close()


def answer(conn, words, keys):
    """Returns the reply to a command. Adds the keys of the messages before it to `keys`; None stands for a flush."""
    conn.send(encode(words.split() if isinstance(words, str) else words))
    while True:
        reply = conn.reply()
        if reply.kind != ">" and not reply.raw.startswith(b"*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n"):
            return reply.raw
        keys.update(reply.plain()[-1] or [None])


def play(server, mode, redirect, seed):
    """Returns the replies and the invalidated keys of each step. redirect: the protocol of the target, or 0."""
    rng, steps = random.Random(seed), []
    with Resp(server.host, server.port, protocol=2 if redirect == 2 else 3) as reader, \
            Resp(server.host, server.port, protocol=redirect or 3) as target, Resp(server.host, server.port) as writer:
        writer.value("FLUSHALL")
        number = target.value("CLIENT", "ID")
        target.value("SUBSCRIBE", "__redis__:invalidate")
        reader.value("CLIENT", "TRACKING", "on", *mode.split(), *(["REDIRECT", number] if redirect else []))
        for _ in range(60):
            conn, keys = rng.choice([reader, reader, writer]), set()
            commands = [rng.choice(WRITES if conn is writer or rng.random() < 0.2 else READS)
                        for _ in range(rng.randint(1, 3))]
            commands = rng.choice([commands] * 20 + [["MULTI", *commands, "EXEC"]] * 5 + [["FLUSHDB"]])
            replies = [answer(conn, words, keys) for words in commands]
            answer(target if redirect else reader, "PING", keys)
            steps.append((commands, [reply[:1] for reply in replies], keys))
        steps.append(answer(reader, "CLIENT TRACKINGINFO", set()).replace(b":%d\r\n" % number, b"ID"))
    return steps


def test_each_mode_invalidates_the_keys_that_redis_does(kv, redis):
    node, seed = kv.node(max_clock_drift="1h"), one_seed()  # drops no tombstone, which can cause a message
    for i, mode in enumerate(MODES):
        for redirect in (0, 2 + i % 2):
            for theirs, ours in zip(*(play(server, mode, redirect, seed + i) for server in (redis, node))):
                assert ours == theirs, (f"KV_SEED={seed}", mode, redirect)


def test_options_get_the_replies_of_redis(kv, redis):
    def replies(server):
        with Resp(server.host, server.port, protocol=3) as conn:
            for options in REFUSED + CHANGED:
                for words in (f"TRACKING {options}", "GETREDIR", "CACHING yes", "TRACKINGINFO", "CACHING no",
                              "CACHING x"):
                    yield options, words, conn.ask("CLIENT", *words.split()).raw
                yield re.findall(rb" (?:flags|redir)=\S*", conn.value("CLIENT", "INFO"))
            yield conn.ask("RESET").raw, conn.ask("CLIENT", "TRACKINGINFO").raw

    for theirs, ours in zip(replies(redis), replies(kv.node())):
        assert ours == theirs


def cached_read(conn, key):
    """What rueidis and valkey-go send for a read that they cache. Returns the value."""
    for text in ("CLIENT CACHING YES", "MULTI", f"PTTL {key}", f"GET {key}", "EXEC"):
        conn.send(encode(text.split()))
    replies = (conn.reply() for _ in itertools.count())
    return next(reply for reply in replies if reply.kind == "*").plain()[1]


def test_caches_on_leader_ports_stay_right_and_are_dropped_with_their_leader(kv, node_packages):
    cluster = start_cluster(kv, leader_timeout="20s")
    leader = wait_leader(cluster)
    one, other = (node for node in cluster if node is not leader)
    assert run("node", CLIENTS / "cache.js", leader_port(one), leader_port(other),
               env={"NODE_PATH": str(node_packages)}) == "all right\n"

    with connect(one, protocol=3) as rueidis, connect(one) as reader, connect(other) as target, \
            connect(leader) as writer:
        rueidis.value("CLIENT", "TRACKING", "ON", "OPTIN")
        assert cached_read(rueidis, "k") is None
        reader.value("CLIENT", "TRACKING", "ON", "REDIRECT", target.value("CLIENT", "ID"))
        target.value("SUBSCRIBE", "__redis__:invalidate")
        reader.value("GET", "k")
        writer.value("SET", "k", "new")
        assert rueidis.reply().raw == b">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\nk\r\n"
        assert target.reply().plain() == [b"message", b"__redis__:invalidate", [b"k"]]
        assert cached_read(rueidis, "k") == b"new"
        leader.kill()
        assert rueidis.reply().raw == b">2\r\n$10\r\ninvalidate\r\n_\r\n"
        target.rest()  # returns when the connection ends
