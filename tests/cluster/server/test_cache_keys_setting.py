"""`cache-keys` works wherever settings do, and a wrong value is refused with an example."""

from pathlib import Path

import pytest
import yaml

from kvtest import REPOSITORY, Lab, Node
from likeredis import like_redis
from resp import Resp
from setuptest import Site, begin, site_fixture  # noqa: F401

KEYS = "db1 Cache:* !Cache:rate-limit:*"
EXAMPLE = "such as db1 (a database), cache:* (a prefix)"
TOO_LONG = "c" * 254 + "* !cc*"  # its first 255 characters are valid


def cache_keys(node: Node) -> str:
    with Resp(node.host, node.port) as conn:
        return str(conn.value("CONFIG", "GET", "cache-keys")[1].decode())


def test_each_way_to_give_the_option_keeps_its_words(kv: Lab, tmp_path: Path) -> None:
    (tmp_path / "redis.conf").write_text(f'save ""\ncache-keys "{KEYS}"\n')
    (tmp_path / "kv.conf").write_text(f"cache-keys = {KEYS}  # only these\n")
    nodes = [kv.node(cache_keys=KEYS), kv.node(env={"KV_CACHE_KEYS": KEYS}), kv.node(config=tmp_path / "kv.conf"),
             like_redis(kv, tmp_path / "redis.conf"),
             like_redis(kv, "redis-server", "--save", "", "--cache-keys", KEYS)]
    assert [cache_keys(node) for node in nodes] == [KEYS] * len(nodes)
    assert "KV_CACHE_KEYS" in yaml.safe_load((REPOSITORY / "docker-compose.yml").read_text())["x-options"]


@pytest.mark.parametrize("wrong", ["cache:", "*", "!cache:*", TOO_LONG], ids=["no star", "all", "exception", "long"])
def test_a_wrong_value_is_refused_and_changes_nothing(kv: Lab, tmp_path: Path, wrong: str) -> None:
    (tmp_path / "redis.conf").write_text(f'cache-keys "{wrong}"\n')
    for done in (kv.run("--cache-keys", wrong), kv.run(env={"KV_CACHE_KEYS": wrong}),
                 kv.run(str(tmp_path / "redis.conf"))):
        assert done.returncode == 2 and EXAMPLE in done.stderr, done
    node = kv.node(cache_keys=KEYS)
    with Resp(node.host, node.port) as conn:
        assert EXAMPLE.encode() in conn.ask("CONFIG", "SET", "maxmemory-policy", "allkeys-lru", "cache-keys", wrong).raw
    assert cache_keys(node) == KEYS and node.info()["maxmemory_policy"] == "noeviction"


def test_a_token_carries_the_option(site: Site) -> None:
    first, second = machines = site.machines(2)
    first.add(f"cache-keys = {KEYS}")
    begin(machines)
    assert second.client(8080).config_get("cache-keys") == {"cache-keys": KEYS}
