"""A server to measure: simple-kv, Redis or Valkey, on a core of its own."""

from __future__ import annotations

import contextlib
import os
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

import redis

PROGRAMS = Path(__file__).parents[2] / "build-test"  # tests/run.sh installs Redis and Valkey there
SEARCHED = f"{PROGRAMS}/redis/bin:{os.environ['PATH']}:{PROGRAMS}/valkey/bin"
CORES = sorted(os.sched_getaffinity(0))
SERVER_CORE, CLIENT_CORE = CORES[0], CORES[1 % len(CORES)]
DEADLINE_S = 600
# A server is idle if it uses less than this part of a window.
IDLE_PART = 0.03
IDLE_WINDOW_S = 0.02

# What a row of a table is about: the options of simple-kv, and those of Redis and Valkey.
FEATURES = {
    "": ("", ""),
    "2 peers": ("", ""),
    # The first node by name leads. With this timeout, a busy core causes no election.
    "leader": ("--leader-port {leader_port} --leader-timeout 20s --name a", ""),
    "follower": ("--leader-port {leader_port} --leader-timeout 20s --name b{port}", ""),
    "everysec": ("--data-dir {dir} --fsync everysec --snapshot-size 1024GiB",
                 "--appendonly yes --appendfsync everysec --auto-aof-rewrite-percentage 0"),
    "always": ("--data-dir {dir} --fsync always --snapshot-size 1024GiB",
               "--appendonly yes --appendfsync always --auto-aof-rewrite-percentage 0"),
    "TLS": ("--tls-cert {certificate} --tls-key {certificate}",
            "--port 0 --tls-port {port} --tls-auth-clients no "
            "--tls-cert-file {certificate} --tls-key-file {certificate}"),
    "1 I/O thread": ("--io-threads 1", "--io-threads 2"),  # Redis counts the main thread, too
    "snapshots": ("--data-dir {dir}", ""),
}


class Failed(Exception):
    """Ends the run with its text as the message."""


def find(program: str) -> str:
    found = shutil.which(program, path=SEARCHED)
    if found is None:
        raise Failed(f"{program}: not found; tests/run.sh bench installs it")
    return found


def free_ports(count: int) -> list[int]:
    with contextlib.ExitStack() as stack:
        ports = [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]
    return ports


def make_certificate(path: Path) -> None:
    """Writes a certificate and its key into one file."""
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt",
                    "ec_paramgen_curve:prime256v1", "-nodes", "-subj", "/CN=localhost",
                    "-out", path, "-keyout", path.with_suffix(".key")],
                   check=True, capture_output=True)
    with path.open("ab") as file:
        file.write(path.with_suffix(".key").read_bytes())


def until(condition: Callable[[], bool], what: str) -> None:
    end = time.monotonic() + DEADLINE_S
    while not condition():
        if time.monotonic() > end:
            raise Failed(f"not within {DEADLINE_S} s: {what}")
        time.sleep(0.01)


class Store:
    """One server. `peer_of` is the server that a peer or replica copies."""

    def __init__(self, program: str, feature: str, directory: Path,
                 peer_of: Store | None = None) -> None:
        self.directory = Path(tempfile.mkdtemp(dir=directory))
        self.log_path = self.directory.with_suffix(".log")
        self.port, self.leader_port = free_ports(2)
        self.tls = feature == "TLS"
        is_ours = "simple-kv" in Path(program).name
        self.command = [program, "--port", str(self.port)]
        if not is_ours:
            self.command += ["--bind", "127.0.0.1", "--save", "", "--dir", str(self.directory),
                             "--repl-diskless-sync-delay", "0"]
        self.command += FEATURES[feature][0 if is_ours else 1].format(
            dir=self.directory, port=self.port, leader_port=self.leader_port,
            certificate=directory / "certificate").split()
        if peer_of is not None:
            self.command += ["--peers", f"127.0.0.1:{peer_of.port}"] if is_ours else \
                ["--replicaof", "127.0.0.1", str(peer_of.port)]
        self.cores = [CLIENT_CORE] if peer_of else CORES if "thread" in feature else [SERVER_CORE]
        self.start()
        self.peers = [Store(program, "", directory, self) for _ in range(2)
                      if feature == "2 peers"]

    def start(self) -> None:
        with self.log_path.open("ab") as log:
            self.process = subprocess.Popen(
                ["taskset", "-c", ",".join(map(str, self.cores)), *self.command],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.client = redis.Redis(port=self.port, ssl=self.tls, ssl_cert_reqs="none")
        until(self.is_ready, f"{self.command[0]} answers")

    def pin(self, cores: list[int]) -> None:
        """Moves all threads to these cores."""
        self.cores = cores
        subprocess.run(["taskset", "-acp", ",".join(map(str, cores)), str(self.process.pid)],
                       check=True, stdout=subprocess.DEVNULL)

    def fail_if_ended(self) -> None:
        if self.process.poll() is not None:
            raise Failed(f"{' '.join(self.command)} ended with status {self.process.returncode}: "
                         f"{self.log_path.read_text()[-1000:]}")

    def is_ready(self) -> bool:
        self.fail_if_ended()
        with contextlib.suppress(redis.ConnectionError, redis.ResponseError):
            return bool(self.client.get("no such key") is None)
        return False

    def stop(self) -> None:
        for store in [*self.peers, self]:
            store.process.kill()
            store.process.wait()

    def has_data_of(self, other: Store) -> bool:
        with contextlib.suppress(redis.ConnectionError):  # Redis begins to load when it finds its peer
            return self.is_ready() and self.client.dbsize() == other.client.dbsize()
        return False

    def snapshot(self) -> None:
        self.client.bgsave()
        until(lambda: not self.client.info()["rdb_bgsave_in_progress"], "a snapshot")

    def load(self, *arguments: str | int, port: int | None = None) -> float:
        """Runs the load generator, by default against this server's port. Returns operations a second."""
        command = ["taskset", "-c", str(CLIENT_CORE), find("valkey-benchmark"),
                   "-p", str(port or self.port), *(["--tls", "--insecure"] if self.tls else []), "--csv",
                   *map(str, arguments)]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as client:
            def has_ended() -> bool:
                self.fail_if_ended()  # valkey-benchmark would try forever
                return client.poll() is not None
            try:
                until(has_ended, "the load generator ends")
            finally:
                client.kill()
            output = client.communicate()[0]
        if client.returncode != 0 or "rror" in output:
            raise Failed(f"{' '.join(command)}: {output[-1000:]}")
        return float(output.splitlines()[-1].split('","')[1])

    def fill(self, keys: int, value_bytes: int) -> float:
        """Writes every key once. Returns the bytes of memory that each key takes."""
        before = self.memory_bytes()
        self.load("-t", "set", "-P", 64 if value_bytes < 1024 else 1, "--sequential",
                  "-r", keys, "-n", keys, "-d", value_bytes)
        if self.client.dbsize() != keys:
            raise Failed(f"{self.command[0]} has {self.client.dbsize()} keys instead of {keys}")
        return (self.memory_bytes() - before) / keys

    def memory_bytes(self) -> int:
        pages = Path(f"/proc/{self.process.pid}/statm").read_text().split()[1]
        return int(pages) * os.sysconf("SC_PAGESIZE")

    def cpu_ns(self) -> int:
        """User and system time of all threads: the clock of another process, as clock_getcpuclockid(3)
        numbers it."""
        return time.clock_gettime_ns(~self.process.pid << 3 | 2)

    def core_ns(self) -> int:
        """CPU time of the thread that runs the commands."""
        pid = self.process.pid
        return int(Path(f"/proc/{pid}/task/{pid}/schedstat").read_text().split()[0])

    def settle(self) -> None:
        """Waits until the server is idle: work for peers and the disk goes on after a load."""
        idle_windows = 0
        while idle_windows < 2:
            before = self.cpu_ns()
            time.sleep(IDLE_WINDOW_S)
            idle = self.cpu_ns() - before < IDLE_PART * IDLE_WINDOW_S * 1e9
            idle_windows = idle_windows + 1 if idle else 0
