"""No command runs twice while nodes of a released version lead or forward. After the upgrade, connections resume."""

import pytest

from kvtest import BINARY, eventually
from leadertest import connect, followers, start_cluster, wait_leader, wait_voters
from released import COMMITS, released_program
from resumetest import Traffic, resume_counts


# Mostly, the first two nodes take turns as the leader. So the orders mix old and new leaders and entrances.
@pytest.mark.parametrize("order", [(0, 1, 2), (2, 1, 0)])
@pytest.mark.parametrize("version", COMMITS)
def test_leaders_are_killed_at_each_step_of_an_upgrade(kv, version, order):
    cluster = start_cluster(kv, binary=released_program(version), leader_timeout="6s", max_clock_drift="200ms")

    def restart(node, how, binary):
        getattr(node, how)().binary = binary
        traffic.wait_progress([other for other in cluster if other is not node])
        node.start()
        cluster.wait_linked()
        eventually(lambda: all(one.info()["leader_port_ready"] == "1" for one in cluster), 30, "all nodes serve")
        traffic.wait_progress(cluster)

    with Traffic(cluster) as traffic:
        traffic.wait_progress(cluster)
        for number, kills in zip(order, (2, 2, 0)):
            restart(cluster[number], "stop", BINARY)
            for _ in range(kills):
                leader = wait_leader(cluster)
                print("kill", leader.name, leader.binary)
                restart(leader, "kill", leader.binary)
    with connect(cluster[0]) as conn:
        traffic.check(conn, undisturbed=[])
        conn.value("FLUSHALL")

    old, rest = wait_voters(cluster), followers(cluster)
    assert [node.cmd("CONFIG", "RESETSTAT") for node in rest] == ["OK"] * 2
    with Traffic(rest) as traffic:
        traffic.wait_progress(rest)
        old.kill()
        traffic.wait_progress(rest)
    with connect(rest[0]) as conn:
        traffic.check(conn, undisturbed=rest)
    assert resume_counts(rest) == {"resumed": len(traffic.callers)}
