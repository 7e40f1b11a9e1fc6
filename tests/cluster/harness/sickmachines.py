"""Machines that can fall sick (sicknesses.py), and a cluster with a gateway on them."""

from __future__ import annotations

import os
import shlex
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

import netns
from discoverytest import Dns
from disktest import FAULTY, Faults
from gateway import prepare_gateway
from kvtest import Cluster, Lab, eventually
from leadertest import wait_leader, wait_voters
from resp import Resp

APP, MONITOR = "gateway", "monitor"  # the machine of the application, and that of the operator and the name server
PORT, LEADER_PORT, HTTP_PORT = 10001, 10002, 10003


def host_names(count: int) -> list[str]:
    return [*(f"node{i + 1}" for i in range(count)), APP, MONITOR]


class LogPipe:
    """Copies a named pipe to a log file while `flows` is set, and notes when each line came."""

    def __init__(self, log: Path) -> None:
        self.path, self.flows = log.with_suffix(".pipe"), threading.Event()
        self.lines: list[tuple[float, str]] = []
        os.mkfifo(self.path)
        self.writer = os.open(self.path, os.O_RDWR)  # keeps the pipe open through restarts
        self.flows.set()
        threading.Thread(target=self._copy, args=[log], daemon=True).start()

    def _copy(self, log: Path) -> None:
        with open(self.path, errors="replace") as pipe, open(log, "a", buffering=1) as file:
            for line in pipe:
                if line.strip():
                    self.lines.append((time.monotonic(), line.strip()))
                    file.write(line)
                self.flows.wait()

    def close(self) -> None:
        os.close(self.writer)


class Machines:
    """Gives the hosts of host_names() disks, logs and a name server, which knows them as HOST.test."""

    def __init__(self, directory: Path, net: netns.Network, faulty: Path = FAULTY) -> None:
        self.directory, self.net = directory, net
        self.nodes = [host for host in net.hosts if host not in (APP, MONITOR)]
        self.disks = {host: Faults(directory / f"{host}.faults", faulty) for host in self.nodes}
        net.use_real_packets()
        with ExitStack() as stack:
            self.logs = {host: stack.enter_context(closing(LogPipe(directory / f"{host}.log")))
                         for host in [*self.nodes, APP]}
            self.dns = stack.enter_context(Dns(directory, net[MONITOR].address))
            with net[MONITOR].entered():
                self.dns.answer({f"{host}.test": [net[host].address] for host in self.nodes})
            self.close = stack.pop_all().close

    def prefix(self, host: str, more_options: str = "") -> list[str]:
        """Precedes a command that is to use the name server, and the host's log and disk."""
        disk = self.disks[host].environment() if host in self.disks else {}
        script = f'exec "$@" {shlex.join(shlex.split(more_options))} >"$0" 2>&1'
        return [*self.dns.prefix, "sh", "-c", script, str(self.logs[host].path), "env", *map("=".join, disk.items())]

    def logged(self, text: str = "") -> list[tuple[float, str, str]]:
        """The lines of all logs that have this text, oldest first: (time, host, line)."""
        return sorted(((at, host, line) for host, log in self.logs.items() for at, line in log.lines if text in line))

    def connect(self, host: str, port: int, timeout_s: float) -> Resp:
        """Connects from the application's machine."""
        with self.net[APP].entered():
            return Resp(self.net[host].address, port, timeout_s=timeout_s)


def machines_or_skip(directory: Path, count: int) -> Iterator[Machines]:
    """The body of a fixture. A test names that fixture before `kv`, whose nodes end first."""
    if reason := netns.why_not():
        pytest.skip(reason)
    with closing(netns.Network(host_names(count))) as net, closing(Machines(directory, net)) as machines:
        yield machines


class GatewayCluster:
    """A node on each machine, and a gateway on APP. With `names`, they find each other by DNS."""

    ELECTED = "this node is the leader"

    def __init__(self, machines: Machines, kv: Lab, names: bool = False, **node_options: object) -> None:
        def addresses(hosts: list[str], port: int) -> str:
            return ",".join(f"{host}.test:{port}" if names else f"{net[host].address}:{port}" for host in hosts)

        def on(host: str) -> dict[str, object]:
            return {"name": host, "host": net[host].address, "net": net[host], "prefix": machines.prefix(host),
                    "http_port": HTTP_PORT, "http_bind": "0.0.0.0", "password_file": "none"}

        self.machines, net, hosts = machines, machines.net, machines.nodes
        self.nodes = {host: kv.prepare(**on(host), port=PORT, leader_port=LEADER_PORT, peers=addresses(hosts, PORT),
                                       advertise=addresses([host], PORT), data_dir=kv.directory / f"{host}.data",
                                       **node_options) for host in hosts}
        self.cluster = Cluster(list(self.nodes.values()))
        self.gateway = prepare_gateway(kv, [], **on(APP), port=LEADER_PORT, gateway=addresses(hosts, LEADER_PORT))

    def start(self, leader: str | None = None) -> GatewayCluster:
        for node in self.cluster:
            node.start()
        wait_voters(self.cluster.wait_linked(60), 60)
        if leader:
            eventually(lambda: self._hand_over(leader), 30, f"{leader} leads")
        self.gateway.start().wait_ready()
        return self

    def _hand_over(self, heir: str) -> bool:
        if (leader := self.leader()) != heir:
            self.nodes[leader].cmd("FAILOVER", "TO", heir, PORT)
        return leader == heir

    def leader(self) -> str:
        return wait_leader(self.cluster).name

    def wait_successor(self, leader: str) -> None:
        wait_leader([node for node in self.cluster if node.name != leader], 60)

    def is_whole(self) -> bool:
        return all(node.info().get("voters_may_fail") == str(len(self.nodes) // 2) for node in self.cluster)

    def connect(self, timeout_s: float) -> Resp:
        return self.gateway.client(timeout_s=timeout_s)
