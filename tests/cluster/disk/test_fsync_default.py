"""Which --fsync a node has if the operator gives none, and what status says about it."""

import json
import subprocess

import pytest

from kvtest import BINARY, Lab, Node, eventually
from leadertest import ask, start_cluster, wait_voters
from likeredis import like_redis

UNSYNCED = "not sync each write, so a power cut can lose acknowledged writes"


def status(node: Node, *words: str) -> str:
    return subprocess.run([BINARY, "status", *words], env={"KV_NODES": node.address}, capture_output=True, text=True,
                          timeout=30).stdout


def wait_unsynced(node: Node, *lines: str) -> None:
    eventually(lambda: "3 of 3 up" in (said := status(node)) and
               [line for line in said.splitlines() if line.startswith("fsync: ")] == list(lines),
               20, f"the status has {lines}")


def wait_modes(nodes: list[Node], *modes: str) -> None:
    eventually(lambda: tuple(node.info()["fsync"] for node in nodes) == modes, 10, f"the nodes have {modes}")


def restart(node: Node, nodes: list[Node], fsync: str | None) -> None:
    node.stop().options["fsync"] = fsync
    node.start()
    wait_voters(nodes)


def test_status_names_the_nodes_that_lack_the_default(kv: Lab) -> None:
    first, second, third = nodes = list(start_cluster(kv, fsync="everysec"))
    restart(first, nodes, None)
    wait_unsynced(first, f"fsync: node2, node3 do {UNSYNCED}")
    restart(second, nodes, None)
    restart(third, nodes, None)
    wait_modes(nodes, "always", "always", "always")
    wait_unsynced(first)


@pytest.mark.parametrize("mode", ["everysec", "no"])
def test_a_config_set_from_the_time_of_the_former_default_holds_until_an_option_is_given(kv: Lab, mode: str) -> None:
    nodes = list(start_cluster(kv, fsync="everysec"))
    assert ask(nodes[0], "CONFIG", "SET", "appendfsync", mode) == b"OK"
    eventually(lambda: all("=appendfsync/option" in (node.options["data_dir"] / "members").read_text()
                           for node in nodes), 10, "all have noted their option")
    for node in nodes:
        restart(node, nodes, None)
    wait_modes(nodes, mode, mode, mode)
    assert "no effect" not in status(nodes[0])
    restart(nodes[1], nodes, "always")
    wait_modes(nodes, mode, "always", mode)


def test_status_names_a_voter_without_a_leader_port(kv: Lab) -> None:
    first, _, third = nodes = list(start_cluster(kv))
    third.stop().options.update(fsync="no", leader_port=None)
    third.start()
    wait_unsynced(first, f"fsync: node3 does {UNSYNCED}")
    assert [member["fsync"] for member in json.loads(status(first, "--json"))["members"]] == ["always", "always", "no"]
    wait_modes(nodes, "always", "always", "no")


@pytest.mark.parametrize("words, setting, alone, grown", [
    ([], None, "everysec", "always"),
    (["--appendfsync", "everysec"], None, "everysec", "everysec"),
    (["--fsync", "no"], None, "no", "no"),
    ([], "everysec", "everysec", "everysec")])
def test_a_lone_redis_server_switches_when_it_grows(kv: Lab, words: list[str], setting: str | None, alone: str,
                                                    grown: str) -> None:
    (kv.directory / "data").mkdir()
    lone = like_redis(kv, "redis-server", "--name", "lone", "--dir", kv.directory / "data", *words)
    if setting:
        assert lone.cmd("CONFIG SET appendfsync", setting) == "OK"
    assert lone.info()["fsync"] == alone and "fsync: " not in status(lone)
    peer = kv.node(peers=lone.address)
    assert lone.info()["fsync"] == grown
    if not setting:
        peer.stop()
        assert lone.stop().start().wait_ready().info()["fsync"] == grown


def test_a_redis_conf_has_the_default_of_redis_only_without_peers(kv: Lab) -> None:
    conf = kv.directory / "redis.conf"
    conf.write_text(f"dir {kv.directory}\n")
    lone = like_redis(kv, conf)
    assert lone.info()["fsync"] == "everysec"
    lone.stop()
    assert like_redis(kv, conf, "--peers", kv.node().address).info()["fsync"] == "always"
