"""Clients that move between the nodes of a cluster, and expect every reply that one Redis gives."""

import itertools
import random
import threading
from functools import cache

from documentpeer import PARTITIONS, partition
from kvtest import eventually
from olddata import IN_2100_MS
from resp import Resp, encode

COMMANDS_OF_A_VISIT = 30
ELEMENTS = ("a", "b")  # so few that keys often become empty
FORMS = {
    "hash": ("HSET {key} {element} {number}", "HINCRBY {key} {element} {number}", "HDEL {key} {element}",
             "HDEL {key} a b", "HMGET {key} a b"),
    "list": ("RPUSH {key} {number}", "LPUSH {key} {number}", "LPOP {key}", "RPOP {key} 5", "LRANGE {key} 0 -1"),
    "set": ("SADD {key} {element}", "SREM {key} {element}", "SMISMEMBER {key} a b"),
    "zset": ("ZINCRBY {key} {number} {element}", "ZPOPMIN {key}", "ZRANGE {key} 0 -1 WITHSCORES"),
    "counter": ("INCRBY {key} {number}", "INCR {key}", "SET {key} {number}", "SET {key} {number} KEEPTTL",
                "SET {key} {number} PXAT {later}", "GET {key}"),
}
ON_ANY_KEY = ("PEXPIREAT {key} {later}",) * 5 + ("PERSIST {key}", "PERSIST {key}", "DEL {key}", "PEXPIREAT {key} 1")


def text(data):
    return data.decode("latin-1")


def value_of(conn, key, kind):
    if kind == "string":
        return text(conn.value("GET", key))
    if kind in ("list", "set"):
        items = conn.value("LRANGE", key, 0, -1) if kind == "list" else sorted(conn.value("SMEMBERS", key))
        return [text(item) for item in items]
    words = conn.value("HGETALL", key) if kind == "hash" else conn.value("ZRANGE", key, 0, -1, "WITHSCORES")
    pairs = zip(map(text, words[::2]), map(text, words[1::2]))
    return dict(pairs) if kind == "hash" else [[member, repr(float(score))] for member, score in pairs]


def content(conn, databases=range(16), pattern="*"):
    """Returns the keys of a server in the form of data/format3/expected.json."""
    found = []
    for database in databases:
        conn.value("SELECT", database)
        for key in sorted(conn.value("KEYS", pattern)):
            kind = text(conn.value("TYPE", key))
            found.append({"database": database, "key": text(key), "type": kind,
                          "expires_ms": conn.value("PEXPIRETIME", key), "value": value_of(conn, key, kind)})
    return found


@cache
def markers(name, database):
    """Returns two keys that show whether the writes before them have arrived. A stream keeps the order of the writes,
    but a third node's delta can overtake it. A delta begins with one of these keys, and ends with the other."""
    keys = (f"{name}:{number}".encode() for number in itertools.count())
    return [next(key for key in keys if partition(key, database) == wanted) for wanted in (0, PARTITIONS - 1)]


class Application(threading.Thread):
    """Has a database of its own. Visits a random node, waits until the node has all its earlier writes, and sends
    random commands. Each visit also increments a counter that all applications share."""

    SHARED = "visits"  # in database 0

    def __init__(self, database, nodes, redis):
        super().__init__(name=f"application{database}", daemon=True)
        self.database, self.nodes, self.redis = database, nodes, redis
        self.source = random.Random(database)
        self.increments = 0  # one for each visit
        self.history = {}  # of each key: the last commands, for the message of a failure
        self.last_visits = {}  # by the name of the node
        self.avoided = None  # a node that the next visits leave out
        self.failure = None
        self.ended = threading.Event()

    def run(self):
        try:
            with self.redis.connect() as model:
                model.value("SELECT", self.database)
                while not self.ended.is_set():
                    self._visit(self.source.choice([node for node in self.nodes if node is not self.avoided]), model)
        except Exception as error:
            self.failure = error

    def _visit(self, node, model):
        with Resp(node.host, node.port) as conn:
            conn.value("INCR", self.SHARED)
            conn.value("SELECT", self.database)
            for name, visit in self.last_visits.items():
                keys = markers(name, self.database)
                eventually(lambda keys=keys, visit=visit: conn.value("MGET", *keys) == [visit, visit], 20,
                           f"{node.name} has the writes of {name}")
            self._compare(node, conn, model)
            self.last_visits[node.name] = b"%d" % self.increments
            first, last = markers(node.name, self.database)
            conn.value("MSET", first, self.increments, last, self.increments)
        self.increments += 1

    def _compare(self, node, conn, model):
        lines = []
        for _ in range(COMMANDS_OF_A_VISIT):
            key, line = self._command()
            lines += [(key, f"PEXPIRETIME {key}"), (key, line), (key, f"PEXPIRETIME {key}")]
        for server in conn, model:
            server.send(b"".join(encode(line.split()) for _, line in lines))
        for key, line in lines:
            self.history[key] = [*self.history.get(key, [])[-40:], f"{node.name}: {line}"]
            ours, theirs = conn.reply(), model.reply()
            assert ours.raw == theirs.raw and not ours.is_error, f"{ours} instead of {theirs}: {self.history[key]}"

    def _command(self):
        """Some keys are used seldom, so that the nodes drop their tombstones in between."""
        kind = self.source.choice(list(FORMS))
        key = f"key:{kind}{self.source.randrange(self.source.choice((1, 20)))}"
        form = self.source.choice(ON_ANY_KEY if self.source.random() < 0.35 else FORMS[kind])
        return key, form.format(key=key, element=self.source.choice(ELEMENTS), number=self.source.randrange(1, 100),
                                later=IN_2100_MS + self.source.randrange(1 << 20))

    def end(self):
        self.ended.set()
        self.join()
        if self.failure:
            raise self.failure

    def compare_all(self):
        with self.redis.connect() as model:
            expected = content(model, [self.database])
        for node in self.nodes:
            with Resp(node.host, node.port) as conn:
                assert content(conn, [self.database], "key:*") == expected, node.name


def wait_for_visits(applications, count):
    """Waits until each application has finished so many more visits. Raises the failure of any of them."""
    for application, goal in [(application, application.increments + count) for application in applications]:
        eventually(lambda one=application, goal=goal: one.increments >= goal or one.failure, 60, "the visits go on")
        if application.failure:
            raise application.failure
