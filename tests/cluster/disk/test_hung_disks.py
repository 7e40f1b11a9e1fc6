"""Real block devices hang under nodes with the default --fsync, and then the power fails."""

import os
import select
import socket
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from kvtest import Lab, Node, eventually, free_ports
from leadertest import ask, connect, leader_port, prepare_nodes, wait_leader, wait_voters
from power import SharedStorage
from resp import Resp, encode
from webtest import Web, page_of


@pytest.fixture
def storage(tmp_path: Path) -> Iterator[SharedStorage]:
    if os.geteuid() != 0:
        pytest.skip("mounts file systems")
    made = SharedStorage(tmp_path)
    yield made
    made.close()


@pytest.fixture
def stack(storage: SharedStorage, kv: Lab) -> Iterator[ExitStack]:
    """Ends before the nodes, which cannot exit while their disks hang."""
    with ExitStack() as made:
        made.callback(storage.heal)
        yield made


def send(stack: ExitStack, port: int, *words: str) -> socket.socket:
    conn = stack.enter_context(socket.create_connection(("127.0.0.1", port), 15))
    conn.sendall(encode(words))
    return conn


def answered(conns: list[socket.socket]) -> list[socket.socket]:
    return select.select(conns, [], [], 0)[0]


def ask_local(node: Node, *words: str) -> object:
    with Resp(node.host, node.port) as conn:
        return conn.ask(*words).plain()


def status(kv: Lab, node: Node) -> tuple[int, str]:
    done = kv.run("status", env={"KV_NODES": node.address}, deadline_s=60)
    return done.returncode, done.stdout


def assert_names_the_disk(kv: Lab, node: Node) -> None:
    node.wait_log("a sync of the journal has hung")
    assert str(ask_local(node, "SET", "refused", "v")).startswith("b'MISCONF the disk hangs")
    code, text = status(kv, node)
    assert code != 0 and "the disk hangs" in text and "the load" not in text
    web = Web(node)
    assert [web.ask(path)[0] for path in ("/livez", "/readyz", "/readyz?leader")] == [200, 503, 200]
    assert web.metrics()['simplekv_problem{id="disk-hangs",level="critical"}'] == 1
    assert not any(value for name, value in web.metrics().items() if 'cause="load"' in name)
    page = page_of(node)
    assert "load is probably too high" not in page
    assert "its disk hangs" in page and "ake room" not in page and "restart" not in page


def prepare_machines(storage: SharedStorage, kv: Lab, count: int, **options: object) -> list[Node]:
    nodes = storage.connect(prepare_nodes(kv, count, leader_timeout="800ms", **options))
    for node, port in zip(nodes, free_ports(count)):
        node.options["http_port"] = port
    return nodes


def wait_files(nodes: list[Node]) -> None:
    """A new node rewrites `members` at its next ticks. If a hang catches that, ext4 blocks all writes."""
    later_s = nodes[-1].number("uptime_in_seconds") + 2
    eventually(lambda: nodes[-1].number("uptime_in_seconds") >= later_s, 10, "the nodes have had some ticks")
    for node in nodes:
        node.wait_stored()


def start_lone_node(storage: SharedStorage, kv: Lab) -> Node:
    [node] = prepare_machines(storage, kv, 1, peers=None)
    wait_leader([node.start().wait_ready()])
    wait_files([node])
    for key in "old", "session":
        assert ask_local(node, "SET", key, "v") == b"OK"
    return node


def test_a_lone_node_shows_nothing_that_the_power_cut_undoes(storage: SharedStorage, kv: Lab, stack: ExitStack) -> None:
    node = start_lone_node(storage, kv)
    storage.hang()
    waiting = [send(stack, node.port, "DEL", "session")]
    eventually(lambda: node.number("keys") == 1, 10, "the node has run the write")
    for port in node.port, leader_port(node):
        waiting += [send(stack, port, *words.split()) for words in ("DEL session", "GET session", "DBSIZE")]
    assert_names_the_disk(kv, node)
    assert ask(node, "SET", "refused", "v").startswith(b"MISCONF the disk hangs")
    assert ask_local(node, "GET", "old") == ask(node, "GET", "old") == b"v"
    backup = kv.run("backup", str(kv.directory / "rescue"), env={"KV_NODES": node.address})
    assert backup.returncode == 0, backup.stderr
    assert not answered(waiting)
    storage.cut()
    node.start().wait_ready()
    assert ask_local(node, "MGET", "old", "session", "refused") == [b"v", b"v", None]


def test_a_lone_node_heals_and_answers_the_write_that_has_waited(storage: SharedStorage, kv: Lab,
                                                                 stack: ExitStack) -> None:
    node = start_lone_node(storage, kv)
    storage.hang()
    writer = send(stack, node.port, "SET", "late", "v")
    node.wait_log("a sync of the journal has hung")
    storage.heal()
    assert writer.recv(99) == b"+OK\r\n"
    assert status(kv, node)[0] == 0 and Web(node).ask("/readyz")[0] == 200
    assert ask_local(node, "SET", "after", "v") == b"OK"
    storage.hang()
    storage.cut()
    assert ask_local(node.start().wait_ready(), "MGET", "late", "after") == [b"v", b"v"]


def test_three_nodes_serve_reads_while_all_disks_hang(storage: SharedStorage, kv: Lab, stack: ExitStack) -> None:
    nodes = prepare_machines(storage, kv, 3, bootstrap_expect=3)
    leader = wait_voters([node.start() for node in nodes])
    assert ask(leader, "SET", "old", "v") == b"OK"
    wait_files(nodes)
    readers = [stack.enter_context(connect(node)) for node in nodes]
    storage.hang()
    writer = send(stack, leader_port(leader), "SET", "unanswered", "v")

    def all_know() -> bool:
        assert [reader.value("GET", "old") for reader in readers] == [b"v"] * 3
        return all(node.info()["state"] == "readonly" for node in nodes)
    eventually(all_know, 30, "each node notices its disk")
    for node in nodes:
        assert_names_the_disk(kv, node)
        assert ask(node, "SET", "refused", "v").startswith(b"MISCONF")
        assert all_know()
    assert not answered([writer])
    storage.cut()
    leader = wait_leader([node.start() for node in nodes])
    assert ask(leader, "MGET", "old", "refused") == [b"v", None]
    assert ask(leader, "SET", "after", "v") == b"OK"


def test_the_load_is_not_blamed_after_all_disks_have_hung(storage: SharedStorage, kv: Lab, stack: ExitStack) -> None:
    nodes = prepare_machines(storage, kv, 3, bootstrap_expect=3)
    leader = wait_voters([node.start() for node in nodes])
    wait_files(nodes)
    storage.hang()
    send(stack, leader_port(leader), "SET", "late", "v")
    eventually(lambda: all(node.info()["late"] == "disk" for node in nodes), 30, "each node notices its disk")
    storage.heal()

    def is_over() -> bool:
        text = status(kv, leader)[1]
        assert "the load" not in text
        return "is slow" not in text
    eventually(is_over, 60, "the reports end")


def test_the_log_names_a_frozen_volume(storage: SharedStorage, kv: Lab, stack: ExitStack) -> None:
    node = start_lone_node(storage, kv)
    with storage.disks[node].frozen():
        writer = send(stack, node.port, "SET", "late", "v")
        node.wait_log(f"blocked for .* most likely by a write to {node.options['data_dir']}")
    assert writer.recv(99) == b"+OK\r\n"
    node.wait_log("the event loop runs again")
    assert "script" not in node.log()
