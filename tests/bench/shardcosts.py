"""The CPU time for a command with one, two and four shards of three nodes behind a gateway. See resharding.py."""

from __future__ import annotations

import contextlib
import itertools
import socket
import statistics
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import gateway
import kvtest
import shardtest

import load
from batches import connect, encode
from cpu import SYNC_S, SharedMeter
from pages import markdown
from rounds import digits, in_turn, ratio_text
from store import SERVER_CORE, Process, measure_idle_parts, until
from unpipelined import AFTER_S, IDLE_PERIOD_S, KEYS, REPLY_LINES, VALUE_BYTES

SLOTS, CONNECTIONS, REQUESTS = 16384, 16, 4800  # the requests of a round: about 0.1 s of load
COUNTS = {1: "one shard", 2: "two shards ÷ one", 4: "four shards ÷ one"}
SPREADS = {"16 connections to each shard": dict.fromkeys(COUNTS, CONNECTIONS),
           "4 connections to each shard": dict.fromkeys(COUNTS, 4),
           "16 connections in all": {count: CONNECTIONS // count for count in COUNTS}}
LOADS: dict[str, list[str]] = {"SET": ["v" * VALUE_BYTES], "GET": []}  # the words after the key


class Adopted(Process):
    """A node or gateway that the harness of the cluster tests has started."""

    def __init__(self, node: Any) -> None:
        self.process, self.idle_part = node.process, 0.0


class Sharded:
    """Its clients send each key to the right port at once, like a Cluster client that has the map."""

    def __init__(self, stack: contextlib.ExitStack, program: str, directory: Path, count: int) -> None:
        directory.mkdir(parents=True)
        lab, width = stack.enter_context(contextlib.closing(kvtest.Lab(directory))), SLOTS // count
        slots = {"abcd"[i]: f"{i * width}-{(i + 1) * width - 1}" for i in range(count)}
        options = {"binary": program, "prefix": ["taskset", "-c", str(SERVER_CORE)]}
        shards = shardtest.Shards(lab, slots, dict.fromkeys(slots, 3), leader_timeout="20s", snapshot_size="1024GiB",
                                  **options)
        entrance = gateway.start_gateway(lab, shards["a"], **options)
        with entrance.client() as client:
            until(lambda: len(client.ask("CLUSTER", "SLOTS").value) == count, "the gateway lists all shards")
            ports = [row[2][1] for row in sorted(client.value("CLUSTER", "SLOTS"))]
        self.directory, self.processes = directory.parent, [Adopted(node) for node in lab.nodes]
        self.connections = [[stack.enter_context(connect(port)) for _ in range(CONNECTIONS)] for port in ports]
        keys = [f"key:{number}" for number in range(KEYS)]
        self.keys = [itertools.cycle([key for key in keys if shardtest.slot_of(key) // width == i])
                     for i in range(count)]

    def send(self, command: str, used: int, requests: int = REQUESTS) -> None:
        """used: the connections to each shard."""
        scripts: dict[socket.socket, Sequence[load.Request]] = {
            conn: [(encode([[command, key, *LOADS[command]]]), REPLY_LINES[command])
                   for key in itertools.islice(keys, requests // used // len(self.keys))]
            for connections, keys in zip(self.connections, self.keys) for conn in connections[:used]}
        load.run(scripts, self.directory)


def row(stores: Sequence[Sharded], command: str, spread: str, rounds: int) -> list[str]:
    meter = SharedMeter({store: store.processes for store in stores})
    for number in range(rounds):
        for store in in_turn(stores, number):
            with meter.turn(store):
                store.send(command, SPREADS[spread][len(store.keys)])
                time.sleep(AFTER_S)
    time.sleep(SYNC_S)
    one, *others = meter.finish().values()
    return [f"`{command}`, {spread}", f"{digits(statistics.fmean(one) / 1000 / REQUESTS)} µs",
            *(ratio_text(list(zip(turns, one)), 1) for turns in others)]


def measure(program: str, directory: Path, rounds: int) -> str:
    with contextlib.ExitStack() as stack:
        stores = [Sharded(stack, program, directory / str(count), count) for count in COUNTS]
        for store in stores:
            store.send("SET", CONNECTIONS, 2 * KEYS)  # the shards have different numbers of keys
        measure_idle_parts([process for store in stores for process in store.processes], IDLE_PERIOD_S)
        rows = [row(stores, command, spread, rounds) for command in LOADS for spread in SPREADS]
    return markdown(["", *COUNTS.values()], rows)
