"""The CPU time for what real programs do: small hashes, counters, queues and rate limiters."""

from __future__ import annotations

import contextlib
import itertools
import random
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass

import apps
from batches import Clients, Commands, connected, pack
from cpu import cpu_us
from rounds import Figures, Plan, Series, in_turn
from store import Store

PIPELINE, CONNECTIONS = 16, 50
NOW_MS = 1_700_000_000_000
JOB = "j" * 200
WINDOWS, WINDOW_ENTRIES = 1_000, 20
BULLMQ_JOBS, BULLMQ_WARM_UP_JOBS = 200, 500
# A node keeps a tombstone for more than 5 s. The queue is steady once the node drops as many as it gets.
STEADY_JOBS_A_SECOND, STEADY_AFTER_S, STEADY_ROUND_S = 2_000, 7, 0.5
DRAW = random.Random(1)


@dataclass(frozen=True)
class Load:
    title: str
    operations: int  # in a round: about 30 ms of load
    operation: Callable[[int, int], Commands]  # from its number, and the number of a random key
    fill: Callable[[int], Commands] = lambda key: []  # writes this key before the measurement
    keys: int = 10_000
    on_three_nodes: bool = True


def noise(size: int) -> str:
    return DRAW.randbytes(size).hex()[:size]


def fields(number: int) -> list[str]:
    """10 fields with a name of 8 bytes and a value of 16."""
    return [word for field in range(10) for word in (f"field_{field:02}", f"{number:016}")]


def members(key: int) -> list[object]:
    return [word for member in range(20) for word in (DRAW.randrange(1000), f"member:{member}")]


def window(number: int, key: int) -> Commands:
    """A rate limiter. Each operation comes one millisecond after the one before."""
    name, now_ms = f"window:{key}", NOW_MS + number
    return [["ZREMRANGEBYSCORE", name, 0, now_ms - WINDOWS * WINDOW_ENTRIES],
            ["ZADD", name, now_ms, f"{now_ms}-{DRAW.randrange(10**6)}"], ["ZCARD", name], ["EXPIRE", name, 3600]]


def full_window(key: int) -> Commands:
    return [command for age in range(WINDOW_ENTRIES, 0, -1) for command in window(key - age * WINDOWS, key)]


def queue_job(number: int, key: int) -> Commands:
    return [["LPUSH", f"queue:{key}", JOB], ["RPOP", f"queue:{key}"]]


def waiting_jobs(key: int) -> Commands:
    return [["LPUSH", f"queue:{key}", *[JOB] * 10]]


# A load can use the keys that one above it has filled.
LOADS = [
    Load("counter: `INCR` + `EXPIRE`", 12_000,
         lambda n, key: [["INCR", f"rate:{key}"], ["EXPIRE", f"rate:{key}", 3600]],
         lambda key: [["INCR", f"rate:{key}"]]),
    Load("small hash: `HSET` of one field", 16_000,
         lambda n, key: [["HSET", f"user:{key}", f"field_{n % 10:02}", f"{n:016}"]],
         lambda key: [["HSET", f"user:{key}", *fields(key)]], on_three_nodes=False),
    Load("small hash: `HGETALL`", 8_000, lambda n, key: [["HGETALL", f"user:{key}"]], on_three_nodes=False),
    Load("new hash: `HSET` of 10 fields", 4_800, lambda n, key: [["HSET", f"new:{n}", *fields(n)]]),
    Load("queue: `LPUSH` + `RPOP`", 8_000, queue_job, waiting_jobs, keys=1),
    Load("stream: `XADD MAXLEN ~ 1000`", 8_000,
         lambda n, key: [["XADD", "events", "MAXLEN", "~", 1000, "*", "event", "added", "jobId", n]]),
    Load("small set: `SADD`", 8_000, lambda n, key: [["SADD", f"tags:{key}", f"tag:{n if n % 2 else n % 20}"]],
         lambda key: [["SADD", f"tags:{key}", *(f"tag:{tag}" for tag in range(20))]], on_three_nodes=False),
    Load("small sorted set: `ZADD`", 8_000,
         lambda n, key: [["ZADD", f"top:{key}", DRAW.randrange(1000), f"member:{n % 20}"]],
         lambda key: [["ZADD", f"top:{key}", *members(key)]], on_three_nodes=False),
    Load("sorted set of 100,000: `ZINCRBY`", 8_000, lambda n, key: [["ZINCRBY", "board", 100, f"player:{key}"]],
         lambda key: [["ZADD", "board", DRAW.randrange(10**6), f"player:{key}"]], keys=100_000, on_three_nodes=False),
    Load("sliding window", 4_800, window, full_window, keys=WINDOWS),
    Load("bitmap of 100 million: `SETBIT`", 8_000, lambda n, key: [["SETBIT", "seen", key * 10_000 + n % 10_000, 1]],
         on_three_nodes=False),
    Load("HyperLogLog: `PFADD`", 16_000, lambda n, key: [["PFADD", "visitors", f"user:{n}"]], on_three_nodes=False),
]


def measure_load(load: Load, clients: dict[Store, Clients], plan: Plan) -> Series:
    keys, count = max(load.keys // plan.scale, 1), load.operations // plan.scale
    batches = pack([commands for key in range(keys) if (commands := load.fill(key))], PIPELINE)
    for its in clients.values():
        its.send(batches)
    numbers = itertools.count()

    def prepare() -> None:
        """All servers get the same operations. Each round has new ones, because a repeated write changes nothing."""
        batches[:] = pack([load.operation(next(numbers), DRAW.randrange(keys)) for _ in range(count)], PIPELINE)

    return Series(load.title, cpu_us(list(clients), plan, lambda store: clients[store].send(batches), count, prepare))


def pipelined(loads: Sequence[Load], stores: list[Store], plan: Plan) -> Iterator[Series]:
    with connected(stores, CONNECTIONS) as clients:
        for load in loads:
            yield measure_load(load, clients, plan)


def bullmq(stores: list[Store], plan: Plan) -> Iterator[Series]:
    count = max(BULLMQ_JOBS // plan.scale, 2)
    possible = [store for store in stores if not store.setup.waits]  # BullMQ sends no WAIT
    with contextlib.ExitStack() as stack:
        runs = {store: stack.enter_context(apps.started(["node", "with-bullmq.js", "10"], store.setup.title,
                                                        store.clients_port))
                for store in possible}
        for run in runs.values():  # loads the scripts, and lets Node.js compile its code
            run(max(BULLMQ_WARM_UP_JOBS // plan.scale, 1))
        rounds = cpu_us(possible, plan, lambda store: runs[store](count), count)
    yield Series("a job of BullMQ", [[dict(zip(possible, figures)).get(store) for store in stores]
                                     for figures in rounds])


def steady_queue(stores: list[Store], plan: Plan) -> Iterator[Series]:
    """This load leaves the servers idle most of the time, so all of them get it at once, and idle time counts."""
    batch = pack([queue_job(0, 0)] * PIPELINE, PIPELINE)
    peers = [store.peers[0] for store in stores if store.peers]
    on_peers: list[Figures] = []
    with connected(stores, 1) as clients:
        def run_for(seconds: float) -> int:
            """Returns the number of jobs."""
            jobs, begin = 0, time.monotonic()
            while jobs == 0 or time.monotonic() < begin + seconds:
                for store in in_turn(stores, jobs // PIPELINE):
                    clients[store].send(batch)
                jobs += PIPELINE
                time.sleep(max(0, begin + jobs / STEADY_JOBS_A_SECOND - time.monotonic()))
            return jobs

        def one_round(number: int) -> Figures:
            before = {node: node.cpu_ns() for node in stores + peers}
            jobs = run_for(STEADY_ROUND_S / plan.scale)
            figures = [(node.cpu_ns() - begin) / 1000 / jobs for node, begin in before.items()]
            on_peers.append(figures[len(stores):])
            return figures[:len(stores)]

        for its in clients.values():
            its.send(pack([waiting_jobs(0)], 1))
        run_for(STEADY_AFTER_S / plan.scale)
        yield Series("a job of a steady queue", plan.repeat(one_round))
    if peers:
        yield Series("the same job, on a peer or replica", on_peers)
