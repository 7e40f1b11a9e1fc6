"""Three servers, each in a region of its own: 100 ms for a round trip, and 50 Mbit/s between two regions.

The master of Redis is in the first region. Bytes are all that the last region sends and receives."""

from __future__ import annotations

import contextlib
import json
import random
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import redis

from store import CORES, DEADLINE_S, Row, Setup, until

sys.path.append(str(Path(__file__).parents[1] / "cluster" / "harness"))

import wan  # noqa: E402

NAMES = HOME, THIRD, FAR = ["a", "b", "c"]
PORT, LEADER_PORT = 10001, 10002
SESSION_BYTES = 468
KEYS, MISSED_SESSIONS = 10_000, 29_000
# The load lasts for 10 s, so it includes one comparison of the digests.
WRITES, WRITES_A_SECOND, PIPELINE = 50_000, 5_000, 50
# Requests are timed beside a mixed load, each of whose commands comes once in this time.
MIX_PAUSE_S, REQUESTS, LONG_VALUE_BYTES = 0.01, 40, 4 << 20

Command = Callable[[int], Sequence[object]]  # from the number of a key
Figure = tuple[str, float, str]  # title, value, unit


def why_not() -> str:
    return str(wan.why_not() or "")


def set_session(key: int) -> Sequence[object]:
    """About half of a session is random digits."""
    head = json.dumps({"cookie": {"originalMaxAge": 86400000, "secure": True, "httpOnly": True, "path": "/"},
                       "user": {"id": key, "email": f"user{key}@example.com", "roles": ["customer"], "locale": "en"},
                       "cart": [{"item": random.randrange(10**6), "count": 1} for _ in range(2)], "token": ""})[:-2]
    return ["SET", f"sess:{key:06}", (head + random.randbytes(200).hex())[:SESSION_BYTES - 2] + '"}', "EX", 86400]


def count_hit(key: int) -> Sequence[object]:
    return ["INCR", f"hits:{key:06}"]


class Regions:
    def __init__(self, stack: contextlib.ExitStack, program: str, directory: Path, scale: int) -> None:
        self.stack, self.program, self.directory, self.scale = stack, program, directory, scale
        self.is_ours = "simple-kv" in Path(program).name
        self.net = stack.enter_context(contextlib.closing(wan.Wan(NAMES, 0.1 / scale)))
        self.clients = {name: self.client(name, PORT) for name in NAMES}
        self.servers = {name: self.start(name) for name in NAMES}
        self.await_copies(NAMES, NAMES)
        if self.is_ours:
            until(lambda: all(self.leader_for(name) == self.leader_for(HOME) in NAMES for name in NAMES), "one leads")

    def client(self, name: str, port: int) -> redis.Redis:
        return redis.Redis(self.net[name].address, port, socket_timeout=DEADLINE_S)

    def start(self, name: str) -> subprocess.Popen[bytes]:
        own = self.directory / name
        own.mkdir(exist_ok=True)
        if self.is_ours:
            options = ["--name", name, "--leader-port", LEADER_PORT, "--password-file", "none", "--data-dir", own,
                       "--peers", ",".join(f"{self.net[peer].address}:{PORT}" for peer in NAMES)]
        else:
            options = ["--protected-mode", "no", "--dir", own, "--repl-diskless-sync-delay", 0,
                       *(["--replicaof", self.net[HOME].address, PORT] if name != HOME else [])]
        with self.net[name].entered():
            server = self.stack.enter_context(subprocess.Popen(
                ["taskset", "-c", ",".join(map(str, CORES)), self.program, "--bind", self.net[name].address,
                 "--port", str(PORT), *map(str, options)], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
        self.stack.callback(server.kill)
        return server

    def ask(self, name: str, *words: object) -> object:
        """Returns None if the server is not ready."""
        with self.net[name].entered(), contextlib.suppress(redis.ConnectionError):
            return self.clients[name].execute_command(*words)
        return None

    def leader_for(self, name: str) -> str:
        return str(self.clients[name].info()["leader"])

    def await_copies(self, writers: Sequence[str], readers: Sequence[str]) -> None:
        mark = random.randbytes(8)
        for writer in writers if self.is_ours else [HOME]:
            until(lambda: bool(self.ask(writer, "SET", writer, mark)), "the server takes writes")
            until(lambda: all(self.ask(name, "GET", writer) == mark for name in readers), "all have the writes")

    def write(self, command: Command, keys: Sequence[int]) -> None:
        begin = time.monotonic()
        for first in range(0, len(keys), PIPELINE):
            batch = self.clients[HOME].pipeline(transaction=False)
            for key in keys[first:first + PIPELINE]:
                batch.execute_command(*command(key))
            batch.execute()
            time.sleep(max(0, begin + first / WRITES_A_SECOND - time.monotonic()))

    def connect(self, region: str, port: int) -> redis.Redis:
        """A client of Redis must go to the master."""
        client = self.client(*((region, port) if self.is_ours else (HOME, PORT)))
        with self.net[region].entered():
            client.ping()
        return self.stack.enter_context(client)

    @contextlib.contextmanager
    def mixed_load(self, home: str, other: str) -> Iterator[None]:
        """Writes of keys that soon expire and messages on the leader port, and reads and writes on local ports."""
        leader, near, far = (self.connect(*way).connection_pool.get_connection("PING")
                             for way in ((home, LEADER_PORT), (home, PORT), (other, PORT)))
        done = threading.Event()

        def send() -> None:
            count = 0
            while not done.wait(MIX_PAUSE_S):  # the few replies fit into the sockets
                count += 1
                leader.send_command("SET", f"lock:{count}", 1, "PX", 500)
                if count % 2 == 0:
                    leader.send_command("PUBLISH", "news", count)
                near.send_command("GET", f"lock:{count}")
                far.send_command("SET", f"seen:{count}", 1, "PX", 500)

        with ThreadPoolExecutor(1) as pool:
            sender = pool.submit(send)
            try:
                yield
            finally:
                done.set()
            sender.result()

    def request_ms(self, client: redis.Redis, words: Sequence[object], count: int = REQUESTS) -> float:
        """The mean: a median would hide the requests that take a second round trip."""
        times = []
        for _ in range(max(1, count // self.scale)):
            time.sleep(random.random() * 0.05)  # out of step with the servers' timers
            begin = time.monotonic()
            client.execute_command(*words)
            times.append(time.monotonic() - begin)
        return statistics.mean(times) * 1000

    def requests(self) -> Iterator[Figure]:
        home = self.leader_for(HOME) if self.is_ours else HOME
        other = max(set(NAMES) - {home})
        rows = {"`SET` on the local port, in another region": (self.connect(other, PORT), ["SET", "k", 1]),
                "`SET` on the leader port, in another region": (self.connect(other, LEADER_PORT), ["SET", "l", 1]),
                "`GET` on the leader port, in another region": (self.connect(other, LEADER_PORT), ["GET", "l"]),
                "`SET` on the leader port, in its region": (self.connect(home, LEADER_PORT), ["SET", "m", 1])}
        with self.mixed_load(home, other), ThreadPoolExecutor(len(rows)) as pool:
            means = list(pool.map(lambda row: self.request_ms(*row), rows.values()))
        yield from ((title, mean, "ms") for title, mean in zip(rows, means))
        client = self.connect(home, LEADER_PORT)
        client.set("long", bytes(LONG_VALUE_BYTES))
        self.await_copies([HOME], NAMES)
        yield "`GET` of 4 MiB on the leader port, in its region", self.request_ms(client, ["GET", "long"], 3), "ms"
        client.delete("long")

    def catch_up(self) -> Iterator[Figure]:
        self.servers[FAR].terminate()
        self.servers[FAR].wait()
        self.write(set_session, range(MISSED_SESSIONS // self.scale))
        self.await_copies([HOME], [HOME, THIRD])
        keys, before, begin = self.ask(HOME, "DBSIZE"), self.net.carried_bytes(FAR), time.monotonic()
        self.start(FAR)
        until(lambda: self.ask(FAR, "DBSIZE") == keys, "the server has caught up")
        yield "catching up on 13.9 MB of sessions", time.monotonic() - begin, "s"
        self.await_copies(NAMES, NAMES)  # so that data counts which comes twice
        yield "the same, on the wire", (self.net.carried_bytes(FAR) - before) / 1e6, "MB"

    def bytes_a_write(self) -> Iterator[Figure]:
        for title, command in (f"a session of {SESSION_BYTES} bytes", set_session), ("an `INCR`", count_hit):
            before, count = self.net.carried_bytes(FAR), WRITES // self.scale
            self.write(command, random.choices(range(KEYS), k=count))
            self.await_copies([HOME], NAMES)
            yield f"{title}, on the wire", (self.net.carried_bytes(FAR) - before) / count, "bytes"


def figures(setup: Setup, directory: Path, scale: int) -> list[Figure]:
    with contextlib.ExitStack() as stack:
        regions = Regions(stack, setup.program, Path(tempfile.mkdtemp(dir=directory)), scale)
        # The mixed load comes last: a restarted node would count its expired keys for some seconds.
        traffic = [*regions.catch_up(), *regions.bytes_a_write()]
        found = [*regions.requests(), *traffic]
    return found


def measure(setups: Sequence[Setup], directory: Path, scale: int) -> list[Row]:
    return [Row(row[0][0], [value for _, value, _ in row], row[0][2])
            for row in zip(*(figures(setup, directory, scale) for setup in setups))]
