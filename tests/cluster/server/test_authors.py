"""Flushes, and changes of users, settings and slots, name their user and its address."""

import socket
from contextlib import closing

from kvtest import eventually, free_ports
from leadertest import followers, leader_port, start_cluster, wait_leader
from resp import Resp, encode
from shardbackuptest import HALVES, ONLY_A, HandOver, Installation
from webtest import page_of, shows


def authors(kv, node, *words):
    done = kv.run("status", "--events", *words, env={"KV_NODES": node.address})
    assert done.returncode == 0, done.stderr
    return [line.split(" UTC  User ")[1] for line in done.stdout.splitlines() if " UTC  User " in line]


def send_from(source, host, port, *commands):
    with socket.create_connection((host, port), 60, (source, 0)) as client, client.makefile("rb") as replies:
        for command in commands:
            client.sendall(encode(command.split()))
            assert replies.readline()[:1] in b"+:", command


def test_any_node_names_the_authors_that_other_nodes_have_seen(kv):
    nodes = start_cluster(kv, leader_timeout="10s")  # a busy machine must cause no election
    leader, (entrance, other) = wait_leader(nodes), followers(nodes)
    send_from("127.0.0.77", entrance.host, leader_port(entrance), "ACL SETUSER bot on >hush-1 ~* &* +@all",
              "AUTH bot hush-1", "ACL SETUSER trainee on >hush-2 ~hush:*", "ACL SETUSER trainee off",
              "ACL DELUSER trainee hush", "CONFIG SET maxmemory-policy allkeys-lru", "SELECT 3", "FLUSHDB")
    send_from("127.0.0.78", entrance.host, entrance.port, "FLUSHALL")
    expected = ['"default" at 127.0.0.77 created the user "bot"',
                *(f'"bot" at 127.0.0.77 {what}' for what in (
                    'created the user "trainee"', 'changed the user "trainee"', 'deleted the user "trainee"',
                    "sent CONFIG SET maxmemory-policy", "sent FLUSHDB for database 3")),
                '"default" at 127.0.0.78 sent FLUSHALL']
    for node in nodes:
        eventually(lambda node=node: sorted(authors(kv, node)) == sorted(expected), 30, f"{node.name} has all")
    assert authors(kv, other, "-n", leader.name) == expected[:-1]
    assert f"event: User {expected[-2]}" in leader.log() and not any("hush" in node.log() for node in nodes)
    entrance.stop()
    assert f"that {entrance.name} has run" in kv.run("status", "--events", env={"KV_NODES": other.address}).stderr
    entrance.start().wait_ready()
    eventually(lambda: expected[-1] in authors(kv, other), 30, "the event has survived the restart")


def test_refused_commands_floods_and_strange_names_hide_no_flush(kv):
    node = kv.node("one", http_port=free_ports(1)[0])
    name = b"<b>\x1b[2J\xff"
    with Resp(node.host, node.port) as client:
        for words in ("FLUSHALL", "never"), ("CONFIG", "SET", "maxmemory", "x"), ("ACL", "SETUSER", "u", "hush"):
            assert client.ask(*words).is_error
        assert authors(kv, node) == []
        commands = [["ACL", "SETUSER", name, "on", "nopass", "~*", "+@all"], ["AUTH", name, "any"],
                    *(["ACL", "SETUSER", f"u{i}"] for i in range(100)), ["FLUSHDB"], *[["FLUSHALL"]] * 100]
        client.send(b"".join(map(encode, commands)))
        assert not any(client.reply().is_error for _ in commands)
        for i in range(25):
            client.value("ACL", "DELUSER", f"u{i}")
        client.value("EVAL", "redis.call('SELECT', 5) redis.call('FLUSHDB')", "0")
        client.value("ACL", "DELUSER", name)
    eventually(lambda: authors(kv, node)[-1].endswith(r'xff" at 127.0.0.1 deleted the user "<b>\x1b[2J\xff"'), 30, "it")
    assert authors(kv, node)[-2].endswith("sent FLUSHDB for database 5")
    assert r'"<b>\x1b[2J\xff" at 127.0.0.1 sent FLUSHDB for database 0' in authors(kv, node)
    assert node.log().count("sent FLUSHALL") <= 3
    shows(node, "sent FLUSHDB")
    assert r'"<b>\x1b[2J\xff"' in page_of(node) and "\x1b" not in page_of(node) + node.log()


def test_a_flush_of_functions_names_its_author_if_it_deletes_any(kv):
    node = kv.node()
    with Resp(node.host, node.port) as client:
        client.value("FUNCTION", "FLUSH")
        client.value("FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('f', function() return 1 end)")
        client.value("FUNCTION", "FLUSH")
    eventually(lambda: authors(kv, node) == ['"default" at 127.0.0.1 sent FUNCTION FLUSH'], 30, "the event")


def test_a_shard_that_learns_of_a_move_from_the_other_one_names_the_author_of_the_plan(kv):
    shards = Installation(kv, HALVES)
    with closing(HandOver(shards)) as move:
        move.give()
    moved = '"default" at 127.0.0.1 moved 8192 slots to shard b, which now has 16384'
    eventually(lambda: moved in authors(kv, shards["b"][0]), 30, "shard b names the author")


def test_each_shard_names_who_has_moved_its_slots(kv):
    shards = Installation(kv, HALVES)
    shards.reshard(ONLY_A)
    moves = [text for text in authors(kv, shards["a"][0]) if "slots" in text]
    assert all(text.startswith('"default" at 127.0.0.1 moved ') for text in moves)
    assert any(text.endswith("to shard a, which now has 16384") for text in moves)
    assert moves[-1].endswith("from shard b, which now has 0")
