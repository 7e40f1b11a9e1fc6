"""A server to measure: simple-kv, Redis or Valkey, on a core of its own."""

from __future__ import annotations

import contextlib
import functools
import itertools
import os
import re
import secrets
import shutil
import signal
import socket
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import redis

PROGRAMS = Path(__file__).parents[2] / "build-test"  # tests/run.sh installs Redis and Valkey there
SEARCHED = f"{PROGRAMS}/redis/bin:{os.environ['PATH']}:{PROGRAMS}/valkey/bin:/usr/sbin"
CORES = sorted(os.sched_getaffinity(0))
SERVER_CORE, CLIENT_CORE = CORES[0], CORES[1 % len(CORES)]
DEADLINE_S = 120
PORTS = itertools.cycle(range(31000, 32700))  # above those of the cluster tests, below those that Linux hands out
# A server is idle if it uses less than this part of a window.
IDLE_PART = 0.03
IDLE_WINDOW_S = 0.01
TIMER_S = 0.1  # an idle Redis wakes up once in this time
PASSWORD = secrets.token_hex(24)

# The options of simple-kv, and those of Redis and Valkey.
FEATURES = {
    # The first node by name leads. With this timeout, a busy core causes no election.
    "leader": ("--leader-port {leader_port} --leader-timeout 20s --name a --bootstrap-expect 0", ""),
    "follower": ("--leader-port {leader_port} --leader-timeout 20s --name b{port}", ""),
    "peer": ("--name b{port}", ""),
    "everysec": ("--data-dir {dir} --fsync everysec --snapshot-size 1024GiB",
                 "--appendonly yes --appendfsync everysec --auto-aof-rewrite-percentage 0"),
    "always": ("--data-dir {dir} --fsync always --snapshot-size 1024GiB",
               "--appendonly yes --appendfsync always --auto-aof-rewrite-percentage 0"),
    # With "as Redis": the servers write snapshots, or rewrite their logs, as often as their defaults say.
    # Random values do not shrink, and Redis would spend most of its time on trying.
    "rewrites": ("--appendonly yes", "--appendonly yes --rdbcompression no"),
    "dumps": ("--dbfilename dump.rdb", ""),
    "TLS": ("--tls-cert {certificate} --tls-key {certificate}",
            "--port 0 --tls-port {port} --tls-auth-clients no "
            "--tls-cert-file {certificate} --tls-key-file {certificate}"),
    # The node drops tombstones soon after a load, so that their cost counts for that load.
    "short drift": ("--max-clock-drift {short_drift}", ""),
    "small backlog": ("--replication-backlog 1MiB", ""),
    "password": ("--password-file {dir}.secret", f"--requirepass {PASSWORD} --masterauth {PASSWORD}"),
    # Store itself handles these.
    "as Redis": ("", ""),  # the node starts as in the Redis image
    "saves": ("", ""),  # without --save ""
    "one core": ("", ""),  # the peers leave the client's core alone
    "turns": ("", ""),  # with turns.c
}


@dataclass(frozen=True)
class Setup:
    """What a column of a table measures."""

    title: str
    program: str
    peers: int = 0  # or replicas
    leads: bool = False  # clients use the leader port
    waits: bool = False  # clients send WAIT 1 after each batch of requests
    sync_ms: int = 0  # see modelled_disk()


@dataclass(frozen=True)
class Row:
    """What one round has measured for a row of a table."""

    title: str
    figures: Sequence[float | None]  # for each Setup; None if the load is not possible there
    unit: str = "µs"


class Failed(Exception):
    """Ends the run with its text as the message."""


def find(program: str) -> str:
    found = shutil.which(program, path=SEARCHED)
    if found is None:
        raise Failed(f"{program}: not found; tests/run.sh bench installs it")
    return found


def version(program: str) -> str:
    """Such as "Redis 8.8.0"."""
    text = subprocess.run([program, "--version"], capture_output=True, text=True, check=True).stdout
    number = re.search(r"\d+\.\d+\.\d+", text)
    return f"{text.split()[0]} {number[0] if number else ''}"


@functools.cache
def compiled(source: str, directory: Path) -> Path:
    """Makes a shared library from a C file of this folder."""
    library = directory / f"{source}.so"
    subprocess.run(["cc", "-O2", "-shared", "-fPIC", "-D_GNU_SOURCE", "-o", library, Path(__file__).with_name(source)],
                   check=True)
    return library


def modelled_disk(sync_ms: int) -> list[str]:
    """Words before a command, whose syncs then only sleep for this time. 0 leaves it the real disk.
    A preloaded library would not reach etcd, which makes its system calls by itself."""
    return ["strace", "--daemonize", "--follow-forks", "--seccomp-bpf", "--output=/dev/null", "--trace=fsync,fdatasync",
            f"--inject=fsync,fdatasync:retval=0:delay_enter={sync_ms}ms"] if sync_ms else []


def free_ports(count: int) -> list[int]:
    """Returns no port twice, because its server may not listen yet."""
    ports: list[int] = []
    while len(ports) < count:
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port := next(PORTS))):
            ports.append(port)
    return ports


def make_certificate(path: Path) -> None:
    """Writes a certificate and its key into one file."""
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt",
                    "ec_paramgen_curve:prime256v1", "-nodes", "-subj", "/CN=localhost",
                    "-out", path, "-keyout", path.with_suffix(".key")],
                   check=True, capture_output=True)
    with path.open("ab") as file:
        file.write(path.with_suffix(".key").read_bytes())


def until(condition: Callable[[], bool], what: str, pause_s: float = 0.01) -> None:
    end = time.monotonic() + DEADLINE_S
    while not condition():
        if time.monotonic() > end:
            raise Failed(f"not within {DEADLINE_S} s: {what}")
        time.sleep(pause_s)


class Process:
    """A program with a port and a directory, on one core. A subclass sets `command`, and calls start()."""

    def __init__(self, directory: Path, core: int) -> None:
        self.core, [self.port] = core, free_ports(1)
        self.command: list[str] = []
        self.directory = Path(tempfile.mkdtemp(dir=directory))
        self.log_path = self.directory.with_suffix(".log")
        self.idle_part = 0.0  # of a core, which the process uses without clients

    def start(self) -> None:
        with self.log_path.open("ab") as log:
            self.process = subprocess.Popen(["taskset", "-c", str(self.core), *self.command], process_group=0,
                                            stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def fail_if_ended(self) -> None:
        if self.process.poll() is not None:
            raise Failed(f"{' '.join(self.command)} ended with status {self.process.returncode}: "
                         f"{self.log_path.read_text()[-1000:]}")

    def stop(self) -> None:
        """Also ends the processes that the server has started."""
        if self.process.returncode is None:
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()

    def close(self) -> None:
        """Removes the files, so that the kernel does not write them during a later measurement."""
        self.stop()
        shutil.rmtree(self.directory, ignore_errors=True)

    def memory_bytes(self) -> int:
        pages = Path(f"/proc/{self.process.pid}/statm").read_text().split()[1]
        return int(pages) * os.sysconf("SC_PAGESIZE")

    def cpu_ns(self) -> int:
        """User and system time of all threads: the clock of another process, as clock_getcpuclockid(3)
        numbers it."""
        return time.clock_gettime_ns(~self.process.pid << 3 | 2)


class Store(Process):
    """One server. `peer_of` is the server that a peer or replica copies. With `quick`, figures do not matter."""

    def __init__(self, setup: Setup, features: Sequence[str], directory: Path, quick: bool,
                 peer_of: Store | None = None) -> None:
        super().__init__(directory, CLIENT_CORE if peer_of and "one core" not in features else SERVER_CORE)
        self.setup, self.quick = setup, quick
        self.peers: list[Store] = []
        self.features, self.syncs_later = features, bool({"everysec", "saves", "rewrites"} & set(features))
        own, [leader_port] = self.directory, free_ports(1)
        self.password, self.turns_path = PASSWORD if "password" in features else None, own.with_suffix(".turns")
        if self.password:
            own.with_suffix(".secret").touch(0o600)
            own.with_suffix(".secret").write_text(self.password)
        self.clients_port = leader_port if setup.leads else self.port
        self.tls = "TLS" in features
        self.is_ours = is_ours = "simple-kv" in Path(setup.program).name
        as_redis = is_ours and "as Redis" in features
        self.command += modelled_disk(setup.sync_ms)
        if "turns" in features:
            self.command += ["env", f"LD_PRELOAD={compiled('turns.c', directory)}", f"TURNS_FILE={self.turns_path}"]
        self.command += [setup.program, *["redis-server"] * as_redis, "--port", str(self.port)]
        self.command += ["--max-memory", "4GiB"] if is_ours else ["--maxmemory", "4gb"]  # never reached
        self.command += ["--rmw", "local"] if is_ours else []  # the loads also pop on the local port
        if as_redis or not is_ours:
            self.command += ["--bind", "127.0.0.1", "--dir", str(own), "--repl-diskless-sync-delay", "0"]
            self.command += [] if "saves" in features else ["--save", ""]
        role = ["follower" if peer_of else "leader"] if setup.leads else ["peer"] if peer_of else []
        for feature in [*features, *role]:
            self.command += FEATURES[feature][0 if is_ours else 1].format(
                dir=own, port=self.port, leader_port=leader_port, certificate=directory / "certificate",
                short_drift="5s" if quick else "250ms").split()  # on a busy machine, a delay looks like a drift
        if peer_of is not None:
            self.command += ["--peers", f"127.0.0.1:{peer_of.port}"] if is_ours else \
                ["--replicaof", "127.0.0.1", str(peer_of.port)]
        self.start()

    def start(self) -> None:
        super().start()
        self.client = redis.Redis(port=self.port, password=self.password, ssl=self.tls, ssl_cert_reqs="none",
                                  socket_timeout=DEADLINE_S)

    @property
    def nodes(self) -> list[Store]:
        return [self, *self.peers]

    def new_peer(self) -> Store:
        return Store(self.setup, self.features, self.directory.parent, self.quick, self)

    def is_ready(self) -> bool:
        self.fail_if_ended()
        with contextlib.suppress(redis.ConnectionError, redis.ResponseError):
            return bool(self.client.get("no such key") is None)
        return False

    def is_copied(self) -> bool:
        """True if all peers have all writes."""
        for store in self.nodes:
            store.fail_if_ended()
        self.client.set("copied", "yes")  # WAIT counts only the writes of its own connection
        return bool(self.client.wait(len(self.peers), 20) == len(self.peers))

    def await_voters(self) -> None:
        """A new node has all data before it votes."""
        def all_vote() -> bool:
            infos = [node.client.info() for node in self.nodes]
            return all(info["voters_state"] == "settled" and info["voters_may_fail"] == 1 for info in infos)

        until(lambda: not self.setup.leads or all_vote(), "all three nodes vote", 0.05)

    def await_children(self) -> None:
        children = Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children")
        until(lambda: not children.read_text(), f"the child processes of {self.setup.title} end")

    def cpu_ns(self) -> int:
        """Includes the server's child processes, once it has reaped them."""
        ticks = Path(f"/proc/{self.process.pid}/stat").read_text().rpartition(")")[2].split()[13:15]
        return super().cpu_ns() + sum(map(int, ticks)) * 10**9 // os.sysconf("SC_CLK_TCK")

    def settle(self, windows: int = 4) -> None:
        """Waits until the server and its peers are idle: work for peers and the disk goes on after a load."""
        nodes, idle_windows = self.nodes, 0

        def is_idle() -> bool:
            nonlocal idle_windows
            before = [node.cpu_ns() for node in nodes]
            time.sleep(IDLE_WINDOW_S)
            used_ns = max(node.cpu_ns() - begin for node, begin in zip(nodes, before))
            idle_windows = idle_windows + 1 if used_ns < IDLE_PART * IDLE_WINDOW_S * 1e9 else 0
            return idle_windows >= windows

        self.await_children()
        until(lambda: self.quick or is_idle(), f"{self.setup.title} is idle", 0)

    def await_end_of_tombstones(self, but: int = 0) -> None:
        """Asks rarely, because INFO takes CPU time, too."""
        until(lambda: self.quick or self.client.info().get("tombstones", 0) <= but, "the tombstones are dropped", 0.2)


def measure_idle_parts(stores: Sequence[Process], period_s: float = TIMER_S) -> None:
    """Takes the median of some periods, because a new server may still have work to do."""
    parts: dict[Process, list[float]] = {store: [] for store in stores}
    for _ in range(5):
        begin_ns, before = time.monotonic_ns(), [store.cpu_ns() for store in stores]
        time.sleep(period_s)
        for store, used_ns in zip(stores, before):
            parts[store].append((store.cpu_ns() - used_ns) / (time.monotonic_ns() - begin_ns))
    for store in stores:
        store.idle_part = statistics.median(parts[store])


@contextlib.contextmanager
def running(setups: Sequence[Setup], features: Sequence[str], directory: Path, quick: bool) -> Iterator[list[Store]]:
    """Starts a server for each setup, with its peers."""
    with contextlib.ExitStack() as stack:
        stores = [stack.enter_context(contextlib.closing(Store(setup, features, directory, quick)))
                  for setup in setups]
        for store in stores:
            until(store.is_ready, f"{store.setup.title} answers")
        for count in range(max(setup.peers for setup in setups)):
            growing = [store for store in stores if store.setup.peers > count]
            for store in growing:
                store.peers.append(stack.enter_context(contextlib.closing(store.new_peer())))
            for store in growing:
                until(store.is_copied, f"a new peer of {store.setup.title} has all data")
        yield stores
        if any(store.setup.leads and store.client.info()["leader"] != "a" for store in stores):
            raise Failed("the measured node is not the leader")
