"""What a cluster with leader ports still does when links stand still, disks are full, or a disk is lost."""

import shutil
from contextlib import ExitStack, suppress

from delayed import delayed_cluster
from disktest import fill
from kvtest import always, eventually
from leadertest import ask, connect, followers, prepare_nodes, start_cluster, wait_leader, wait_voters
from resp import Resp, encode


def test_the_local_port_of_the_leader_does_not_wait_for_other_nodes(net, kv):
    with delayed_cluster(kv, net, delay_s=0.02, leader_timeout="10m") as cluster, ExitStack() as stack:
        leader = wait_leader(cluster)
        with leader.inside():
            local = stack.enter_context(Resp(leader.host, leader.port))
        conns = [stack.enter_context(connect(leader)) for _ in range(4)]
        assert [conn.value("INCR", "shared") for conn in conns] == [1, 2, 3, 4]

        net.unplug(leader.name)
        for conn in conns:
            conn.send(encode(["INCR", "shared"]) * 5)
            assert local.value("INCR", "own") > 0
        for count in range(5, 50):
            assert [local.value("INCR", "own"), local.value("GET", "shared")] == [count, b"4"]
        assert leader.info()["is_leader"] == "1"

        net.plug(leader.name)
        assert sorted(conn.reply().plain() for conn in conns for _ in range(5)) == list(range(5, 25))
        assert local.value("MGET", "own", "shared") == [b"49", b"24"]
        cluster.wait_equal()


def is_full(node):
    node.cmd("SET", f"ballast:{node.name}", "x" * 20_000)
    return "No space" in node.info()["disk_error"]


def expect_reads(cluster):
    def all_answer():
        return [ask(node, "GET", "k") for node in cluster] == [b"v"] * 3
    eventually(all_answer, 20, "a leader answers reads")
    always(all_answer, 1.5, "reads are answered")
    assert b"No space" in ask(cluster[0], "SET", "k", "refused")


def test_a_leader_answers_reads_when_all_disks_are_full(small_disk, kv):
    cluster = start_cluster(kv, directory=small_disk, segment_size="64KiB", leader_timeout="1s")
    leader = wait_leader(cluster)
    assert ask(leader, "SET", "k", "v") == b"OK"
    fill(small_disk / "ballast")
    with suppress(OSError), connect(leader, timeout_s=0.5) as conn:  # the last write may get no reply
        while not conn.ask("SET", "ballast", "x" * 20_000).is_error:
            pass
    eventually(lambda: all([is_full(node) for node in cluster]), 20, "all disks are full")
    fill(small_disk / "rest")  # a node takes a failed write back, and the nodes share that room
    eventually(lambda: all([is_full(node) for node in cluster]), 20, "all disks are full")
    expect_reads(cluster)

    wait_leader(cluster).kill().start()  # whichever disk was the first, now full nodes must elect a leader
    expect_reads(cluster)

    (small_disk / "ballast").unlink()
    assert eventually(lambda: ask(leader, "SET", "k", "w", "GET") == b"v", 20, "writes are answered again")


def test_the_lead_moves_to_the_node_that_reaches_both_ends_of_a_broken_link(net, kv):
    preferred, far, third = nodes = prepare_nodes(kv, nets=list(net.hosts.values()), leader_timeout="800ms")
    preferred.options["leader_priority"] = 1
    wait_voters([node.start() for node in nodes])
    eventually(lambda: wait_leader(nodes) is preferred, 20, "the preferred node leads")

    net.part("a", "b")
    eventually(lambda: all(node.info()["leader"] == third.name for node in nodes), 30, "the third node leads")
    eventually(lambda: all(ask(node, "SET", "k", "v") == b"OK" for node in (preferred, far)), 20, "both ends serve")
    eventually(lambda: [node.number("safe_to_stop") for node in nodes] == [1, 1, 0], 20, "the third node is needed")
    eventually(lambda: third.number("voters_may_fail") == 0, 20, "no node may fail")


def test_a_node_without_a_leader_port_is_needed_while_the_others_are_apart(net, kv):
    *_, witness = nodes = prepare_nodes(kv, nets=list(net.hosts.values()), leader_timeout="800ms")
    del witness.options["leader_port"]
    for node in nodes:
        node.start()
    wait_voters(nodes, 30)  # the node may also stop before it votes, and no node may while the voters change
    eventually(lambda: witness.info().get("safe_to_stop") == "1", 30, "the node may stop")

    net.part("a", "b")
    eventually(lambda: witness.number("safe_to_stop") + witness.number("voters_may_fail") == 0, 20, "it is needed")
    always(lambda: witness.number("safe_to_stop") == 0, 2, "the node stays needed")


def test_a_node_with_an_empty_disk_does_not_let_a_stale_node_win(kv):
    cluster = start_cluster(kv, leader_timeout="500ms", max_clock_drift="200ms", join_timeout="200ms")
    leader, (stale, emptied) = wait_leader(cluster), followers(cluster)
    assert ask(stale, "SET", "k", "old") == b"OK"
    cluster.wait_equal()
    stale.kill()
    eventually(lambda: ask(leader, "SET", "k", "new") == b"OK", 15, "two nodes have the write")
    leader.kill()
    shutil.rmtree(emptied.kill().options["data_dir"])

    for node in stale.start(), emptied.start():
        node.wait_ready()
    for _ in range(2):  # the second time, the emptied node starts with the data of the stale one
        always(lambda: all(ask(node, "GET", "k").startswith(b"LOADING") for node in (stale, emptied)), 1.5,
               "the leader ports refuse")
        emptied.stop().start().wait_ready()

    leader.start()
    for node in cluster:
        eventually(lambda node=node: ask(node, "PING") == b"PONG", 15, "there is a leader")
        assert ask(node, "GET", "k") == b"new"
