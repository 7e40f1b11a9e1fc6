"""Real queues, locks, ids and WATCH through the leader ports of all nodes, with delayed links.

KV_FAILOVER_ROUNDS   how often the leader suffers each fault (default: 1)
"""

import os
from contextlib import ExitStack, contextmanager

import pytest

from delayed import delayed_cluster
from kvtest import eventually
from leadertest import LONG, faults_of, wait_leader
from workloads import Bull, BullMQ, Celery, Claims, DelayedBullMQ, Ids, Lock, Sidekiq, Watch

ROUNDS = int(os.environ.get("KV_FAILOVER_ROUNDS", 1))
LOOPS = [Ids, Watch, Claims, Lock]
QUEUES = [Sidekiq, Celery, Bull]


@contextmanager
def running(kinds, cluster, directory, **env):
    with ExitStack() as stack:
        workloads = [stack.enter_context(kind(cluster, directory=directory, env=env)) for kind in kinds]
        for workload in workloads:
            workload.start()
        yield workloads


def wait_progress(workloads, nodes, count):
    """Waits until each workload has done `count` more operations through each node."""
    goals = [(workload, node, workload.progress(node) + count) for workload in workloads for node in nodes]
    for workload, node, goal in goals:
        eventually(lambda workload=workload, node=node, goal=goal: workload.progress(node) >= goal, 60,
                   f"{type(workload).__name__} works through {node.name}")


def check(workloads, faults):
    for workload in workloads:
        workload.finish()
    for workload in workloads:
        workload.check(faults)


@pytest.mark.parametrize("kinds", [LOOPS, *([queue] for queue in QUEUES)], ids=lambda kinds: kinds[0].__name__)
def test_nothing_happens_twice_and_nothing_is_lost(net, kv, node_packages, tmp_path, kinds):
    # With this timeout, the leader stays on a busy machine, too.
    with delayed_cluster(kv, net, leader_timeout="20s") as cluster, \
            running(kinds, cluster, tmp_path, NODE_PATH=str(node_packages)) as workloads:
        wait_progress(workloads, cluster, (15 if kinds is LOOPS else 30) * ROUNDS)
        check(workloads, faults=False)


def test_bullmq_runs_2000_jobs_once_each(net, kv, node_packages, tmp_path):
    with delayed_cluster(kv, net, leader_timeout="20s") as cluster, \
            running([BullMQ], cluster, tmp_path, NODE_PATH=str(node_packages), JOBS="670") as workloads:
        eventually(lambda: len(workloads[0].jobs("ran")) >= 2000, 120, "2,000 jobs have run")
        check(workloads, faults=False)


def fail_over(cluster, workloads, begin, end):
    """The fault lasts until the next leader has given out ids."""
    leader = wait_leader(cluster, 60)
    rest = [node for node in cluster if node is not leader]
    begin(leader)
    wait_leader(rest, 60)
    wait_progress([workload for workload in workloads if isinstance(workload, Ids)], rest, 10)
    end(leader)
    cluster.wait_linked(60)
    wait_progress(workloads, cluster, 2)


def test_leaders_are_killed_frozen_cut_off_and_restarted(net, kv, node_packages, tmp_path):
    with delayed_cluster(kv, net) as cluster, \
            running([*QUEUES, BullMQ, *LOOPS], cluster, tmp_path, NODE_PATH=str(node_packages),
                    STALLED_MS="1000") as workloads:
        wait_progress(workloads, cluster, 2)
        for fault in ("kill", "freeze", "cut", "restart") * ROUNDS:
            fail_over(cluster, workloads, *faults_of(net, cluster)[fault])
        check(workloads, faults=True)


@LONG
def test_no_delayed_job_of_bullmq_runs_early_without_data_or_after_it_has_finished(net, kv, node_packages, tmp_path):
    with delayed_cluster(kv, net, leader_timeout="1s") as cluster, \
            running([DelayedBullMQ, Ids], cluster, tmp_path, NODE_PATH=str(node_packages)) as workloads:
        for _ in range(20):
            wait_progress(workloads, cluster, 10)
            fail_over(cluster, workloads, *faults_of(net, cluster)["cut"])
        check(workloads, faults=True)
