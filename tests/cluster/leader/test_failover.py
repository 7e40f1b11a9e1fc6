"""The best ranked node leads: FAILOVER, --leader-priority, and disks that hang."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from disktest import Faults
from kvtest import eventually
from leadertest import ask, connect, followers, leader_port, prepare_nodes, start_cluster, wait_leader, wait_voters
from sentineltest import PATIENT


def wait_until_leads(node, nodes, deadline_s=15):
    eventually(lambda: wait_leader(nodes) is node, deadline_s, f"{node.name} leads")


def test_a_failover_moves_the_lead_and_answers_every_command_that_has_run(kv):
    cluster = start_cluster(kv, **PATIENT)
    numbers, ended = [], []

    def count(node):
        with connect(node) as conn:
            while not ended:
                numbers.append(conn.value("INCR", "n"))

    def go_on():
        goal = len(numbers) + 30
        eventually(lambda: len(numbers) > goal, 15, "the clients get replies")
        return wait_voters(cluster), followers(cluster)[1]

    with ThreadPoolExecutor() as pool:
        clients = [pool.submit(count, node) for node in cluster]
        try:
            for node in cluster:
                leader, _ = go_on()
                assert node.cmd("SENTINEL", "FAILOVER", node.info()["cluster"]) == "OK"
                assert node.info()["leader"] not in (leader.name, "-")
                _, target = go_on()
                assert ask(node, "FAILOVER", "TO", target.host, leader_port(target)) == b"OK"
                wait_until_leads(target, cluster)
        finally:
            ended.append(True)
    assert [client.result() for client in clients] == [None] * 3
    assert sorted(numbers) == list(range(1, ask(cluster[0], "INCR", "n")))


def test_a_failover_that_cannot_work_is_refused(kv):
    cluster = start_cluster(kv)
    leader, (down, other) = wait_leader(cluster), followers(cluster)
    down.kill()
    eventually(lambda: leader.number("voters_may_fail") + leader.number("safe_to_stop") == 0, 10, "no node may stop")
    for words, error in [(("TO", down.host, down.port), b"that node cannot lead"),
                         (("TO", leader.name, leader.port), b"leads already"),
                         (("TO", "elsewhere", other.port), b"is not a replica"),
                         (("TO", other.host), b"syntax"), (("FORCE",), b"could lose writes"),
                         (("ABORT",), b"No failover in progress")]:
        assert error in ask(other, "FAILOVER", *words)
    assert b"send FORGET to a local port" in ask(other, "FORGET", leader.name)
    assert wait_leader([leader, other]) is leader


def test_the_lead_returns_to_the_preferred_node(kv):
    *others, preferred = nodes = prepare_nodes(kv, leader_timeout="800ms")
    wait_voters([node.start() for node in others])
    preferred.options["leader_priority"] = 1
    wait_until_leads(preferred.start(), nodes)


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_two_healthy_nodes_serve_beside_a_disk_that_hangs(kv, tmp_path, role):
    faults = Faults(tmp_path / "faults")
    sick, b, c = nodes = prepare_nodes(kv, fsync="always" if role == "leader" else "everysec", segment_size="1MiB")
    sick.env = {**sick.env, **faults.environment()}
    leader = sick if role == "leader" else b
    if wait_voters([node.start() for node in nodes]) is not leader:
        assert leader.cmd("FAILOVER", "TO", leader.name, leader.port) == "OK"
    wait_voters(nodes)
    faults.set("fdatasync hang")
    try:
        if role == "follower":
            b.kill().start()
        eventually(lambda: ask(c, "SET", "k", "v") == b"OK", 20, "the healthy nodes serve")
        eventually(lambda: c.number("voters_may_fail") == 0, 10, "the sick node does not count")
    finally:
        faults.set()
    wait_voters(nodes)


def test_clients_get_errors_if_the_quorum_needs_a_disk_that_hangs(kv, tmp_path):
    faults = Faults(tmp_path / "faults")
    healthy, sick = nodes = prepare_nodes(kv, 2, fsync="always", segment_size="1MiB", leader_timeout="800ms")
    sick.env = {**sick.env, **faults.environment()}
    wait_voters([node.start() for node in nodes])
    faults.set("fdatasync hang")
    try:
        eventually(lambda: ask(healthy, "SET", "k", "v").startswith((b"MISCONF", b"LOADING")), 20, "an error comes")
    finally:
        faults.set()
    eventually(lambda: ask(healthy, "SET", "k", "v") == b"OK", 20, "writes resume")
