"""Three nodes and a gateway serve applications for a long time, and what they use must stay level.

KV_SOAK_SECONDS  the length of the run, at least 600; without it, the test is skipped
KV_SOAK_SAMPLES  the file for the samples (default: samples.jsonl in the test's directory)
"""

import itertools
import os
import time

import pytest

import soaklevels
from gateway import start_gateway
from kvtest import Cluster, eventually
from leadertest import connect, leader_port, prepare_nodes, wait_voters
from soakapplications import SESSION_MS_MAX, Bank, Counter, deserter, messages, reference, sessions
from soakload import Load, Worker
from soakoperator import Operator
from soakqueues import DelayedQueue, ListQueue, StreamQueue
from soaksamples import Sampler

SECONDS = int(os.environ.get("KV_SOAK_SECONDS") or 0)
STEP_S = 3  # of the operator
# With these sizes and times, all that is bounded reaches its bound within the warm-up.
QUICKLY_FULL = {"history": "30s", "segment_size": "1MiB", "snapshot_size": "1MiB", "replication_backlog": "1MiB",
                "backup_interval": "10s", "backup_keep": 2}


def start_nodes(kv):
    # A node keeps the channels of absent subscribers until one leader has lasted for three timeouts. That must happen
    # in each round, or they would pile up.
    nodes = prepare_nodes(kv, leader_timeout="3s", **QUICKLY_FULL)
    for node in nodes:
        node.options["backup_dir"] = kv.directory / f"{node.name}.backups"
    cluster = Cluster([node.start() for node in nodes]).wait_linked()
    wait_voters(cluster)
    return cluster


class Applications:
    """The workers of all applications, and the check of their data."""

    def __init__(self, cluster):
        self.cluster, self.bank, self.counter = cluster, Bank(), Counter()
        self.queues = {"list": ListQueue(), "stream": StreamQueue(), "delayed": DelayedQueue()}
        with connect(cluster[0]) as conn:
            for application in self.bank, *self.queues.values():
                application.fill(conn)

    def workers(self, gateway):
        """The queues use only processes that are never killed, so that hardly any job is in doubt."""
        lasting = [gateway.port, leader_port(self.cluster[0])]
        leader = [gateway.port, *map(leader_port, self.cluster)]
        local = [node.port for node in self.cluster]
        return [*(Worker(f"{name}/{way}", queue.visit, [port])
                  for name, queue in self.queues.items() for way, port in zip(("gateway", "direct"), lasting)),
                Worker("sessions", sessions, leader), Worker("sessions/local", sessions, local),
                Worker("scripts", self.bank.visit, leader), Worker("counter/local", self.counter.visit, local),
                Worker("messages", messages, leader), Worker("deserters", deserter, lasting + leader + local)]

    def check(self):
        with connect(self.cluster[0]) as conn:
            self.bank.check(conn)
            self.counter.check(conn)
            for name, queue in self.queues.items():
                queue.drain(conn)
                print(f"{name}: {queue.finished} jobs, {queue.doubts} in doubt")


def operate(operator, load):
    """Returns the number of rounds."""
    end_s = time.monotonic() + SECONDS
    for rounds in itertools.count(1):
        for step in operator.round():
            next_s = time.monotonic() + STEP_S
            step()
            load.check()
            time.sleep(max(0, next_s - time.monotonic()))
        if time.monotonic() >= end_s:
            return rounds


@pytest.mark.skipif(not SECONDS, reason="takes long: tests/run.sh --long")
def test_a_cluster_stays_right_and_level_through_kills_backups_and_rewinds(kv):
    path = os.environ.get("KV_SOAK_SAMPLES") or kv.directory / "samples.jsonl"
    cluster = start_nodes(kv)
    gateway = start_gateway(kv, cluster)
    operator, applications = Operator(kv, cluster), Applications(cluster)
    idle = kv.node("reference")
    workers = [*applications.workers(gateway), Worker("reference", reference, [idle.port])]
    with Load(workers) as load, Sampler(path, cluster, [gateway, idle], workers):
        rounds = operate(operator, load)
    print(f"\n{rounds} rounds, {sum(worker.steps for worker in workers)} steps; the samples are in {path}")
    print("closed connections:", {worker.name: worker.broken_visits for worker in workers if worker.broken_visits})
    print(operator.report_the_lead())
    grown = soaklevels.report(path)

    with connect(cluster[0]) as conn:
        eventually(lambda: not conn.value("KEYS", "session:*"), SESSION_MS_MAX / 1000 + 20, "all sessions expire")
    cluster.wait_equal()
    operator.rewind_everything()
    applications.check()
    cluster.wait_equal()
    for mishap in "divergence_repaired", "snapshots_failed", "backups_failed":
        assert [node.number(mishap) for node in cluster] == [0, 0, 0], mishap
    operator.stop_and_verify_the_files()
    assert not grown
