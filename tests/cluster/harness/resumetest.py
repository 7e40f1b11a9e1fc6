"""Clients that notice each closed connection, and each command that runs twice or not at all.

    with Traffic(nodes) as traffic:
        traffic.wait_progress(nodes)
    traffic.check(conn, undisturbed=nodes)
"""

import threading
from collections import Counter
from contextlib import suppress

from kvtest import eventually
from leadertest import connect
from resp import encode

DATABASE = 1  # so a resume that forgets the state shows


def resume_counts(nodes):
    """Returns the sums of these nodes: "resumed", and the closed connections by reason."""
    counts = Counter()
    for info in (node.info() for node in nodes):
        pairs = [pair.split("=") for pair in info["not_resumed_reasons"].split(",") if pair != "-"]
        assert sum(int(count) for _, count in pairs) == int(info["connections_not_resumed"])
        counts.update({reason: int(count) for reason, count in [("resumed", info["connections_resumed"]), *pairs]})
    return dict(+counts)


def value_of(conn):
    reply = conn.reply()
    if reply.raw.startswith(b"-LOADING"):
        raise ConnectionError(reply)
    assert not reply.is_error, reply
    return reply.plain()


class Caller(threading.Thread):
    """Calls step() again and again. After an error it connects again, but it never repeats a command."""

    def __init__(self, node, dial):
        super().__init__(name=f"{type(self).__name__}:{node.name}", daemon=True)
        self.node, self.dial = node, dial
        self.sent, self.results, self.errors, self.failure, self.ended = 0, [], [], None, threading.Event()

    def run(self):
        try:
            while not self.ended.wait(0.02):
                try:
                    with self.dial(self.node) as conn:
                        self.ask(conn, ["SELECT", DATABASE])
                        self.serve(conn)
                except OSError as error:
                    self.errors.append(error)
        except Exception as error:
            self.failure = error

    @staticmethod
    def ask(conn, *commands):
        conn.send(b"".join(map(encode, commands)))
        return [value_of(conn) for _ in commands]

    def serve(self, conn):
        while not self.ended.is_set():
            self.step(conn)

    def next_numbers(self, count):
        self.sent += count
        return range(self.sent - count, self.sent)


class Appender(Caller):
    """Each reply names the place of its item, and a read stands between the writes."""

    def step(self, conn):
        one, two = self.next_numbers(2)
        first, last, second = self.ask(conn, ["RPUSH", self.name, one], ["LINDEX", self.name, -1],
                                       ["RPUSH", self.name, two])
        assert (int(last), second) == (one, first + 1)
        self.results += [(one, first), (two, second)]

    def check(self, conn):
        items = list(map(int, conn.value("LRANGE", self.name, 0, -1)))
        assert len(set(items)) == len(items), f"{self.name}: a command has run twice"
        assert [(items[length - 1], length) for _, length in self.results] == self.results


class Producer(Caller):
    def step(self, conn):
        jobs = self.next_numbers(2)
        self.ask(conn, ["LPUSH", f"jobs:{self.node.name}", *jobs], ["PUBLISH", f"news:{self.node.name}", jobs[0]])
        self.results += jobs


class Worker(Caller):
    def step(self, conn):
        if item := self.ask(conn, ["BRPOP", f"jobs:{self.node.name}", 0.2])[0]:
            self.results.append(int(item[1]))


class Subscriber(Caller):
    has_subscribed = False

    def serve(self, conn):
        self.ask(conn, ["SUBSCRIBE", f"news:{self.node.name}"])
        self.has_subscribed = True
        while (text := value_of(conn)[2]) != b"end":
            self.results.append(int(text))


class Traffic:
    """Each node has a client of each kind, and two workers. dial(node) returns a connection."""

    def __init__(self, nodes, dial=connect):
        self.nodes, self.dial = list(nodes), dial
        self.callers = [kind(node, dial) for kind in (Subscriber, Worker, Worker, Producer, Appender) for node in nodes]

    def _of(self, kind, node):
        return [caller for caller in self.callers if isinstance(caller, kind) and caller.node is node]

    def __enter__(self):
        for caller in self.callers:
            caller.start()
            if isinstance(caller, Subscriber):
                eventually(lambda one=caller: one.has_subscribed, 15, f"{caller.name} subscribes")
        return self

    def __exit__(self, failure, *_):
        for caller in self.callers:
            caller.ended.set()
        for caller in reversed([] if failure else self.callers):
            while caller.is_alive():
                if isinstance(caller, Subscriber):
                    with suppress(OSError), self.dial(caller.node) as conn:
                        conn.ask("PUBLISH", f"news:{caller.node.name}", "end")
                caller.join(0.1)

    def _raise_failures(self):
        for caller in self.callers:
            if caller.failure:
                raise caller.failure

    def wait_progress(self, nodes):
        for one, goal in [(one, len(one.results) + 10) for one in self.callers if one.node in nodes]:
            eventually(lambda one=one, goal=goal: self._raise_failures() or len(one.results) >= goal, 30,
                       f"{one.name} gets replies")

    def check(self, conn, undisturbed):
        """Nothing has happened twice. The clients of the undisturbed nodes have also missed nothing."""
        self._raise_failures()
        conn.value("SELECT", DATABASE)
        for node in self.nodes:
            [appender], [producer], [subscriber] = (self._of(kind, node) for kind in (Appender, Producer, Subscriber))
            appender.check(conn)
            jobs = sorted([*(job for worker in self._of(Worker, node) for job in worker.results),
                           *map(int, conn.value("LRANGE", f"jobs:{node.name}", 0, -1))])
            assert len(set(jobs)) == len(jobs), f"{node.name}: a job was pushed or taken twice"
            assert subscriber.results == sorted(set(subscriber.results)), f"{node.name}: a message came twice"
            if node in undisturbed:
                assert [(one.name, one.errors) for one in self._of(Caller, node) if one.errors] == []
                assert jobs == producer.results and subscriber.results == producer.results[::2]
