#!/usr/bin/python3
"""Measures shards: what Cluster clients notice of a resharding and of kills, and what a command costs.

README.md has the method, under "Shards".
"""

from __future__ import annotations

import argparse
import contextlib
import os
import signal
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "cluster" / "harness"))

import clusterapps  # noqa: E402
import gateway  # noqa: E402
import kvtest  # noqa: E402
import leadertest  # noqa: E402
import nodepackages  # noqa: E402
import pages  # noqa: E402
import shardcosts  # noqa: E402
import shardtest  # noqa: E402
from rediscluster import RedisCluster  # noqa: E402
from rounds import in_turn  # noqa: E402
from store import CLIENT_CORE, PROGRAMS, find, version  # noqa: E402
from unchanged import Nodes  # noqa: E402

Counts = Mapping[str, Mapping[str, float]]  # by library and column

LIBRARIES = ["ioredis", "node-redis", "redis-py", "BullMQ"]
COLUMNS = ["commands", "errors", "doubled commands", "lost commands", "hangs", "longest pause"]
STORES = {"redis": "{} as a Cluster", "direct": "{} without a gateway", "gateway": "{} with a gateway"}
WAIT_S = 70  # for missing jobs: BullMQ runs a stalled one within a minute


class OurShards:
    """Has the methods of RedisCluster."""

    def __init__(self, lab: Any, program: str) -> None:
        self.directory, self.program = lab.directory, program
        self.shards = shardtest.Shards(lab, clusterapps.BEFORE, dict.fromkeys(clusterapps.BEFORE, 3), binary=program)
        self.shards.wait_stored()

    def reshard(self, shard: str, slots: str) -> None:
        clusterapps.reshard(self.shards, self.directory / "new.map", self.program)

    def leader(self, shard: str) -> Any:
        return Nodes(self.shards[shard]).leader()

    def start(self, shard: str, node: Any) -> None:
        Nodes(self.shards[shard]).start(node)


@contextlib.contextmanager
def opened(name: str, directory: Path, program: str) -> Iterator[tuple[RedisCluster | OurShards, list[int]]]:
    """Yields a store, and the ports that its clients get."""
    if name == "redis":
        with contextlib.closing(RedisCluster(directory, clusterapps.BEFORE)) as cluster:
            cluster.start_all()
            yield cluster, [node.port for shard in "ab" for node in cluster.shards[shard]]
        return
    with contextlib.closing(kvtest.Lab(directory)) as lab:
        ours = OurShards(lab, program)
        if name == "gateway":
            yield ours, [gateway.start_gateway(lab, ours.shards["a"], binary=program).port]
        else:
            yield ours, [leadertest.leader_port(node) for shard in "ab" for node in ours.shards[shard]]


def one_run(name: str, directory: Path, options: argparse.Namespace) -> Counts:
    packages = nodepackages.install()
    directory.mkdir(parents=True)
    with opened(name, directory, options.program) as (store, ports), \
            clusterapps.ClusterApplications(directory, packages, ports, names=LIBRARIES, python=options.python) as apps:
        with apps.start().busy():
            store.reshard("c", clusterapps.AFTER["c"])
        for number in range(options.kills):
            apps.wait_progress()
            leader = store.leader(shard := "cab"[number % 3])
            with apps.busy():
                leader.kill()
            apps.wait_progress()
            store.start(shard, leader)
        apps.wait_progress()
        counts: Counts = apps.finish(None, WAIT_S)
    return counts


def cell(figures: Sequence[float], column: str) -> str:
    """The median of the runs, and their range if they differ."""
    form, unit = (".1f", " s") if "pause" in column else (",.0f", "")
    middle, least, most = (format(figure, form) for figure in (statistics.median(figures), min(figures), max(figures)))
    return middle + unit + (f" ({least}–{most})" if least != most else "")


def total(counts: Counts, column: str) -> float:
    figures = [its[column] for its in counts.values()]
    return max(figures) if "pause" in column else sum(figures)


def measure_faults(parent: Path, options: argparse.Namespace) -> str:
    runs: dict[str, list[Counts]] = {name: [] for name in options.stores}
    for number in range(options.runs):
        for name in in_turn(options.stores, number):
            begin = time.monotonic()
            runs[name].append(counts := one_run(name, parent / f"{name}{number + 1}", options))
            print(f"{name}, run {number + 1} ({time.monotonic() - begin:.0f} s):",
                  ", ".join(f"{column} {total(counts, column):g}" for column in COLUMNS), file=sys.stderr, flush=True)
    rows = []
    for name, its in runs.items():
        title = STORES[name].format(version(find("redis-server") if name == "redis" else options.program))
        rows.append([f"**{title}**", *(cell([total(run, column) for run in its], column) for column in COLUMNS)])
        rows += [[library, *(cell([run[library][column] for run in its], column) for column in COLUMNS)]
                 for library in LIBRARIES]
    return pages.markdown(["", *COLUMNS], rows)


def measure_costs(parent: Path, options: argparse.Namespace) -> str:
    cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {CLIENT_CORE})
    try:
        return shardcosts.measure(options.program, parent / "costs", options.rounds)
    finally:
        os.sched_setaffinity(0, cores)


TABLES = {"faults": measure_faults, "costs": measure_costs}


def read_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="simple-kv, as it was built")
    parser.add_argument("--tables", nargs="+", choices=TABLES, default=list(TABLES), help="[all]")
    parser.add_argument("--stores", nargs="+", choices=STORES, default=list(STORES), help="of the faults [all]")
    parser.add_argument("--runs", type=int, default=3, help="of the faults, on each store [%(default)s]")
    parser.add_argument("--kills", type=int, default=8, help="in each run [%(default)s]")
    parser.add_argument("--rounds", type=int, default=30, help="of the costs, in each row [%(default)s]")
    parser.add_argument("--keep", type=Path, help="a new directory for the logs and the applications' reports")
    parser.add_argument("--python", type=Path, default=PROGRAMS / "redis-py/bin/python",
                        help="the Python whose redis-py runs, such as /usr/bin/python3 [that of tests/run.sh bench]")
    parser.add_argument("--write", action="store_true", help="also replace the tables in README.md")
    options = parser.parse_args()
    if "faults" in options.tables and not options.python.is_file():
        parser.error(f"{options.python}: not found; run tests/run.sh bench, or set --python")
    if min(options.runs, options.rounds) < 1:
        parser.error("--runs and --rounds must be at least 1")
    if options.write and (options.runs < 3 or set(options.stores) != set(STORES)):
        parser.error("--write needs all stores, and at least three runs")
    return options


def main() -> None:
    options = read_options()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that the servers are ended, too
    with tempfile.TemporaryDirectory(prefix="simple-kv-bench-") as scratch:
        for name in options.tables:
            text = TABLES[name]((options.keep or Path(scratch)).resolve(), options)
            print(f"{name}:\n\n{text}", flush=True)
            (pages.write if options.write else pages.check)(f"shards-{name}", text)


if __name__ == "__main__":
    main()
