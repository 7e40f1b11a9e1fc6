"""No ordinary step of an operator costs data: real nodes start, grow, shrink and get new names in any order."""

import shutil

import pytest

from disktest import TINY
from histories import Histories
from kvtest import Cluster, eventually, free_ports
from leadertest import ask, followers, prepare_nodes, start_cluster, wait_leader, wait_reason, wait_voters
from machineprobes import skip_without_mounts
from seeds import one_seed


def rename(node):
    node.name = node.options["name"] = f"new-{node.name}"
    return node


def wipe(node):
    shutil.rmtree(node.options["data_dir"])
    return node


# --- the beginning ----------------------------------------------------------------------------------

def test_empty_nodes_wait_for_the_node_with_the_data(kv):
    first, *empty = nodes = prepare_nodes(kv, bootstrap_expect=3)
    wanted, first.options = first.options, {**first.options, "peers": None, "bootstrap_expect": None}
    assert ask(first.start(), "INCRBY", "id", 100) == 100
    first.stop().options = wanted
    for node in empty:
        node.start()
    assert b"--bootstrap-expect" in ask(empty[0], "INCR", "id")
    first.start()
    wait_voters(nodes)
    assert ask(empty[0], "INCR", "id") == 101


@pytest.mark.parametrize("options", [{}, {"leader_port": None}])
def test_no_early_write_keeps_a_dump_out(kv, options):
    late, *early = nodes = prepare_nodes(kv, bootstrap_expect=3, **options)
    late.options["data_dir"].mkdir()
    (late.options["data_dir"] / "dump.rdb").write_bytes(b"REDIS0009\xfe\x00\x00\x01k\x01v\xff" + bytes(8))
    for node in early:
        node.start()
    early[0].wait_log(rf"joining: a new cluster begins with 3 nodes .* has 2 so far; looking for {late.address}")
    assert "--bootstrap-expect" in early[0].cmd("INCR", "visits")
    late.start()
    eventually(lambda: early[0].cmd("INCR", "visits") == "1", 15, "the cluster begins")
    Cluster(nodes).wait_linked().wait_everywhere("k", "v")


def test_the_local_port_of_a_node_that_has_joined_waits_for_no_voters(kv):
    nodes = [node.stop() for node in start_cluster(kv, bootstrap_expect=3)]
    assert nodes[0].start().wait_ready().cmd("SET", "k", "v") == "OK"


@pytest.mark.parametrize("options", [{}, {"leader_port": None}])
def test_new_nodes_begin_without_a_node_whose_address_they_forget(kv, options):
    *nodes, missing = prepare_nodes(kv, bootstrap_expect=3, **options)
    typo = f"127.0.0.1:{free_ports(1)[0]}"
    for node in nodes:
        node.options["peers"] += f",{typo}"
        assert node.start().cmd("FORGET", typo, "FORCE") == "OK"
    for node in nodes:
        node.wait_log(f"begins with 3 nodes .* has 2 so far; looking for {missing.address}")
    for node in nodes:
        assert node.cmd("FORGET", missing.address, "FORCE") == "OK"
    assert nodes[0].wait_ready().cmd("SET", "k", "v") == "OK"
    if not options:
        wait_voters(nodes)


def test_a_new_node_forgets_the_address_of_a_node_that_it_has_met(kv):
    node, gone, never = prepare_nodes(kv, bootstrap_expect=3)
    node.start(), gone.start()
    eventually(lambda: node.number("peers_linked") == 1, 20, "they link")
    gone.kill()
    eventually(lambda: node.number("peers_linked") == 0, 20, "the links end")
    assert node.cmd("FORGET", never.address, "FORCE") == "OK"
    eventually(lambda: node.cmd("FORGET", gone.address, "FORCE") == "OK" and node.number("members_forgotten") == 1, 20,
               "it is forgotten")
    wait_voters([node])


# --- growing and shrinking --------------------------------------------------------------------------

def test_one_node_becomes_three_five_three_and_one_under_load(kv):
    nodes = prepare_nodes(kv, 5, **TINY)
    for count, node in zip((0, 3, 3, 5, 5), nodes):
        node.options.update(peers=",".join(one.address for one in nodes[:count]) or None, bootstrap_expect=count)

    def serve(voters):
        wait_voters(voters)
        histories.wait_progress(voters)

    nodes[0].start()
    with Histories(nodes, one_seed()) as histories:
        serve(nodes[:1])
        for count in 3, 5:
            for node in nodes[count - 2:count]:
                node.start()
            serve(nodes[:count])
        assert ["would lead by itself" in str(node.info()) for node in nodes[:2]] == [True, False]
        for gone in nodes[0].kill(), nodes[1].stop():
            assert nodes[4].cmd("FORGET", gone.name) == "OK"
        serve(nodes[2:])
        leader, (other, last) = wait_leader(nodes[2:]), followers(nodes[2:])
        for gone in leader, other:
            assert gone.cmd("FORGET", gone.name) == "OK"
            histories.wait_progress([gone])  # it still serves
            gone.stop()
        serve([last])
    histories.check()
    assert "the last voter" in last.cmd("FORGET", last.name)


def test_a_node_that_was_away_does_not_undo_a_forget(kv):
    a, b, away, *gone = start_cluster(kv, 5)
    away.stop()
    for node in gone:
        assert a.cmd("FORGET", node.stop().name, "FORCE") == "OK"
    for node in a.stop(), b.stop(), away:
        node.options["peers"] = ",".join(one.address for one in (a, b, away))
        node.start()
    wait_voters([a, b, away])
    eventually(lambda: away.number("members_forgotten") == 2, 10, "it keeps no tombstones for them")


def test_a_dead_node_is_replaced_under_another_name_without_a_forget(kv):
    a, b, dead = start_cluster(kv, bootstrap_expect=3)
    dead.kill()
    wait_voters([a, b, kv.node("other", peers=a.address, leader_port=free_ports(1)[0], bootstrap_expect=3)])


def test_the_last_node_serves_again_after_it_has_forgotten_the_lost_ones(kv):
    last, b, c = start_cluster(kv, bootstrap_expect=3)
    assert ask(last, "SET", "k", "v") == b"OK"
    b.kill(), c.kill()
    assert last.cmd("FORGET", b.name, "FORCE") == "OK"
    assert wait_reason(last.stop().start(), "missing").endswith("missing: node3")
    assert last.cmd("FORGET", c.name, "FORCE") == "OK"
    wait_voters([last])
    assert ask(last, "GET", "k") == b"v"
    wait_reason(rename(last.stop()).start(), "lower --bootstrap-expect to 1")
    wait_voters([last, wipe(b).start(), wipe(c).start()])


@pytest.mark.parametrize("restarts", [False, True])
def test_after_a_shrink_the_old_bootstrap_expect_does_not_block_a_recovery(kv, restarts):
    last, *others = nodes = list(start_cluster(kv, 5, bootstrap_expect=5))
    wait_voters(nodes)
    assert ask(last, "SET", "k", "v") == b"OK"
    for node in others[2:]:
        assert last.cmd("FORGET", node.name) == "OK"
        node.stop()
    wait_voters(nodes[:3])
    assert "bootstrap-expect" not in str(last.info())  # the operator may have lowered it for the next start
    if restarts:
        eventually(lambda: "=forgotten 2" in (last.options["data_dir"] / "members").read_text(), 20, "it is on disk")
        assert "the cluster has shrunk: lower it to 3" in str(last.stop().start().wait_ready().info())
    for node in [node.kill() for node in others[:2]]:
        assert last.cmd("FORGET", node.name, "FORCE") == "OK"
    wait_voters([last])
    assert ask(last, "GET", "k") == b"v"


# --- new names, and lost data -----------------------------------------------------------------------

@pytest.mark.parametrize("count, at_once", [(3, 1), (3, 3), (2, 2)])
def test_all_nodes_get_new_names(kv, count, at_once):
    cluster = start_cluster(kv, count)
    assert ask(cluster[0], "SET", "k", "v") == b"OK"
    for at in range(0, count, at_once):
        for node in [node.stop() for node in cluster[at:at + at_once]]:
            rename(node).start()
        wait_voters(cluster)
    assert ask(cluster[0], "GET", "k") == b"v"
    eventually(lambda: all(node.number("members") - node.number("members_forgotten") == count - 1 for node in cluster),
               10, "no node waits for the old names")


def test_after_a_power_cut_the_leader_port_waits_for_the_last_machine(kv, tmp_path):
    skip_without_mounts()
    cluster = start_cluster(kv)
    last, others = wait_leader(cluster), followers(cluster)
    assert ask(last, "MSET", "x", 100, "y", 100) == b"OK"
    for node in others:
        node.pause()
        shutil.copytree(node.options["data_dir"], tmp_path / node.name)
        node.options["data_dir"] = tmp_path / node.name  # the next write does not reach this disk
        node.resume()
    assert ask(last, "MSET", "x", 90, "y", 110) == b"OK"
    (tmp_path / "boot").write_text("another")
    for node in *others, last:
        node.kill().prefix = ["unshare", "-m", "sh", "-c",
                              f'mount --bind {tmp_path}/boot /proc/sys/kernel/random/boot_id && exec "$@"', "sh"]
    for node in others:
        node.start()
    assert wait_reason(others[0], "power cut").endswith(f"missing: {last.name}")
    last.start()
    wait_voters(cluster)
    assert ask(others[0], "MGET", "x", "y") == [b"90", b"110"]


# --- strangers --------------------------------------------------------------------------------------

def test_a_stranger_at_the_address_of_a_member_joins_only_on_request(kv):
    nodes = start_cluster(kv)
    assert nodes[0].cmd("SET", "job", "v") == "OK"
    eventually(lambda: all(str(nodes[2].port) in (node.options["data_dir"] / "members").read_text()
                           for node in nodes[:2]), 10, "the address is on disk")
    for node in nodes:
        node.stop()
    cache = kv.node("cache", port=nodes[2].port)
    nodes[2].port = free_ports(1)[0]
    for node in nodes:
        node.start().wait_log(r"the unknown node cache \(0 keys\) has a member's address.*--peers")
    wait_voters(nodes)
    assert cache.peers() == [] and not any(node.peer(name="cache") for node in nodes)
    assert nodes[2].cmd("FORGET", cache.address) == "OK"
    nodes.wait_everywhere("job", "v", nodes=[cache])
