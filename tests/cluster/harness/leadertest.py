"""Clusters whose nodes have a leader port."""

import os

import pytest

from kvtest import Cluster, Conn, eventually, free_ports
from resp import Resp

LONG = pytest.mark.skipif(not os.environ.get("KV_LONG"), reason="takes long: tests/run.sh --long")


def prepare_nodes(kv, count=3, nets=None, directory=None, **options):
    """Nodes that list each other, and are not started yet. Each gets a leader port and a data directory."""
    ports = free_ports(count)
    hosts = [net.address for net in nets] if nets else ["127.0.0.1"] * count
    peers = ",".join(f"{host}:{port}" for host, port in zip(hosts, ports))
    return [kv.prepare(f"node{i + 1}", host=hosts[i], port=ports[i], net=nets[i] if nets else None,
                       **{"peers": peers, "leader_port": free_ports(1)[0],
                          "data_dir": (directory or kv.directory) / f"node{i + 1}.data", **options})
            for i in range(count)]


def start_cluster(kv, *arguments, **options):
    """Starts the nodes of prepare_nodes(). Returns when all vote, and know the leader."""
    cluster = Cluster([node.start() for node in prepare_nodes(kv, *arguments, **options)]).wait_linked()
    eventually(lambda: all(node.info().get("leader_port_ready", "1") == "1" for node in cluster), 15, "all can vote")
    wait_leader(cluster)
    return cluster


def wait_voters(nodes, deadline_s=20):
    """Waits until exactly these nodes vote, and each of them knows it. Returns the leader."""
    def knows(node):
        info = node.info()
        return (set(info["voters"].split(",")) == {one.name for one in nodes} and info["is_voter"] == "1" and
                info["voters_state"] == "settled" and int(info["voters_may_fail"]) == (len(nodes) - 1) // 2)
    eventually(lambda: all(map(knows, nodes)), deadline_s, f"{[node.name for node in nodes]} vote")
    return wait_leader(nodes)


def wait_leader(nodes, deadline_s=15):
    """The one of these nodes that all of them take for the leader."""
    def agreed():
        names = {node.info()["leader"] for node in nodes}
        return next((node for node in nodes if names == {node.name}), None)
    return eventually(agreed, deadline_s, "all nodes name the same leader")


def followers(nodes):
    leader = wait_leader(nodes)
    return [node for node in nodes if node is not leader]


def leader_port(node):
    return node.options["leader_port"]


def connect(node, **options):
    """A Redis client of the node's leader port."""
    with node.inside():
        return Resp(node.host, leader_port(node), **options)


def ask(node, *words):
    """One request to the node's leader port."""
    with connect(node) as conn:
        return conn.ask(*words).plain()


def wait_reason(node, text):
    """Returns why the leader port refuses clients, as soon as this has the text."""
    return eventually(lambda: text in (reason := node.info()["leader_port_reason"]) and reason, 20, text)


def connect_line(node, **options):
    """A client of the line protocol."""
    with node.inside():
        return Conn(node.host, leader_port(node), **options)


def faults_of(net, nodes):
    """{name: (what begins the fault of a node, what ends it)}. The nodes run on the hosts of `net`."""
    hosts = {node: name for node in nodes for name, host in net.hosts.items() if host is node.net}

    def others(node):
        return [name for name in net.hosts if name != hosts[node]]

    return {"kill": (lambda node: node.kill(), lambda node: node.start()),
            "freeze": (lambda node: node.pause(), lambda node: node.resume()),
            "cut": (lambda node: net.unplug(hosts[node]), lambda node: net.plug(hosts[node])),
            "restart": (lambda node: node.stop(), lambda node: node.start()),
            "deaf": (lambda node: net.deafen(hosts[node], *others(node)),
                     lambda node: net.undo_deafen(hosts[node], *others(node))),
            "mute": (lambda node: [net.deafen(other, hosts[node]) for other in others(node)],
                     lambda node: [net.undo_deafen(other, hosts[node]) for other in others(node)])}


# Within MULTI, a script cannot pause. So it keeps the event loop in one turn for ARGV[1] seconds.
SPIN = """local function now() local t = redis.call('TIME') return t[1] + t[2] / 1e6 end
          local runs, stop = redis.call('INCR', 'runs'), now() + ARGV[1]
          repeat until now() > stop
          return runs"""


def queue_slow(conn, seconds):
    conn.value("MULTI")
    conn.value("EVAL", SPIN, 0, seconds)


def changes(cluster):
    return [node.number("leader_changes") for node in cluster]
