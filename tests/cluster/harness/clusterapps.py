"""Runs the Cluster clients of tests/clients/failover through a resharding and kills, and counts what they notice."""

import subprocess
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

from clientprograms import python_with
from kvtest import BINARY, SLOWNESS, clean_environment
from shardtest import Shards, leader_address
from unchanged import SOURCES, Application, Applications

# From the first map to the second one, the slot of TAGS["c"] moves. The other two stay.
BEFORE = {"a": "0-8191", "b": "8192-16383", "c": "-"}
AFTER = {"a": "0-5460", "b": "8192-13652", "c": "5461-8191,13653-16383"}
TAGS = {"a": "{bar}", "b": "{foo}", "c": "{c}"}


def _program(command: list, *kinds: str) -> tuple:
    flows = [kind + tag for kind in kinds for tag in TAGS.values()]
    return [command], flows, len(flows)


PROGRAMS = {
    **{name: _program(["node", SOURCES / "with-cluster.js", name], "incr", "multi")
       for name in ("ioredis", "node-redis", "GLIDE")},
    "redis-py": _program([python_with("redis-py"), "-B", SOURCES / "with_redis_py_cluster.py"], "incr"),
    "BullMQ": _program(["node", SOURCES / "with-cluster.js", "BullMQ"], "job"),
}


class ClusterApplications(Applications):
    """ports: the seeds. ca: for TLS. python: one with another redis-py than the latest."""

    def __init__(self, directory: Path, node_packages: Path, ports: Sequence[int], *,
                 names: Sequence[str] = tuple(PROGRAMS), timeout_s: float | None = None, ca: Path | None = None,
                 python: Path | None = None) -> None:
        super().__init__(directory, node_packages, ports, timeout_s=timeout_s, names=())
        env = {**self.env, "CLUSTER_PORTS": " ".join(map(str, ports)), **({"CLUSTER_CA": str(ca)} if ca else {})}
        self.all = [Application(name, directory, env, python if name == "redis-py" else None, PROGRAMS)
                    for name in names]

    def _counts(self, one: Application, unacked: set) -> Counter:
        """A command is an increment, a transaction or a job."""
        flows = one.flows.values()
        return Counter({
            "commands": sum(len(flow.progress) for flow in flows), "errors": len(one.errors), "hangs": one.restarts,
            "doubled commands": sum(flow.repeated + len(flow.doubled()) for flow in flows),
            "lost commands": sum(flow.miscounted - flow.repeated + len(flow.missing(self.begin_s)) for flow in flows),
            "longest pause": max(flow.longest_pause_s(self.begin_s, self.end_s) for flow in flows)})


def reshard(shards: Shards, path: Path, program: str = BINARY) -> None:
    """Moves the slots from BEFORE to AFTER. path: for the new map."""
    path.write_text(shards.text(AFTER))
    env = clean_environment({"KV_NODES": ",".join(map(leader_address, shards["a"])), "KV_TIMEOUT": "60"})
    done = subprocess.run([program, "reshard", "--max-pause", "60", path], env=env, stdin=subprocess.DEVNULL,
                          capture_output=True, text=True, timeout=120 * SLOWNESS)
    assert done.returncode == 0, done.stderr
