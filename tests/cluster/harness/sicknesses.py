"""The ways in which a machine of sickmachines.py falls sick.

    with SICKNESSES["loss-20"](store, ["node1"]):
        ...     node1 loses a fifth of its packets

A store is a GatewayCluster, or has its `machines`, `nodes`, `ELECTED` and `connect`.
"""

import fcntl
import itertools
import os
import random
import resource
import signal
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from functools import partial

from sickmachines import APP, MONITOR, PORT, GatewayCluster as Store

Hosts = list[str]
Lines = set[tuple[str, str]]  # (from, to)
Sickness = Callable[[Store, Hosts], AbstractContextManager[None]]

SYNCS = ("fsync", "fdatasync")
WRITES = ("write", "pwrite", "pwritev", *SYNCS)
LARGE = "meta length > 1400"
RESTART_S = 5
SPIN = "redis.call('INCR', 'runs') local t = os.clock() while os.clock() - t < %f do for i = 1, 1e4 do end end"


def sickness(begin: Callable[..., None]) -> Callable[..., Sickness]:
    """Decorates begin(cure, store, sick, *settings), which puts what undoes it on the ExitStack `cure`.
    The decorated function takes only the settings."""
    @contextmanager
    def suffer(settings: tuple[object, ...], store: Store, sick: Hosts) -> Iterator[None]:
        with ExitStack() as cure:
            begin(cure, store, sick, *settings)
            yield
    return lambda *settings: partial(suffer, settings)


def repeat(cure: ExitStack, step: Callable[[], None], pause_s: float) -> None:
    """Runs the step in a thread until the cure, which raises the step's exception."""
    def run() -> None:
        step()
        while not cured.wait(pause_s):
            step()
    cured = threading.Event()
    cure.callback(cure.enter_context(ThreadPoolExecutor(1)).submit(run).result)
    cure.callback(cured.set)


@sickness
def together(cure: ExitStack, store: Store, sick: Hosts, *parts: Sickness) -> None:
    for part in parts:
        cure.enter_context(part(store, sick))


@sickness
def in_fits(cure: ExitStack, store: Store, sick: Hosts, fit: Sickness, sick_s: float, well_s: float) -> None:
    def suffer(host: str) -> None:
        with fit(store, [host]):
            time.sleep(sick_s * random.uniform(0.9, 1.1))
    for host in sick:
        repeat(cure, partial(suffer, host), well_s)


# --- the disk ---------------------------------------------------------------------------------------

@sickness
def disk(cure: ExitStack, store: Store, sick: Hosts, calls: tuple[str, ...], rule: str) -> None:
    for faults in (store.machines.disks[host] for host in sick):
        faults.set(*(f"{call} {rule}" for call in calls))
        if rule == "locked":
            fcntl.flock(cure.enter_context(open(faults.path)), fcntl.LOCK_EX)
        cure.callback(faults.set)


@sickness
def restarts(cure: ExitStack, store: Store, sick: Hosts) -> None:
    """A node exits after a failed sync, and its service starts it again. A node that has crashed stays down."""
    def revive() -> None:
        for node in (store.nodes[host] for host in sick):
            if (node.process.poll() or 0) > 0:
                node.wait()
                with suppress(RuntimeError):  # it has exited again
                    node.start()
    cure.callback(revive)
    cure.callback(time.sleep, 1)  # the node may be about to exit
    repeat(cure, revive, RESTART_S)


# --- the network ------------------------------------------------------------------------------------

def around(store: Store, sick: Hosts) -> Lines:
    return {(a, b) for a, b in itertools.permutations(store.machines.net.hosts, 2) if a in sick or b in sick}


def with_peers(store: Store, sick: Hosts) -> Lines:
    return {(a, b) for a, b in around(store, sick) if a in store.nodes and b in store.nodes}


def to_app(_: Store, sick: Hosts) -> Lines:
    return {(host, APP) for host in sick}


def from_app(_: Store, sick: Hosts) -> Lines:
    return {(APP, host) for host in sick}


@sickness
def drops(cure: ExitStack, store: Store, sick: Hosts, lines: Callable[[Store, Hosts], Lines], only: str = "") -> None:
    net = store.machines.net
    for hearer in net.hosts:
        if speakers := [a for a, b in lines(store, sick) if b == hearer]:
            net.deafen(hearer, *speakers, only=only)
            cure.callback(net.undo_deafen, hearer, *speakers, only=only)


@sickness
def delay(cure: ExitStack, store: Store, sick: Hosts, round_trip_s: float) -> None:
    """Needs a Wan."""
    for pair in set(map(frozenset, around(store, sick))):
        store.machines.net.lengthen(*pair, round_trip_s)
        cure.callback(store.machines.net.lengthen, *pair, -round_trip_s)


@sickness
def throttle(cure: ExitStack, store: Store, sick: Hosts, bits_per_s: float) -> None:
    for host in sick:
        store.machines.net.throttle(host, bits_per_s)
        cure.callback(store.machines.net.throttle, host, None)


def no_dns(everywhere: bool) -> Sickness:
    return drops(lambda store, sick: {(host, MONITOR) for host in ([*store.nodes, APP] if everywhere else sick)},
                 "udp dport 53")


# --- the process ------------------------------------------------------------------------------------

@sickness
def stopped(cure: ExitStack, store: Store, sick: Hosts) -> None:
    for host in sick:
        store.nodes[host].send_signal(signal.SIGSTOP)
        cure.callback(store.nodes[host].send_signal, signal.SIGCONT)


@sickness
def killed(cure: ExitStack, store: Store, sick: Hosts) -> None:
    for host in sick:
        store.nodes[host].kill()
        cure.callback(store.nodes[host].start)


@sickness
def overloaded_leader(cure: ExitStack, store: Store, _: Hosts) -> None:
    """Starves whichever node leads, like a CPU limit that is too low for the load."""
    def starve() -> None:
        elections = store.machines.logged(store.ELECTED)
        with stopped()(store, [elections[-1][1] if elections else "node1"]):
            time.sleep(0.3)
    repeat(cure, starve, 0.02)


@sickness
def saves(cure: ExitStack, store: Store, sick: Hosts) -> None:
    """Makes the nodes open files, and write to their logs."""
    def save() -> None:
        for conn in conns:
            with suppress(OSError):
                conn.ask("BGSAVE")
    conns = [cure.enter_context(store.machines.connect(host, PORT, 5)) for host in sick]
    for conn in conns:
        conn.value("PING")
    repeat(cure, save, 3)


@sickness
def blocked_log(cure: ExitStack, store: Store, sick: Hosts) -> None:
    for log in (store.machines.logs[host] for host in sick):
        log.flows.clear()
        cure.enter_context(ThreadPoolExecutor(1)).submit(os.write, log.writer, (b" " * 1023 + b"\n") * 256)
        cure.callback(log.flows.set)


@sickness
def no_descriptors(cure: ExitStack, store: Store, sick: Hosts) -> None:
    for pid in (store.nodes[host].process.pid for host in sick):
        limits = resource.prlimit(pid, resource.RLIMIT_NOFILE)
        first_free = next(fd for fd in itertools.count() if not os.path.lexists(f"/proc/{pid}/fd/{fd}"))
        resource.prlimit(pid, resource.RLIMIT_NOFILE, (first_free, limits[1]))
        cure.callback(resource.prlimit, pid, resource.RLIMIT_NOFILE, limits)


@sickness
def heavy(cure: ExitStack, store: Store, _: Hosts, request: Callable[[], tuple[object, ...]], pause_s: float) -> None:
    def send() -> None:
        with suppress(OSError), store.connect(30) as conn:
            assert not (reply := conn.ask(*request())).raw.startswith(b"-ERR"), reply
    repeat(cure, send, pause_s)


SICKNESSES: dict[str, Sickness] = {
    "none": together(),
    "dead": drops(around),
    "fsync-hangs": disk(SYNCS, "locked"),
    **{f"fsync-{ms}ms": disk(SYNCS, f"{ms}ms") for ms in (200, 500, 1500, 3000)},
    "write-hangs": disk(WRITES, "locked"),
    **{f"write-{ms}ms": disk(WRITES, f"{ms}ms") for ms in (200, 1000, 3000)},
    "fsync-eio": together(restarts(), disk(SYNCS, "EIO")),
    "read-only": together(restarts(), disk(WRITES, "EROFS")),
    "log-blocked": together(saves(), blocked_log()),
    "no-descriptors": together(saves(), no_descriptors()),
    "no-dns": no_dns(everywhere=False),
    "dies-with-dns": together(no_dns(everywhere=True), killed()),
    **{f"loss-{share}": drops(around, f"numgen random mod 100 < {share}") for share in (1, 5, 10, 20, 50)},
    "mtu": drops(around, LARGE),
    "peers-mtu": drops(with_peers, LARGE),
    "delay-200ms": delay(0.2),
    "1-mbit": throttle(1e6),
    "10-mbit": throttle(10e6),
    **{f"starved-{name}": in_fits(stopped(), 0.95 * period_s, 0.05 * period_s)
       for name, period_s in (("100ms", 0.1), ("300ms", 0.3), ("1s", 1))},
    "hiccups": in_fits(stopped(), 1, 9),
    "flaps-1s": in_fits(drops(around), 1, 2),
    "flaps-3s": in_fits(drops(around), 3, 3),
    "crash-loop": in_fits(killed(), 0.5, 3),
    "app-cut": together(drops(to_app), drops(from_app)),
    "app-deaf": drops(to_app),
    "app-mute": drops(from_app),
    "app-mtu": together(drops(to_app, LARGE), drops(from_app, LARGE)),
    "script-3s": heavy(lambda: ("EVAL", SPIN % 3, 0), 2),
    "scripts-300ms": heavy(lambda: ("EVAL", SPIN % 0.3, 0), 0.05),
    "overloaded-leader": overloaded_leader(),
    "big-values": together(throttle(100e6), heavy(lambda: ("SET", "big", os.urandom(5 << 20)), 0.2)),
}
