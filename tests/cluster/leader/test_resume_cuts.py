"""Connections outlive trouble between their entrance and the leader, and no worker loses its job."""

import pytest

from gateway import start_gateway
from kvtest import eventually, free_ports
from leadertest import ask, connect, followers, leader_port, start_cluster, wait_leader, wait_voters
from relay import Relay
from resp import encode
from resumetest import resume_counts

PAGE = b"x" * 500_000


def begin_work(worker, leader):
    """The entrance has a checkpoint, and the worker waits for a job."""
    assert worker.value("INCR", "n") == 1
    worker.send(encode(["BRPOP", "jobs", 0]) + encode(["INCR", "n"]))
    eventually(lambda: leader.number("blocked_clients") == 1, 10, "the worker waits")


def give_job(leader):
    assert ask(leader, "LPUSH", "jobs", "second", "first") == 2
    eventually(lambda: ask(leader, "GET", "n") == b"2", 10, "the worker's commands have run")


def assert_has_worked_once(worker):
    assert [worker.reply().plain(), worker.reply().plain()] == [[b"jobs", b"second"], 2]
    assert [worker.value("INCR", "n"), worker.value("LLEN", "jobs")] == [3, 1]


def write_pages(node):
    """More than a log keeps without guests."""
    for _ in range(4):
        assert ask(node, "SET", "page", PAGE) == b"OK"


def test_the_same_leader_resumes_the_workers_of_a_gateway(kv):
    cluster = start_cluster(kv, leader_timeout="1m")
    leader = wait_voters(cluster)
    with Relay(leader_port(leader)) as relay:
        gateway = start_gateway(kv, [], gateway=relay.address)
        with gateway.client() as worker:
            begin_work(worker, leader)
            with relay.turn:
                give_job(leader)
                relay.is_cut = True
            assert_has_worked_once(worker)
    assert (wait_leader(cluster), gateway.resumed(), gateway.not_resumed()) == (leader, 1, {})


def test_the_same_leader_resumes_the_workers_of_a_follower(net, kv):
    cluster = start_cluster(kv, nets=[net[name] for name in "abc"], leader_timeout="3s")
    leader, entrance = wait_voters(cluster), followers(cluster)[0]
    hearer, speaker = ("abc"[list(cluster).index(node)] for node in (entrance, leader))
    with connect(entrance) as worker:
        begin_work(worker, leader)
        net.deafen(hearer, speaker)
        give_job(leader)
        write_pages(leader)
        entrance.wait_log(r"nothing was heard for \d+ ms \(--leader-timeout\)")
        write_pages(leader)
        net.restore()
        assert_has_worked_once(worker)
    assert resume_counts([entrance]) == {"resumed": 1}


def test_a_gateway_keeps_its_connections_while_it_refuses_new_ones(kv):
    cluster = start_cluster(kv, leader_timeout="1s", max_clock_drift="1m")
    leader, (other, _) = wait_voters(cluster), followers(cluster)
    gateway = start_gateway(kv, cluster)
    with gateway.client() as conn:
        assert conn.value("INCR", "n") == 1
        other.kill()
        leader.kill()
        gateway.wait_log("The gateway refuses clients")
        with gateway.client() as newcomer:
            assert newcomer.ask("PING").raw.startswith(b"-LOADING no leader")
        other.start()
        leader.start()
        assert conn.value("INCR", "n") == 2
    assert gateway.not_resumed() == {}


@pytest.mark.parametrize("way", ["MAXAGE", "LADDR", "USER", "SKIPME"])
def test_client_kill_spares_the_connection_of_a_gateway(kv, way):
    node = kv.node(leader_port=free_ports(1)[0])
    gateway = start_gateway(kv, [node])
    value = {"MAXAGE": 1, "LADDR": f"{node.host}:{leader_port(node)}", "USER": "default", "SKIPME": "yes"}[way]
    with gateway.client() as victim, gateway.client() as operator:
        eventually(lambda: b" age=0 " not in victim.value("CLIENT", "INFO"), 10, "the victim is old")
        assert operator.value("CLIENT", "KILL", way, value) >= 1
        assert (victim.rest(), operator.value("PING")) == (b"", b"PONG")
    assert gateway.metrics()["simplekv_gateway_leader_connections_total"] == 1
