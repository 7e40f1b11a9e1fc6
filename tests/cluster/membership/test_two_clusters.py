"""Data from outside never reaches a cluster, and a node with keys can still grow into one."""

import shutil
import subprocess

import pytest

from kvtest import BINARY, Cluster, eventually, free_ports
from released import LAST, released_program

REFUSAL = "have data of clusters that began separately"


@pytest.fixture(params=[False, True], ids=["local", "leader"])
def prepare(request, kv):
    """Returns a function that prepares nodes with these names, which list each other. A single one has no peers."""
    def nodes(*names):
        ports = free_ports(len(names))
        peers = ",".join(f"127.0.0.1:{port}" for port in ports)
        return [kv.prepare(name, port=port, data_dir=kv.directory / f"{name}.data",
                           leader_port=free_ports(1)[0] if request.param else None,
                           **({"peers": peers, "bootstrap_expect": len(names)} if len(names) > 1 else {}))
                for name, port in zip(names, ports)]
    return nodes


def start(nodes, order=None):
    cluster = Cluster([node.start() for node in nodes]).wait_linked()
    for node in nodes:
        node.wait_ready()
    if order is not None:
        assert nodes[0].cmd("SET", "order", order) == "OK"
        cluster.wait_everywhere("order", order)
    return nodes


def restart_with_peers(node, peers):
    node.stop().options["peers"] = ",".join(one.address for one in peers)
    return node.start()


def assert_have(nodes, order):
    for node in nodes:
        assert (node.cmd("GET", "order"), node.cmd("DBSIZE")) == (order, "1")


def test_a_node_that_was_tried_and_flushed_joins_only_when_it_is_empty(prepare):
    live = start(prepare("a", "b"), "paid")
    new, = start(prepare("new"), "test")
    assert new.cmd("FLUSHALL") == "OK"
    restart_with_peers(new, live).wait_log(rf"\(1 key\) and new \(0 keys\) {REFUSAL}", 30)
    shutil.rmtree(new.stop().options["data_dir"])
    new.start()
    eventually(lambda: new.cmd("GET", "order") == "paid", 30, "the node has the cluster's key")
    Cluster([*live, new]).wait_linked().wait_equal()
    assert_have([*live, new], "paid")


def test_a_node_with_keys_keeps_them_until_they_are_imported(prepare):
    live = start(prepare("a", "b"), "paid")
    new, = start(prepare("new"), "test")
    restart_with_peers(new, live).wait_log(REFUSAL, 30)
    for node in live:
        node.wait_log(REFUSAL, 30)
        assert node.number("peers_linked") == 1
    assert_have(live, "paid")
    assert_have([new.wait_ready()], "test")
    assert not list(new.options["data_dir"].glob("set-aside-*"))

    def tool(node, *words, **options):
        return subprocess.run([BINARY, *words, "-u", f"redis://{node.address}"], capture_output=True, check=True,
                              timeout=60, **options).stdout

    assert live[0].cmd("RENAME", "order", "kept") == "OK"
    keys = tool(new, "export", "-n", new.name, "-")
    shutil.rmtree(new.stop().options["data_dir"])
    cluster = Cluster([*live, new.start().wait_ready()]).wait_linked()
    tool(live[0], "import", "-", input=keys)
    cluster.wait_everywhere("order", "test")


def test_a_copied_directory_under_another_name_stays_alone(prepare):
    live = start(prepare("a", "b"), "paid")
    copy, = prepare("copy")
    shutil.copytree(live[1].stop().options["data_dir"], copy.options["data_dir"], dirs_exist_ok=True)
    live[1].start().wait_ready()
    for _ in range(2):
        copy.start().wait_ready().wait_log("this node stays alone")
        assert copy.cmd("FLUSHALL") == "OK"
        assert copy.number("peers_linked") == 0
        copy.stop()
    assert_have(live, "paid")


@pytest.mark.parametrize("is_empty", [False, True], ids=["with_data", "empty"])
def test_a_test_cluster_that_lists_a_production_node_stays_apart(prepare, is_empty):
    live = start(prepare("a", "b"), "paid")
    test = start(prepare("x", "y"))
    assert test[0].cmd("FLUSHALL") == "OK"
    assert test[0].cmd("SET", "order", "test") == "OK"
    Cluster(test).wait_everywhere("order", "test")
    test[1].stop()
    if is_empty:
        shutil.rmtree(test[1].options["data_dir"])
    test[1].options["peers"] += f",{live[0].address}"
    test[1].start().wait_log(REFUSAL, 30)
    eventually(lambda: test[1].cmd("DBSIZE") == "1", 30, "the node has joined one side")
    eventually(lambda: any(REFUSAL in node.log() for node in (*live, test[0])), 30, "the other side knows why")
    assert_have(live, "paid")
    assert_have(test[:1], "test")


@pytest.mark.parametrize("old", [(), (0,), (1, 2)], ids=["current", "first_is_older", "others_are_older"])
def test_a_node_with_keys_joins_a_cluster_that_has_begun_empty(prepare, old):
    nodes = [*prepare("first"), *prepare("b", "c")]
    for index in old:
        nodes[index].binary = released_program(LAST)
    start(nodes[1:])
    start(nodes[:1], "paid")
    restart_with_peers(nodes[0], nodes[1:]).wait_ready()
    Cluster(nodes).wait_linked().wait_everywhere("order", "paid", 30)
