"""Several clusters that share a map of slots."""

import signal
from binascii import crc_hqx

from kvtest import Cluster, eventually, free_ports
from leadertest import leader_port, wait_leader
from olddata import copy_disks
from securitytest import NEW_FILES, replace_text


def slot_of(key):
    """For keys without braces."""
    return crc_hqx(key.encode(), 0) % 16384


def leader_address(node):
    return f"{node.host}:{leader_port(node)}"


def as_tool(node, *words):
    """Node.cmd() for a key of another shard: the local port redirects all clients but our tools."""
    with node.connect() as conn:
        conn.lines("TRANSFER", "STATUS")
        return conn.cmd(*words)


class Shards:
    """slots: {name of a shard: its slots, as in the file}. size: {name: its nodes, if not 1}. Each node has its own
    copy of the file. namesakes: each shard has a node1, a node2…, as after `init`. disks: see olddata.py."""

    def __init__(self, kv, slots, size=None, namesakes=False, disks=None, **options):
        self.shards = {name: self._prepare(kv, name, (size or {}).get(name, 1), options) for name in slots}
        self.nodes = [node for shard in self.shards.values() for node in shard]
        if disks:
            copy_disks(disks, self.nodes)
        for node in self.nodes:
            node.options["shards"].write_text(self.text(slots))
            if namesakes:
                node.name = node.options["name"] = "node" + node.name[-1]
            node.start()
        for shard in self.shards.values():
            wait_leader(shard.wait_linked())
        self.wait_ready()
        self.wait_stored()

    @staticmethod
    def _prepare(kv, shard, size, options):
        ports = free_ports(size)
        peers = ",".join(f"127.0.0.1:{port}" for port in ports) if size > 1 else None
        names = [f"{shard}{i + 1}" for i in range(size)]
        return Cluster([kv.prepare(name, port=port, peers=peers, leader_port=free_ports(1)[0], cluster=shard,
                                   shard=shard, shards=kv.directory / f"{name}.shards",
                                   data_dir=kv.directory / f"{name}.data", **options)
                        for name, port in zip(names, ports)])

    def __getitem__(self, name):
        return self.shards[name]

    def text(self, slots):
        return "".join(f"{name} {slots[name]} {' '.join(map(leader_address, self[name]))}\n" for name in slots)

    def wait_ready(self):
        eventually(lambda: all(node.info()["leader_port_ready"] == "1" for node in self.nodes), 30, "all nodes serve")
        eventually(lambda: all(node.info().get("shards_awaited", "-") == "-" for node in self.nodes), 30,
                   "no shard waits for another")

    def wait_stored(self):
        """With the epoch 2, a shard knows that all others have stored the map, too."""
        eventually(lambda: all(node.number("shards_epoch") >= 2 for node in self.nodes), 30, "all nodes store the map")


class StoppedShards(Shards):
    """Each node has its file, and has not started yet."""

    def __init__(self, kv, slots, size=None, **options):
        self.shards = {name: self._prepare(kv, name, (size or {}).get(name, 1), options) for name in slots}
        self.nodes = [node for shard in self.shards.values() for node in shard]
        for node in self.nodes:
            node.options["shards"].write_text(self.text(slots))


def give_map(node, text, logged=NEW_FILES):
    """Replaces the node's file, and waits until the node has read it."""
    before = node.log().count(logged)
    replace_text(node.options["shards"], text)
    node.send_signal(signal.SIGHUP)
    eventually(lambda: node.log().count(logged) > before, 15, f"{node.name} logs '{logged}'")
