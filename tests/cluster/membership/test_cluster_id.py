"""A node knows its cluster: copies, wrong volumes, caches that begin again, and the upgrade to ids."""

import itertools
import json
import shutil
import signal
import subprocess
import threading

import pytest

from kvtest import BINARY, Cluster, Node, eventually, free_ports, pause
from leadertest import ask, prepare_nodes, wait_leader, wait_voters
from released import LAST, released_program


def tool(*words):
    return subprocess.run([BINARY, *words], capture_output=True, encoding="utf-8", timeout=60, check=False)


def status(node, *words):
    return tool("status", "-u", f"redis://{node.address}", *words)


def ids(nodes):
    return {node.info()["cluster_id"] for node in nodes}


def start(nodes):
    Cluster([node.start() for node in nodes]).wait_linked()
    wait_leader(nodes, 30)
    return nodes


@pytest.fixture
def production(kv):
    nodes = start(prepare_nodes(kv))
    wait_voters(nodes)
    assert ask(nodes[0], "MSET", "order", "paid", "other", "paid") == b"OK"
    Cluster(nodes).wait_everywhere("order", "paid")
    return nodes


def copy_of(kv, original, name, **options):
    directory = kv.directory / f"copy-of-{original.name}"
    shutil.copytree(original.stop().options["data_dir"], directory / "data")
    original.start().wait_ready()
    copy = Node(directory, name, data_dir=directory / "data", leader_port=free_ports(1)[0], **options)
    kv.nodes.append(copy)
    return copy


def assert_is_whole(nodes):
    Cluster(nodes).wait_linked()
    wait_leader(nodes, 30)
    assert [ask(node, "GET", "order") for node in nodes] == [b"paid"] * len(nodes)


def test_status_info_and_check_show_one_id_that_stays(production):
    own, = ids(production)
    assert f"\ncluster-id: {own}\n" in status(production[0]).stdout
    eventually(lambda: {row["cluster_id"] for row in json.loads(status(production[0], "--json").stdout)["members"]}
               == {own}, 30, "all members have reported the id")
    for node in production:
        node.stop()
    assert f"\ncluster-id {own}\n" in tool("check", production[0].options["data_dir"]).stdout
    assert ids(start(production)) == {own}


def test_a_clone_appears_in_the_status_and_never_gets_the_seat(kv, production):
    original = production[2]
    clone = copy_of(kv, original, original.name, peers=original.options["peers"])
    clone.start().wait_ready().wait_log("this node is a copy, or was replaced. It keeps its 2 keys", 30)
    eventually(lambda: f"the node at {clone.address} is refused: {original.name} (2 keys) and " in
               status(production[0]).stdout, 30, "the status names the copy")
    assert clone.cmd("FLUSHALL") == "OK"
    original.stop()
    production[0].wait_log("have data of clusters that began separately", 30)
    original.start()
    assert_is_whole(production)


def test_staging_from_copies_is_a_cluster_of_its_own(kv, production):
    ports = free_ports(3)
    peers = ",".join(f"127.0.0.1:{port}" for port in ports)
    staging = start([copy_of(kv, node, f"staging-{node.name}", port=port, peers=peers)
                     for node, port in zip(production, ports)])
    assert ask(staging[0], "GET", "order") == b"paid"
    assert ask(staging[0], "FLUSHALL") == b"OK"
    assert len(ids(staging)) == 1 and ids(staging) != ids(production)
    staging[0].stop().options["peers"] += f",{production[0].address}"
    staging[0].start().wait_log(rf"{production[0].name} \(2 keys\) and {staging[0].name} \(0 keys\) have data", 30)
    assert_is_whole(production)


@pytest.mark.parametrize("wrong_is_older", [False, True], ids=["new_volume", "older_volume"])
def test_a_corrected_volume_keeps_its_keys_and_fails_the_status(kv, wrong_is_older):
    first, *others = nodes = prepare_nodes(kv)
    options, right, wrong = dict(first.options), first.options["data_dir"], kv.directory / "wrong"
    for directory in [wrong, right] if wrong_is_older else [right]:
        first.options = {**options, "data_dir": directory, "peers": None}
        assert ask(start([first])[0], "SET", "order", directory.name) == b"OK"
        first.stop()
    first.options = {**options, "data_dir": wrong}
    assert ask(start(nodes)[0], "MSET", "session", "1", "order", "wrong") == b"OK"
    first.stop().options["data_dir"] = right
    first.start().wait_log(rf"\(2 keys\) and {first.name} \(1 key\) have data of clusters that began separately", 30)
    assert status(others[0]).returncode == 1
    assert first.number("keys") == 1 and not list(right.glob("set-aside-*"))


def test_a_majority_of_a_cache_begins_again_and_the_third_node_drops_its_keys(kv):
    *restarted, absent = nodes = start(prepare_nodes(kv, data_dir=None, begins_freely=False, join_timeout=1000,
                                                     max_memory="64MiB", max_memory_policy="allkeys-lru"))
    assert ask(absent, "SET", "page", "stale") == b"OK"
    Cluster(nodes).wait_everywhere("page", "stale")
    pause(absent.process)
    for node in restarted:
        node.kill()
    for node in restarted:
        node.start()
    wait_leader(restarted, 60)
    assert ask(restarted[0], "DEL", "page") == 0
    absent.send_signal(signal.SIGCONT)
    absent.wait_log("It drops them, starts again", 60)
    eventually(lambda: [node.number("peers_linked") for node in nodes] == [2, 2, 2], 60, "all are linked")
    assert [node.number("keys") for node in nodes] == [0, 0, 0] and len(ids(nodes)) == 1


def test_an_upgrade_under_load_agrees_on_an_id_and_goes_back(kv):
    before = released_program(LAST)
    nodes = prepare_nodes(kv)
    for node in nodes:
        node.binary = before
    wait_voters(start(nodes))
    acknowledged, done = [], threading.Event()

    def write():
        for number in itertools.takewhile(lambda _: not done.wait(0.01), itertools.count()):
            try:
                if ask(nodes[number % 3], "SET", f"k{number}", "v") == b"OK":
                    acknowledged.append(f"k{number}")
            except (OSError, AssertionError):
                pass  # the node restarts

    writer = threading.Thread(target=write)
    writer.start()
    try:
        for program in BINARY, before, BINARY:
            for node in nodes:
                count = len(acknowledged)
                eventually(lambda count=count: len(acknowledged) > count + 5, 30, "the cluster takes writes")
                node.stop().binary = program
                node.start().wait_ready()
                Cluster(nodes).wait_linked()
                wait_voters(nodes)
    finally:
        done.set()
        writer.join()
    assert ask(nodes[0], "EXISTS", *acknowledged) == len(acknowledged)
    assert len(ids(nodes)) == 1


def test_a_trial_copy_of_the_version_without_ids_stays_alone_after_the_upgrade(kv, production):
    copy = copy_of(kv, production[2], "trial")
    copy.binary = released_program(LAST)
    copy.start().wait_ready().wait_log("this node stays alone")
    assert copy.cmd("FLUSHALL") == "OK"
    copy.stop().binary = BINARY
    copy.start().wait_ready().wait_log("this node stays alone")
    assert copy.number("peers_linked") == 0
    assert_is_whole(production)
