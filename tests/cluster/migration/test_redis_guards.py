"""Settings with which operators guard a Redis: replicas for writes, secret names, and the limits of subscribers."""

from contextlib import ExitStack

from clitest import Cli
from kvtest import BINARY, eventually, free_ports
from leadertest import connect
from movetest import World, tell
from reshardtest import FROM_A, NEW, OLD
from resp import Resp
from shardtest import Shards

NO_REPLICAS = b"NOREPLICAS Not enough good replicas to write."
MESSAGE = b"x" * 2**20
RENAMED = {f"rename-command {name} secret{name}": True
           for name in "CONFIG DEL RESTORE DUMP FLUSHALL FLUSHDB KEYS EVAL PEXPIRE SAVE BGSAVE SHUTDOWN".split()}


def test_min_replicas_to_write_refuses_writes_while_peers_are_missing(kv):
    node = kv.node(min_replicas_to_write=1, min_slaves_max_lag=1, leader_port=free_ports(1)[0])
    with Resp(node.host, node.port) as client, Resp(node.host, node.options["leader_port"]) as leader:
        assert client.ask("SET", "k", "v").raw == leader.ask("SET", "k", "v").raw == b"-" + NO_REPLICAS + b"\r\n"
        assert NO_REPLICAS in client.ask("EVAL", "return redis.call('SET', 'k', 'v')", "0").raw
        assert client.value("PING") == b"PONG" and client.value("EVAL", "return redis.call('DBSIZE')", "0") == 0
        peer = kv.node(peers=node.address)
        eventually(lambda: not client.ask("SET", "k", "v").is_error, 15, "the node has a peer")
        peer.pause()
        eventually(lambda: NO_REPLICAS in client.ask("SET", "k", "v").raw, 15, "the peer is silent")
        assert client.value("GET", "k") == b"v"
        client.value("CONFIG", "SET", "min-replicas-max-lag", "0")
        client.value("MULTI")
        client.value("DEL", "k")
        assert node.cmd("CONFIG SET min-replicas-max-lag 1") == "OK"
        assert NO_REPLICAS in client.ask("EXEC").raw and client.value("GET", "k") == b"v"


def test_noreplicas_says_whether_the_node_has_the_write(kv):
    """docs/guide/runbook.md promises these words."""
    node = kv.node(min_acks=1, ack_timeout=50, min_replicas_to_write=1)
    requests = [["INCR n"], ["EVAL return(redis.call('INCR','n')) 0"], ["MULTI", "INCR n", "EXEC"]]
    with Resp(node.host, node.port) as client:
        for demanded, has_run in (1, False), (0, True):
            client.value("CONFIG", "SET", "min-replicas-to-write", demanded)
            for request in requests:
                before = client.value("GET", "n")
                replies = b"".join(client.ask(*command.split()).raw for command in request)
                assert b"NOREPLICAS " in replies and (client.value("GET", "n") != before) == has_run
                assert replies.endswith(b"this node has the write\r\n") == has_run, replies


def test_min_replicas_to_write_shows_in_the_status_and_stops_a_restore(kv, tmp_path):
    node, reason = kv.node("node1"), "0 peers answer, and min-replicas-to-write demands 1"
    cli, backup = Cli([node], KV_BINARY=BINARY), tmp_path / "backup"
    node.cmd("SET k old")
    assert cli("backup", backup).returncode == 0 and "min_slaves_good_slaves" not in node.info()
    node.cmd("SET k new")
    node.cmd("CONFIG SET min-replicas-to-write 1")
    done = cli("restore", backup, "--yes")
    assert done.returncode != 0 and reason in str(done) and node.cmd("GET k") == "new"
    assert reason in str(cli("status")) and node.info()["min_slaves_good_slaves"] == "0"
    kv.node(peers=node.address)
    eventually(lambda: node.info()["min_slaves_good_slaves"] == "1", 15, "the node has a peer")
    assert "min-replicas" not in str(cli("status"))
    assert cli("restore", backup, "--yes").returncode == 0 and node.cmd("GET k") == "old"


def test_a_renamed_command_works_on_each_port_of_a_cluster(kv):
    secret, ports = "b840fc02d524045429941cc15f59e41cb7be6c52", free_ports(4)
    peers = f"127.0.0.1:{ports[0]},127.0.0.1:{ports[1]}"
    nodes = [kv.prepare(port=ports[i], leader_port=ports[2 + i], peers=peers) for i in (0, 1)]
    for node in nodes:
        words = [*node.arguments(), "--rename-command", "INCR", secret, "--rename-command", "CONFIG", "settings"]
        node.arguments = words.copy
        node.start()
    for node in nodes:
        node.wait_ready()
    for port in ports:
        key = f"k{port}"
        eventually(lambda: answers(port), 20, "the port answers")
        with Resp("127.0.0.1", port) as client:
            assert b"unknown command" in client.ask("INCR", key).raw
            assert client.value(secret.upper(), key) == 1
            assert client.value("EVAL", f"return redis.call('{secret}', KEYS[1])", "1", key) == 2
            assert [client.value(*words) for words in (["MULTI"], [secret, key], ["EXEC"])][-1] == [3]
            assert client.value("settings", "GET", "databases") == [b"databases", b"16"]
            for words in ["COMMAND", "LIST"], ["INFO", "commandstats"], ["HELP"]:
                assert secret.encode() not in client.ask(*words).raw.lower()


def answers(port):
    with Resp("127.0.0.1", port) as client:
        return not client.ask("DBSIZE").is_error


def test_move_and_backups_work_with_renamed_commands(kv, tmp_path):
    node = kv.node("node1", data_dir=tmp_path / "data", **RENAMED)
    with ExitStack() as stack:
        world = World(tmp_path, stack)
        source = world.redis()
        tell(source, "SET kept v", "SET deleted v")
        move = world.move(source, node, "--watch", "0").follows()
        tell(source, "DEL deleted")
        move.switch().ends()
    assert tell(node, "DBSIZE") == ":1" and "unknown command" in tell(node, "DEL kept")
    cli, backup = Cli([node], KV_BINARY=BINARY), tmp_path / "backup"
    for words in ["status"], ["backup", backup], ["call", "secretFLUSHALL"], ["restore", backup, "--yes"]:
        assert (done := cli(*words)).returncode == 0, done
    assert node.cmd("GET kept") == "v"
    assert "rename-command" in str(cli("keys")) and "kept" in str(cli("call", "secretKEYS", "*"))


def test_the_status_says_that_it_needs_info(kv):
    node = kv.prepare(**{"rename-command INFO secret": True}).start()
    assert "remove the rename-command" in str(Cli([node])("status"))


def test_reshard_works_with_renamed_commands(kv, tmp_path):
    shards = Shards(kv, OLD, leader_timeout="60s", **RENAMED)
    with connect(shards["a"][0]) as client:
        client.value("SET", FROM_A, "v")
        client.value("RESHARD")
        assert b"unknown command" in client.ask("FLUSHALL").raw
    (tmp_path / "new.map").write_text(shards.text(NEW))
    done = Cli(shards.nodes, KV_BINARY=str(BINARY), KV_TIMEOUT="60")("reshard", "finish", tmp_path / "new.map")
    assert done.returncode == 0, done
    assert [node.number("keys") for node in shards.nodes] == [0, 0, 1]


def test_a_subscriber_may_fall_behind_as_far_as_its_limit_allows(kv):
    node = kv.node(client_output_buffer_limit="pubsub 0 0 0")
    with Resp(node.host, node.port) as reader, Resp(node.host, node.port) as writer:
        reader.ask("SUBSCRIBE", "frames")
        assert [writer.value("PUBLISH", "frames", MESSAGE) for _ in range(60)] == [1] * 60


def test_a_subscriber_above_its_soft_limit_is_disconnected(kv):
    node = kv.node(client_output_buffer_limit="pubsub 0 1mb 0")
    with Resp(node.host, node.port) as reader, Resp(node.host, node.port) as writer:
        reader.ask("SUBSCRIBE", "frames")
        for _ in range(20):
            writer.value("PUBLISH", "frames", MESSAGE)
        eventually(lambda: writer.value("PUBLISH", "frames", "x") == 0, 15, "the subscriber is disconnected")
    node.wait_log("client-output-buffer-limit pubsub")


def test_the_health_check_needs_no_ping(kv):
    node = kv.node()
    node.stop().options["rename-command PING secret"] = True
    node.start()
    eventually(lambda: kv.run("--healthcheck", "--port", node.port).returncode == 0, 15, "the node is healthy")
    with Resp(node.host, node.port) as conn:
        assert conn.ask("PING").is_error and conn.value("secret") == b"PONG"


def test_a_script_that_declares_writes_does_not_start_without_replicas(kv):
    node = kv.node()
    with Resp(node.host, node.port) as conn:
        conn.value("FUNCTION", "LOAD", "#!lua name=lib\nlocal function one() return 1 end "
                   "redis.register_function('writes', one) "
                   "redis.register_function{function_name='reads', callback=one, flags={'no-writes'}}")
        conn.value("CONFIG", "SET", "min-replicas-to-write", "1")
        for words in ("EVAL", "#!lua\nreturn 1"), ("FCALL", "writes"):
            assert conn.ask(*words, 0).raw == b"-" + NO_REPLICAS + b"\r\n"
        for words in ("EVAL", "#!lua flags=no-writes\nreturn 1"), ("EVAL", "return 1"), ("FCALL", "reads"):
            assert conn.value(*words, 0) == 1
