"""Containers are stopped, started and restarted while clients go on writing to the others.

What any node has acknowledged must be on all nodes at the end, also on the one that came back.
"""

import contextlib

import pytest

import compose_cluster as kv
import sentinel_clients

pytestmark = pytest.mark.usefixtures("cluster")


@contextlib.contextmanager
def writers_beside(node, name):
    """One writer on each node but this one."""
    survivors = [n for n in kv.NODES if n != node]
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(kv.Writer(n, f"{name}:{node}:{n}")) for n in survivors]


def assert_all_kept(writers):
    for writer in writers:
        assert writer.failure is None, f"writer on {writer.node}: {writer.failure!r}"
        assert writer.acknowledged
    kv.wait_linked()
    kv.wait_equal()
    for writer in writers:
        for node in kv.NODES:
            missing = kv.missing_on(node, writer.acknowledged)
            assert missing == {}, f"written to {writer.node}, looked for on {node}"


def more(writers):
    for writer in writers:
        writer.wait_for_more()


@pytest.mark.parametrize("node", kv.NODES)
def test_stop_and_start_of_a_node_under_load(node):
    with writers_beside(node, "stop") as writers:
        more(writers)
        kv.compose("stop", kv.service(node))
        more(writers)
        kv.compose("start", kv.service(node))
        kv.wait_linked()
        more(writers)
    assert_all_kept(writers)


@pytest.mark.parametrize("node", kv.NODES)
def test_restart_of_a_node_under_load(node):
    with writers_beside(node, "restart") as writers:
        more(writers)
        kv.compose("restart", kv.service(node))
        kv.wait_linked()
        more(writers)
    assert_all_kept(writers)


def test_kill_and_start_of_a_node_under_load():
    with writers_beside("node2", "kill") as writers:
        more(writers)
        kv.docker("kill", "-s", "KILL", kv.container("node2"))
        more(writers)
        kv.compose("start", "kv-node2")
        kv.wait_linked()
        more(writers)
    assert_all_kept(writers)


def test_restart_of_the_whole_cluster_under_load():
    # all of them are down at a time: what was acknowledged before can only come from the volumes
    with contextlib.ExitStack() as stack:
        writers = [stack.enter_context(kv.Writer(n, f"all:{n}", lives=False)) for n in kv.NODES]
        more(writers)
        kv.compose("restart")
        kv.wait_linked()
        more(writers)
    assert_all_kept(writers)


# -------------------------------------------------------------------------- the leader ports


def redis_cli(prefix, address, *words):
    host, port = address.split(":")
    return kv.run(*prefix, "redis-cli", "-h", host, "-p", port, *words).split()


def check_addresses(prefix, addresses):
    """At each address the leader answers, and SENTINEL names these addresses."""
    leader = kv.wait_leader()
    for node, address in addresses.items():
        assert f"name:{leader}" in redis_cli(prefix, address, "INFO", "simple-kv")
        master = redis_cli(prefix, address, "SENTINEL", "get-master-addr-by-name", "simple-kv")
        assert ":".join(master) == addresses[leader]
        words = redis_cli(prefix, address, "SENTINEL", "sentinels", "simple-kv")
        others = {f"{words[i + 1]}:{words[i + 3]}" for i, word in enumerate(words) if word == "ip"}
        assert others == {addresses[other] for other in kv.NODES if other != node}


def test_sentinel_clients_on_the_host_and_in_the_network_survive_a_kill_of_the_leader():
    kv.wait_linked()
    with contextlib.ExitStack() as stack:
        inside = stack.enter_context(sentinel_clients.in_network())
        leader, counters = kv.wait_leader(), []
        nodes = sorted(kv.NODES, key=lambda node: node != leader)  # the first sentinel fails, too
        for prefix, addresses in (([], {node: f"127.0.0.1:{kv.LEADER_PORTS[node]}" for node in nodes}),
                                  (inside, {node: f"{kv.container(node)}:6379" for node in nodes})):
            check_addresses(prefix, addresses)
            counters += [sentinel_clients.Counter(stack, name, prefix, list(addresses.values()))
                         for name in sentinel_clients.PROGRAMS]
        sentinel_clients.count(counters)
        kv.docker("kill", kv.container(leader))
        stack.callback(kv.compose, "start", kv.service(leader))
        sentinel_clients.count(counters)
