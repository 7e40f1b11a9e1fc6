#!/usr/bin/python3
"""Runs real job queues and clients through kills, rolling restarts, freezes and cuts, and counts what they notice.

README.md has the method, under "Applications in failovers".
"""

from __future__ import annotations

import argparse
import contextlib
import signal
import sys
import tempfile
import time
from collections.abc import Callable, Mapping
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
from outages import HOSTS, Outages  # noqa: E402
from sentinels import Sentinels  # noqa: E402
from store import find, version  # noqa: E402
from unchanged import APPLICATIONS, Applications, Nodes, suffer  # noqa: E402

Counts = Mapping[str, Mapping[str, float]]  # by application and row


def log(text: str) -> None:
    print(f"{time.time():.3f} {text}", file=sys.stderr, flush=True)


def run(store: Any, applications: Any, options: argparse.Namespace, port: Callable[[], int]) -> Counts:
    suffer(store, applications.start(), options.kills, options.restarts, log)
    return dict(applications.finish(port(), options.wait))


def with_sentinel(directory: Path, options: argparse.Namespace) -> Counts:
    with contextlib.closing(Sentinels(directory)) as store:
        store.start_all()
        with Applications(directory, nodepackages.install(), [node.port for node in store.nodes],
                          [sentinel.port for sentinel in store.sentinels], names=options.only) as applications:
            return run(store, applications, options, lambda: store.leader().port)


def with_gateway(directory: Path, options: argparse.Namespace) -> Counts:
    """For cuts, each node has a network namespace, and the applications share that of the gateway."""
    packages = nodepackages.install()
    with contextlib.ExitStack() as stack:
        net = nets = None
        if options.cuts:
            net = stack.enter_context(contextlib.closing(netns.Network(HOSTS)))
            nets = [net[name] for name in HOSTS[1:]]
            stack.enter_context(net[HOSTS[0]].entered())
        lab = stack.enter_context(contextlib.closing(kvtest.Lab(directory)))
        store = Nodes(leadertest.start_cluster(lab, nets=nets, binary=options.program))
        entrance = gateway.start_gateway(lab, store.cluster, binary=options.program)
        applications = stack.enter_context(Applications(directory, packages, [entrance.port], names=options.only))
        suffer(store, applications.start(), options.kills, options.restarts, log)
        print(f"In kills and restarts, the gateway has resumed {entrance.resumed():,} connections, and closed these: "
              f"{entrance.not_resumed() or 'none'}\n")
        outages = Outages(store, entrance, net)
        for name, outage in [*outages.freezes().items()] * options.freezes + [*outages.cuts().items()] * options.cuts:
            log(name)
            outages.suffer(name, outage, applications)
        if outages.closed:
            print(outages.table())
        counts = dict(applications.finish(entrance.port, options.wait))
    return counts


def with_follower(directory: Path, options: argparse.Namespace) -> Counts:
    """Without a gateway, on the leader port of a node that is never killed or restarted."""
    with contextlib.closing(kvtest.Lab(directory)) as lab:
        cluster = leadertest.start_cluster(lab, binary=options.program)
        port = int(leadertest.leader_port(cluster[2]))
        with Applications(directory, nodepackages.install(), [port], names=options.only) as applications:
            return run(Nodes(cluster, cluster[2]), applications, options, lambda: port)


STORES = {"gateway": with_gateway, "follower": with_follower, "sentinel": with_sentinel}


def table(title: str, counts: Counts) -> str:
    def cell(name: str, row: str) -> str:
        return f"{counts[name][row]:.1f} s" if row == "longest pause" else f"{counts[name][row]:,}"

    names = list(counts)
    return pages.markdown([title, *names], [[row, *(cell(name, row) for name in names)] for row in counts[names[0]]])


def read_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="simple-kv, as it was built")
    parser.add_argument("--stores", nargs="+", choices=STORES, default=["gateway", "sentinel"], help="%(default)s")
    parser.add_argument("--kills", type=int, default=40, help="[%(default)s]")
    parser.add_argument("--restarts", type=int, default=10, help="rolling restarts of all nodes [%(default)s]")
    parser.add_argument("--freezes", type=int, default=0, help="rounds of three kinds [%(default)s]")
    parser.add_argument("--cuts", type=int, default=0, help="rounds of two kinds; they need root [%(default)s]")
    parser.add_argument("--wait", type=float, default=70, help="seconds for missing jobs, at the end [%(default)s]")
    parser.add_argument("--keep", type=Path, help="a new directory for the logs and the applications' reports")
    parser.add_argument("--only", nargs="+", choices=APPLICATIONS, default=APPLICATIONS, help="applications [all]")
    parser.add_argument("--write", action="store_true", help="also replace the tables in README.md")
    options = parser.parse_args()
    if options.write and "follower" in options.stores:
        parser.error("--write: README.md has tables only for the stores gateway and sentinel")
    if (options.freezes or options.cuts) and options.stores != ["gateway"]:
        parser.error("--freezes and --cuts need --stores gateway")
    if options.cuts and (reason := netns.why_not()):
        parser.error(f"--cuts: {reason}")
    return options


def main() -> None:
    options = read_options()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that the servers are ended, too
    with tempfile.TemporaryDirectory(prefix="simple-kv-bench-") as scratch:
        for name in options.stores:
            (directory := (options.keep or Path(scratch)).resolve() / name).mkdir(parents=True)
            program = find("redis-server") if name == "sentinel" else options.program
            text = table(version(program), STORES[name](directory, options))
            print(f"{name}:\n\n{text}", flush=True)
            if options.write:
                pages.write("jobs-outages" if options.freezes or options.cuts else f"jobs-{name}", text)


if __name__ == "__main__":
    main()
