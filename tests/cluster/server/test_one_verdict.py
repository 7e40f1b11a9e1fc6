"""The page of every node, `status` and the metrics judge all nodes and shards alike."""

import json
import re
from collections.abc import Callable
from contextlib import ExitStack

from kvtest import Lab, Node, eventually, free_ports
from leadertest import prepare_nodes, wait_voters
from released import LAST, released_program
from resp import Resp, encode
from sentineltest import PATIENT
from shardtest import Shards, leader_address
from webtest import Web, page_of, problems_of, source_of, without_tags

HEALTH = {"good": "ok", "warn": "warning", "bad": "critical"}


def judges(kv: Lab, node: Node, health: str, text: str = "", provoke: Callable[[], None] = lambda: None) -> None:
    """Waits until the node's page and `status` both have this verdict, and the page names the cause once."""
    def agree() -> bool:
        provoke()
        found = re.search(r'<section class="[^"]*verdict (\w+)">(.*?)</section>', source_of(node), re.S)
        if HEALTH[found[1]] != health or (text and without_tags(found[2]).count(text) != 1):
            return False
        said = kv.run("status", "--json", env={"KV_NODES": node.address}, deadline_s=60).stdout
        return bool(said) and json.loads(said)["health"] == health
    eventually(agree, 60, f"{node.name} says {health}: {text}")


def start_nodes(kv: Lab, **options: object) -> list[Node]:
    """Returns the leader first."""
    nodes = prepare_nodes(kv, **options)
    for node in nodes:
        node.options["http_port"] = free_ports(1)[0]
        node.start()
    leader = wait_voters(nodes, 60)
    return sorted(nodes, key=lambda node: node is not leader)


def fill_memory(node: Node) -> None:
    for number in range(99):
        if "memory is full" in node.cmd("SET", f"{{b}}{number}", "v" * 8000):
            return
    raise AssertionError("the memory takes all")


def problems_in_metrics(node: Node) -> set[str]:
    return {name for name, value in Web(node).metrics().items() if name.startswith("simplekv_problem{") and value}


def test_a_follower_is_not_green_while_the_leader_is_paused_full_or_busy(kv: Lab) -> None:
    leader, follower, _ = start_nodes(kv, max_clients=10, script_timeout="100ms", **PATIENT)
    judges(kv, follower, "ok")
    with Resp(leader.host, leader.port) as admin:
        admin.value("CLIENT", "PAUSE", "600000", "WRITE")
        judges(kv, follower, "warning", f"{leader.name}: CLIENT PAUSE delays writes")
        judges(kv, follower, "warning", "ends a pause of writes")
        judges(kv, leader, "warning", "delays writes")
        done = kv.run("status", env={"KV_NODES": follower.address})
        assert done.returncode == 0 and "\nhealth: warning\n" in done.stdout
        assert 'simplekv_problem{id="paused",level="warning"}' in problems_in_metrics(leader)
        admin.value("CLIENT", "UNPAUSE")
        with ExitStack() as clients:
            for _ in range(10):
                clients.enter_context(leader.connect())
            judges(kv, follower, "critical", f"{leader.name} refuses clients, because there are too many")
        judges(kv, follower, "ok")
        admin.send(encode(["EVAL", "while true do end", "0"]))
        judges(kv, follower, "critical", f"{leader.name}: a script runs for longer")
        leader.cmd("SCRIPT", "KILL")
    judges(kv, follower, "ok")
    eventually(lambda: not problems_in_metrics(leader), 30, "the metric has no problem")


def test_a_page_counts_the_failed_backup_of_a_node_without_a_leader_port(kv: Lab) -> None:
    (kv.directory / "backups").mkdir()
    failing = kv.node(http_port=free_ports(1)[0], backup_dir=kv.directory / "backups", backup_interval="1s")
    (kv.directory / "backups").rmdir()
    (kv.directory / "backups").touch()
    failing.cmd("SET", "key", "value")
    judges(kv, kv.node(http_port=free_ports(1)[0], peers=failing.address), "warning",
           f"{failing.name}: The last backup failed")
    assert 'simplekv_problem{id="backup-failed",level="warning"}' in problems_in_metrics(failing)


def test_a_page_counts_the_problems_of_a_peer_of_the_last_release(kv: Lab) -> None:
    old = kv.prepare("old", binary=released_program(LAST), max_clients=10).start()
    new = kv.node("new", http_port=free_ports(1)[0], peers=old.address)
    with ExitStack() as clients:
        for _ in range(10):
            clients.enter_context(old.connect())
        judges(kv, new, "critical", "old refuses clients")
    judges(kv, new, "ok")


class ShardsWithPages(Shards):
    @staticmethod
    def _prepare(kv, shard, size, options):
        nodes = Shards._prepare(kv, shard, size, options)
        for node in nodes:
            node.options["http_port"] = free_ports(1)[0]
        return nodes


def test_a_page_is_not_green_while_another_shard_is_paused_lacks_a_node_or_is_full(kv: Lab) -> None:
    shards = ShardsWithPages(kv, {"a": "8192-16383", "b": "0-8191"}, {"b": 3}, max_memory="64KiB", max_value="8KiB",
                             **PATIENT)
    a, b = shards["a"][0], shards["b"]
    judges(kv, a, "ok")
    b[0].cmd("CLIENT", "PAUSE", 600_000, "WRITE")
    judges(kv, a, "warning", "Shard b has a warning")
    b[0].kill()
    judges(kv, a, "critical", f"{leader_address(b[0])} of shard b is not reachable")
    b[0].start()
    judges(kv, b[1], "ok", "All 3 nodes of shard b are connected")
    b[0].kill()

    def names_both() -> bool:
        fill_memory(b[1])
        return bool(re.fullmatch(r"Shard b has a serious problem: [\d.:]+ refuses writes because its memory is full\n"
                                 f"{leader_address(b[0])} of shard b is not reachable", "\n".join(problems_of(a))))
    eventually(names_both, 60, "the full memory comes before the dead node")
    assert "still serve" not in page_of(a)


def test_the_status_says_which_of_two_nodes_of_one_name_has_the_problem(kv: Lab) -> None:
    shards = Shards(kv, {"a": "8192-16383", "b": "0-8191"}, namesakes=True)
    shards["b"][0].cmd("CLIENT", "PAUSE", 600_000, "WRITE")
    said = kv.run("status", env={"KV_NODES": shards["a"][0].address}).stdout
    assert re.search(r"^node1: CLIENT PAUSE .* \(shard b\)$", said, re.M), said


def test_the_last_node_of_a_cluster_warns_until_it_is_meant_to_run_alone(kv: Lab) -> None:
    last, *gone = start_nodes(kv, **PATIENT)
    for node in gone:
        node.kill()
    done = kv.run("forget", "--force", *(node.name for node in gone), env={"KV_NODES": last.address}, deadline_s=90)
    assert done.returncode == 0, done.stderr
    judges(kv, last, "warning", "Only one node is left")
    last.stop()
    last.options.update(peers=None)
    judges(kv, last.start(), "ok")
