"""`restore` and `rewind` count the keys of `cache-keys` as free room, and lose no other key."""

from pathlib import Path
from typing import Any

import pytest
import redis

from clitest import Cli
from kvtest import BINARY, MIB, Lab, Node, eventually
from released import LAST, released_program

KEYS = "cache:* !cache:lock:*"
LIMIT = 2 * MIB


def client(node: Node) -> Any:
    return redis.Redis(node.host, node.port)


def tool(node: Node, *words: object, works: bool = True) -> str:
    done = Cli([node], script=BINARY, KV_TIMEOUT="60")(*words)
    assert (done.returncode == 0) == works, done
    return str((done.stdout + done.stderr).decode())


def fill(node: Node, prefix: str, count: int) -> None:
    """10 KB each."""
    with client(node).pipeline(transaction=False) as pipe:
        for i in range(count):
            pipe.set(f"{prefix}{i}", "x" * 10_000)
        pipe.execute()


def count(node: Node, pattern: str) -> int:
    return len(client(node).keys(pattern))


def saved(node: Node, tmp_path: Path) -> Path:
    tool(node, "backup", tmp_path / "backup")
    return tmp_path / "backup"


def production(kv: Lab, tmp_path: Path) -> Path:
    """Half of the limit is kept, and the cache has twice the limit."""
    node = kv.node()
    client(node).execute_command("CONFIG", "SET", "cache-keys", KEYS, "maxmemory-policy", "allkeys-lfu")
    fill(node, "job:", 50)
    fill(node, "cache:lock:", 50)
    fill(node, "cache:", 400)
    return saved(node, tmp_path)


@pytest.mark.parametrize("command", [["restore"], ["rewind", "--force"]], ids=["restore", "rewind"])
def test_the_setting_returns_before_the_check_of_the_room(
        kv: Lab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, command: list[str]) -> None:
    monkeypatch.chdir(tmp_path)  # for the undo file
    words = [*command, "--with-users", production(kv, tmp_path)]
    nodes = kv.cluster(2, max_memory=LIMIT)
    fill(nodes[0], "cache:new:", 150)
    assert "--try changes no setting" in tool(nodes[0], *words, "--try", works=False)
    assert "--yes" in tool(nodes[0], *words, works=False)
    assert client(nodes[0]).config_get("cache-keys") == {"cache-keys": ""}
    tool(nodes[0], *words, "--yes")
    nodes.wait_equal()
    for node in nodes:
        assert (count(node, "job:*"), count(node, "cache:lock:*")) == (50, 50) and count(node, "*") < 250
        eventually(lambda: node.info()["maxmemory_policy"] == "allkeys-lfu", 15, "the policy returns")


def test_the_other_settings_still_return_after_a_refusal(kv: Lab, tmp_path: Path) -> None:
    words = ["restore", "--yes", "--with-users", production(kv, tmp_path)]
    node = kv.node(max_memory="512KiB", data_dir=tmp_path / "data")
    assert "the node needs about" in tool(node, *words, works=False) and count(node, "*") == 0
    node.stop().options["max_memory"] = LIMIT
    tool(node.start().wait_ready(), *words)
    assert node.info()["maxmemory_policy"] == "allkeys-lfu" and count(node, "job:*") == 50


def test_no_tool_gives_the_policy_to_a_node_that_knows_no_cache_keys(kv: Lab, tmp_path: Path) -> None:
    node = kv.node(binary=released_program(LAST), max_memory="16MiB")
    words = ["restore", "--yes", "--with-users", production(kv, tmp_path)]
    assert Cli([node], script=released_program(LAST))(*words).returncode == 0
    said = tool(node, *words)
    assert "maxmemory-policy does not come back" in said and node.info()["maxmemory_policy"] == "noeviction"


def test_cache_keys_that_are_overwritten_or_cannot_be_evicted_are_no_room(kv: Lab, tmp_path: Path) -> None:
    source, node = kv.node(), kv.node(max_memory=LIMIT, cache_keys=KEYS)
    fill(node, "cache:", 150)
    for i in range(150):
        client(source).sadd(f"cache:{i}", "a" * 10_000, "b" * 10_000)
    said = tool(node, "restore", "--yes", saved(source, tmp_path), works=False)
    assert "the node needs about" in said and client(node).type("cache:0") == b"string"


def test_an_evicted_key_does_not_return_with_its_last_parts(kv: Lab, tmp_path: Path) -> None:
    source, node = kv.node(), kv.node(max_memory=LIMIT, cache_keys=KEYS)
    fill(source, "job:", 50)
    for i in range(4):
        client(source).hset(f"cache:{i}", mapping={str(field): "x" * 10_000 for field in range(250)})
    tool(node, "restore", "--yes", saved(source, tmp_path))
    assert {client(node).hlen(f"cache:{i}") for i in range(4)} == {0} and count(node, "job:*") == 50


def test_large_values_take_the_room_of_many_small_cache_keys(kv: Lab, tmp_path: Path) -> None:
    source, node = kv.node(), kv.node(max_memory=8 * MIB, cache_keys=KEYS)
    client(source).mset({f"job:{i}": "x" * (MIB // 2) for i in range(14)})
    client(node).eval("for i = 1, 120000 do redis.call('SET', 'cache:' .. i, 'twenty bytes of text') end", 0)
    before = node.number("used_memory_peak")
    tool(node, "restore", "--yes", saved(source, tmp_path))
    assert count(node, "job:*") == 14 and node.number("used_memory_peak") < before + 5 * MIB
