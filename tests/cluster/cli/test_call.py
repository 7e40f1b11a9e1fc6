"""simple-kv call. test_local_node.py has the cases in which it finds the node by itself."""

import subprocess
from contextlib import closing
from typing import Any

import pytest
from gateway import start_gateway
from kvtest import BINARY, Lab, Node, clean_environment, free_ports
from leadertest import followers, leader_port, start_cluster, wait_leader
from movetest import Tripwire
from shardtest import Shards, leader_address, slot_of


def call(kv: Lab, node: Node | str, *words: Any, status: int = 0, **env: str) -> str:
    nodes = node if isinstance(node, str) else node.address
    done = kv.run("call", *words, env={"KV_NODES": nodes, "KV_TIMEOUT": "30", **env}, deadline_s=60)
    assert done.returncode == status and (status == 0 or done.stdout == ""), done
    return done.stdout if status == 0 else done.stderr


def test_each_address_of_a_cluster_leads_to_a_leader_port(kv: Lab) -> None:
    cluster = start_cluster(kv)
    leader, (one, two) = wait_leader(cluster), followers(cluster)
    gateway = start_gateway(kv, cluster)
    dead = f"127.0.0.1:{free_ports(1)[0]}"
    for nodes in one.address, leader_address(one), gateway.address, f"{dead},{two.address}":
        assert " fd=-1 " in call(kv, nodes, "CLIENT", "INFO"), nodes
    for nodes in leader.address, leader_address(leader):
        assert f":{leader_port(leader)} fd=" in call(kv, nodes, "CLIENT", "INFO")
    assert f"\nentrance:{two.name}\n" in call(kv, one, "-n", two.name, "INFO", "everything")
    assert call(kv, dead, "-u", f"redis://{gateway.address}/3", "SET", "k", "v") == "OK\n"
    assert call(kv, one, "INFO", "keyspace").split()[2].startswith("db3:keys=1,")
    assert "cannot reach" in call(kv, dead, "PING", status=3)
    late = kv.node("late", peers=one.address).wait_ready()
    assert "has no leader port" in call(kv, late, "SET", "k", "v", status=1)


@pytest.mark.parametrize("names", [{"cluster": "other"}, {"name": "one"}], ids=["other names", "only another id"])
def test_another_node_at_the_number_of_the_leader_port_gets_no_command(kv: Lab, names: dict[str, str]) -> None:
    other, [port] = kv.prepare("other"), free_ports(1)
    other.options.update(names)
    other.start().wait_ready()
    node = wait_leader([kv.node("one", leader_port=port, leader_publish=other.address)])
    with closing(Tripwire(node.port, "never")) as forwarded:
        assert "another node answers there" in call(kv, f"127.0.0.1:{forwarded.port}", "SET", "k", "v", status=1)
    assert other.number("keys") == 0


def test_words_after_the_command_are_never_options(kv: Lab) -> None:
    node = kv.node().wait_ready()
    words = ["-n", "x", "--help", "-h", "--", "-u", "redis://a:b@c", "", "two words"]
    assert call(kv, node, "RPUSH", "list", *words) == f"{len(words)}\n"
    assert call(kv, node, "--", "LRANGE", "list", 0, -1).split("\n") == [*words, ""]
    assert call(kv, node, "-n", "x", "--help").startswith("Usage: simple-kv call ")
    assert "takes a command" in call(kv, node, status=2)
    for wrong in ["-h", "host", "PING"], ["-a", "swordfish", "PING"], ["redis://:swordfish@host", "PING"]:
        assert "swordfish" not in call(kv, node, *wrong, status=2)
    assert call(kv, node, "GET", "list", status=4).startswith("simple-kv: WRONGTYPE ")
    assert "rename-command" not in call(kv, node, "GTE", "list", status=4)


def test_a_terminal_gets_text_and_a_script_gets_the_bytes(kv: Lab) -> None:
    def shown(*words: Any) -> str:
        return call(kv, node, *words, SIMPLE_KV_TERMINALS="1")

    node = kv.node().wait_ready()
    nested = "EVAL", "return {1, {'a\\n\\27[2J', {}, false}, '', redis.error_reply('ERR no')}", 0
    assert shown(*nested) == ("1) 1\n2) 1) a\\n\\x1b[2J\n   2) (empty array)\n   3) (nil)\n3) (empty string)\n"
                              "4) (error) ERR no\n")
    assert call(kv, node, *nested) == "1\na\n\x1b[2J\n\n\nERR no\n"
    assert shown("ECHO", "one\r\ntwo\x07\r") == "one\ntwo\\x07\\r\n"
    assert shown("GET", "none") == shown("BLPOP", "none", "0.01") == "(nil)\n"
    assert " 1) server\n" in shown("HELLO", 3)
    assert "\x1b" not in call(kv, node, "EVAL", "return redis.error_reply('\\27[2J')", 0, status=4)
    with open("/dev/full", "w") as full:
        assert subprocess.run([BINARY, "call", "PING"], env=clean_environment({"KV_NODES": node.address}), stdout=full,
                              stderr=subprocess.DEVNULL, timeout=60).returncode == 1


def test_the_command_follows_moved(kv: Lab) -> None:
    shards = Shards(kv, {"a": "0-8191", "b": "8192-16383"})
    assert slot_of("foo") > 8191
    assert call(kv, shards["a"][0], "INCR", "foo") == call(kv, shards["b"][0], "GET", "foo") == "1\n"
    circle = f"return redis.error_reply('MOVED 1 {leader_address(shards['a'][0])}')"
    assert "MOVED 1 " in call(kv, shards["a"][0], "EVAL", circle, 0, status=4)
    shards["b"][0].kill()
    assert "cannot reach the shard of the key" in call(kv, shards["a"][0], "GET", "foo", status=3)


def test_a_script_that_returns_moved_runs_once(kv: Lab) -> None:
    lone, shards = wait_leader([kv.node(leader_port=free_ports(1)[0])]), Shards(kv, {"a": "0-8191", "b": "8192-16383"})
    for node, target in (lone, lone), (shards["a"][0], shards["a"][0]), (shards["a"][0], shards["b"][0]):
        for slot in slot_of("bar"), slot_of("foo"):
            script = f"redis.call('INCR', KEYS[1]); return redis.error_reply('MOVED {slot} {leader_address(target)}')"
            assert f"MOVED {slot} " in call(kv, node, "EVAL", script, 1, "bar", status=4)
            assert call(kv, node, "GETDEL", "bar") == "1\n"


def test_a_command_without_a_key_stays_in_the_shard_of_a_dead_first_node(kv: Lab) -> None:
    shards = Shards(kv, {"a": "0-8191", "b": "8192-16383"}, size={"a": 3})
    (dead, peer), other = followers(shards["a"]), shards["b"][0]
    for key in "foo", "bar":
        call(kv, other, "SET", key, "v")
    dead.kill()
    nodes, flush = f"{dead.address},{other.address}", ("EVAL", "return redis.call('FLUSHALL')", 0)
    assert "of its shard" in call(kv, nodes, *flush, status=3)
    assert call(kv, nodes, "GET", "foo") == call(kv, nodes, "GET", "bar") == "v\n"
    assert call(kv, f"{nodes},{peer.address}", *flush) == "OK\n"
    assert (call(kv, other, "GET", "foo"), call(kv, other, "GET", "bar")) == ("v\n", "\n")


def test_a_user_without_info_is_warned(kv: Lab) -> None:
    node = wait_leader([kv.node(leader_port=free_ports(1)[0])])
    call(kv, node, "ACL", "SETUSER", "app", "on", ">swordfish", "~*", "+get")
    done = kv.run("call", "-u", f"redis://app:swordfish@{leader_address(node)}", "GET", "k")
    assert (done.returncode, done.stdout) == (0, "\n") and "taken to be a leader port" in done.stderr
    call(kv, node, "-u", f"redis://app:wrong@{leader_address(node)}", "GET", "k", status=4)
