"""Real Cluster clients behind a gateway. tests/bench/resharding.py is the long version."""

import os
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from clientprograms import CLIENTS
from clusterapps import BEFORE, TAGS, ClusterApplications, reshard
from gateway import Gateway, start_gateway
from kvtest import REPOSITORY, SLOWNESS, Cluster, Lab, eventually
from leadertest import ask, start_cluster, wait_leader
from securitytest import PASSWORD, Authority, SafeLab
from shardtest import Shards
from unchanged import Nodes

GUIDE = REPOSITORY / "docs/guide/clients.md"
TIMEOUT_S = 60 * SLOWNESS
PATIENT = {"leader_timeout": "20s"}  # so that the survivors stay together on a busy machine
HARM = ("hangs", "doubled commands", "lost commands")


def gateway_of(kv: Lab, shards: Shards, **options: object) -> Gateway:
    gateway = start_gateway(kv, shards["a"], **options)
    for name in "bc":
        gateway.wait_log(f"shard {name}: the leader is at")
    return gateway


@contextmanager
def unharmed(gateway: Gateway, directory: Path, packages: Path, **options: object) -> Iterator[ClusterApplications]:
    """The applications know only the gateway's first port."""
    with ClusterApplications(directory, packages, [gateway.port], timeout_s=TIMEOUT_S, **options) as applications:
        yield applications.start()
        applications.wait_progress()
        counts = applications.finish(None, TIMEOUT_S)
    assert [(one.name, error) for one in applications.all for error in one.errors] == []
    assert {(name, row): its[row] for name, its in counts.items() for row in HARM if its[row]} == {}
    assert gateway.not_resumed() == {}


def kill_leader(nodes: Cluster, applications: ClusterApplications) -> None:
    store = Nodes(nodes)
    leader = store.leader()
    with applications.busy():
        leader.kill()
    applications.wait_progress()
    store.start(leader)


def test_clients_notice_neither_a_resharding_nor_kills(kv: Lab, node_packages: Path, tmp_path: Path) -> None:
    shards = Shards(kv, BEFORE, size={"a": 3, "c": 3}, **PATIENT)
    gateway = gateway_of(kv, shards)
    with unharmed(gateway, tmp_path, node_packages) as applications:
        with applications.busy():
            reshard(shards, tmp_path / "new.map")
        for name in "caca":
            kill_leader(shards[name], applications)
    assert gateway.resumed() > 0
    assert ask(shards["c"][0], "GET", TAGS["c"] + "ioredis").isdigit()


def test_clients_use_tls_on_the_port_of_each_shard(kv: Lab, node_packages: Path, tmp_path: Path) -> None:
    shards, authority = Shards(kv, BEFORE), Authority(tmp_path, "ca")
    certificate, key = authority.sign("gateway")
    gateway = gateway_of(kv, shards, tls_cert=certificate, tls_key=key)
    with unharmed(gateway, tmp_path, node_packages, ca=authority.certificate):
        reshard(shards, tmp_path / "new.map")


def test_clients_take_a_cluster_without_shards_for_one_shard(kv: Lab, node_packages: Path, tmp_path: Path) -> None:
    cluster = start_cluster(kv, cluster_enabled="yes", **PATIENT)
    gateway = start_gateway(kv, cluster)
    with unharmed(gateway, tmp_path, node_packages) as applications:
        kill_leader(cluster, applications)
    assert gateway.resumed() > 0


@pytest.fixture
def guarded(tmp_path: Path) -> Iterator[Gateway]:
    """A gateway whose shards have a password."""
    with SafeLab(tmp_path) as lab:
        shards = Shards(lab, BEFORE)
        yield gateway_of(lab, shards, gateway_password_file=shards["a"][0].password_path)


def test_the_examples_of_the_guide_log_in_to_each_shard(guarded: Gateway, node_packages: Path) -> None:
    url = f"redis://:{PASSWORD}@127.0.0.1:{guarded.port}"
    examples = dict(re.findall(r"^\| (\S+) \| `(.*Cluster.*)` \|$", GUIDE.read_text(), re.M))
    script = (f"const url = '{url}', password = '{PASSWORD}', {{ createCluster }} = require('redis'), "
              "{ Cluster } = require('ioredis'); Promise.resolve(%s).then(async (kv) => "
              "{ console.log(await kv.incr('bar'), await kv.incr('foo')); process.exit(); });")
    programs = [[sys.executable, "-c", f"import redis; url = '{url}'; kv = {examples['redis-py']}; "
                                       "print(kv.incr('bar'), kv.incr('foo'))"],
                ["node", "-e", script % f"{examples['node-redis']}.connect()"],
                ["node", "-e", script % examples["ioredis"]]]
    for count, program in enumerate(programs, 1):
        assert subprocess.check_output(program, env={**os.environ, "NODE_PATH": node_packages}, text=True,
                                       timeout=TIMEOUT_S) == f"{count} {count}\n"


def test_no_cache_stays_stale_when_its_slot_moves_or_its_leader_dies(kv: Lab, node_packages: Path) -> None:
    def read() -> str:
        print(key, file=reader.stdin, flush=True)
        return reader.stdout.readline()

    def change(shard: str, value: str) -> None:
        """The reader has the old value in its cache, so only an invalidation makes it ask again."""
        survivors = [node for node in shards[shard] if node.running]
        eventually(lambda: ask(wait_leader(survivors), "SET", key, value) == b"OK", 30, "the shard takes a write")
        eventually(lambda: read() == f"{value} cached\n", 30, f"the cache has the value '{value}'")

    shards, key = Shards(kv, BEFORE, size={"c": 3}, **PATIENT), TAGS["c"] + "price"
    gateway = gateway_of(kv, shards)
    with subprocess.Popen(["node", CLIENTS / "cluster-cache.js", str(gateway.port)], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE, text=True, env={**os.environ, "NODE_PATH": node_packages}) as reader:
        try:
            change("a", "first")
            reshard(shards, kv.directory / "new.map")
            change("c", "moved")
            wait_leader(shards["c"]).kill()
            change("c", "survived")
            change("c", "last")
        finally:
            reader.kill()
    assert gateway.not_resumed() == {}
