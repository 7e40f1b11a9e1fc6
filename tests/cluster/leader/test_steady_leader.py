"""A healthy leader keeps the lead, however much work it has. All tests use TLS and full load.

KV_STEADY_SECONDS  how long each test watches the leader. The default is twice what a late leader needs to give way.
"""

import os
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from gateway import start_gateway
from kvtest import Cluster, Node, eventually, free_ports
from leadertest import LONG, changes, leader_port, start_cluster, wait_leader, wait_voters
from securitytest import PASSWORD, Authority, SafeLab
from shardtest import Shards

SECONDS = int(os.environ.get("KV_STEADY_SECONDS") or 16)
KEYS = 500_000 if os.environ.get("KV_LONG") else 50_000
VALUE = "v" * 100


class Site:
    """Clusters with one certificate, their load, and the operator's chores."""

    def __init__(self, kv: SafeLab, cleanup: ExitStack) -> None:
        self.kv, self.cleanup = kv, cleanup
        self.authority = Authority(kv.directory, "ca")
        self.tls = dict(zip(("tls_cert", "tls_key"), self.authority.sign("node")))
        self.backup = kv.directory / "all.backup"
        self.clusters: list[Cluster] = []
        self.first_changes: list[int] = []
        self.loads: list[subprocess.Popen[bytes]] = []

    @property
    def nodes(self) -> list[Node]:
        return [node for cluster in self.clusters for node in cluster]

    def load(self, port: int, tag: str) -> None:
        """Writes as fast as the port answers. redis-benchmark exits at the first error or closed connection."""
        words = ["redis-benchmark", "-p", port, "--tls", "--cacert", self.authority.certificate, "-a", PASSWORD,
                 "-n", 2 * 10 ** 9, "-r", KEYS, "-c", 25, "-P", 16, "-q", "SET", f"{{{tag}}}__rand_int__", VALUE]
        process = self.cleanup.enter_context(subprocess.Popen(list(map(str, words)), stdout=subprocess.DEVNULL))
        self.cleanup.callback(process.kill)
        self.loads.append(process)

    def run(self, *words: object) -> None:
        done = self.kv.run(*words, deadline_s=300, env={
            "KV_NODES": ",".join(f"{node.name}={node.address}" for node in self.nodes), "KV_TIMEOUT": "60",
            "KV_CA": str(self.authority.certificate), "KV_PASSWORD_FILE": str(self.nodes[0].password_path)})
        assert done.returncode == 0, done.stdout + done.stderr

    def check(self) -> None:
        assert [line for node in self.nodes for line in node.log_lines() if "keeps clients waiting" in line] == []
        assert changes(self.nodes) == self.first_changes, "the lead has moved"
        assert all(load.poll() is None for load in self.loads), "a client has failed"

    def wait_count(self, leader: Node, field: str, goal: int) -> None:
        def is_reached() -> bool:
            self.check()
            return leader.number(field) >= goal
        eventually(is_reached, 120, f"{field} of {leader.name} reaches {goal}")

    def wait_writes(self) -> None:
        for leader in map(wait_leader, self.clusters):
            self.wait_count(leader, "total_commands_processed", leader.number("total_commands_processed") + KEYS)

    def snapshot(self) -> None:
        """Only on the leaders, because a leader does not give way if its followers are late, too."""
        for leader in map(wait_leader, self.clusters):
            before = leader.number("snapshots")
            leader.cmd("SNAPSHOT")  # fails if the load has just begun one
            self.wait_count(leader, "snapshots", before + 1)

    def restore(self) -> None:
        if not self.backup.exists():
            self.run("backup", "--all-shards", self.backup)
        self.run("restore", "--yes", self.backup)

    def join(self) -> None:
        """The new node leaves again, so that the chore can repeat."""
        [cluster], name = self.clusters, f"new{len(self.kv.nodes)}"
        new = self.kv.prepare(name, peers=wait_leader(cluster).address, leader_port=free_ports(1)[0],
                              data_dir=self.kv.directory / name, **self.tls)
        wait_voters([*cluster, new.start().wait_ready(120)], 120)
        self.run("forget", new.stop().name)
        wait_voters(cluster, 120)
        shutil.rmtree(new.options["data_dir"])

    def watch(self, *chores: Callable[["Site"], None]) -> None:
        self.first_changes, end_s = changes(self.nodes), time.monotonic() + SECONDS
        self.wait_writes()
        while True:
            for chore in chores:
                chore(self)
                self.check()
            if time.monotonic() >= end_s:
                return


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with SafeLab(tmp_path) as kv, ExitStack() as cleanup:
        yield Site(kv, cleanup)


CHORES = [Site.wait_writes, Site.snapshot, Site.restore, Site.join]


@pytest.mark.parametrize("chores", [pytest.param(CHORES, id="all"),
                                    *(pytest.param([chore], id=chore.__name__, marks=LONG) for chore in CHORES)])
def test_the_leader_stays_during_snapshots_restores_and_joins(site: Site, chores: list[Callable[[Site], None]]) -> None:
    cluster = start_cluster(site.kv, **site.tls)
    site.clusters.append(cluster)
    leader = wait_voters(cluster)
    gateway = start_gateway(site.kv, cluster, gateway_ca=site.authority.certificate,
                            gateway_password_file=leader.password_path, **site.tls)
    site.load(gateway.port, "gateway")
    site.load(leader_port(leader), "direct")
    site.watch(*chores)


def test_the_leaders_of_shards_stay_during_snapshots_and_restores(site: Site) -> None:
    slots = {"a": "8192-16383", "b": "0-8191"}  # each name hashes to its own shard
    shards = Shards(site.kv, slots, size=dict.fromkeys(slots, 3), **site.tls)
    for name in slots:
        site.clusters.append(shards[name])
        site.load(leader_port(wait_voters(shards[name])), name)
    site.watch(Site.wait_writes, Site.snapshot, Site.restore)
