"""SET and GET, sent by valkey-benchmark from 50 connections."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator, Sequence

from cpu import cpu_us
from rounds import Figures, Plan, Series
from store import Failed, Store, find, until

# In a round, at each P: about 0.1 s of load. In a shorter one, the 50 new connections would weigh too much.
REQUESTS = {1: 6_400, 16: 80_000}
TLS_REQUESTS = {1: 16_000, 16: 160_000}  # a new connection costs far more
MANY_KEYS, FEW_KEYS = 1_000_000, 100_000
VALUE_BYTES, CONNECTIONS = 16, 100
WORDS = {"SET": ["SET", "key:__rand_int__", "v" * VALUE_BYTES], "GET": ["GET", "key:__rand_int__"]}


def generate(store: Store, *arguments: str | int) -> float:
    """Runs the load generator. Returns requests a second."""
    command = [find("valkey-benchmark"), "-p", str(store.clients_port), *(["--tls", "--insecure"] if store.tls else []),
               "-c", "5" if store.quick else "50", "--csv", *map(str, arguments)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as client:
        def has_ended() -> bool:
            store.fail_if_ended()  # valkey-benchmark would try forever
            return client.poll() is not None
        try:
            until(has_ended, "the load generator ends", 0.005)
        finally:
            client.kill()
        output = client.communicate()[0]
    if client.returncode != 0 or "rror" in output:
        raise Failed(f"{' '.join(command)}: {output[-1000:]}")
    return float(output.splitlines()[-1].split('","')[1])


def fill(stores: list[Store], keys: int) -> None:
    """Writes every key once."""
    for store in stores:
        generate(store, "-t", "set", "-P", 50, "-c", 5, "--sequential", "-r", keys, "-n", keys, "-d", VALUE_BYTES)
        if store.client.strlen(f"key:{keys - 1:012}") != VALUE_BYTES:
            raise Failed(f"{store.setup.title} lacks the last key")


def send(store: Store, command: str, pipeline: int, count: int, keys: int) -> float:
    """Returns requests a second."""
    if not store.setup.waits:
        return generate(store, "-r", keys, "-n", count, "-P", pipeline, "--", *WORDS[command])
    # One WAIT follows each batch in the same packet, which is the cheapest way for Redis. It counts as a request.
    return generate(store, "-r", keys, "-n", count // pipeline * (pipeline + 1), "--", pipeline, *WORDS[command],
                    ";", "WAIT", 1, 0)


def cpu(stores: list[Store], plan: Plan, command: str, pipeline: int, keys: int) -> list[Figures]:
    count = (TLS_REQUESTS if stores[0].tls else REQUESTS)[pipeline] // plan.scale
    return cpu_us(stores, plan, lambda store: send(store, command, pipeline, count, keys), count)


def small(stores: list[Store], plan: Plan) -> Iterator[Series]:
    keys = MANY_KEYS // plan.scale
    fill(stores, keys)
    for command in WORDS:
        for pipeline in REQUESTS:
            yield Series(f"`{command}`, P={pipeline}", cpu(stores, plan, command, pipeline, keys))


def sets(title: str, stores: list[Store], plan: Plan, pipelines: Sequence[int] = (1, 16)) -> Iterator[Series]:
    """`title` says what is special about the servers."""
    keys = FEW_KEYS // plan.scale
    fill(stores, keys)
    for pipeline in pipelines:
        yield Series(f"{title}, P={pipeline}", cpu(stores, plan, "SET", pipeline, keys))


def synced_sets(stores: list[Store], plan: Plan) -> Iterator[Series]:
    """CPU time does not show how long the server waits for the disk."""
    yield from sets("`always`", stores, plan)
    count, keys = REQUESTS[16] // plan.scale, FEW_KEYS // plan.scale
    yield Series("`always`, P=16: elapsed time",
                 plan.each(stores, lambda store: 1e6 / send(store, "SET", 16, count, keys)))


def encrypted_sets(stores: list[Store], plan: Plan) -> Iterator[Series]:
    yield from sets("TLS", stores, plan)
    count = max(CONNECTIONS // plan.scale, 2)
    arguments = ["-t", "ping_mbulk", "-k", "0", "-c", "2", "-n", str(count)]
    yield Series("TLS: a new connection with one `PING`",
                 cpu_us(stores, plan, lambda store: generate(store, *arguments), count))
