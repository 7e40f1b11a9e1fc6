"""Jobs that were written for 0.5.0 still work, and so do those for 0.6.0."""

import json
import subprocess

import pytest

from clitest import Cli
from kvtest import BINARY, clean_environment, eventually

MANY = [str(i) for i in range(2000)]
VALUES = [{"value": "v"}, {"value": "w"}, {"value": ""}, {"hash": {"a": "1", "b": "2"}}, {"hash": {"a": "2", "b": "1"}},
          {"hash": {"a": "2"}}, {"set": ["a"]}, {"set": MANY}, {"list": MANY}, {"list": MANY[::-1]},
          {"zset": {"a": 1.5, "b": 0}}, {"zset": {"a": 2, "b": 0}}, {"stream": [{"id": "1-0", "fields": ["a", "b"]}]},
          {"stream": [{"id": "1-0", "fields": ["a", "c"]}, {"group": "g", "last_id": "1-0", "entries_read": 1}]},
          {"value": "v" * 100_000, "expires_ms": 2 ** 42}]


def test_an_import_in_a_script_talks_only_if_it_changes_a_value(kv, tmp_path):
    node = kv.node(data_dir=tmp_path / "data")
    assert node.cmd("SET", "k", "first") == "OK"
    eventually(lambda: node.number("history_oldest_ms") != 0, 30, "the history has begun")
    cli = Cli([node], KV_BINARY=BINARY)
    for value in VALUES:
        lines = (json.dumps({"key": "k", **value}) + '\n{"key":"same","value":"v"}').encode()
        assert b"To undo this" in cli("import", stdin=lines).stderr, value
        assert cli("import", stdin=lines).stderr == b"", value
    for command in "INCR n", "HINCRBY h f 2", "ZINCRBY z 2 m", "PFADD p a", "SETBIT b 99999 1", "XADD x * a b":
        node.cmd(*command.split())
    cli.out("restore", "--yes", "-", stdin=cli.out("backup", "-"))


def test_kv_check_checks_a_file(kv, tmp_path):
    backup = Cli([kv.node()], script=BINARY).out("backup", "-")
    (tmp_path / "whole").write_bytes(backup)
    (tmp_path / "cut").write_bytes(backup[:-1])
    for name, status in ("whole", 0), ("whole\n", 0), ("cut", 1), ("missing", 2):
        env = {"KV_CHECK": f"{tmp_path}/{name}", "KV_PORT": "0", "KV_DATA_DIR": f"{tmp_path}/data"}
        assert kv.run(env=env).returncode == status


@pytest.mark.parametrize("value", ["true", "http://localhost/health"])
def test_a_node_starts_beside_the_kv_check_of_another_program(value):
    env = clean_environment({"KV_CHECK": value, "KV_PORT": "0"})
    with subprocess.Popen([BINARY], env=env, stderr=subprocess.PIPE) as node:
        try:
            assert any(b"listening" in line for line in node.stderr)
        finally:
            node.kill()
