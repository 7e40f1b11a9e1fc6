#!/usr/bin/python3
"""Runs real job queues and clients through kills, rolling restarts, freezes and cuts, and counts what they notice.

The stores run side by side. README.md has the method, under "Applications in failovers".
"""

from __future__ import annotations

import argparse
import contextlib
import multiprocessing
import signal
import sys
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1] / "cluster" / "harness"))

import gateway  # noqa: E402
import kvtest  # noqa: E402
import leadertest  # noqa: E402
import netns  # noqa: E402
import nodepackages  # noqa: E402
import pages  # noqa: E402
from headline import FEWEST_RUNS  # noqa: E402
from outages import HOSTS, Outages  # noqa: E402
from sentinels import Sentinels  # noqa: E402
from store import PROGRAMS, find, version  # noqa: E402
from unchanged import APPLICATIONS, Applications, Nodes, suffer  # noqa: E402

Counts = Mapping[str, dict[str, float]]  # by application and row
Start = Callable[[Path], Any]  # makes Applications that report into this directory

LONG_FREEZE_S = 15  # much longer than a failover, and shorter than a hang
COMPARED = {"gateway": "{} with a gateway", "direct": "{} through Sentinel clients", "sentinel": "{} with Sentinel"}
COLUMNS = ["jobs", "lost jobs", "doubled jobs", "late jobs", "errors", "closed connections", "hangs", "missed messages",
           "longest pause", "pause in a freeze"]
PAUSES = {f"{fault}: {queue}": (queue, column) for fault, column in zip(("kill", "freeze"), COLUMNS[-2:])
          for queue in ("Sidekiq", "BullMQ")}  # Celery's producer waits 10 s for a lost result
PORTS_OF_A_STORE = 20


def log(text: str) -> None:
    print(f"{time.time():.3f} {multiprocessing.current_process().name}: {text}", file=sys.stderr, flush=True)


def add_long_freezes(counts: Counts, store: Any, start: Start, directory: Path, freezes: int) -> Counts:
    """New applications suffer the freezes, so the other rows count only the kills and restarts."""
    if not freezes:
        return counts
    (directory := directory / "freezes").mkdir()
    with start(directory) as applications:
        applications.start()
        for number in range(1, freezes + 1):
            leader = store.leader()
            with applications.busy():
                log(f"long freeze {number}: {leader.name}")
                leader.pause()
            time.sleep(LONG_FREEZE_S)
            leader.resume()
            store.wait_whole(leader)
            applications.wait_progress()
        for name, its in applications.finish(applications.ports[0], 0).items():
            counts[name]["pause in a freeze"] = its["longest pause"]
    return counts


def run(store: Any, start: Start, port: Callable[[], int], directory: Path, options: argparse.Namespace) -> Counts:
    with start(directory) as applications:
        suffer(store, applications.start(), options.kills, options.restarts, log)
        counts = applications.finish(port(), options.wait)
    return add_long_freezes(counts, store, start, directory, options.long_freezes)


def starter(options: argparse.Namespace, ports: list[int], sentinels: Sequence[int] = ()) -> Start:
    return partial(Applications, node_packages=nodepackages.install(), ports=ports, sentinels=sentinels,
                   names=options.only, celery_python=options.celery_python)


def with_sentinel(directory: Path, options: argparse.Namespace) -> Counts:
    with contextlib.closing(Sentinels(directory)) as store:
        store.start_all()
        start = starter(options, [node.port for node in store.nodes], [sentinel.port for sentinel in store.sentinels])
        return run(store, start, lambda: store.leader().port, directory, options)


def without_gateway(directory: Path, options: argparse.Namespace) -> Counts:
    """The libraries take the leader ports for Sentinels."""
    with contextlib.closing(kvtest.Lab(directory)) as lab:
        cluster = leadertest.start_cluster(lab, binary=options.program, cluster="main")
        ports = [int(leadertest.leader_port(node)) for node in cluster]
        return run(Nodes(cluster), starter(options, ports, ports), lambda: ports[0], directory, options)


def with_gateway(directory: Path, options: argparse.Namespace) -> Counts:
    """For cuts, each node has a network namespace, and the applications share that of the gateway."""
    nodepackages.install()  # while the registry can be reached
    with contextlib.ExitStack() as stack:
        net = nets = None
        if options.cuts:
            net = stack.enter_context(contextlib.closing(netns.Network(HOSTS)))
            nets = [net[name] for name in HOSTS[1:]]
            stack.enter_context(net[HOSTS[0]].entered())
        lab = stack.enter_context(contextlib.closing(kvtest.Lab(directory)))
        store = Nodes(leadertest.start_cluster(lab, nets=nets, binary=options.program))
        entrance = gateway.start_gateway(lab, store.cluster, binary=options.program)
        start = starter(options, [entrance.port])
        applications = stack.enter_context(start(directory))
        suffer(store, applications.start(), options.kills, options.restarts, log)
        print(f"In kills and restarts, the gateway has resumed {entrance.resumed():,} connections, and closed these: "
              f"{entrance.not_resumed() or 'none'}\n")
        outages = Outages(store, entrance, net)
        for name, outage in [*outages.freezes().items()] * options.freezes + [*outages.cuts().items()] * options.cuts:
            log(name)
            outages.suffer(name, outage, applications)
        if outages.closed:
            print(outages.table())
        counts = applications.finish(entrance.port, options.wait)
        applications.close()
        result = add_long_freezes(counts, store, start, directory, options.long_freezes)
    return result


def with_follower(directory: Path, options: argparse.Namespace) -> Counts:
    """Without a gateway, on the leader port of a node that is never killed or restarted."""
    with contextlib.closing(kvtest.Lab(directory)) as lab:
        cluster = leadertest.start_cluster(lab, binary=options.program)
        port = int(leadertest.leader_port(cluster[2]))
        return run(Nodes(cluster, cluster[2]), starter(options, [port]), lambda: port, directory, options)


STORES = {"gateway": with_gateway, "direct": without_gateway, "follower": with_follower, "sentinel": with_sentinel}


def measure(name: str, parent: Path, options: argparse.Namespace) -> Counts:
    """Runs in a process of its own."""
    multiprocessing.current_process().name = name
    kvtest.free_ports(PORTS_OF_A_STORE * list(STORES).index(name))  # leaves these to the other processes
    (directory := parent / name).mkdir(parents=True)
    return STORES[name](directory, options)


def cell(counts: Mapping[str, float], row: str) -> str:
    return f"{counts[row]:.1f} s" if "pause" in row else f"{counts[row]:,}"


def table(title: str, counts: Counts) -> str:
    rows = next(iter(counts.values()))
    return pages.markdown([title, *counts], [[row, *(cell(its, row) for its in counts.values())] for row in rows])


def comparison(titles: Mapping[str, str], results: Mapping[str, Counts]) -> str:
    rows = []
    for name, heading in COMPARED.items():
        rows.append([f"**{heading.format(titles[name])}**", *[""] * len(COLUMNS)])
        rows += [[queue, *(cell(results[name][queue], column) for column in COLUMNS)] for queue in pages.QUEUES]
    return pages.markdown(["", *COLUMNS], rows)


def table_of_runs(titles: Mapping[str, str], runs: Sequence[Mapping[str, Counts]]) -> str:
    rows = [[heading.format(titles[name]), f"{sum(run[name][queue]['lost jobs'] for queue in pages.QUEUES):,}",
             cell(run[name]["Celery"], "lost jobs"),
             *(cell(run[name][queue], column) for queue, column in PAUSES.values())]
            for name, heading in COMPARED.items() for run in runs]
    return pages.markdown(["one run in each row", "lost jobs", "of these, Celery's", *PAUSES], rows)


def is_comparison(options: argparse.Namespace) -> bool:
    has_all = set(COMPARED) <= set(options.stores) and set(pages.QUEUES) <= set(options.only)
    return has_all and bool(options.long_freezes)


def read_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="simple-kv, as it was built")
    parser.add_argument("--stores", nargs="+", choices=STORES, default=["gateway", "sentinel"], help="%(default)s")
    parser.add_argument("--kills", type=int, default=40, help="[%(default)s]")
    parser.add_argument("--restarts", type=int, default=10, help="rolling restarts of all nodes [%(default)s]")
    parser.add_argument("--freezes", type=int, default=0, help="rounds of three kinds [%(default)s]")
    parser.add_argument("--long-freezes", type=int, default=0,
                        help=f"of the leader, for {LONG_FREEZE_S} s each [%(default)s]")
    parser.add_argument("--cuts", type=int, default=0, help="rounds of two kinds; they need root [%(default)s]")
    parser.add_argument("--wait", type=float, default=70, help="seconds for missing jobs, at the end [%(default)s]")
    parser.add_argument("--runs", type=int, default=1, help="one after the other [%(default)s]")
    parser.add_argument("--keep", type=Path, help="a new directory for the logs and the applications' reports")
    parser.add_argument("--only", nargs="+", choices=APPLICATIONS, default=APPLICATIONS, help="applications [all]")
    parser.add_argument("--celery-python", type=Path, default=PROGRAMS / "celery/bin/python",
                        help="the Python whose Celery runs, such as /usr/bin/python3 [that of tests/run.sh bench]")
    parser.add_argument("--write", action="store_true", help="also replace the tables in README.md")
    options = parser.parse_args()
    if "Celery" in options.only and not options.celery_python.is_file():
        parser.error(f"{options.celery_python}: not found; run tests/run.sh bench, or set --celery-python")
    if options.write and not is_comparison(options):
        parser.error('--write: use the first command of README.md, under "Applications in failovers"')
    if options.runs < (fewest := FEWEST_RUNS if options.write else 1):
        parser.error(f"--runs must be at least {fewest}")
    if (options.freezes or options.cuts) and options.stores != ["gateway"]:
        parser.error("--freezes and --cuts need --stores gateway")
    if options.cuts and (reason := netns.why_not()):
        parser.error(f"--cuts: {reason}")
    return options


def run_once(titles: Mapping[str, str], parent: Path, options: argparse.Namespace) -> dict[str, Counts]:
    results = {}
    with multiprocessing.Pool(len(titles)) as pool:
        for name, counts in zip(titles, pool.imap(partial(measure, parent=parent, options=options), titles)):
            results[name] = counts
            print(f"{name}:\n\n{table(titles[name], counts)}", flush=True)
    return results


def main() -> None:
    options = read_options()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that the servers are ended, too
    titles = {name: version(find("redis-server") if name == "sentinel" else options.program) for name in options.stores}
    with tempfile.TemporaryDirectory(prefix="simple-kv-bench-") as scratch:
        parent = (options.keep or Path(scratch)).resolve()
        runs = [run_once(titles, parent / f"run{number + 1}", options) for number in range(options.runs)]
    if options.write:
        pages.write("jobs-stores", comparison(titles, runs[-1]))
        pages.write("jobs-runs", table_of_runs(titles, runs))


if __name__ == "__main__":
    main()
