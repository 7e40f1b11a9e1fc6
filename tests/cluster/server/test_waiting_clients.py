"""A green verdict needs evidence that applications are served."""

import json
import re

from kvtest import Lab, Node, eventually, free_ports
from leadertest import prepare_nodes, wait_voters
from resp import Resp, encode
from sentineltest import PATIENT
from webtest import Web, page_of


def status_of(kv: Lab, node: Node, *words: str) -> str:
    return str(kv.run("status", *words, env={"KV_NODES": node.address}, deadline_s=60).stdout)


def start_with_script_time(kv: Lab) -> tuple[Node, Node]:
    """Returns the leader and a follower."""
    nodes = prepare_nodes(kv, script_timeout="600s", **PATIENT)
    for node in nodes:
        node.options["http_port"] = free_ports(1)[0]
        node.start()
    leader = wait_voters(nodes, 60)
    return leader, next(node for node in nodes if node is not leader)


def blames(node: Node, cause: str, leader: Node) -> None:
    """On an overloaded machine, the page may have further problems."""
    def spares_the_network() -> bool:
        page = page_of(node)
        return (f"of the last 10 s, because of {cause}" in page and
                not re.search(rf"Writes take seconds between (\w+ and )?{leader.name}|is \d+ s behind", page))
    eventually(spares_the_network, 40, f"the page of {node.name} blames {cause}")


def test_a_script_that_keeps_clients_waiting_is_a_problem_and_the_network_is_not_blamed(kv: Lab) -> None:
    leader, follower = start_with_script_time(kv)
    with Resp(leader.host, leader.port) as conn:
        conn.send(encode(["EVAL", "while true do end", "0"]))
        for node in leader, follower:
            blames(node, "long scripts", leader)
        eventually(lambda: "because of long scripts" in status_of(kv, follower), 30, "the status has it")
        assert Web(leader).metrics()['simplekv_problem{id="waiting",level="warning"}'] == 1
        leader.kill()


def test_a_follower_speaks_for_a_leader_whose_turn_does_not_end(kv: Lab) -> None:
    leader, follower = start_with_script_time(kv)
    with Resp(leader.host, leader.port) as conn:
        conn.send(encode(["MULTI"]) + encode(["EVAL", "while true do end", "0"]) + encode(["EXEC"]))
        blames(follower, f"a slow command on {leader.name}", leader)
        leader.kill()


def test_a_slow_command_counts_after_its_end_until_ten_seconds_have_passed(kv: Lab) -> None:
    def provokes() -> bool:
        conn.value("MULTI")
        conn.value("EVAL", "while true do end", "0")
        conn.ask("EXEC")  # --script-timeout ends the script
        return "because of slow commands" in str(node.info())

    node = kv.node(script_timeout="1s")
    with Resp(node.host, node.port) as conn:
        eventually(provokes, 90, "the problem")
    eventually(lambda: "problem0" not in node.info(), 60, "its end")


def test_one_oversized_value_does_not_make_the_memory_full(kv: Lab) -> None:
    node = kv.node(max_memory="64KiB", max_value="60KiB")
    assert node.cmd("SET", "first", "v" * 30000) == "OK"
    for health in "ok", "critical":
        assert "memory is full" in node.cmd("SET", "large", "v" * 50000)
        assert json.loads(status_of(kv, node, "--json"))["health"] == health
