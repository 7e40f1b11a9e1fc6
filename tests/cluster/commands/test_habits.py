"""Commands that operators of Redis are used to: MONITOR, SAVE and CONFIG SET."""

import re
import time

from disktest import ready
from resp import Resp, redis_7_4

STORY = [("SET", "k", b'a "b"\\\r\n\t\a\b\0\xff'), ("AUTH", "secret"), ("SELECT", 2), ("CONFIG", "SET", "save", ""),
         ("MULTI",), ("INCR", "n"), ("EXEC",), ("EVAL", "return redis.call('get', 'n')", 0), ("NOSUCH",),
         ("GET",), ("ECHO", "end")]


def monitored(server):
    with Resp(server.host, server.port) as watcher, Resp(server.host, server.port) as client:
        assert watcher.ask("MONITOR").raw == b"+OK\r\n"
        for words in STORY:
            client.ask(*words)
        assert b" flags=O " in client.value("CLIENT", "LIST")
        lines = []
        while not lines or b"ECHO" not in lines[-1]:
            line = watcher.reply().raw
            assert re.match(rb"\+\d{10}\.\d{6} \[", line)
            lines.append(re.sub(rb":\d+\]", b"]", line[19:], count=1))
        while watcher.ask("RESET").raw != b"+RESET\r\n":
            pass
        assert b" flags=O " not in client.value("CLIENT", "LIST")
        return lines


def test_monitor_shows_what_redis_shows(kv, tmp_path):
    redis = redis_7_4(tmp_path)
    try:
        assert monitored(kv.node()) == monitored(redis)
    finally:
        redis.close()


def test_save_answers_when_its_snapshot_is_complete(kv, tmp_path):
    node = kv.node(data_dir=tmp_path / "data")
    ready(node)
    with Resp(node.host, node.port) as conn:
        conn.value("MSET", *(word for i in range(20000) for word in (i, "x" * 100)))
        conn.value("BGSAVE")
        conn.value("SET", "late", 1)
        assert conn.ask("SAVE").raw == b"+OK\r\n"
        assert node.number("snapshot_last_save") > 0 and not list((tmp_path / "data").glob("snapshot*.tmp"))
    node.wait_log("snapshot of 20001 records")


def test_dashboards_find_a_healthy_node_in_the_memory_and_persistence_fields(kv):
    before = int(time.time())
    node = kv.node()
    assert before <= int(node.cmd("LASTSAVE")) == node.number("rdb_last_save_time") <= time.time()
    assert node.cmd("SET", "large", "x" * 500_000) == "OK"
    used = node.number("used_memory")
    assert node.cmd("SET", "large", "x") == "OK"
    info = node.info()
    assert int(info["used_memory"]) < used <= int(info["used_memory_peak"])
    assert int(info["total_system_memory"]) > int(info["used_memory_rss"])
    assert 0 < float(info["mem_fragmentation_ratio"]) < 10
    assert info["rdb_last_bgsave_status"] == info["aof_last_bgrewrite_status"] == "ok"


def test_save_says_that_a_node_has_no_disk(kv):
    node = kv.node()
    assert "no --data-dir" in node.cmd("SAVE") and "no --data-dir" in node.cmd("SHUTDOWN SAVE")


def test_a_policy_that_is_set_on_one_node_holds_for_all(kv):
    one, other = kv.cluster(2, max_memory_policy="allkeys-lru")
    assert one.cmd("CONFIG SET maxmemory-policy noeviction") == "OK"
    other.wait_log("the policy for a full memory is noeviction, not allkeys-lru")
    with Resp(other.host, other.port) as conn:
        assert conn.value("CONFIG", "GET", "maxmemory-policy")[1] == b"noeviction"


def test_the_help_that_an_error_recommends_exists(kv):
    node = kv.node(cluster_enabled="yes")
    with Resp(node.host, node.port) as conn:
        names = [row[0] for row in conn.value("COMMAND") if row[9]]
        assert b"function" in names
        assert [name for name in (*names, "CLUSTER") if conn.ask(name, "HELP").is_error] == []
