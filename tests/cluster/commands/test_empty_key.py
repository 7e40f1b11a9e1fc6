"""The empty key is a key like any other. test_conformance.py compares its commands with Redis."""

import json

from backupfile import File
from clitest import MISSING, Cli, fails
from kvtest import BINARY, Cluster, eventually
from olddata import backup_of
from resp import Resp


def test_a_command_that_names_the_missing_empty_key_works_for_its_other_keys(kv):
    node = kv.node()
    with Resp(node.host, node.port) as conn:
        conn.value("SET", "a", 1)
        assert (conn.value("GET", ""), conn.value("HGETALL", "")) == (None, [])
        assert conn.value("MGET", "a", "") == [b"1", None]
        assert conn.value("EVAL", "return redis.call('EXISTS', KEYS[1])", 1, "") == 0
        assert conn.value("DEL", "a", "") == 1


def test_a_line_has_the_empty_key_in_quotes(kv):
    node = kv.node()
    assert node.cmd('SET "" two words') == "OK"
    assert node.cmd('GET ""') == "two words"
    assert node.lines("KEYS *") == ['""']
    assert node.lines("SCAN 0 COUNT 100000") == ["0", '""']
    assert (node.cmd('DEL ""'), node.cmd('GET ""')) == ("1", "NOT_FOUND")


def test_the_empty_key_reaches_peers_and_the_disk_and_its_delete_is_no_flush(kv, tmp_path):
    first = kv.node(data_dir=tmp_path / "data")
    assert (first.cmd("SET other v"), first.cmd('SET "" 1')) == ("OK", "OK")
    nodes = Cluster([first, kv.node(peers=first.address)]).wait_linked()
    assert nodes[1].cmd('INCR ""') == "2"
    nodes.wait_everywhere('""', "2")
    assert File(backup_of(first)).live() == {b"": b"2", b"other": b"v"}
    assert nodes[1].cmd('DEL ""') == "1"
    nodes.wait_everywhere('""', "NOT_FOUND")
    first.stop().start()
    assert nodes.wait_linked().wait_equal() == 1
    nodes.wait_everywhere("other", "v")


def test_a_new_node_fetches_a_large_hash_with_the_empty_key(kv):
    """A delta sends its fields in several steps."""
    first = kv.node()
    with Resp(first.host, first.port) as conn:
        conn.value("HSET", "", *(word for field in range(10_000) for word in (field, "v")))
    second = kv.prepare(peers=first.address).start()
    eventually(lambda: second.cmd('HLEN ""') == "10000", 10, "the new node has the hash")


def test_the_script_takes_the_empty_key(kv):
    cli = Cli([kv.node()])
    fails(cli("get", ""), MISSING, 'not found: ""')
    for words, printed in [
            (("set", "", "1"), "OK"), (("incr", ""), "2"), (("keys",), ""), (("expire", "", "1000"), "OK"),
            (("persist", ""), "OK"), (("ttl", ""), "-1"), (("set", "", "two\nlines"), "OK"),
            (("get", ""), "two\nlines"), (("exists", ""), "1"), (("del", ""), "1"),
            (("hset", "", "f", "v"), "OK"), (("hget", "", "f"), "v"), (("hdel", "", "f"), "1"),
            (("rpush", "", "item"), "1"), (("lrange", ""), "item"), (("lpop", ""), "item")]:
        assert cli.out(*words).decode() == printed + "\n", words


def test_the_empty_key_is_exported_imported_and_restored(kv):
    lines = [{"key": "", "hash": {"f": "v"}, "expires_ms": 4102444800000}, {"key": "other", "value": "v"},
             {"key": "", "value": "text", "database": 1}, {"key": "", "list": ["a", "b"], "database": 2}]
    first, second = (Cli([kv.node()], KV_BINARY=BINARY) for _ in range(2))
    assert first.out("import", stdin="\n".join(map(json.dumps, lines)).encode()) == b"OK 4 keys\n"
    assert second.out("restore", "--yes", "-", stdin=first("backup", "-").stdout) == b"OK 4 keys\n"
    exported = [json.loads(line) for line in second("export").stdout.splitlines()]
    assert sorted(exported, key=lambda line: (line.get("database", 0), line["key"])) == lines
