"""With cache-keys, a full node is healthy: all reports show the cache apart, and warn only about the other keys."""

import json
import re
from pathlib import Path

from clitest import Cli
from kvtest import BINARY, Lab, Node, eventually, free_ports
from leadertest import prepare_nodes, start_cluster
from released import LAST, released_program
from resp import Resp, encode
from shardtest import Shards
from webtest import Web, page_of

LIMIT = 4 << 20
VALUE = "v" * 10_000
SHARE = r"([\d.]+) MiB cache, ([\d.]+) MiB other keys: (\d+) % of 4(?:\.0)? MiB"


def send(node: Node, requests: list[tuple[object, ...]]) -> None:
    with Resp(node.host, node.port) as conn:
        conn.send(b"".join(map(encode, requests)))
        assert not [reply.raw for reply in (conn.reply() for _ in requests) if reply.is_error]


def fill(node: Node, prefix: str, count: int) -> None:
    send(node, [("SET", f"{prefix}{i}", VALUE) for i in range(count)])


def tool(node: Node, *words: str, **env: str) -> str:
    return str(Cli(node.address, BINARY, **env).out(*words).decode())


def problems(node: Node) -> list[str]:
    return [text.split()[0] for field, text in node.info().items() if field.startswith("diagnosis")]


def differences(node: Node) -> list[str]:
    return [text for field, text in node.info().items() if field.startswith("difference")]


def wait_counted(node: Node) -> None:
    eventually(lambda: node.number("used_memory_noncache") > 0, 10, "the node has counted its cache")


def wait_reports(nodes: list[Node]) -> None:
    eventually(lambda: all(sum(line.startswith("version:") for line in node.lines("INFO members")) == len(nodes)
                           for node in nodes), 30, "each node has all reports")


def test_a_full_cache_is_healthy_until_the_other_keys_fill_the_memory(kv: Lab) -> None:
    node = kv.node(max_memory=LIMIT, cache_keys="cache:*", http_port=free_ports(1)[0])
    fill(node, "job:", 110)
    wait_counted(node)
    fill(node, "cache:", 600)
    assert node.number("evicted_keys") > 0 and problems(node) == []
    status = tool(node, "status")
    for text in status, page_of(node):
        (cache, other, percent), = re.findall(SHARE, text)
        assert 2.7 < float(cache) < 3.1 and 0.9 < float(other) < 1.2 and 23 <= int(percent) <= 30
    assert "health:" not in status
    member, = json.loads(tool(node, "status", "--json"))["members"]
    metrics = Web(node).metrics()
    for name, least in ("cache", 2_800_000), ("noncache", 1_000_000):
        for found in member[f"memory_{name}_bytes"], metrics[f"simplekv_memory_{name}_bytes"]:
            assert least < found < least + 400_000

    fill(node, "job:", 380)
    eventually(lambda: problems(node) == ["cache-crowded"], 10, "only the other keys cause a warning")
    for name in "status", "top":
        assert re.search(r"node1: the keys outside the cache take 9\d % of the memory limit\n", tool(node, name))
    assert "The keys outside the cache almost fill the memory" in page_of(node)
    send(node, [("DEL", f"job:{i}") for i in range(100)])
    assert problems(node) == []


def test_a_full_node_says_that_the_setting_matches_no_key(kv: Lab) -> None:
    node = kv.node(max_memory=LIMIT, cache_keys="typo:*", http_port=free_ports(1)[0])
    fill(node, "cache:", 100)
    wait_counted(node)
    assert problems(node) == []
    fill(node, "cache:", 390)
    assert problems(node) == ["cache-crowded", "cache-unmatched"]
    for text in tool(node, "status"), Cli(node.address).out("status").decode(), tool(node, "top"):
        assert "cache-keys matches no key" in text
    assert "This node has no cache keys to evict" in page_of(node)

    # In a transaction, the node cannot have counted the new cache yet.
    with Resp(node.host, node.port) as conn:
        for words in ("MULTI",), ("CONFIG", "SET", "cache-keys", "cache:*"), ("INFO",):
            conn.value(*words)
        info = conn.value("EXEC")[1]
    assert b"used_memory_noncache:0\r\n" in info and not re.search(rb"diagnosis\d:(cache|memory)", info)
    wait_counted(node)
    assert problems(node) == ["setting"] and "--cache-keys has no effect" in node.info()["ignored_settings"]


def test_a_node_without_the_setting_names_it_only_when_it_is_full(kv: Lab) -> None:
    node = kv.node(max_memory=LIMIT, http_port=free_ports(1)[0])
    fill(node, "cache:", 390)
    assert problems(node) == ["memory-low"] and "--cache-keys" in page_of(node)
    assert "other keys:" not in tool(node, "status") + page_of(node) and "\nMEMORY\n" in tool(node, "top")
    assert json.loads(tool(node, "status", "--json"))["members"][0]["memory_cache_bytes"] is None
    with Resp(node.host, node.port) as conn:
        error = conn.ask("SET", "large", VALUE * 100).raw
        assert error.startswith(b"-OOM command not allowed when used memory > 'maxmemory'.")
        assert b"cache-keys" in conn.value("MEMORY", "DOCTOR")
    assert problems(node) == ["memory-full"] and "--cache-keys" in page_of(node)
    node.wait_log("refused a write: .*--cache-keys")


def memory_rows(node: Node, **env: str) -> set[str]:
    heading, *rows = tool(node, "top", **env).split("\nMEMORY")[1].splitlines()
    assert re.fullmatch(r"  \d+K cache, \d+K other keys", heading)
    return {" ".join(row.split()[4:]) for row in rows}


def test_top_marks_only_the_keys_that_the_node_may_evict(kv: Lab, tmp_path: Path) -> None:
    node = kv.node(max_memory="64MiB", cache_keys="db1 cache:* !cache:lock:*")
    for prefix in "cache:", "cache:lock:", "job:":
        fill(node, prefix, 50)
    send(node, [("SADD", f"cache:tag:{i}", VALUE) for i in range(50)] +
         [("SELECT", 1), ("SET", "giant", VALUE * 50)])
    wait_counted(node)
    assert memory_rows(node) == {"cache cache:*", "cache:lock:*", "cache:tag:*", "job:*", "cache db1 giant"}
    send(node, [("EXPIRE", f"cache:tag:{i}", 9999) for i in range(50)] +
         [("CONFIG", "SET", "maxmemory-policy", "volatile-lru")])
    wait_counted(node)
    assert {row for row in memory_rows(node) if row.startswith("cache ")} == {"cache cache:tag:*"}

    password = "a-long-password-of-a-user"
    (tmp_path / "password").write_text(password)
    send(node, [("ACL", "SETUSER", "watcher", "on", f">{password}", "%R~*", "+info", "+hotkeys", "+scan", "+select",
                 "+memory|usage")])
    rows = memory_rows(node, KV_USER="watcher", KV_PASSWORD_FILE=str(tmp_path / "password"))
    assert "job:*" in rows and not [row for row in rows if row.startswith("cache ")]


def test_the_status_has_a_line_for_each_shard(kv: Lab) -> None:
    shards = Shards(kv, {"a": "0-8000", "b": "8001-16383"}, max_memory=LIMIT, cache_keys="cache:*")
    eventually(lambda: re.findall(rf"^memory: {SHARE} \(shard (.)\)$", tool(shards["a"][0], "status"), re.M) ==
               [("0.0", "0.0", "0", name) for name in "ab"], 20, "both shards have a line")


def test_nodes_without_a_leader_port_compare_the_whole_setting(kv: Lab) -> None:
    common = " ".join(f"a-long-prefix-{i}:*" for i in range(10))
    one, two = nodes = prepare_nodes(kv, 2, leader_port=None, max_memory=LIMIT)
    one.options["cache_keys"], two.options["cache_keys"] = f"{common} db1", f"{common} db2"
    wait_reports([node.start() for node in nodes])
    assert differences(one) == [f"the setting cache-keys is {common} db1 here, but {common} db2 on node2"]
    send(two, [("CONFIG", "SET", "cache-keys", "db3")])
    eventually(lambda: all(node.lines("CONFIG GET cache-keys")[-1].endswith("db3") and not differences(node)
                           for node in nodes), 20, "both have the new setting")


def test_a_cache_needs_a_limit_on_all_nodes(kv: Lab) -> None:
    one, two = start_cluster(kv, 2, max_memory=LIMIT, cache_keys="db1")
    send(two, [("CONFIG", "SET", "maxmemory", 0)])
    eventually(lambda: differences(one) == ["the setting max-memory is set here, but not set on node2"], 20, "it shows")


def test_an_older_node_differs_only_once_the_setting_has_a_value(kv: Lab) -> None:
    new, old = nodes = prepare_nodes(kv, 2, max_memory=LIMIT, bootstrap_expect=2)
    old.binary = released_program(LAST)
    wait_reports([node.start() for node in nodes])
    assert differences(new) == differences(old) == [] and "cache-keys" not in new.log()
    send(new, [("CONFIG", "SET", "cache-keys", "db1")])
    eventually(lambda: differences(new) == ["the setting cache-keys is db1 here, but not set on node2"], 20, "it shows")
