"""The data goes back to each released version, as docs/reference/versions.md says."""

import json

import pytest

from clitest import USAGE, Cli, fails
from kvtest import BINARY, MIB, Lab, eventually, free_ports
from leadertest import connect, wait_leader
from olddata import everything_of
from released import COMMITS, PEER_VERSIONS, released_program, unpack_release
from resp import Resp
from rewindcli import Rewinder

LIBRARY = b"#!lua name=%s\nredis.register_function('%s', function() return 1 end) -- %s"
TRAP = ',"hash_expires_ms":{"a":1}'
UNKNOWN_TO_0_3_0 = ("library", "hash_expires_ms", "hash_base64_expires_ms")
COMMANDS = [
    ["FUNCTION", "LOAD", LIBRARY % (b"text", b"f", b"")], ["FUNCTION", "LOAD", LIBRARY % (b"binary", b"g", b"\xff")],
    ["SET", "library", TRAP], ["SET", TRAP, "x", "EX", 1000], ["RPUSH", "list", "a", b"\xff"], ["SADD", "set", "a"],
    ["ZADD", "zset", "inf", "a"], ["PFADD", "visitors", "a"], ["SETBIT", "bits", 5000, 1], ["INCR", "count"],
    ["XADD", "stream", "1-1", "a", "b"], ["XGROUP", "CREATE", "stream", "group", 0],
    ["XREADGROUP", "GROUP", "group", "me", "STREAMS", "stream", ">"],
    ["HSET", "lasting", TRAP, TRAP], ["HSET", "session", "a", TRAP, '"}\\', "b", b"\xff", "c", "stays", "d"],
    ["HEXPIRE", "session", 1000, "FIELDS", 3, "a", '"}\\', b"\xff"], ["EXPIRE", "session", 2000],
    ["HSET", "large", *range(5000)], ["HEXPIRE", "large", 1000, "FIELDS", 2500, *range(0, 5000, 2)],
    ["SELECT", 3], ["HSET", b"\xfe", "a", "b"], ["HEXPIRE", b"\xfe", 1000, "FIELDS", 1, "a"]]


def content(lines, without=()):
    found = [{name: value for name, value in json.loads(line).items() if not name.startswith(without)}
             for line in lines.splitlines()]
    return sorted(json.dumps(line, sort_keys=True) for line in found if line)


@pytest.mark.parametrize("version", COMMITS)
def test_a_released_version_imports_what_was_exported_for_it(kv, tmp_path, version):
    new, old = kv.node(), kv.node(binary=released_program(version))
    with Resp(new.host, new.port) as conn:
        for words in COMMANDS:
            conn.value(*words)
    unpack_release(version, tmp_path / "old", "kv-cli.sh", "src/cli")
    cli = Cli([new], KV_BINARY=BINARY)
    old_cli = Cli([old], script=tmp_path / "old/kv-cli.sh", KV_BINARY=str(old.binary))

    done = cli("export", "--for", version, tmp_path / "all.jsonl")
    assert done.returncode == 0, done
    assert old_cli.out("import", tmp_path / "all.jsonl") == b"OK 13 keys\n"
    lost = UNKNOWN_TO_0_3_0 if version == "0.3.0" else ()
    assert content(old_cli.out("export")) == content(cli.out("export"), lost)
    for words in b"left out: 2", b'\n"session"\n', b'\n"large"\n', b'\n"/g=="\n':
        assert done.stderr.count(words) == bool(lost), done.stderr
    assert b"lasting" not in done.stderr


def test_an_export_for_0_3_0_leaves_out_libraries_and_the_expiries_of_fields(kv):
    node = kv.node()
    with Resp(node.host, node.port) as conn:
        for words in COMMANDS:
            conn.value(*words)
    cli = Cli([node], KV_BINARY=BINARY)
    assert content(cli("export", "--for", "0.3.0").stdout) == content(cli.out("export"), UNKNOWN_TO_0_3_0)


@pytest.mark.parametrize("version", PEER_VERSIONS)
def test_a_released_version_reads_the_data_directory_the_history_and_the_backup(kv, tmp_path, version):
    data, released = tmp_path / "data", released_program(version)
    node = kv.node(data_dir=data, leader_port=free_ports(1)[0])
    wait_leader([node])
    with connect(node) as conn:
        for words in COMMANDS:
            conn.value(*words)
        assert node.cmd("SNAPSHOT") == "OK"
        eventually(lambda: node.number("snapshots") >= 1, 10, "the snapshot is made")
        conn.value("ACL", "SETUSER", "shop", "on", ">apples", "~*", "+@read")
        conn.value("CONFIG", "SET", "maxmemory", 300 * MIB)
        before_flush = everything_of(node)
        conn.value("FLUSHDB")
    expected = everything_of(node)
    assert expected != before_flush
    plain = Cli([node], KV_BINARY=BINARY)("backup", "-")
    assert plain.returncode == 0
    assert plain.stderr == b"This backup lacks the users of ACL SETUSER. To save them, add --with-users.\n"
    with_users = Cli([node], KV_BINARY=BINARY).out("backup", "--with-users", "-")

    node.stop().binary = released
    assert everything_of(node.start().wait_ready()) == expected
    with Resp(node.host, node.port) as conn:
        assert conn.value("CONFIG", "GET", "maxmemory")[1] == b"%d" % (300 * MIB)
        assert conn.value("AUTH", "shop", "apples") == b"OK"
    unpack_release(version, tmp_path / "old", "kv-cli.sh", "src/cli")
    old_cli = Rewinder([node], tmp_path, script=tmp_path / "old/kv-cli.sh", KV_BINARY=str(node.binary))
    old_cli.rewind("before-flush", "--yes")
    assert everything_of(node) == before_flush
    for backup in plain.stdout, with_users:
        assert node.cmd("FLUSHALL") == "OK"
        old_cli.out("restore", "--yes", "-", stdin=backup)
        assert everything_of(node) == expected


def test_export_names_the_versions_for_which_it_can_write():
    cli = Cli("127.0.0.1:1", KV_BINARY=BINARY)
    for words in ["--for", "0.2.0"], ["--for"]:
        fails(cli("export", *words), USAGE, *COMMITS)
    fails(cli("export", "--for=0.3.0", "dump.rdb"), USAGE, "JSON lines")


def test_export_writes_for_each_release_and_for_this_version(kv: Lab) -> None:
    node = kv.node()
    node.cmd("SET", "key", "value")
    cli, own = Cli([node], KV_BINARY=BINARY), node.info()["version"]
    for version in *COMMITS, own:
        assert cli.out("export", "--for", version) == cli.out("export")
    fails(cli("export", "--for", "0.1.0"), USAGE, own)
