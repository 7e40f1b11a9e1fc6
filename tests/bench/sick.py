#!/usr/bin/python3
"""Makes one machine of a cluster sick, and measures what an application notices. README.md has the method.

Exits with 0 if all cases pass, with 1 if one fails, and with 2 if one cannot run."""

from __future__ import annotations

import argparse
import functools
import os
import secrets
import shutil
import signal
import subprocess
import sys
import tempfile
import textwrap
import time
from collections import Counter
from collections.abc import Collection, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

import sickstores  # puts the harness on the path
import pages
import sicktable
from headline import FEWEST_RUNS
from sickcases import FLAGS, GROUPS, NOT_FOR_ETCD, WHO, Case, Outcome
from sickmonitor import Monitor
from store import version

import netns
import wan
from kvtest import eventually
from paced import VALUE_BYTES, Application, plain
from resp import Resp, encode
from sickmachines import APP, GatewayCluster, Machines, host_names
from sicknesses import SICKNESSES

HEALTHY_S, LAST_S, HEALING_S = 4, 10, 20
COLUMNS = ["case", "verdict", "longest pause, s", "errors", "pace, %", "p50, ms", "p99, ms", "elections at, s",
           "exit of `status`", "alerts", "load"]
TABLES = ("simple-kv", "redis-server", "etcd")


def row(*cells: object) -> str:
    return "| " + " | ".join(str(cell) or "–" for cell in [*cells, *[""] * (len(COLUMNS) - len(cells))]) + " |"


def write_more(flags: Collection[str], conn: Resp) -> None:
    commands: list[Sequence[object]] = []
    if "cache" in flags:
        commands += [["SET", f"key:{secrets.token_hex(16)}", os.urandom(VALUE_BYTES)] for _ in range(20)]
    if "churn" in flags:
        keys = [f"key:{secrets.token_hex(16)}" for _ in range(400)]
        commands += [["MSET", *(word for key in keys for word in (key, 1))], ["DEL", *keys]]
    if commands:
        conn.send(b"".join(map(encode, commands)))
    for _ in commands:
        plain(conn.reply())


def make_machines(stack: ExitStack, case: Case, directory: Path) -> Machines:
    hosts = host_names(count := 5 if "five" in case.flags else 3)
    round_trips_s = case.round_trips_s(hosts[:count], APP)
    has_delays = round_trips_s or case.sickness.startswith("delay")
    net = stack.enter_context(closing(wan.Wan(hosts, 0, 10e9) if has_delays else netns.Network(hosts)))
    for pair, round_trip_s in round_trips_s.items():
        net.lengthen(*pair, round_trip_s)
    return stack.enter_context(closing(Machines(directory, net, directory.with_name("faulty.so"))))


class Trial:
    """One run of a case. Its processes and namespaces end with the stack."""

    def __init__(self, stack: ExitStack, case: Case, options: argparse.Namespace) -> None:
        self.case, self.began = case, time.monotonic()
        self.monitor: Monitor | None = None
        self.notes: list[str] = []
        self.machines = make_machines(stack, case, options.child)
        if options.logs:
            stack.callback(self._write_log, options.logs / f"{case.name}.log")
        self.store = sickstores.start(stack, self.machines, case.flags, options)
        if "cache" in case.flags:
            self._fill_cache()
        self.app = stack.enter_context(Application(lambda: self.store.connect(case.pause_limit_s),
                                                   functools.partial(write_more, case.flags)))

    def _fill_cache(self) -> None:
        with self.store.connect(30) as conn:
            while b"\nevicted_keys:0\r" in conn.value("INFO", "stats"):
                write_more(["cache"], conn)
                time.sleep(0.01)

    def _sick_hosts(self) -> list[str]:
        leader, nodes = self.store.leader(), list(self.machines.nodes)
        return {"leader": [leader], "follower": [min(set(nodes) - {leader})], "all": nodes, "app": [APP]}[self.case.who]

    def _heals(self) -> bool:
        try:
            eventually(self.store.is_whole, HEALING_S, "the cluster is whole")
            self.app.wait_progress(HEALING_S)
        except AssertionError as error:
            self.notes.append(str(error))
            return False
        return True

    def measure(self, seconds: int) -> Outcome:
        app = self.app
        app.wait_progress()
        time.sleep(HEALTHY_S)
        sick = self._sick_hosts()
        self.notes.append(f"sick: {' '.join(sick)}")
        self.began = began = time.monotonic()
        with SICKNESSES[self.case.sickness](self.store, sick):
            time.sleep(seconds - LAST_S)
            ended = time.monotonic() + LAST_S
            if isinstance(self.store, GatewayCluster):
                self.monitor = Monitor(self.store, ended)
            time.sleep(LAST_S)
        heals = self._heals()
        return Outcome(
            pause_s=app.longest_pause_s(began, time.monotonic()),
            errors=[text for at, text in app.errors if at > began],
            pace_before=app.pace(began - HEALTHY_S, began), pace=app.pace(ended - LAST_S, ended),
            waits_s=app.waits_s(ended - LAST_S, ended), wrong=app.wrong, heals=heals,
            elections_s=[at - began for at, _, _ in self.machines.logged(self.store.ELECTED) if began < at < ended],
            exits=not all(node.running for node in self.store.nodes.values()))

    def report(self, outcome: Outcome) -> str:
        """Returns the row of the table, and notes the details for the log."""
        failures, waits_s = self.case.failures(outcome), outcome.waits_s
        self.notes += [*outcome.wrong, *(f"{count} times: {text}" for text, count in Counter(outcome.errors).items())]
        seen = ["", ""]
        if self.monitor:
            status = self.monitor.status.result()
            seen = [str(status.returncode), " ".join(self.monitor.alerts())]
            self.notes += [f"peak memory of {node.name}: {node.rss_bytes(peak=True) >> 20} MiB"
                           for node in self.store.cluster if node.running] + [status.stdout]
        return row(self.case.name, f"FAILS: {', '.join(failures)}" if failures else "ok", f"{outcome.pause_s:.1f}",
                   len(outcome.errors), round(100 * outcome.pace),
                   *(round(1000 * waits_s[int(share * len(waits_s))]) if waits_s else "" for share in (0.5, 0.99)),
                   " ".join(f"{at:.1f}" for at in outcome.elections_s), *seen, round(os.getloadavg()[0]))

    def _write_log(self, path: Path) -> None:
        lines = [f"{at - self.began:6.1f} {host} {line}" for at, host, line in self.machines.logged()]
        with open(path, "a") as log:
            print(*self.notes, *lines, sep="\n", file=log)


def run_here(case: Case, options: argparse.Namespace) -> int:
    subprocess.run(["mount", "-t", "tmpfs", "none", options.child], check=True)
    with ExitStack() as stack:
        trial = Trial(stack, case, options)
        outcome = trial.measure(options.seconds)
        print(trial.report(outcome))
    return 1 if case.failures(outcome) else 0


def run_in_child(options: argparse.Namespace, directory: str, case: Case) -> tuple[str, int]:
    """Returns the row and the exit status. Each case has its own interpreter, and its own mounts."""
    if Path(options.program).name == "etcd" and any(part in case.name for part in NOT_FOR_ETCD):
        return row(case.name, "not possible"), 0
    done = subprocess.run(["unshare", "--mount", sys.executable, "-B", __file__, "--child",
                           tempfile.mkdtemp(dir=directory), *sys.argv[1:]],
                          input=case.name, stdout=subprocess.PIPE, text=True, check=False)
    return (done.stdout.strip(), min(abs(done.returncode), 2)) if done.stdout else (row(case.name, "cannot run"), 2)


def run_all(options: argparse.Namespace) -> int:
    if options.logs:
        options.logs.mkdir(parents=True, exist_ok=True)
    print(row(*COLUMNS), row("---", "---", *["--:"] * 5, "---", "--:", "---", "--:"), sep="\n", flush=True)
    worst, lines = 0, []
    with tempfile.TemporaryDirectory(prefix="kv-sick-") as directory, ThreadPoolExecutor(options.jobs) as jobs:
        subprocess.run(["cc", "-O2", "-shared", "-fPIC", "-D_GNU_SOURCE", "-DFAULTY_WRITE",
                        "-o", f"{directory}/faulty.so", sickstores.HARNESS / "faulty.c"], check=True)
        for line, status in jobs.map(functools.partial(run_in_child, options, directory), options.cases * options.runs):
            print(line, flush=True)
            lines.append(line)
            worst = max(worst, status)
    if options.write and worst < 2:
        pages.write(f"sick-{Path(options.program).name}", sicktable.table(version(options.program), lines))
    return worst


def program(name: str) -> str:
    if not (path := shutil.which(name)):
        raise argparse.ArgumentTypeError(f"{name} is not a program")
    return os.path.abspath(path)


def parse_options() -> argparse.Namespace:
    names = [textwrap.fill(f"{title}: {' '.join(words)}", 100, subsequent_indent="  ", break_on_hyphens=False)
             for title, words in (("GROUP", list(GROUPS)), ("WHO", list(WHO)), ("SICKNESS", list(SICKNESSES)))]
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter,
        epilog="\n".join([*names, "FLAG:", *(f"  {flag:11}{text}" for flag, text in FLAGS.items())]))
    parser.add_argument("program", type=program, help="simple-kv, redis-server, valkey-server or etcd")
    parser.add_argument("cases", nargs="+", help="GROUP, or WHO:SICKNESS[:FLAG...], such as leader:fsync-hangs:five")
    parser.add_argument("--seconds", type=int, default=30, help="the length of a sickness (default: 30)")
    parser.add_argument("--jobs", type=int, default=4, help="cases that run at once (default: 4)")
    parser.add_argument("--runs", type=int, default=1, help="of each case (default: 1)")
    parser.add_argument("--write", action="store_true", help="also replace this program's table in README.md")
    parser.add_argument("--logs", type=Path, help="a folder for each case's errors, status and logs")
    parser.add_argument("--node-options", default="", help="such as --node-options='--leader-timeout 1s'")
    parser.add_argument("--gateway-options", default="", help="more options for the gateway, in the same form")
    parser.add_argument("--old", type=program, help="another simple-kv, for the flags old1 to old5")
    parser.add_argument("--child", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    has_table = Path(options.program).name in TABLES and options.cases == ["compared"]
    if options.write and not (has_table and options.runs >= FEWEST_RUNS):
        parser.error(f"--write needs the group compared, --runs {FEWEST_RUNS} or more, and one of {', '.join(TABLES)}")
    options.cases = [Case(name) for word in options.cases for name in GROUPS.get(word, [word])]
    for case in options.cases:
        if case.who not in WHO or case.sickness not in SICKNESSES or set(case.flags) - set(FLAGS):
            parser.error(f"unknown case {case.name}; --help lists the groups, and the parts of WHO:SICKNESS[:FLAG...]")
        if ":old" in case.name and not options.old:
            parser.error(f"{case.name} needs --old")
    if options.seconds < LAST_S or min(options.jobs, options.runs) < 1:
        parser.error(f"--seconds must be at least {LAST_S}, and --jobs and --runs at least 1")
    if reason := wan.why_not():
        parser.error(reason)
    return options


def main() -> int:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))
    options = parse_options()
    return run_here(Case(input()), options) if options.child else run_all(options)


if __name__ == "__main__":
    sys.exit(main())
