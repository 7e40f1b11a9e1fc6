"""simple-kv, Redis with Sentinel, and etcd on the machines of sick.py."""

from __future__ import annotations

import argparse
import base64
import contextlib
import http.client
import json
import subprocess
import sys
import threading
from collections.abc import Collection
from pathlib import Path
from typing import Any

from sentinels import SENTINEL, SERVER

HARNESS = Path(__file__).resolve().parents[1] / "cluster" / "harness"
sys.path.append(str(HARNESS))

from gateway import WITHOUT_NODE_VARIABLES  # noqa: E402
from kvtest import Lab, eventually  # noqa: E402
from resp import Reply, Resp  # noqa: E402
from sickmachines import APP, LEADER_PORT, PORT, GatewayCluster, Machines  # noqa: E402

# The options that a case's flag gives the servers.
OUR_OPTIONS = {"everysec": "--fsync everysec", "churn": "--max-memory 32MiB",
               "cache": "--max-memory 32MiB --max-memory-policy allkeys-lru"}
REDIS_OPTIONS = {"always": "--appendfsync always", "churn": "--maxmemory 32mb",
                 "cache": "--maxmemory 32mb --maxmemory-policy allkeys-lru"}


class Server:
    """The processes of one machine, with the methods that sicknesses.py calls on a Node."""

    def __init__(self, machines: Machines, host: str, *commands: list[str]) -> None:
        self.host, self.commands = machines.net[host], [machines.prefix(host) + words for words in commands]
        self.processes: list[subprocess.Popen[bytes]] = []

    def start(self) -> None:
        with self.host.entered():
            self.processes = [subprocess.Popen(words, stdin=subprocess.DEVNULL, start_new_session=True)
                              for words in self.commands]
        self.process = self.processes[0]

    @property
    def running(self) -> bool:
        return all(process.poll() is None for process in self.processes)

    def send_signal(self, number: int) -> None:
        for process in self.processes:
            process.send_signal(number)

    def kill(self) -> None:
        for process in self.processes:
            process.kill()
            process.wait()

    def wait(self) -> None:
        """Ends the Sentinel of a Redis that has exited."""
        self.kill()


class Redis:
    """Each machine has a Redis on PORT, and a Sentinel on LEADER_PORT. A client asks a Sentinel after each error."""

    ELECTED = "MASTER MODE enabled"

    def __init__(self, machines: Machines, program: str, flags: Collection[str]) -> None:
        self.machines = machines
        self.nodes = {host: self._prepare(host, program, flags) for host in machines.nodes}

    def _prepare(self, host: str, program: str, flags: Collection[str]) -> Server:
        """Both processes get files, in which they keep their roles through restarts."""
        (folder := self.machines.directory / host).mkdir()
        primary, own = self.machines.net["node1"].address, self.machines.net[host].address
        common = f"\nbind {own}\nprotected-mode no\ndir {folder}\n"
        options = [SERVER, f"--port {PORT} --save ''", *(REDIS_OPTIONS.get(flag, "") for flag in flags),
                   f"--replicaof {primary} {PORT}" * (own != primary)]
        server, sentinel = folder / "redis.conf", folder / "sentinel.conf"
        server.write_text(" ".join(options).replace("--", "\n") + common)
        sentinel.write_text(SENTINEL.format(port=PORT).replace("127.0.0.1", primary) + f"port {LEADER_PORT}" + common)
        return Server(self.machines, host, [program, str(server)], [program, str(sentinel), "--sentinel"])

    def _ask_sentinel(self, host: str, question: str) -> Any:
        with self.machines.connect(host, LEADER_PORT, 0.5) as conn:
            return conn.value("SENTINEL", question, "main")

    def leader(self) -> str:
        hosts: dict[str, str] = {self.machines.net[host].address: host for host in self.nodes}
        for host in reversed(self.nodes):  # the last machine is not the sick one
            with contextlib.suppress(OSError):
                return hosts[self._ask_sentinel(host, "get-master-addr-by-name")[0].decode()]
        raise OSError("no Sentinel answers")

    def is_whole(self) -> bool:
        return all(len(self._ask_sentinel(host, others)) >= len(self.nodes) - 1
                   for host in self.nodes for others in ("sentinels", "replicas"))

    def connect(self, timeout_s: float) -> Resp:
        return self.machines.connect(self.leader(), PORT, timeout_s)


class EtcdClient:
    """Offers GET, SET and INCR through etcd's JSON gateway. The value of a key is its version."""

    def __init__(self, machines: Machines, host: str, timeout_s: float) -> None:
        self.web = http.client.HTTPConnection(machines.net[host].address, LEADER_PORT, timeout_s)
        self.web.auto_open = 0  # a new socket would be outside the namespace
        with machines.net[APP].entered():
            self.web.connect()

    def post(self, path: str, **body: object) -> Any:
        try:
            self.web.request("POST", f"/v3/{path}", json.dumps(body).encode())
            response = self.web.getresponse()
            text = response.read().decode()
        except http.client.HTTPException as error:
            raise OSError(repr(error)) from error
        if response.status != 200:
            raise OSError(text)
        return json.loads(text)

    def ask(self, command: str, key: str, value: bytes = b"1") -> Reply:
        name = base64.b64encode(key.encode()).decode()
        if command == "GET":
            return Reply(":", int(self.post("kv/range", key=name).get("kvs", [{}])[0].get("version", 0)), b"")
        reply = self.post("kv/put", key=name, value=base64.b64encode(value).decode(), prev_kv=command == "INCR")
        return Reply(":", int(reply.get("prev_kv", {}).get("version", 0)) + 1, b"")

    def close(self) -> None:
        self.web.close()


class Etcd:
    """Has its default timeouts. The clients spread over the members, and take the next one after an error."""

    ELECTED = "became leader at term"

    def __init__(self, machines: Machines, program: str) -> None:
        def command(host: str) -> list[str]:
            url = f"http://{machines.net[host].address}:{LEADER_PORT}"
            return [program, "--name", host, "--data-dir", str(machines.directory / host), "--pre-vote",
                    "--listen-peer-urls", peers[host], "--initial-advertise-peer-urls", peers[host],
                    "--listen-client-urls", url, "--advertise-client-urls", url,
                    "--initial-cluster", ",".join(map("=".join, peers.items()))]

        peers = {host: f"http://{machines.net[host].address}:{PORT}" for host in machines.nodes}
        self.machines = machines
        self.turns: dict[int, int] = {}  # of each client's thread
        self.nodes = {host: Server(machines, host, command(host)) for host in peers}

    def leader(self) -> str:
        return str(self.machines.logged(self.ELECTED)[-1][1])

    def _post(self, host: str, path: str, **body: object) -> Any:
        with contextlib.closing(EtcdClient(self.machines, host, 5)) as client:
            return client.post(path, **body)

    def hand_over(self, heir: str) -> bool:
        if self.leader() != heir:
            member = self._post(heir, "maintenance/status")["header"]["member_id"]
            self._post(self.leader(), "maintenance/transfer-leadership", targetID=member)
        return self.leader() == heir

    def is_whole(self) -> bool:
        return all(self._post(host, "kv/range", key="none") for host in self.nodes)

    def connect(self, timeout_s: float) -> EtcdClient:
        client = threading.get_ident()
        self.turns[client] = (self.turns.get(client, len(self.turns)) + 1) % len(self.nodes)
        return EtcdClient(self.machines, self.machines.nodes[self.turns[client]], timeout_s)


def start_ours(stack: contextlib.ExitStack, machines: Machines, flags: Collection[str],
               options: argparse.Namespace) -> GatewayCluster:
    lab = Lab(machines.directory)
    stack.callback(lambda: [node.kill() for node in lab.nodes if node.running])
    store = GatewayCluster(machines, lab, names="names" in flags, env=WITHOUT_NODE_VARIABLES)
    for number, node in enumerate(store.cluster, 1):
        words = [*(OUR_OPTIONS.get(flag, "") for flag in flags), options.node_options,
                 "--leader-priority 1" * ("preferred" in flags and number == 1)]
        node.prefix = machines.prefix(node.name, " ".join(words))
        node.binary = options.old if f"old{number}" in flags else options.program
    store.gateway.binary, store.gateway.prefix = options.program, machines.prefix(APP, options.gateway_options)
    return store.start(leader="node1")


def start(stack: contextlib.ExitStack, machines: Machines, flags: Collection[str], options: argparse.Namespace) -> Any:
    """Returns the store of options.program, which node1 leads."""
    name = Path(options.program).name
    if name not in ("redis-server", "valkey-server", "etcd"):
        return start_ours(stack, machines, flags, options)
    store: Etcd | Redis = Etcd(machines, options.program) if name == "etcd" else Redis(machines, options.program, flags)
    for server in store.nodes.values():
        stack.callback(server.kill)
        server.start()
    eventually(store.is_whole, 60, f"{name} is ready")
    eventually(lambda: isinstance(store, Redis) or store.hand_over("node1"), 30, "node1 leads")
    return store
