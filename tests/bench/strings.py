"""SET and GET, sent by valkey-benchmark from 50 connections."""

from __future__ import annotations

import socket
import statistics
import subprocess
import time
from collections.abc import Iterator

from batches import encode
from store import Failed, Row, Store, cpu_us, find, until

REQUESTS = {1: 32_000, 16: 320_000, 64: 640_000}  # at each P: about half a second of load
MANY_KEYS, FEW_KEYS = 1_000_000, 100_000
LARGE_BYTES, LARGE_KEYS, LARGE_REQUESTS = 65536, 2_000, 10_000
CONNECTIONS = 500
SINGLE_REQUESTS = 1_000
WORDS = {"SET": ["SET", "key:__rand_int__", "v" * 16], "GET": ["GET", "key:__rand_int__"]}


def generate(store: Store, *arguments: str | int) -> float:
    """Runs the load generator. Returns requests a second."""
    command = [find("valkey-benchmark"), "-p", str(store.clients_port), *(["--tls", "--insecure"] if store.tls else []),
               "-c", "5" if store.quick else "50", "--csv", *map(str, arguments)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as client:
        def has_ended() -> bool:
            store.fail_if_ended()  # valkey-benchmark would try forever
            return client.poll() is not None
        try:
            until(has_ended, "the load generator ends")
        finally:
            client.kill()
        output = client.communicate()[0]
    if client.returncode != 0 or "rror" in output:
        raise Failed(f"{' '.join(command)}: {output[-1000:]}")
    return float(output.splitlines()[-1].split('","')[1])


def fill(stores: list[Store], keys: int, value_bytes: int = 16) -> None:
    """Writes every key once."""
    for store in stores:
        generate(store, "-t", "set", "-P", 50 if value_bytes < 1024 else 1, "-c", 5, "--sequential",
                 "-r", keys, "-n", keys, "-d", value_bytes)
        if store.client.strlen(f"key:{keys - 1:012}") != value_bytes:
            raise Failed(f"{store.setup.title} lacks the last key")


def send(store: Store, command: str, pipeline: int, count: int, keys: int) -> float:
    """Returns requests a second."""
    if not store.setup.waits:
        return generate(store, "-r", keys, "-n", count, "-P", pipeline, "--", *WORDS[command])
    # One WAIT follows each batch in the same packet, which is the cheapest way for Redis. It counts as a request.
    return generate(store, "-r", keys, "-n", count // pipeline * (pipeline + 1), "--", pipeline, *WORDS[command],
                    ";", "WAIT", 1, 0)


def cpu(stores: list[Store], command: str, pipeline: int, count: int, keys: int) -> list[float]:
    return cpu_us(stores, lambda store: send(store, command, pipeline, count, keys), count)


def small(stores: list[Store], scale: int) -> Iterator[Row]:
    fill(stores, MANY_KEYS // scale)
    for command in WORDS:
        for pipeline, count in REQUESTS.items():
            yield Row(f"`{command}`, P={pipeline}", cpu(stores, command, pipeline, count // scale, MANY_KEYS // scale))


def large(stores: list[Store], scale: int) -> Iterator[Row]:
    keys, count = LARGE_KEYS // scale, LARGE_REQUESTS // scale
    fill(stores, keys, LARGE_BYTES)
    for command in WORDS:
        arguments = ["-t", command.lower(), "-r", str(keys), "-n", str(count), "-d", str(LARGE_BYTES)]
        yield Row(f"`{command}` of 64 KiB, P=1", cpu_us(stores, lambda store: generate(store, *arguments), count))


def sets(title: str, stores: list[Store], scale: int) -> Iterator[Row]:
    """`title` says what is special about the servers."""
    fill(stores, FEW_KEYS // scale)
    for pipeline in (1, 16):
        count = REQUESTS[pipeline] // 2 // scale
        yield Row(f"{title}, P={pipeline}", cpu(stores, "SET", pipeline, count, FEW_KEYS // scale))


def synced_sets(stores: list[Store], scale: int) -> Iterator[Row]:
    """CPU time does not show how long the server waits for the disk."""
    yield from sets("`always`", stores, scale)
    count, keys = REQUESTS[16] // 2 // scale, FEW_KEYS // scale
    yield Row("`always`, P=16: elapsed time", [1e6 / send(store, "SET", 16, count, keys) for store in stores])


def encrypted_sets(stores: list[Store], scale: int) -> Iterator[Row]:
    yield from sets("TLS", stores, scale)
    count = max(CONNECTIONS // scale, 2)
    arguments = ["-t", "ping_mbulk", "-k", "0", "-c", "2", "-n", str(count)]
    yield Row("TLS: a new connection with one `PING`", cpu_us(stores, lambda store: generate(store, *arguments), count))


def wait_us(store: Store, commands: list[str], reply_lines: int, count: int) -> float:
    """Returns the median time for which a client that is alone waits for the replies."""
    request = encode(map(str.split, commands))
    times = []
    with socket.create_connection(("127.0.0.1", store.clients_port)) as conn, conn.makefile("rb") as replies:
        for _ in range(count):
            begin = time.perf_counter()
            conn.sendall(request)
            for _ in range(reply_lines):
                if (line := replies.readline())[:1] in b"-":
                    raise Failed(f"{commands}: {line!r}")
            times.append(time.perf_counter() - begin)
    return statistics.median(times) * 1e6


def waits(stores: list[Store], scale: int) -> Iterator[Row]:
    count = SINGLE_REQUESTS // scale
    writes = [["SET k v", *(["WAIT 1 0"] if store.setup.waits else [])] for store in stores]
    yield Row("a single client waits for `SET`",
              [wait_us(store, write, len(write), count) for store, write in zip(stores, writes)])
    yield Row("a single client waits for `GET`", [wait_us(store, ["GET k"], 2, count) for store in stores])
