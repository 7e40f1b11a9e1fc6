"""What the status, its page and the metrics say about a machine that is slow, but alive."""

import json
import re
from collections.abc import Callable, Iterator
from contextlib import suppress

import pytest

from disktest import Faults
from kvtest import Cluster, Lab, Node, eventually, free_ports
from leadertest import ask, followers, prepare_nodes, wait_leader, wait_voters
from webtest import Web, page_of

SLOW_WRITES = "pwrite delay", "pwritev delay"
Disks = dict[Node, Faults]


@pytest.fixture
def disks(kv: Lab) -> Iterator[Disks]:
    nodes = prepare_nodes(kv, max_memory="16MiB", max_memory_policy="allkeys-lru")
    found = {node: Faults(kv.directory / f"{node.name}.faults") for node in nodes}
    for node, faults in found.items():
        node.env = {**node.env, **faults.environment()}
        node.options["http_port"] = free_ports(1)[0]
    wait_voters(Cluster([node.start() for node in nodes]).wait_linked())
    yield found
    for faults in found.values():
        faults.set()


def status(kv: Lab, node: Node, *words: str) -> str:
    return kv.run("status", *words, env={"KV_NODES": node.address}, deadline_s=60).stdout


def blamed(node: Node) -> list[list[str]]:
    """The member and the cause of each sample that would raise the alert."""
    return [re.findall('"(.*?)"', name) for name, value in Web(node).metrics().items()
            if name.startswith("simplekv_member_slow") and value]


def write_until(node: Node, condition: Callable[[], object], what: str) -> None:
    def step() -> object:
        with suppress(OSError):  # a handover may close the connection
            ask(node, "INCR", "n")
        return condition()
    eventually(step, 90, what)


def test_a_hung_sync_is_named_once_until_it_ends(kv: Lab, disks: Disks) -> None:
    leader, (sick, other) = wait_leader(list(disks)), followers(list(disks))
    disks[sick].set("fdatasync hang")
    line = f"node {sick.name} is slow: its disk is the likely cause"
    write_until(leader, lambda: status(kv, other).count(line) == 1, "the status names it")
    eventually(lambda: f"{sick.name} is slow, probably because of its disk" in page_of(other), 30, "the page does")
    eventually(lambda: blamed(other) == [[sick.name, "disk"]], 30, "the metrics do")
    done = kv.run("status", "--json", sick.name, env={"KV_NODES": sick.address})
    member, = json.loads(done.stdout)["members"]
    assert (done.returncode, member["late"], member["rests"]) == (0, "disk", "none")
    disks[sick].set()
    eventually(lambda: "is slow" not in status(kv, other) and not blamed(other), 60, "the report ends")


def test_a_rest_is_explained_until_the_next_leader_is_late_too(kv: Lab, disks: Disks) -> None:
    sick, others = wait_leader(list(disks)), followers(list(disks))
    disks[sick].set(*SLOW_WRITES)
    event = f"because {sick.name} was slow and handed over; its disk was the likely cause"
    write_until(others[0], lambda: event in status(kv, others[0], "--events"), "the events explain the handover")
    disks[sick].set()
    line = f"node {sick.name} was slow (likely its disk), and has handed over the lead"
    eventually(lambda: line in status(kv, others[0]) and sick.info()["late"] == "none", 60, "only the rest remains")
    eventually(lambda: blamed(others[0]) == [[sick.name, "disk"]], 30, "the rest raises the alert")

    leader = wait_leader(others)
    disks[leader].set(*SLOW_WRITES)

    def blames_load() -> bool:
        text = status(kv, sick)
        return "the load is probably too high" in text and line not in text and blamed(sick) == [[leader.name, "load"]]
    write_until(sick, blames_load, "the load gets the blame")


def test_a_follower_that_holds_back_a_full_cache_is_named(kv: Lab, disks: Disks) -> None:
    leader, (sick, _) = wait_leader(list(disks)), followers(list(disks))
    keys = (f"{number:0500}" for number in range(10**9))
    while leader.number("evicted_keys") == 0:
        leader.write_many((next(keys), "v") for _ in range(5000))
    disks[sick].set(*SLOW_WRITES)

    def is_named() -> bool:
        leader.write_many((next(keys), "v") for _ in range(500))
        text = status(kv, leader)
        assert "raise --leader-timeout" not in text
        return f"node {sick.name} holds back the writes" in text
    eventually(is_named, 120, "the status names it")
    sick.kill()
    eventually(lambda: "holds back" not in status(kv, leader), 30, "stopping it helps")
