"""Commands that wait for an item: who gets it, compared with a real Redis, and across nodes.

KV_SEED    replays one random conversation: the number that a failure shows
KV_ROUNDS  how many there are
"""

import os
import random
import re
import socket
import struct
import threading
import time

import pytest

from kvtest import SLOWNESS, Stopwatch, always, eventually
from resp import Resp, encode, redis_7_4, words_of
from seeds import some_seeds

ROUNDS = int(os.environ.get("KV_ROUNDS", "30"))


class Client(Resp):
    """A connection that may wait."""

    def __init__(self, server, protocol=2):
        super().__init__(server.host, server.port, protocol=protocol)
        self.id = self.value("CLIENT", "ID")

    def has_got(self, end):
        self.sock.setblocking(False)
        try:
            self._more()
        except BlockingIOError:
            pass
        finally:
            self.sock.settimeout(self.timeout_s)
        return self.buffer.endswith(end)

    def is_blocked(self, control):
        flags = re.search(rb" flags=(\w+)", control.value("CLIENT", "LIST", "ID", self.id))
        return flags is not None and b"b" in flags[1]

    def blocks(self, control, *words):
        """Sends a command that must wait."""
        self.send(encode(words))
        eventually(lambda: self.is_blocked(control), 10, f"{words} waits")
        return self


def blocked_clients(conn):
    return int(re.search(rb"blocked_clients:(\d+)", conn.value("INFO", "clients"))[1])


# --- as Redis --------------------------------------------------------------------------------------

# Which connection sends what, one step after another. Those that wait at the end are unblocked. A line that begins
# with spaces goes on with the conversation before it.
CONVERSATIONS = r"""
order: 0 BLPOP l 0 | 1 BRPOP l 0 | 2 BLPOP l 0 | 3 RPUSH l a b | 3 LPUSH l c d | 3 LLEN l
keys: 0 BLPOP a b c 0 | 1 BLPOP c 0 | 2 BLPOP b a 0 | 3 MULTI; RPUSH c 1; RPUSH b 2; RPUSH a 3; EXEC | 3 EXISTS a b c
first written: 0 BLPOP a b 0 | 3 MULTI; RPUSH b 2; RPUSH a 3; EXEC | 3 EXISTS a | 3 EXISTS b
same key twice: 0 BLPOP a a a 0 | 3 RPUSH a 1 2 3 | 3 LRANGE a 0 -1
gone again: 0 BLPOP a 0 | 3 MULTI; RPUSH a 1; DEL a; EXEC | 3 MULTI; RPUSH a 1; LPOP a; SET a x; EXEC | 3 DEL a |
    3 RPUSH a 2 | 3 EXISTS a
gone and back: 0 BLPOP a 0 | 3 MULTI; RPUSH a 1; DEL a; RPUSH a 2; EXEC | 3 EXISTS a
type of a later key: 3 SET s x | 0 BLPOP a s 0 | 0 BLPOP s a 0 | 3 RPUSH a 1 | 0 BLPOP a s 0
type of a waited key: 0 BLPOP a 0 | 3 SET a x | 3 DEL a | 3 SADD a x | 3 DEL a | 3 HSET a f v | 3 DEL a | 3 RPUSH a 1 |
    3 EXISTS a
moves: 0 BLMOVE a b LEFT RIGHT 0 | 1 BRPOPLPUSH b c 0 | 2 BLPOP c 0 | 3 RPUSH a 1 2 | 3 LRANGE a 0 -1 | 3 EXISTS b c
move to itself: 0 BLMOVE a a LEFT RIGHT 0 | 3 RPUSH a 1 2 | 3 LRANGE a 0 -1
move to another type: 3 SET s x | 0 BLMOVE a s LEFT LEFT 0 | 1 BLPOP a 0 | 3 RPUSH a 1 | 3 EXISTS a
several: 0 BLMPOP 0 2 a b RIGHT COUNT 2 | 1 BLMPOP 0 1 b LEFT | 3 RPUSH b 1 2 3 4 | 3 LRANGE b 0 -1
pipeline: 0 BLPOP a 0; SET k v; BLPOP b 0; GET k | 3 GET k | 3 RPUSH a 1 | 3 RPUSH b 1
pushing pipeline: 0 BLPOP a 0 | 3 RPUSH a 1 2; LLEN a; DEL a; LLEN a
own transaction: 0 MULTI; BLPOP a 0; BLMOVE a b LEFT LEFT 0; BLMPOP 0 1 a LEFT; RPUSH a 1 2; BLPOP a 0; EXEC |
    0 LLEN a
script: 0 BLPOP a b 0 | 1 BLPOP a 0 |
    3 EVAL "redis.call('RPUSH',KEYS[2],1) redis.call('RPUSH',KEYS[1],2,3) return redis.call('LLEN',KEYS[1])" 2 a b |
    3 EXISTS a b | 3 EVAL "return redis.call('BLMPOP',0,1,'a','LEFT')" 1 a |
    3 EVAL "return redis.call('BLPOP','a',0)" 1 a
keys that appear: 3 RPUSH x 1 2 3 4 5 6 | 0 BLPOP a 0 | 3 RENAME x a | 0 BLPOP b 0 | 3 COPY a b | 0 BLPOP c 0 |
    3 RENAMENX b c | 3 LRANGE a 0 -1 | 3 LRANGE c 0 -1
databases: 0 BLPOP a 0 | 3 SELECT 1; RPUSH a 1 2; MOVE a 0; SELECT 0; LRANGE a 0 -1 | 0 BLPOP b 0 |
    3 SELECT 1; RPUSH b 1 2; SELECT 0; SWAPDB 0 1; LRANGE b 0 -1 | 3 SELECT 1; RPUSH d 1; COPY d e DB 0; SELECT 0 |
    0 BLPOP e 0
sorted: 0 BLPOP a 0 | 3 RPUSH x 3 1 2 | 3 SORT x STORE a | 3 LRANGE a 0 -1
scores: 0 BZPOPMIN x z 0 | 1 BZPOPMAX z 0 | 2 BZMPOP 0 1 z MIN COUNT 2 | 3 ZADD z 1 a 2 b 3 c 4 d 5 e |
    3 ZRANGE z 0 -1 | 0 BZMPOP 0 2 x y MAX | 1 BZPOPMIN y 0 | 3 ZUNIONSTORE y 1 z | 3 ZINCRBY x 1 m | 3 ZRANGE x 0 -1
two types: 0 BLPOP a 0 | 1 BZPOPMIN a 0 | 2 BLPOP a 0 | 3 ZADD a 1 m | 3 RPUSH a 1 2 3 | 3 DEL a | 3 ZADD a 1 m 2 n |
    3 ZRANGE a 0 -1
streams: 3 XGROUP CREATE a g $ MKSTREAM | 0 XREAD BLOCK 0 STREAMS a b $ $ | 1 XREADGROUP GROUP g c BLOCK 0 STREAMS a > |
    3 MULTI; XADD b 1 f v; XADD a 1 f v; XADD a 2 f v; EXEC | 0 XREAD BLOCK 0 STREAMS b $ | 3 SET b x | 3 DEL b |
    3 XADD b 5 f v
unblocked: 0 BLPOP a 0 | 1 BLMOVE a b LEFT LEFT 0 | 2 BRPOPLPUSH a b 0 | 3 RPUSH b 1
errors: 0 BLPOP a -1 | 0 BLPOP a x | 3 CLIENT UNBLOCK 99999 | 3 CLIENT UNBLOCK x | 3 CLIENT UNBLOCK 1 FROB |
    3 CLIENT UNBLOCK 1 ERROR x | 3 CLIENT UNBLOCK
expiry: 0 BLPOP a 0 | 3 MULTI; RPUSH a 1; PEXPIRE a -1; EXEC | 3 RPUSH a 2 | 3 EXISTS a
""".strip().replace(" |\n   ", " |").splitlines()


class Conversation:
    """Several connections to one server."""

    def __init__(self, server, protocol=2, count=4):
        self.control = Resp(server.host, server.port)
        self.control.value("FLUSHALL")
        self.clients = [Client(server, protocol) for _ in range(count)]
        self.steps = 0

    def blocked(self):
        return [client.is_blocked(self.control) for client in self.clients]

    def say(self, which, commands):
        """Returns when the commands are done, or wait."""
        client = self.clients[which]
        self.steps += 1
        commands = [*commands.split("; "), f"ECHO step{self.steps}"]
        client.send(b"".join(encode(words_of(command)) for command in commands))
        eventually(lambda: client.has_got(b"step%d\r\n" % self.steps) or client.is_blocked(self.control), 10,
                   f"{commands} is done, or waits")

    def end(self):
        """What each connection has got in all."""
        for i, client in enumerate(self.clients):
            while client.is_blocked(self.control):
                self.control.value("CLIENT", "UNBLOCK", client.id, ("TIMEOUT", "ERROR")[i % 2])
            client.send(encode(["PING", "the end"]))
            while not client.buffer.endswith(b"$7\r\nthe end\r\n"):
                client._more()
        assert blocked_clients(self.control) == 0
        for conn in *self.clients, self.control:
            conn.close()
        return [bytes(client.buffer) for client in self.clients]


@pytest.fixture
def redis(tmp_path):
    server = redis_7_4(tmp_path)
    yield server
    server.close()


@pytest.mark.parametrize("protocol", (2, 3))
def test_clients_that_wait_get_the_bytes_that_redis_sends(kv, redis, protocol):
    node = kv.node()
    for conversation_text in CONVERSATIONS:
        name, steps = conversation_text.split(": ", 1)
        told = []
        for server in redis, node:
            conversation = Conversation(server, protocol)
            for step in steps.split(" | "):
                which, commands = step.split(" ", 1)
                conversation.say(int(which), commands)
            told.append(conversation.end())
        assert told[1] == told[0], name


KEYS, ENDS = ("a", "b", "c"), ("LEFT", "RIGHT")
WAITS = ("BLPOP {k} 0", "BRPOP {k} {k} 0", "BLPOP {k} {k} {k} 0", "BLMOVE {k} {k} {end} {end} 0",
         "BRPOPLPUSH {k} {k} 0", "BLMPOP 0 1 {k} {end}", "BLMPOP 0 2 {k} {k} {end} COUNT 2", "BZPOPMIN {k} {k} 0",
         "BZPOPMAX {k} 0", "BZMPOP 0 2 {k} {k} MIN COUNT 2")
ACTS = ("RPUSH {k} {n}", "LPUSH {k} {n} {n}", "RPUSH {k} {n} {n} {n}", "LPOP {k}", "DEL {k}", "SET {k} {n}",
        "RENAME {k} {k}", "COPY {k} {k} REPLACE", "LMOVE {k} {k} {end} {end}", "LRANGE {k} 0 -1", "RPUSHX {k} {n}",
        "LINSERT {k} AFTER {n} {n}", "LTRIM {k} 1 -1", "SADD {k} {n}", "ZADD {k} {n} a {n} b",
        "ZADD {k} {n} {n}", "ZPOPMIN {k}",
        # They delete the old key first: Redis 7.4 does not wake waiting clients if a command replaces a key.
        "DEL a; SORT b STORE a", "DEL b; SORT c STORE b", "DEL b; ZUNIONSTORE b 2 a c", "DEL c; ZUNIONSTORE c 1 b")


def fill(rng, pattern):
    return re.sub(r"{(\w+)}", lambda m: rng.choice({"k": KEYS, "end": ENDS, "n": "12345"}[m[1]]), pattern)


def random_step(rng, blocked):
    which = rng.choice([i for i, waits in enumerate(blocked) if not waits])
    if rng.random() < 0.45 and sum(blocked) < len(blocked) - 1:
        return which, fill(rng, rng.choice(WAITS))
    acts = "; ".join(fill(rng, rng.choice(ACTS)) for _ in range(rng.choice((1, 1, 1, 3))))
    return which, f"MULTI; {acts}; EXEC" if rng.random() < 0.3 else acts


def test_random_conversations(kv, redis):
    node = kv.node()
    for seed in some_seeds(ROUNDS):
        rng, steps = random.Random(seed), []
        conversation = Conversation(redis, count=5)
        while len(steps) < 25:
            steps.append(random_step(rng, conversation.blocked()))
            conversation.say(*steps[-1])
        wanted = conversation.end()
        conversation = Conversation(node, count=5)
        for step in steps:
            conversation.say(*step)
        assert conversation.end() == wanted, (f"KV_SEED={seed}", steps)


# --- one node --------------------------------------------------------------------------------------


def test_a_timeout_ends_the_wait_in_time(kv, redis):
    node = kv.node()
    for server in redis, node:
        with Resp(server.host, server.port) as conn:
            begin = time.monotonic()
            assert conn.ask("BLPOP", "a", "0.3").raw == b"*-1\r\n"
            assert 0.3 <= time.monotonic() - begin < 2
            assert conn.ask("BRPOPLPUSH", "a", "b", "0.01").raw == b"*-1\r\n"
            assert blocked_clients(conn) == 0


@pytest.mark.parametrize("goes", ["close", "close after a long pipeline", "half close", "reset", "killed"])
def test_a_client_that_has_gone_takes_no_item(kv, redis, goes):
    node = kv.node()
    for server in redis, node:
        with Resp(server.host, server.port) as conn:
            client = Client(server).blocks(conn, "BLPOP", "a", "b", "0")
            other = Client(server).blocks(conn, "BLPOP", "a", "0")
            assert blocked_clients(conn) == 2
            if goes == "killed":
                conn.send(encode(["CLIENT", "KILL", "ID", client.id]) + encode(["RPUSH", "a", "1"]))
                assert [conn.reply().value for _ in range(2)] == [1, 1]
            elif goes == "half close":
                client.sock.shutdown(socket.SHUT_WR)
                assert client.rest() == b""
            elif goes == "reset":
                client.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                client.close()
            else:
                client.send(encode(["ECHO", "x" * 100_000]) * (30 if "pipeline" in goes else 0))
                client.close()
            eventually(lambda: blocked_clients(conn) <= 1, 10, "the client has gone")
            conn.value("RPUSH", "b", "1")
            if goes != "killed":
                conn.value("RPUSH", "a", "1")
            assert other.reply().plain() == [b"a", b"1"]
            assert conn.value("LRANGE", "b", "0", "-1") == [b"1"] and blocked_clients(conn) == 0
            conn.value("FLUSHALL")


def test_a_subscriber_gets_messages_while_it_waits(kv, redis):
    node = kv.node()
    for server in redis, node:
        with Resp(server.host, server.port) as conn, Client(server, protocol=3) as client:
            client.value("SUBSCRIBE", "news")
            client.blocks(conn, "BLPOP", "a", "0")
            conn.value("PUBLISH", "news", "hi")
            assert client.reply().plain() == [b"message", b"news", b"hi"]
            conn.value("RPUSH", "a", "1")
            assert client.reply().plain() == [b"a", b"1"]


def test_a_long_pipeline_waits_behind_the_command(kv):
    """Also if it is so long that the node stops reading from the client."""
    node = kv.node(max_output="64KiB")
    with Resp(node.host, node.port) as conn, Client(node) as client:
        client.blocks(conn, "BLPOP", "a", "0")
        pipeline = b"".join(encode(["SET", "k%d" % i, "v" * 1000]) for i in range(5000))
        sender = threading.Thread(target=client.send, args=(pipeline,))
        sender.start()
        always(lambda: conn.value("DBSIZE") == 0, 0.3, "nothing of the pipeline runs")
        conn.value("RPUSH", "a", "1")
        assert client.reply().plain() == [b"a", b"1"]
        assert all(client.reply().raw == b"+OK\r\n" for _ in range(5000))
        sender.join()


def test_a_node_that_stops_ends_the_connections_of_clients_that_wait(kv):
    node = kv.node_with_data()
    with Resp(node.host, node.port) as conn:
        client = Client(node).blocks(conn, "BLPOP", "a", "0")
        begin = time.monotonic()
        node.stop()
        assert client.rest() == b"" and time.monotonic() - begin < 5
    node.start()
    node.wait_ready()
    with Resp(node.host, node.port) as conn:
        client = Client(node).blocks(conn, "BLPOP", "a", "0")
        conn.value("RPUSH", "a", "1", "2")
        assert client.reply().plain() == [b"a", b"1"]
        node.kill()
    node.start()
    node.wait_ready()
    with Resp(node.host, node.port) as conn:
        assert conn.value("LRANGE", "a", "0", "-1") == [b"2"]


def test_clients_are_served_after_a_script_that_pauses(kv):
    node = kv.node(script_timeout="50ms")
    with Resp(node.host, node.port) as conn, Resp(node.host, node.port) as other:
        client = Client(node).blocks(conn, "BLPOP", "a", "0")
        conn.send(encode(["EVAL", "redis.call('RPUSH', 'a', 1) for i = 1, 3e7 do end "
                          "return redis.call('RPUSH', 'a', 2)", "0"]))
        eventually(lambda: other.ask("GET", "x").raw.startswith(b"-BUSY"), 10, "the script is slow")
        assert conn.reply().value == 2 and client.reply().plain() == [b"a", b"1"]
        assert other.value("LLEN", "a") == 1


# --- several nodes ---------------------------------------------------------------------------------


def test_an_item_from_another_node_serves_the_first_client(kv):
    nodes = kv.cluster(2)
    with Resp(nodes[0].host, nodes[0].port) as here, Resp(nodes[1].host, nodes[1].port) as there:
        clients = [Client(nodes[0]).blocks(here, *words.split())
                   for words in ("BLPOP x a 0", "BLMOVE a b LEFT LEFT 0", "BLPOP b 0", "BLPOP a 0")]
        there.value("RPUSH", "a", "1", "2", "3", "4")
        assert [client.reply().plain() for client in clients] == [[b"a", b"1"], b"2", [b"b", b"2"], [b"a", b"3"]]
        eventually(lambda: there.value("LRANGE", "a", "0", "-1") == [b"4"], 10, "the others have gone there, too")
        assert there.value("EXISTS", "b") == 0


def test_a_reply_waits_for_peers_as_that_of_any_write(kv):
    nodes = kv.cluster(2, min_acks=1, ack_timeout=f"{SLOWNESS}s")
    with Resp(nodes[0].host, nodes[0].port) as conn:
        client = Client(nodes[0]).blocks(conn, "BLPOP", "a", "0")
        conn.value("RPUSH", "a", "1")
        assert client.reply().plain() == [b"a", b"1"]
        client.blocks(conn, "BLPOP", "a", "0")
        nodes[1].pause()
        assert conn.ask("RPUSH", "a", "2").raw.startswith(b"-NOREPLICAS")
        assert client.reply().raw.startswith(b"-NOREPLICAS")
        nodes[1].resume()


def test_many_clients_that_wait_cost_others_nothing(kv):
    """A queue with 500 clients, through which 20,000 items go."""
    node = kv.node()
    with Resp(node.host, node.port) as conn:
        clients = [Client(node) for _ in range(500)]
        for client in clients:
            client.send(encode(["BLPOP", "idle", "queue", "0"]) * 40)
        eventually(lambda: blocked_clients(conn) == 500, 20, "all wait")
        watch = Stopwatch(node)
        for i in range(2000):
            conn.value("SET", "k", i)
        quiet_s = watch.elapsed_s
        for i in range(200):
            conn.value("RPUSH", "queue", *range(i * 100, i * 100 + 100))
        got = [int(client.reply().value[1].value) for _ in range(40) for client in clients]
        assert sorted(got) == list(range(20000)) and blocked_clients(conn) == 0
        print("2000 commands with 500 clients that wait:", quiet_s)
        assert quiet_s < 2
