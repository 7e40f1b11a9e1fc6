"""How long a client of the leader port gets no reply when the leader fails. Each node has a network namespace."""

from __future__ import annotations

import contextlib
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import redis

from store import CORES, DEADLINE_S, Failed, until

sys.path.append(str(Path(__file__).parents[1] / "cluster" / "harness"))

import netns  # noqa: E402

NAMES = ["a", "b", "c"]
PORT, LEADER_PORT = 10001, 10002
FAULTS = {"stop": signal.SIGTERM, "kill -9": signal.SIGKILL, "freeze": signal.SIGSTOP, "cut": None}


def why_not() -> str:
    return str(netns.why_not() or "")


def answering_node(client: redis.Redis) -> str | None:
    """Writes a key. Returns the name of the node that has run the write."""
    with contextlib.suppress(redis.ConnectionError):
        return str(client.pipeline().incr("count").info().execute()[1]["leader"])
    return None


def may_lose_a_node(address: str) -> bool:
    """A new node forwards commands to the leader before it has become a voter."""
    with redis.Redis(address, PORT) as client:
        info = client.info()
    return bool(info["voters_state"] == "settled" and info["voters_may_fail"] == 1)


def start(net: netns.Network, name: str, program: str, directory: Path) -> subprocess.Popen[bytes]:
    """In a process group of its own: the kernel wakes the frozen processes of a group that becomes orphaned."""
    peers = ",".join(f"{net[peer].address}:{PORT}" for peer in NAMES)
    with net[name].entered(), (directory / f"{name}.log").open("wb") as log:
        return subprocess.Popen(
            ["taskset", "-c", ",".join(map(str, CORES)), program, "--name", name, "--bind", net[name].address,
             "--port", str(PORT), "--leader-port", str(LEADER_PORT), "--peers", peers, "--password-file", "none",
             "--data-dir", tempfile.mkdtemp(dir=directory)], stdout=log, stderr=log, process_group=0)


def describe(name: str, node: subprocess.Popen[bytes], directory: Path) -> str:
    stat = Path(f"/proc/{node.pid}/stat")
    state = f"state {stat.read_text().split()[2]}" if node.poll() is None else f"exit status {node.returncode}"
    return f"\n{name}, {state}:\n{(directory / f'{name}.log').read_text()[-3000:]}"


def seconds(program: str, directory: Path, fault: str) -> float:
    """Returns the time from the fault until the next leader has answered a write, in a new cluster."""
    with contextlib.ExitStack() as stack:
        net = stack.enter_context(contextlib.closing(netns.Network(NAMES)))
        nodes = {}
        for name in NAMES:
            nodes[name] = stack.enter_context(start(net, name, program, directory))
            stack.callback(nodes[name].kill)
        clients = {name: redis.Redis(net[name].address, LEADER_PORT) for name in NAMES}
        for name in NAMES:
            with net[name].entered():
                until(lambda: answering_node(clients[name]) is not None, "each node reaches the leader")
                until(lambda: may_lose_a_node(net[name].address), "all three nodes vote")
        old = answering_node(clients[NAMES[0]]) or NAMES[0]
        survivor = max(set(NAMES) - {old})  # it does not become the leader
        with net[survivor].entered():
            begin = time.monotonic()
            if (number := FAULTS[fault]) is None:
                net.unplug(old)
            else:
                nodes[old].send_signal(number)
            while (last := answering_node(clients[survivor])) in (old, None):
                if time.monotonic() > begin + DEADLINE_S:
                    raise Failed(f"no new leader after the fault '{fault}' of {old}; the last answer came from {last}" +
                                 "".join(describe(name, nodes[name], directory) for name in NAMES))
            took_s = time.monotonic() - begin
    return took_s
