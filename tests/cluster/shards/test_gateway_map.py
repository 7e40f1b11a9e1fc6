"""What a gateway's map tells Cluster clients, and what they find at its ports."""

import socket
from pathlib import Path

import pytest
from redis.cluster import RedisCluster

from gateway import Gateway, start_gateway
from kvtest import WORKER, Lab, eventually, free_ports
from leadertest import leader_port
from released import LAST, released_program
from resp import Resp
from securitytest import Authority
from shardbackuptest import HALVES, ONLY_A, Installation
from shardtest import give_map

ONLY_B = {"a": "-", "b": "0-16383"}
OWN_HOST = f"127.0.{WORKER + 1}.1"  # the gateways of other tests take no port here
OF_A, OF_B = "bar", "foo"  # slots 5061 and 12182
LIBRARY = "#!lua name=f\nredis.register_function('f', function() return 1 end)"


def named_hosts(conn: Resp) -> set[str]:
    """In all replies that name one."""
    addresses = [conn.ask("GET", OF_B).raw.split()[2], *conn.value("CLUSTER", "NODES").split()[1::9]]
    hosts = {address.rpartition(b":")[0] for address in addresses}
    hosts |= {node[0] for _, _, node in conn.value("CLUSTER", "SLOTS")}
    hosts |= {node[node.index(b"endpoint") + 1] for _, _, _, (node,) in conn.value("CLUSTER", "SHARDS")}
    return {host.decode() for host in hosts}


def test_an_ipv4_client_of_a_dual_stack_gateway_gets_an_ipv4_address(kv: Lab) -> None:
    if not socket.has_dualstack_ipv6():
        pytest.skip("no IPv6")
    gateway = start_gateway(kv, Installation(kv, HALVES)["a"], bind="::", password_file="none")
    with Resp("127.0.0.1", gateway.port) as conn:
        assert named_hosts(conn) == {"127.0.0.1"}


def test_a_tls_client_gets_a_host_that_the_certificate_has(kv: Lab, tmp_path: Path) -> None:
    def hosts_for(ip: str, name: str | None) -> set[str]:
        context = authority.trust()
        context.check_hostname = name is not None
        with Resp(ip, gateway.port) as conn:
            conn.sock = context.wrap_socket(conn.sock, server_hostname=name)
            return named_hosts(conn)

    authority, long = Authority(tmp_path, "ca"), "n" * 50 + ".kv.example"
    certificate, key = authority.sign("gateway", host="*.kv.example,DNS:first.example,DNS:second.example")
    gateway = start_gateway(kv, Installation(kv, HALVES)["a"], bind="0.0.0.0", password_file="none",
                            tls_cert=certificate, tls_key=key)
    assert hosts_for("127.0.0.3", "second.example") == {"second.example"}
    assert hosts_for("127.0.0.3", "any.kv.example") == {"any.kv.example"}
    assert hosts_for("127.0.0.3", None) == {"first.example"}  # the clients of Node send no name
    assert hosts_for("127.0.0.1", "second.example") == {"127.0.0.1"}
    assert hosts_for("127.0.0.3", long) == {"127.0.0.3"}
    gateway.wait_log(f"{long} is too long")


def ask(gateway: Gateway, port: int, *words: object) -> bytes:
    with Resp(gateway.host, port) as conn:
        return conn.ask(*words).raw


def listed(gateway: Gateway) -> dict[int, str]:
    """{port: its flags in CLUSTER NODES}"""
    with gateway.client() as conn:
        lines = [line.split() for line in conn.value("CLUSTER", "NODES").decode().splitlines()]
    return {int(words[1].removesuffix("@0").split(":")[1]): words[2] for words in lines}


def moved(gateway: Gateway, slot: int, port: int) -> bytes:
    return f"-MOVED {slot} {gateway.host}:{port}\r\n".encode()


def test_a_client_that_reads_the_nodes_once_knows_a_new_shard(kv: Lab) -> None:
    """Lettuce follows MOVED only to a listed node, and sends DBSIZE to each master."""
    shards = Installation(kv, ONLY_A)
    gateway = start_gateway(kv, shards["a"])
    (first, own), (second, other) = listed(gateway).items()
    assert (own, other) == ("myself,master", "master")
    assert ask(gateway, first, "SET", OF_B, "v") == b"+OK\r\n"
    with Resp(gateway.host, second) as conn:
        assert f":{second}@0 myself,master".encode() in conn.value("CLUSTER", "NODES")
        commands = "DBSIZE", "KEYS *", "SCAN 0", "RANDOMKEY", "FLUSHALL"
        assert [conn.value(*command.split()) for command in commands] == [0, [], [b"0", []], None, b"OK"]
    assert ask(gateway, first, "DBSIZE") == b":1\r\n"
    shards.reshard(HALVES)
    assert ask(gateway, first, "GET", OF_B) == moved(gateway, 12182, second)
    eventually(lambda: ask(gateway, second, "GET", OF_B) == b"$1\r\nv\r\n", 20, "the port leads to its shard")
    assert [ask(gateway, port, "DBSIZE") for port in (first, second)] == [b":0\r\n", b":1\r\n"]


@pytest.mark.parametrize("heir", ["a", "b"])
def test_a_client_that_has_missed_a_shrinking_counts_no_key_twice(kv: Lab, heir: str) -> None:
    shards = Installation(kv, HALVES)
    gateway = start_gateway(kv, shards["a"])
    ports = dict(zip("ab", listed(gateway)))
    kept, left = ports.pop(heir), *ports.values()
    with RedisCluster(gateway.host, gateway.port) as client:
        client.mset_nonatomic({OF_A: 1, OF_B: 2})
        shards.reshard({"a": ONLY_A, "b": ONLY_B}[heir])
        eventually(lambda: ask(gateway, left, "GET", OF_A) == moved(gateway, 5061, kept), 20, "MOVED")
        client.disconnect_connection_pools()
        assert client.dbsize(target_nodes=client.PRIMARIES) == len(list(client.scan_iter())) == 2
    give_map(shards[heir][0], shards.text({heir: "0-16383"}))
    gateway.wait_log("it has been removed")
    if heir == "a":
        assert ask(gateway, left, "GET", OF_A) == moved(gateway, 5061, kept)
        assert ask(gateway, left, "DBSIZE") == b":0\r\n"
    else:  # the URL, which a plain client may use again
        eventually(lambda: ask(gateway, left, "GET", OF_A) == b"$1\r\n1\r\n", 20, "the URL has the keys")
        assert ask(gateway, left, "DBSIZE").endswith(f"such as {kept}\r\n".encode())


def test_another_shard_gives_the_map_while_the_first_is_down(kv: Lab) -> None:
    shards = Installation(kv, HALVES)
    gateway = start_gateway(kv, shards["a"])
    first, second = listed(gateway)
    gateway.wait_log("shard b: the leader is at")
    shards["a"][0].kill()
    eventually(lambda: ask(gateway, first, "PING") == b"+PONG\r\n", 40, "the URL answers again")
    assert listed(gateway) == {first: "myself,master,fail", second: "master"}
    with RedisCluster(gateway.host, first) as client:
        assert client.incr(OF_B) == 1
    with gateway.client() as conn:
        assert [node[-1] for _, _, _, (node,) in conn.value("CLUSTER", "SHARDS")] == [b"fail", b"online"]
        assert conn.ask("GET", OF_B).raw == moved(gateway, 12182, second)
        for words in ["GET", OF_A], ["DBSIZE"], ["FLUSHALL"]:
            assert conn.ask(*words).raw == b"-CLUSTERDOWN the gateway has no leader of shard a\r\n"
        shards["a"][0].start()
        gateway.wait_ready()
        assert conn.rest() == b""
    eventually(lambda: ask(gateway, first, "DBSIZE") == b":0\r\n", 20, "the port leads to its shard")
    assert listed(gateway) == {first: "myself,master", second: "master"}


def test_the_port_of_a_dead_shard_changes_no_other_one(kv: Lab) -> None:
    shards = Installation(kv, HALVES)
    gateway = start_gateway(kv, shards["a"])
    gateway.wait_log("shard b: the leader is at")
    shards.must("call", "ACL", "SETUSER", "leaked", "on")
    shards.run("b", "SET", OF_B, "v")
    shards["a"][0].kill()
    eventually(lambda: ask(gateway, gateway.port, "PING") == b"+PONG\r\n", 40, "shard b stands in")
    refusal = "CLUSTERDOWN the gateway has no leader of shard a"
    for words in ("ACL", "DELUSER", "leaked"), ("CONFIG", "SET", "timeout", "77"), ("FUNCTION", "LOAD", LIBRARY):
        assert ask(gateway, gateway.port, *words) == f"-{refusal}\r\n".encode()
    for words in ["ACL", "DELUSER", "leaked"], ["--yes", "FLUSHALL"], ["PING"]:
        done = kv.run("call", "-u", f"redis://{gateway.address}", *words)
        assert done.returncode == 4 and refusal in done.stderr and "No shard got the command" in done.stderr
    assert b"leaked" in shards.run("b", "ACL", "USERS") and shards.run("b", "DBSIZE") == 1


def test_a_client_of_all_masters_meets_nothing_twice(kv: Lab) -> None:
    shards = Installation(kv, ONLY_A, notify_keyspace_events="E$")
    gateway = start_gateway(kv, shards["a"])
    own, empty = listed(gateway)
    with Resp(gateway.host, own) as at_own, Resp(gateway.host, empty) as at_empty:
        for conn in at_own, at_empty:
            conn.value("PSUBSCRIBE", "*")
        for words in ("SET", OF_A, "v"), ("PUBLISH", "news", "end"):
            ask(gateway, own, *words)
        assert [conn.reply().plain()[2] for conn in (at_own, at_empty)] == [b"__keyevent@0__:set", b"news"]
    assert [b"db0" in ask(gateway, port, "INFO", "keyspace") for port in (own, empty)] == [True, False]
    assert [ask(gateway, port, "CLUSTER", "COUNTKEYSINSLOT", 5061) for port in (own, empty)] == [b":1\r\n", b":0\r\n"]
    assert ask(gateway, empty, "EVAL", "redis.call('FLUSHALL') return redis.call('KEYS', '*')", 0) == b"*0\r\n"
    assert shards.stored() == 1
    for ports in (own, empty), (empty, own):
        assert {ask(gateway, port, "FUNCTION", "LOAD", LIBRARY) for port in ports} == {b"$1\r\nf\r\n"}
        assert ask(gateway, empty, "FUNCTION", "FLUSH") == b"+OK\r\n" and shards.run("a", "FCALL", "f", 0) == 1
        assert {ask(gateway, port, "FUNCTION", "DELETE", "f") for port in ports} == {b"+OK\r\n"}


def test_a_shard_leaves_the_next_port_to_a_second_gateway(kv: Lab) -> None:
    shards, jobs = Installation(kv, HALVES), kv.node("jobs", leader_port=free_ports(1)[0])
    first = start_gateway(kv, shards["a"], host=OWN_HOST, port=6379)
    assert list(listed(first)) == [6379, 27402]
    second = start_gateway(kv, [jobs], "second", host=OWN_HOST, port=6380)
    assert ask(second, 6380, "INCR", OF_A) == b":1\r\n" and shards.stored() == 0


def test_without_a_members_file_the_ports_outlast_removals_and_other_addresses(kv: Lab) -> None:
    shards = Installation(kv, {"a": "-", "b": "-", "c": "0-16383"})
    gateway = start_gateway(kv, shards["a"], host=OWN_HOST)
    port = list(listed(gateway))[2]
    gateway.stop()
    for name in "ac":
        give_map(shards[name][0], shards.text({"a": "-", "c": "0-16383"}))
    eventually(lambda: shards.run("c", "CLUSTER", "NODES").count(b"\n") == 2, 20, "shard b is gone")
    assert list(listed(gateway.start().wait_ready())) == [gateway.port, port]
    gateway.stop()
    gateway.options["gateway"] = f"127.0.0.1:{leader_port(shards['c'][0])}"
    gateway.start().wait_ready()
    assert ask(gateway, port, "GET", OF_A) == moved(gateway, 5061, gateway.port)


@pytest.mark.parametrize("old", ["gateway", "nodes"])
def test_the_last_release_and_this_one_serve_a_shrinking_together(kv: Lab, old: str) -> None:
    options = {"gateway": {}, "nodes": {}, old: {"binary": released_program(LAST)}}
    shards = Installation(kv, HALVES, **options["nodes"])
    gateway = start_gateway(kv, shards["a"], **options["gateway"])
    with RedisCluster(gateway.host, gateway.port) as client:
        assert client.incr(OF_A) == client.incr(OF_B) == 1
        shards.reshard(ONLY_A)
        give_map(shards["a"][0], shards.text({"a": "0-16383"}))
        gateway.wait_log("it has been removed")
        client.disconnect_connection_pools()
        assert client.incr(OF_A) == client.incr(OF_B) == 2
