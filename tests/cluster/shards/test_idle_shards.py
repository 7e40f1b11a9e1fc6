"""Idle shards hardly probe each other, and still notice a failure (docs/internals/wire.md, "Probes between shards")."""

import socket
from contextlib import ExitStack
from typing import BinaryIO

from kvtest import SLOWNESS, Lab, Node, eventually, free_ports
from leadertest import leader_port, wait_leader
from released import LAST, released_program
from securitytest import Meddler
from shardtest import Shards, StoppedShards, give_map, leader_address

MAGIC, QUESTION = b"\0KVM", b"?"


def even_slots(names: str) -> dict[str, str]:
    ends = [16384 * i // len(names) for i in range(len(names) + 1)]
    return {name: f"{ends[i]}-{ends[i + 1] - 1}" for i, name in enumerate(names)}


def watch(stack: ExitStack, node: Node) -> BinaryIO:
    """Opens a probe that the node may keep."""
    probe = stack.enter_context(socket.create_connection((node.host, leader_port(node)), 30 * SLOWNESS))
    probe.sendall(MAGIC + QUESTION)
    return stack.enter_context(probe.makefile("rb"))


def next_answer(probe: BinaryIO) -> list[bytes]:
    """Returns the lines up to an empty one, or up to the end of the connection."""
    lines = []
    while line := probe.readline().strip():
        lines.append(line)
    return lines


def await_down(nodes: list[Node], count: int) -> None:
    eventually(lambda: all(node.number("shards_down") == count for node in nodes), 30, f"{count} shards are down")


def test_idle_nodes_open_no_connections_and_mostly_ask_one_node_each(kv: Lab) -> None:
    slots = even_slots("abcdef")
    shards = StoppedShards(kv, slots, leader_timeout="60s")
    text = shards.text(slots)
    with Meddler() as meddler:
        for node, port in zip(shards.nodes, free_ports(len(slots))):
            meddler.listen(port, leader_port(node))
            text = text.replace(leader_address(node) + "\n", f"127.0.0.1:{port}\n")
        for node in shards.nodes:
            node.options["shards"].write_text(text)
            node.start()
        shards.wait_stored()

        def questions() -> list[int]:
            """For each connection of a probe so far."""
            return [len(pieces) for pieces in meddler.passed if pieces and pieces[0].startswith(MAGIC)]

        def await_questions(count: int) -> list[int]:
            begin = sum(questions())
            eventually(lambda: sum(questions()) >= begin + count, 30, "the nodes ask")
            return questions()

        before, after = await_questions(40), await_questions(50)
    assert len(after) == len(before)
    asked = sorted(new - old for old, new in zip(before, after))
    assert sum(asked[-len(slots):]) > sum(asked) / 2, asked


def test_all_nodes_notice_a_silent_one_although_only_one_asks_it(kv: Lab) -> None:
    slots = even_slots("abcd")
    shards = Shards(kv, slots)
    *others, last = shards.nodes
    with socket.socket() as closed, ExitStack() as stack:
        closed.bind(("0.0.0.0", 0))
        text = shards.text(slots)
        for shard in range(1, 8):  # with 116 nodes, a quiet node is asked only after 116 s
            addresses = " ".join(f"127.0.{shard}.{i}:{closed.getsockname()[1]}" for i in range(1, 17))
            text += f"s{shard} - {addresses}\n"
        for node in shards.nodes:
            give_map(node, text)

        def rings() -> set[bytes]:
            with ExitStack() as probes:
                return {next_answer(watch(probes, node))[4] for node in shards.nodes}

        eventually(lambda: len(rings()) == 1, 30, "the ring is whole")
        await_down(others, 7)
        last.pause()
        stack.callback(last.resume)
        await_down(others, 8)
        last.resume()
        await_down(others, 7)


def test_a_node_tells_of_a_failover_without_a_question(kv: Lab) -> None:
    nodes = list(Shards(kv, {"a": "0-16383"}, size={"a": 3})["a"])
    leader = wait_leader(nodes)
    nodes.remove(leader)
    with ExitStack() as stack:
        probes = {node: watch(stack, node) for node in nodes}
        assert not any(next_answer(probe)[0].startswith(b"leads ") for probe in probes.values())
        leader.kill()
        probe = probes[wait_leader(nodes)]
        while not next_answer(probe)[0].startswith(b"leads "):
            pass


def test_a_node_keeps_only_so_many_probes_and_answers_all(kv: Lab) -> None:
    node = Shards(kv, {"a": "0-16383"}).nodes[0]
    with ExitStack() as stack:
        lines = [len(next_answer(watch(stack, node))) for _ in range(70)]
    assert lines == [5] * 64 + [4] * 6
    await_down([node], 0)


def test_shards_of_the_last_release_and_new_ones_notice_each_others_failures(kv: Lab) -> None:
    shards = StoppedShards(kv, even_slots("abc"))
    old, new, other = shards.nodes
    old.binary = released_program(LAST)
    for node in shards.nodes:
        node.start()
    shards.wait_stored()
    for failed, witnesses in (old, [new, other]), (new, [old, other]):
        failed.pause()
        await_down(witnesses, 1)
        failed.resume()
        await_down(shards.nodes, 0)
