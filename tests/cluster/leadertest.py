"""Clusters whose nodes have a leader port."""

from kvtest import Cluster, Conn, eventually, free_ports
from resp import Resp


def start_cluster(kv, count=3, nets=None, **options):
    """Each node gets a leader port and a data directory. Returns when all know the leader."""
    ports = free_ports(count)
    hosts = [net.address for net in nets] if nets else ["127.0.0.1"] * count
    peers = ",".join(f"{host}:{port}" for host, port in zip(hosts, ports))
    nodes = [kv.prepare(f"node{i + 1}", host=hosts[i], port=ports[i], net=nets[i] if nets else None,
                        **{"peers": peers, "leader_port": free_ports(1)[0],
                           "data_dir": kv.directory / f"node{i + 1}.data", **options})
             for i in range(count)]
    cluster = Cluster([node.start() for node in nodes]).wait_linked()
    wait_leader(cluster)
    return cluster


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


def connect_line(node, **options):
    """A client of the line protocol."""
    with node.inside():
        return Conn(node.host, leader_port(node), **options)
