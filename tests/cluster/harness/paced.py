"""An application that sends 50 requests a second, and notes all that it notices of a fault."""

from __future__ import annotations

import itertools
import os
import random
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

from kvtest import eventually
from resp import Reply, Resp

CONNECTIONS, PERIOD_S, VALUE_BYTES = 5, 0.1, 8192


def plain(reply: Reply) -> bytes | int | None:
    if reply.is_error:
        raise OSError(reply.value.decode(errors="replace"))
    return reply.plain()


class Client:
    """Sends INCR, SET, and a GET of each key, one at a time. It reconnects after an error."""

    def __init__(self, app: Application, number: int) -> None:
        self.app, self.counter, self.key = app, f"n{number}", f"v{number}"
        self.requests = itertools.cycle([self._increment, self._set, self._get_counter, self._get])
        self.replies: list[tuple[float, float]] = []  # when each came, and how long it took
        self.count = self.unanswered = 0  # of increments

    def run(self) -> None:
        while not self.app.ended.wait(random.uniform(0, PERIOD_S)):
            try:
                with closing(self.app.connect()) as conn:
                    while not self.app.ended.is_set():
                        self._request(conn)
            except OSError as error:
                self.app.errors.append((time.monotonic(), str(error)))

    def _request(self, conn: Resp) -> None:
        began = time.monotonic()
        next(self.requests)(conn)
        took_s = time.monotonic() - began
        self.replies.append((began + took_s, took_s))
        self.app.ended.wait(PERIOD_S * random.uniform(0.8, 1.2) - took_s)

    def _increment(self, conn: Resp) -> None:
        self.unanswered += 1
        count = plain(conn.ask("INCR", self.counter))
        self.unanswered -= 1
        self._compare(int(count), self.count + 1)

    def _get_counter(self, conn: Resp) -> None:
        self._compare(int(plain(conn.ask("GET", self.counter)) or 0), self.count)

    def _compare(self, count: int, expected: int) -> None:
        if expected <= count <= expected + self.unanswered:
            self.unanswered -= count - expected
        else:
            self.app.wrong.append(f"{self.counter} is {count} instead of {expected}")
        self.count = count

    def _set(self, conn: Resp) -> None:
        self.app.write_more(conn)
        plain(conn.ask("SET", self.key, os.urandom(VALUE_BYTES)))

    def _get(self, conn: Resp) -> None:
        plain(conn.ask("GET", self.key))


class Application:
    """Runs its clients within `with`. They call write_more() before each SET."""

    def __init__(self, connect: Callable[[], Resp], write_more: Callable[[Resp], None] = lambda _: None) -> None:
        self.connect, self.write_more, self.ended = connect, write_more, threading.Event()
        self.clients = [Client(self, number) for number in range(CONNECTIONS)]
        self.errors: list[tuple[float, str]] = []
        self.wrong: list[str] = []  # lost or doubled increments

    def __enter__(self) -> Application:
        self._threads = ThreadPoolExecutor(CONNECTIONS)
        self._outcomes = self._threads.map(Client.run, self.clients)
        return self

    def __exit__(self, *_: object) -> None:
        self.ended.set()
        with self._threads:
            list(self._outcomes)

    def wait_progress(self, deadline_s: float = 30) -> None:
        """Waits until each client has sent each kind of request anew, and has got the reply."""
        goals = {client: len(client.replies) + 5 for client in self.clients}
        eventually(lambda: all(len(client.replies) >= goal for client, goal in goals.items()), deadline_s,
                   "all clients get replies")

    def waits_s(self, since: float, till: float) -> list[float]:
        return sorted(took_s for client in self.clients for at, took_s in client.replies if since <= at < till)

    def pace(self, since: float, till: float) -> float:
        """The share of the planned requests that got a reply."""
        return len(self.waits_s(since, till)) * PERIOD_S / CONNECTIONS / (till - since)

    def longest_pause_s(self, since: float, till: float) -> float:
        times = ([since, *(at for at, _ in client.replies if since <= at < till), till] for client in self.clients)
        return max(later - earlier for its in times for earlier, later in itertools.pairwise(its))
