"""All machines lose power under real file systems. Nodes have the default --fsync, unless a test names one."""

import itertools
import os
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from disktest import TINY, Faults, names
from gateway import start_gateway
from kvtest import Lab, Node, eventually
from leadertest import ask, connect, followers, leader_port, prepare_nodes, wait_leader, wait_reason, wait_voters
from power import Power
from resp import Resp, encode

WRITERS = 4


@pytest.fixture
def power(tmp_path: Path) -> Iterator[Power]:
    """A test names it before kv, whose nodes end first."""
    if os.geteuid() != 0:
        pytest.skip("mounts file systems")
    made = Power(tmp_path)
    yield made
    made.close()


def start_machines(power: Power, kv: Lab, **options: object) -> list[Node]:
    nodes = power.connect(prepare_nodes(kv, **{"bootstrap_expect": 3, **options}))
    wait_voters([node.start() for node in nodes])
    return nodes


def wait_more(acknowledged: list[str]) -> None:
    wanted = len(acknowledged) + 200
    eventually(lambda: len(acknowledged) >= wanted, 30, "clients write")


@contextmanager
def writing_until_cut(power: Power, port: int, gateway: Node | None = None) -> Iterator[list[str]]:
    """Clients write keys until the power fails, at the end of the block. Yields the keys for which they get OK."""
    acknowledged: list[str] = []

    def write(writer: int) -> None:
        with suppress(OSError), Resp("127.0.0.1", port) as conn:
            for key in (f"{writer}:{number}" for number in itertools.count()):
                if conn.ask("SET", key, "x" * 200).plain() == b"OK":
                    acknowledged.append(key)

    with ThreadPoolExecutor(WRITERS) as pool:
        writers = [pool.submit(write, writer) for writer in range(WRITERS)]
        try:
            yield acknowledged
            wait_more(acknowledged)
        finally:
            power.cut()
            if gateway:
                gateway.kill()
    for writer in writers:
        writer.result()


def assert_has(conn: Resp, keys: list[str]) -> None:
    with conn:
        assert conn.value("EXISTS", *keys) == len(keys)


def assert_majority_serves(majority: list[Node], keys: list[str]) -> None:
    leader = wait_leader([node.start() for node in majority])
    assert_has(connect(leader), keys)
    assert ask(leader, "SET", "after", "v") == b"OK"


@pytest.mark.parametrize("way", ["leader port", "gateway"])
def test_a_majority_serves_every_acknowledged_write(power: Power, kv: Lab, way: str) -> None:
    nodes = start_machines(power, kv)
    majority = followers(nodes)
    gateway = start_gateway(kv, nodes) if way == "gateway" else None
    with writing_until_cut(power, gateway.port if gateway else leader_port(majority[0]), gateway) as keys:
        pass
    assert_majority_serves(majority, keys)


def test_a_node_keeps_the_writes_of_its_local_port(power: Power, kv: Lab) -> None:
    node = start_machines(power, kv)[0]
    with writing_until_cut(power, node.port) as keys:
        pass
    node.start().wait_ready()
    assert_has(Resp(node.host, node.port), keys)


def test_an_unfinished_snapshot_costs_no_write(power: Power, kv: Lab) -> None:
    faults = Faults(kv.directory / "faults")
    nodes = start_machines(power, kv, env=faults.environment(), **TINY)
    with writing_until_cut(power, leader_port(nodes[0])) as keys:
        eventually(lambda: all(node.number("snapshots") > 0 for node in nodes), 30, "snapshots replace the journal")
        faults.set("fdatasync:snapshot hang")
        made = {node: node.number("snapshots") for node in nodes}

        def are_stuck() -> bool:
            wait_more(keys)
            before = dict(made)
            made.update({node: node.number("snapshots") for node in nodes})
            return made == before and all(names(node.options["data_dir"], "snapshot-", ".tmp") for node in nodes)
        eventually(are_stuck, 30, "each node is in the middle of a snapshot")
    faults.set()
    assert_majority_serves(nodes[1:], keys)


def test_a_lone_node_keeps_the_writes_of_its_leader_port(power: Power, kv: Lab) -> None:
    [node] = power.connect(prepare_nodes(kv, 1, peers=None))
    wait_leader([node.start().wait_ready()])
    with writing_until_cut(power, leader_port(node)) as keys:
        pass
    assert_majority_serves([node], keys)


def set_mode(nodes: list[Node], mode: str) -> None:
    assert ask(nodes[0], "CONFIG", "SET", "appendfsync", mode) == b"OK"
    eventually(lambda: all(node.info()["fsync"] == mode for node in nodes), 10, f"all nodes have {mode}")


def wait_all_synced(nodes: list[Node]) -> None:
    """A commit needs only two of the three journals to have the new mode."""
    with connect(nodes[0]) as conn:
        conn.value("SET", "mode", "changed")
        assert conn.value("WAITAOF", 1, 2, 0) == [1, 2]


@pytest.mark.parametrize("restarts", [False, True])
def test_config_set_always_gives_the_whole_promise(power: Power, kv: Lab, restarts: bool) -> None:
    nodes = start_machines(power, kv, fsync="no")
    set_mode(nodes, "always")
    if restarts:
        for node in nodes:
            node.stop()
        wait_voters([node.start() for node in nodes])
    majority = followers(nodes)
    with writing_until_cut(power, leader_port(nodes[0])) as keys:
        wait_all_synced(nodes)
    assert_majority_serves(majority, keys)


def test_config_set_no_makes_the_nodes_distrust_their_disks(power: Power, kv: Lab) -> None:
    nodes = start_machines(power, kv)
    set_mode(nodes, "no")
    with writing_until_cut(power, leader_port(nodes[0])):
        wait_all_synced(nodes)
    for node in nodes[:2]:
        node.start()
    assert wait_reason(nodes[0], "power cut").endswith(f"missing: {nodes[2].name}")
    nodes[2].start()
    wait_voters(nodes)


def test_a_restart_does_not_trust_a_failed_sync(power: Power, kv: Lab) -> None:
    [node] = power.connect([kv.prepare(fsync="always")])
    disk, keys = power.disks[node], [f"key{number}" for number in range(200)]
    node.start().wait_ready().write_many((key, "v") for key in keys[:100])
    with Resp(node.host, node.port) as conn:
        disk.refuse_writes(node.options["data_dir"].glob("journal-*"))
        with suppress(OSError):  # a sync of older writes can fail first
            conn.send(encode(["SET", "unsynced", "x" * 20000]))
        assert node.wait() != 0 and "a sync of the journal failed" in node.log()
    disk.accept_writes()
    node.start().wait_ready().write_many((key, "v") for key in keys[100:])
    power.cut()
    node.start().wait_ready()
    assert_has(Resp(node.host, node.port), keys)
