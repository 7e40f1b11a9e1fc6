"""A Redis Cluster with three servers in each shard, as resharding.py needs a store."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Mapping
from pathlib import Path

from sentinels import SYNCING_SERVER, Server
from store import free_ports, until

# As long as simple-kv's --leader-timeout, instead of 15 s. As in simple-kv, a shard serves while another one is down.
CLUSTER = "--cluster-enabled yes --cluster-node-timeout 2000 --cluster-require-full-coverage no"


def ends_of(slots: str) -> list[str]:
    """slots: ranges, as in a shard map."""
    return re.findall(r"\d+", slots)


class RedisCluster:
    def __init__(self, directory: Path, slots: Mapping[str, str]) -> None:
        self.started, self.slots = contextlib.ExitStack(), slots
        self.shards = {name: [Server(f"{name}{number}", directory) for number in (1, 2, 3)] for name in slots}
        self.nodes = [node for shard in self.shards.values() for node in shard]
        self.bus_ports = dict(zip(self.nodes, free_ports(len(self.nodes))))

    def launch(self, node: Server) -> None:
        node.start(*SYNCING_SERVER, *CLUSTER.split(), "--cluster-port", str(self.bus_ports[node]))

    def start_all(self) -> None:
        first = self.nodes[0]
        for epoch, node in enumerate(self.nodes, 1):
            self.launch(node)
            self.started.callback(node.kill)
            node.client.execute_command("CLUSTER", "SET-CONFIG-EPOCH", epoch)
            node.client.execute_command("CLUSTER", "MEET", "127.0.0.1", first.port, self.bus_ports[first])
        until(lambda: all(len(self.view(node)) == len(self.nodes) for node in self.nodes), "the servers meet", 0.1)
        for name, (primary, *replicas) in self.shards.items():
            if ends := ends_of(self.slots[name]):
                primary.client.execute_command("CLUSTER", "ADDSLOTSRANGE", *ends)
            primary_id = primary.client.execute_command("CLUSTER", "MYID")
            for replica in replicas:
                replica.client.execute_command("CLUSTER", "REPLICATE", primary_id)
        until(self.is_whole, "all replicas are in sync", 0.1)

    def close(self) -> None:
        self.started.close()

    def view(self, node: Server) -> list[list[str]]:
        """The ID, the primary and the slots of each server that this one takes for healthy."""
        rows = [line.split() for line in node.client.execute_command("CLUSTER", "NODES").splitlines()]
        return sorted([row[0], row[3], *row[8:]] for row in rows
                      if row[7] == "connected" and not re.search("fail|handshake", row[2]))

    def is_whole(self) -> bool:
        views = [self.view(node) for node in self.nodes]
        links = [node.client.info("replication").get("master_link_status") for node in self.nodes]
        return all(view == views[0] and len(view) == len(self.nodes) for view in views) and \
            links.count("up") == len(self.nodes) - len(self.shards) and \
            all("cluster_state:ok" in node.client.execute_command("CLUSTER", "INFO") for node in self.nodes)

    def reshard(self, shard: str, slots: str) -> None:
        """Gives an empty shard these slots, with atomic migrations. Each range must come from one shard."""
        primary = self.leader(shard)
        for one in slots.split(","):
            primary.client.execute_command("CLUSTER", "MIGRATION", "IMPORT", *ends_of(one))
            until(lambda: any(one in row for row in self.view(self.nodes[0])) and self.is_whole(), "slots move", 0.1)

    def leader(self, shard: str) -> Server:
        return next(node for node in self.shards[shard] if node.client.info("replication")["role"] == "master")

    def start(self, shard: str, node: Server) -> None:
        self.launch(node)
        until(self.is_whole, f"{node.name} is a replica again", 0.1)
