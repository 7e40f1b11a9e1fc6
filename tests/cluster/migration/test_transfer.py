"""TRANSFER closes and opens a whole cluster."""

from concurrent.futures import ThreadPoolExecutor
from urllib.request import urlopen

import pytest

from clitest import Cli
from disktest import Faults
from kvtest import BINARY, eventually, fields, free_ports
from leadertest import ask, connect, followers, prepare_nodes, start_cluster, wait_leader, wait_voters
from resp import Resp, encode

CLOSED = "LOADING this cluster is closed"


def local(node, **options):
    return Resp(node.host, node.port, **options)


def status(conn):
    return fields(conn.value("TRANSFER", "STATUS").decode().splitlines())


@pytest.mark.parametrize("port", [local, connect])
def test_a_cluster_is_closed_from_fill_to_switch(kv, port):
    cluster = start_cluster(kv, max_value=1000)
    with port(followers(cluster)[0]) as tool, port(cluster[0]) as earlier:
        earlier.value("TRANSFER", "FILL", "first", "old:6379")
        earlier.value("SET", "leftover", 1)
        earlier.value("TRANSFER", "NOTE", "a b")
        assert b"another move" in tool.ask("TRANSFER", "FILL", "second", "else:6379").raw
        tool.value("TRANSFER", "FILL", "second", "old:6379")
        assert b"may not write" in earlier.ask("SET", "late", 1).raw
        assert b"another run" in earlier.ask("TRANSFER", "SWITCH").raw
        assert tool.value("DBSIZE") == 0
        tool.value("FLUSHALL")
        tool.value("RPUSH", "list", *(f"{i:0900}" for i in range(100)))
        tool.value("RESTORE", "copy", 0, tool.value("DUMP", "list"))
        shown = status(tool)
        assert int(shown.pop("data_bytes")) > 2 * 100 * 900
        assert shown.pop("lowest_node") in [one.name for one in cluster]
        assert int(shown.pop("users_added_since_ms")) > 0
        assert shown == {"state": "filling", "run": "second", "other": "old:6379", "note": "a b", "old_nodes": "",
                         "users_backup_ms": "0", "users_changed_token": "0",
                         "restore_ms": "0", "users": "no", "settings": "-",
                         "absent_nodes": "", "all_slots": "yes", "policy": "noeviction",
                         "lowest_maxmemory": str(2**64 - 1)}
        for node in cluster:
            for words in ("PING",), ("GET", "k"), ("SET", "k", 1), ("PUBLISH", "c", "m"):
                assert CLOSED in node.cmd(*words) and CLOSED.encode() in ask(node, *words)
        tool.value("TRANSFER", "SWITCH")
        assert [(node.cmd("DBSIZE"), ask(node, "LLEN", "copy")) for node in cluster] == [("2", 100)] * 3
        assert b"may not write" in tool.ask("SET", "late", 1).raw
        assert b"already taken over" in tool.ask("TRANSFER", "FILL", "third", "old:6379", "FLUSH").raw


def count_until_closed(conn, key):
    count = 0
    with conn:
        while not (reply := conn.ask("INCR", key)).is_error:
            count = reply.plain()
    assert CLOSED.encode() in reply.raw
    return count


@pytest.mark.parametrize("port", [local, connect])
def test_a_fence_returns_with_all_acknowledged_writes(kv, port):
    cluster = start_cluster(kv)
    for at in cluster:
        keys = [f"{at.name}:{i}" for i in range(6)]
        with ThreadPoolExecutor(6) as pool, port(at) as tool:
            counts = pool.map(count_until_closed, [way(node) for node in cluster for way in (local, connect)], keys)
            eventually(lambda: tool.value("EXISTS", *keys) == 6, 15, "all clients write")
            tool.value("TRANSFER", "FENCE", "run", "new:6379")
            assert [int(value) for value in tool.value("MGET", *keys)] == list(counts)
            tool.value("TRANSFER", "OPEN")


def test_a_fence_waits_for_writes_that_the_leader_has_not_committed_yet(kv, tmp_path):
    faults = Faults(tmp_path / "faults")
    fast, *slow = nodes = prepare_nodes(kv, fsync="always")
    for node in slow:
        node.env = {**node.env, **faults.environment()}
    wait_voters([node.start() for node in nodes])
    with ThreadPoolExecutor(1) as pool, local(fast) as tool:
        faults.set("fdatasync delay")
        count = pool.submit(count_until_closed, connect(fast), "n")
        eventually(lambda: tool.value("EXISTS", "n"), 15, "the client writes")
        tool.value("TRANSFER", "FENCE", "run", "new:6379")
        assert int(tool.value("GET", "n")) == count.result()
        faults.set()


def test_a_cluster_that_was_left_disconnects_its_clients(kv):
    cluster = start_cluster(kv)
    first, second = followers(cluster)
    with local(first) as tool, local(second) as subscriber, connect(second) as worker, local(second) as client:
        subscriber.value("SUBSCRIBE", "news")
        worker.send(encode(["BLPOP", "jobs", 0]))
        eventually(lambda: wait_leader(cluster).number("blocked_clients") == 1, 10, "the worker waits")
        client.value("MULTI")
        client.value("SET", "k", 1)
        tool.value("TRANSFER", "FENCE", "run", "new:6379")
        assert client.ask("EXEC").raw.startswith(b"-EXECABORT")
        tool.value("TRANSFER", "SWITCH")
        assert b"have moved to new:6379" in client.ask("SUBSCRIBE", "news").raw
        assert subscriber.rest() == worker.rest() == client.rest() == b""
        assert status(tool)["state"] == "left" and tool.value("DBSIZE") == 0


def test_a_cluster_stays_closed_and_healthy_but_its_backup_is_open(kv, tmp_path):
    http_port = free_ports(1)[0]
    node = kv.node(data_dir=tmp_path / "data", http_port=http_port)
    assert node.cmd("SET", "k", "v") == node.cmd("TRANSFER", "FENCE", "run", "new:6379") == "OK"
    for from_snapshot in False, True:
        if from_snapshot:
            assert node.cmd("SAVE") == "OK"
        node.kill()
        assert "move --cancel" in node.start().wait_ready().cmd("GET", "k")
    assert CLOSED in kv.node(peers=node.address).cmd("PING")
    assert kv.run("--healthcheck", "--port", node.port).returncode == 0
    with urlopen(f"http://{node.host}:{http_port}/readyz"), urlopen(f"http://{node.host}:{http_port}/") as page:
        assert b"closed for a move" in page.read()
    assert node.info()["transfer_state"] == "fenced"
    cli = Cli([node], KV_BINARY=str(BINARY))
    assert b"its keys are moving to new:6379" in cli("status").stdout
    (tmp_path / "restored").mkdir()
    assert cli("backup", tmp_path / "restored" / "backup").returncode == 0
    assert kv.node(data_dir=tmp_path / "restored").cmd("GET", "k") == "v"


def test_a_cache_evicts_only_after_the_switch_which_survives_a_crash(kv, tmp_path):
    node = kv.node(data_dir=tmp_path / "data", max_memory=1 << 20, max_memory_policy="allkeys-lru")
    with local(node) as tool:
        tool.value("TRANSFER", "FILL", "run", "old:6379")
        replies = [tool.ask("SET", i, "x" * 50000).raw for i in range(30)]
        assert replies[-1].startswith(b"-OOM") and tool.value("DBSIZE") == replies.count(b"+OK\r\n")
        tool.value("TRANSFER", "SWITCH")
    assert node.cmd("SET", "more", "x" * 100000) == "OK"
    node.kill()
    assert node.start().wait_ready().cmd("EXISTS", "more") == "1"
