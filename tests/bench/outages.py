"""Freezes and cuts for jobs.py, in a cluster behind a gateway."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable
from typing import Any

OUTAGE_S = 3  # longer than --leader-timeout
LATE_S = 0.8  # shorter than the silence after which a leader gives its gateway up
HOSTS = ("gateway", "node1", "node2", "node3")  # named like their processes

Outage = Callable[[Any], None]  # takes the leader


class Outages:
    """store: a Nodes of unchanged.py. net: a Network of HOSTS; only cuts need one."""

    def __init__(self, store: Any, gateway: Any, net: Any) -> None:
        self.store, self.gateway, self.net = store, gateway, net
        self.resumed: Counter[str] = Counter()  # by outage, like the next one
        self.closed: dict[str, Counter[str]] = {}

    def freezes(self) -> dict[str, Outage]:
        return {"the leader is frozen": self._freeze,
                "the gateway is frozen": lambda _: self._freeze(self.gateway),
                "the leader is killed while the gateway is frozen": self._kill_unseen}

    def cuts(self) -> dict[str, Outage]:
        return {"the gateway is cut from the leader": self._part, "the leader is cut from all": self._unplug}

    def suffer(self, name: str, outage: Outage, applications: Any) -> None:
        leader = self.store.leader()
        resumed, closed = self.gateway.resumed(), Counter(self.gateway.not_resumed())
        with applications.busy():
            outage(leader)
        applications.wait_progress()
        if not leader.running:
            leader.start()
        self.store.wait_whole(leader)
        self.resumed[name] += self.gateway.resumed() - resumed
        self.closed.setdefault(name, Counter()).update(Counter(self.gateway.not_resumed()) - closed)

    def table(self) -> str:
        def reasons(name: str) -> str:
            return ", ".join(f"{count} `{reason}`" for reason, count in self.closed[name].most_common()) or "0"

        return "| outage | resumed connections | closed connections |\n| --- | --: | --- |\n" + \
            "".join(f"| {name} | {self.resumed[name]:,} | {reasons(name)} |\n" for name in self.closed)

    def _freeze(self, process: Any) -> None:
        process.pause()
        time.sleep(OUTAGE_S)
        process.resume()

    def _kill_unseen(self, leader: Any) -> None:
        self.gateway.pause()
        time.sleep(LATE_S)
        leader.kill()
        self.gateway.resume()

    def _part(self, leader: Any) -> None:
        self.net.part(self.gateway.name, leader.name)
        time.sleep(OUTAGE_S)
        self.net.rejoin(self.gateway.name, leader.name)

    def _unplug(self, leader: Any) -> None:
        self.net.unplug(leader.name)
        time.sleep(OUTAGE_S)
        self.net.plug(leader.name)
