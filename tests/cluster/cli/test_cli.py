"""kv-cli.sh against real nodes: what it prints where, and its exit statuses."""

import os
import pty
import re
import select
import shutil
import signal
import socket
import subprocess
import time

import pytest

from clitest import CLI, CONNECT, MISSING, SERVER, USAGE, Cli, answering, fails, reasons, \
    rows
from disktest import fill
from kvtest import BINARY, REPOSITORY, SLOWNESS, eventually, free_ports
from leadertest import leader_port, start_cluster, wait_leader


@pytest.fixture
def cli(kv):
    """The script with one node behind it, which is `cli.node`."""
    node = kv.node()
    cli = Cli([node])
    cli.node = node
    return cli


# -- data


def test_set_get_exists_ttl_del(cli):
    assert cli.out("set", "mykey", "myvalue") == b"OK\n"
    assert cli.out("get", "mykey") == b"myvalue\n"
    assert cli.out("exists", "mykey") == b"1\n"
    assert cli.out("ttl", "mykey") == b"-1\n"
    assert cli.out("del", "mykey") == b"1\n"
    fails(cli("get", "mykey"), MISSING, "not found: mykey")


def test_a_missing_key_is_status_1_and_named_on_stderr(cli):
    for command in "get", "ttl", "del":
        assert fails(cli(command, "nokey"), MISSING).stderr == b"not found: nokey\n"
    assert cli("exists", "nokey").stdout == b"0\n"
    assert cli("exists", "nokey").returncode == MISSING


def test_several_keys_are_deleted_and_the_missing_ones_named(cli):
    cli.out("set", "a", "1")
    cli.out("set", "b c", "2")
    done = cli("del", "a", "gone", "b c")
    assert (done.returncode, done.stdout, done.stderr) == (MISSING, b"2\n", b"not found: gone\n")


def test_ttl_counts_seconds(cli):
    assert cli.node.cmd("SETEX", "key", 100, "value") == "OK"
    assert 90 <= int(cli.out("ttl", "key")) <= 100


def test_n_chooses_the_node_in_every_spelling(kv):
    cluster = kv.cluster(2)
    cli = Cli(cluster)
    cli.out("set", "mykey", "myvalue")
    cluster.wait_everywhere("mykey", "myvalue")
    cluster[0].stop()
    for option in ["-n", "node2"], ["-nnode2"], ["--node", "node2"], ["--node=node2"]:
        assert cli.out(*option, "get", "mykey") == b"myvalue\n"
    assert cli("-n", "node1", "get", "mykey").returncode == CONNECT


def test_options_may_stand_anywhere_and_other_words_are_the_value(kv):
    cluster = kv.cluster(2)
    cli = Cli(cluster)
    cluster[0].stop()
    for words in ("set color blue -n node2", "set -n node2 color blue", "--node=node2 set color blue",
                  "set color --node node2 -- blue"):
        assert cli.out(*words.split()) == b"OK\n"
        assert cli.out("get", "color", "-n", "node2") == b"blue\n"
        assert cli.out("del", "-n", "node2", "color") == b"1\n"
    for value in ["-5"], ["-x", "--verbose"], ["--", "-n", "node9", "--ttl", "--"]:
        cli.out("-n", "node2", "set", "key", *value)
        wanted = " ".join(value[1:] if value[0] == "--" else value)
        assert cli.out("get", "key", "--node=node2") == wanted.encode() + b"\n"


def test_a_value_may_expire(cli):
    for words in "--ttl 60 key a value", "key a value --ttl=60", "key - --ttl 60":
        assert cli.out("set", *words.split(), stdin=b"a value") == b"OK\n"
        assert cli.out("get", "key") == b"a value\n"
        assert 50 < int(cli.out("ttl", "key")) <= 60
        assert cli.out("persist", "key") == cli.out("persist", "key") == b"OK\n"
        assert cli.out("ttl", "key") == b"-1\n"
    assert cli.out("expire", "key", "100") == b"OK\n"
    assert 90 < int(cli.out("ttl", "key")) <= 100
    for words in ["expire", "nokey", "100"], ["persist", "nokey"]:
        fails(cli(*words), MISSING, "not found: nokey")


def test_incr(cli):
    assert cli.out("incr", "counter") == b"1\n"
    assert cli.out("incr", "counter", "41") == b"42\n"
    assert cli.out("incr", "counter", "-2") == b"40\n"
    cli.out("set", "word", "x")
    fails(cli("incr", "word"), SERVER, "not an integer")


def test_hashes(cli):
    assert cli.out("hset", "user 1", "full name", "Ann  Lee", "note", "", "text", 'a "b"\n\\c') == b"OK\n"
    assert cli.out("hget", "user 1", "full name") == b"Ann  Lee\n"
    assert cli.out("hget", "user 1", "note") == b"\n"
    assert cli.out("hget", "user 1", "text") == b'a "b"\n\\c\n'
    fails(cli("hget", "user 1", "age"), MISSING, 'not found: "user 1" age')
    fails(cli("get", "user 1"), SERVER, "hgetall")
    done = cli("hdel", "user 1", "text", "age", "note")
    assert (done.returncode, done.stdout, done.stderr) == (MISSING, b"2\n", b"not found: age\n")
    assert cli.out("hgetall", "user 1") == b'"full name"\nAnn  Lee\n'
    fails(cli("hgetall", "nokey"), MISSING, "not found: nokey")
    cli.out("set", "text", "value")
    for command in ("hset", "text", "a", "b"), ("hget", "text", "a"), ("hgetall", "text"), ("hdel", "text", "a"):
        fails(cli(*command), SERVER, "the key holds a string")


def test_sets(cli):
    assert cli.out("sadd", "my pets", "black cat", "dog", "", "a\nb", 'a "b"') == b"5\n"
    assert cli.out("sadd", "my pets", "dog", "cow") == b"1\n"
    assert sorted(cli.out("smembers", "my pets").splitlines()) == [
        b"", b'"a\\x0ab"', b'a "b"', b"black cat", b"cow", b"dog"]
    done = cli("srem", "my pets", "dog", "horse", "")
    assert (done.returncode, done.stdout, done.stderr) == (MISSING, b"2\n", b"not found: horse\n")
    fails(cli("get", "my pets"), SERVER, "smembers")
    fails(cli("smembers", "nokey"), MISSING, "not found: nokey")
    cli.out("set", "text", "value")
    for command in ("sadd", "text", "a"), ("srem", "text", "a"), ("smembers", "text"):
        fails(cli(*command), SERVER, "the key holds a string")


def test_lists(cli):
    assert cli.out("rpush", "jobs", "second", "a  third", "NOT_FOUND", "") == b"4\n"
    assert cli.out("lpush", "jobs", "first", "ERROR none") == b"6\n"
    assert cli.out("lrange", "jobs") == b"ERROR none\nfirst\nsecond\na  third\nNOT_FOUND\n\n"
    assert cli.out("lrange", "jobs", "1", "-4") == b"first\nsecond\n"
    assert cli.out("lrange", "jobs", "10", "20") == b""
    assert cli.out("lpop", "jobs") == b"ERROR none\n"
    assert [cli.out("rpop", "jobs") for _ in range(3)] == [b"\n", b"NOT_FOUND\n", b"a  third\n"]
    fails(cli("get", "jobs"), SERVER, "lrange")
    for command in "lpop", "rpop", "lrange":
        fails(cli(command, "no key"), MISSING, 'not found: "no key"')
    cli.out("set", "text", "value")
    for command in ("rpush", "text", "a"), ("lpush", "text", "a"), ("lpop", "text"), ("lrange", "text"):
        fails(cli(*command), SERVER, "the key holds a string")


def test_sorted_sets(cli):
    assert cli.out("zadd", "scores", "20", "Bob", "1.5", "Ann Lee", "-inf", "last") == b"3\n"
    assert cli.out("zrange", "scores") == b"last\n-inf\nAnn Lee\n1.5\nBob\n20\n"
    assert cli.out("zrange", "scores", "-1", "-1") == b"Bob\n20\n"
    done = cli("zrem", "scores", "last", "Eve")
    assert (done.returncode, done.stdout, done.stderr) == (MISSING, b"1\n", b"not found: Eve\n")
    fails(cli("get", "scores"), SERVER, "zrange")
    fails(cli("zrange", "nokey"), MISSING, "not found: nokey")
    fails(cli("zadd", "scores", "much", "Eve"), SERVER, "not a valid float")


def test_call_passes_any_command_on(cli):
    assert cli.out("call", "SET", "a key", 'a "b"\n', "EX", "100") == b"OK\n"
    assert cli.out("call", "get", "a key") == b'a "b"\n\n'
    assert 0 < int(cli.out("call", "TTL", "a key")) <= 100
    assert cli.out("call", "ZADD", "z", "1.5", "-ERR no", "2", "$-1", "3", "") == b"3\n"
    assert cli.out("call", "ZSCAN", "z", "0", "MATCH", "-*") == b"0\n-ERR no\n1.5\n"
    assert cli.out("call", "ZRANGE", "z", "1", "-1") == b"$-1\n\n"
    assert cli.out("call", "ZMSCORE", "z", "none", "$-1") == b"\n2\n"
    assert cli.out("call", "SMEMBERS", "none") == b""
    assert cli.out("call", "--", "ECHO", "-n") == b"-n\n"
    assert b"ZRANK" in cli.out("call", "HELP")


def test_call_prints_every_byte(cli):
    value = b"\0" + bytes(range(256)) * 40 + b"\r\n+OK\r\n\0\0"
    cli.out("set", "binary", "-", stdin=value)
    assert cli.out("call", "MGET", "binary", "binary") == (value + b"\n") * 2


def test_call_has_the_exit_statuses_of_the_other_commands(cli):
    fails(cli("call", "GET", "none"), MISSING, "no value")
    fails(cli("call", "BLPOP", "none", "0.01"), MISSING, "no value")
    fails(cli("call", "FROB"), SERVER, "answered: ERROR unknown command 'FROB'")
    fails(cli("call"), USAGE, "takes a command")
    assert cli.out("call", "shutdown") == b"" and cli.node.wait() == 0


def test_keys_are_printed_as_they_are_given(cli):
    keys = ["user:1", "user:2", "a key", "caf\u00e9 'x'", '"quoted"', "back\\slash", 'b\\ "s']
    for key in keys:
        cli.out("set", key, "value")
    assert sorted(cli.out("keys").decode().splitlines()) == sorted(keys)
    assert sorted(cli.out("keys", "user:*").split()) == [b"user:1", b"user:2"]
    assert cli.out("keys", "a k*") == b"a key\n" and cli.out("keys", "none*") == b""
    cli.out("set", "new\nline", "value")
    assert cli.out("keys", "new*") == b'"new\\x0aline"\n'


def test_words_are_joined_and_spaces_inside_a_word_kept(cli):
    cli.out("set", "key", "several", "words  with", " spaces ")
    assert cli.out("get", "key") == b"several words  with  spaces \n"
    cli.out("set", "key", "")
    assert cli.out("get", "key") == b"\n"
    cli.out("SET", "key", "-", "is a word among others")
    assert cli.out("GET", "key") == b"- is a word among others\n"


@pytest.mark.parametrize("key", [
    "with spaces", ' "quoted" ', '"', "back\\slash", 'both \\" of them',
    "tab\tand\nnewline\x01\x7f", "caf\u00e9 \u65e5\u672c", b"\xff\x80 bytes",
    "'quoted'", "'tis", "$(exit 9)`;*", "-n", "--ttl=5", "--", "%s%n"])
def test_any_key_works(cli, key):
    cli.out("set", "--", key, "value")
    assert cli.out("get", "--", key) == b"value\n"
    assert cli.out("exists", "--", key, key) == b"2\n"
    assert cli.out("ttl", "--", key) == b"-1\n"
    assert cli.node.cmd("COUNT") == "1"
    assert cli.out("del", "--", key) == b"1\n"


def test_the_key_of_the_cli_is_the_key_of_the_protocol(cli):
    cli.out("set", "a key", "value")
    assert cli.node.cmd("GET", r'"a key"') == "value"
    assert cli.node.lines("KEYS", "*") == ['"a key"']


def test_a_value_that_reads_like_an_answer_is_a_value(cli):
    for value in "NOT_FOUND", "ERROR no", "0", "+OK", "OK":
        cli.out("set", "key", value)
        assert cli.out("get", "key") == value.encode() + b"\n"


@pytest.mark.parametrize("given,stored", [
    (b"plain", b"plain"), (b"one newline\n", b"one newline"), (b"", b""), (b"\n", b""),
    (b" spaces \n", b" spaces "), (b"nul \0 and \xff\xfe", b"nul \0 and \xff\xfe"),
    (b"return \r inside", b"return \r inside"), (b"\0\n", b"\0")])
def test_a_value_from_stdin(cli, given, stored):
    assert cli.out("set", "key", "-", stdin=given) == b"OK\n"
    assert cli.out("get", "key") == stored + b"\n"


@pytest.mark.parametrize("value", [
    b"two\nlines", b"two newlines\n", b"\nfirst", b"x\nDEL key", b"from windows\r", b"\0\r\n\xff\n*1\r\n"])
def test_a_value_of_several_lines_is_stored_whole_and_never_run_as_a_command(cli, value):
    for words in ["a key"], ["--ttl", "60", "a key"]:
        assert cli.out("set", *words, "-", stdin=value + b"\n") == b"OK\n"
        assert cli.out("get", "a key") == value + b"\n"
    assert 50 < int(cli.out("ttl", "a key")) <= 60
    if b"\0" not in value:
        cli.out("set", "a key", value)
        assert cli.out("get", "a key") == value + b"\n"
    assert cli.node.cmd("COUNT") == "1"


def test_options_of_redis_are_a_part_of_the_value_and_the_script_says_so(cli):
    for words in "1 EX 5", "1 px 5000", "1 NX":
        done = cli("set", "key", *words.split())
        assert (done.returncode, done.stdout) == (0, b"OK\n")
        assert f'"{words}"'.encode() in done.stderr and b"--ttl" in done.stderr
        assert cli.out("get", "key") == words.encode() + b"\n"
    cli.out("set", "key", "1 EX 5")  # one word, so no warning
    cli.out("set", "key", "give", "me", "5")


def test_large_values_are_whole(cli):
    value = os.urandom(8 * 1024 * 1024).replace(b"\n", b"-").replace(b"\r", b"+")
    assert cli.out("set", "big", "-", stdin=value) == b"OK\n"
    assert cli.out("get", "big") == value + b"\n"


def test_what_the_server_refuses_is_status_4_with_its_reason(kv):
    node = kv.node(max_value="1KiB")
    cli = Cli([node])
    for size in 1025, 5_000_000:
        for byte in b"v", b"\n":
            fails(cli("set", "key", "-", stdin=byte * size + b"v"), SERVER, "node1", "ERROR")
    fails(cli("set", "k" * 70_000, "value"), SERVER, "ERROR")


def test_a_write_that_no_peer_confirms_is_status_4_though_it_stands(kv):
    cli = Cli([kv.node(min_acks=1, ack_timeout="50ms")])
    fails(cli("set", "key", "value"), SERVER, "0 of 1 peers confirmed")
    assert cli.out("get", "key") == b"value\n"
    fails(cli("del", "key"), SERVER, "0 of 1 peers confirmed")


@pytest.mark.parametrize("command", ["get", "exists", "ttl", "del"])
def test_an_error_is_never_taken_for_data(command):
    with answering(b"ERROR out of memory\nERROR out of memory\n+OK\n") as nodes:
        fails(Cli(nodes)(command, "key"), SERVER, "ERROR out of memory")
    with answering(b"ERROR too many clients\n") as nodes:
        fails(Cli(nodes)(command, "key"), SERVER, "ERROR too many clients")


# -- a value is stored whole or not at all


def test_a_value_that_does_not_fit_into_the_temporary_directory_is_not_stored(cli, small_disk):
    value = b"v" * 3_000_000
    cli.out("set", "key", "before")
    fails(cli("set", "key", "-", stdin=value, env={"TMPDIR": str(small_disk)}), 1,
          "No space left on device", "nothing was written", "TMPDIR")
    limited = ["bash", "-c", 'ulimit -f 100 && exec "$0" "$@"', CLI, "set", "key", "-"]
    fails(subprocess.run(limited, input=value, capture_output=True, env=cli.environment()), 1,
          "File too large", "nothing was written")
    assert cli.out("get", "key") == b"before\n"


def test_a_value_that_is_sent_in_part_is_not_stored(cli):
    cli.out("set", "key", "before")
    cli.node.pause()
    fails(cli("set", "key", "-", stdin=b"v" * 12_000_000, env={"KV_TIMEOUT": "1"}), CONNECT)
    cli.node.resume()
    eventually(lambda: cli.node.number("clients") == 1, 10, "the connection has ended")
    assert cli.out("get", "key") == b"before\n"


def test_an_answer_that_does_not_fit_into_the_temporary_directory_is_not_printed(cli, small_disk):
    cli.node.cmd("SET", "key", "v" * 3_000_000)
    fails(cli("get", "key", env={"TMPDIR": str(small_disk)}), 1, "No space left", "TMPDIR")


def test_it_works_beside_a_full_disk(cli, small_disk):
    """Somebody has to be able to ask why nothing works."""
    fill(small_disk / "filler")
    full = {"TMPDIR": str(small_disk)}
    assert rows(cli.out("status", env=full))[1] == "1 of 1 up"
    assert cli.out("set", "key", "value", env=full) == b"OK\n"
    assert cli.out("get", "key", env=full) == b"value\n"


# -- usage


def test_help_is_on_stdout_when_asked_for_and_on_stderr_when_not():
    cli = Cli("")
    for word in "help", "--help", "-h":
        assert b"set KEY VALUE" in cli.out(word)
    assert b"set KEY VALUE" in fails(cli(), USAGE).stderr


@pytest.mark.parametrize("command", ["set", "status", "test", "up", "down", "logs"])
def test_a_command_explains_itself_where_no_key_can_be_meant(command):
    assert b"set KEY VALUE" in Cli("").out(command, "--help")


def test_the_program_explains_its_tools():
    cli = Cli("", KV_BINARY=BINARY)
    for words in ["rewind", "--help"], ["rewind", "-h"], ["help", "rewind"]:
        text = cli.out(*words)
        assert text.startswith(b"Usage: ./kv-cli.sh rewind ") and b"--keep-changed" in text and b"-u URL" not in text
    fails(cli("rewind", "--from", "nowhere", "--fast"), USAGE, "(./kv-cli.sh rewind --help)")


def test_help_names_a_word_that_is_no_command():
    cli = Cli("")
    fails(cli("help", "rewnd"), USAGE, 'unknown command "rewnd"; did you mean "rewind"?')
    fails(cli("help", "join"), USAGE, "the program has it: simple-kv join")
    for word in "SET", "help", "--help", "version":
        assert b"set KEY VALUE" in cli.out("help", word)


def test_a_key_may_be_called_help(cli):
    fails(cli("get", "--help"), MISSING, "not found: --help", "kv-cli.sh help")
    cli.out("set", "--help", "value")
    assert cli.out("get", "--help") == b"value\n"
    assert cli.out("keys") == b"--help\n"


@pytest.mark.parametrize("command", ["get", "del", "exists", "ttl", "persist", "incr"])
def test_h_is_the_help_and_after_two_dashes_a_key(cli, command):
    assert b"set KEY VALUE" in cli.out(command, "-h")
    assert b"set KEY VALUE" not in cli(command, "--", "-h").stdout


def test_another_shell_hands_over_to_bash():
    shown = subprocess.run(["sh", CLI, "--version"], capture_output=True, check=True).stdout
    assert shown == Cli("").out("version")


def test_the_version_is_that_of_the_source_tree(kv):
    version = re.search(r"project\([^)]*VERSION\s+([\d.]+)",
                        (REPOSITORY / "CMakeLists.txt").read_text())
    assert Cli("").out("--version") == f"kv-cli.sh {version.group(1)}\n".encode()
    assert version.group(1) in kv.run("--version").stdout


@pytest.mark.parametrize("word,meant", [
    ("gte", "get"), ("statsu", "status"), ("sett", "set"), ("delete", "del"), ("rm", "del"),
    ("ls", "keys"), ("xy", None), ("node2", "-n node2"), ("stop", "down"), ("watch", "top"), ("logss", "logs"), ("stat", "status"), ("--docker", None),
    ("frobnicate", None)])
def test_an_unknown_command_gets_the_nearest_one_suggested(word, meant):
    done = fails(Cli("")(word), USAGE, "unknown", word)
    hint = re.search(r'did you mean "(.+?)"', done.stderr.decode())
    assert (hint and hint.group(1)) == meant


@pytest.mark.parametrize("arguments,words", [
    (["get"], "one key"), (["get", "a", "b"], "quote it"),
    (["set"], "key and a value"), (["set", "key"], "value"),
    (["del"], "one key or more"), (["ttl", "a", "b"], "one key"),
    (["-n"], "name of a node"), (["-n", "node9", "get", "a"], "node1 node2 node3"),
    (["set", "cmd", "head", "-n", "5"], "quote"), (["get", "a", "--node="], "name of a node"),
    (["set", "a", "b", "--ttl"], "seconds"), (["set", "a", "b", "--ttl", "5m"], "seconds"),
    (["get", "a", "--ttl", "5"], "expire"), (["expire", "a"], "seconds"),
    (["expire", "a", "0"], "seconds"), (["incr", "a", "1.5"], "whole number"),
    (["persist"], "one key"), (["keys", "a", "b"], "one pattern"),
    (["hset", "a", "f"], "each field with its value"), (["hget", "a"], "a field"),
    (["hdel", "a"], "one field or more"), (["hgetall"], "one key"),
    (["sadd", "a"], "one member or more"), (["srem", "a"], "one member or more"),
    (["smembers"], "one key"), (["rpush", "a"], "one item or more"), (["lpop", "a", "2"], "one key"),
    (["lrange", "a", "0"], "the first and the last"), (["zadd", "a", "1"], "each member after its score"),
    (["zrange"], "a key"),
    (["status", "nodeX"], "node1 node2 node3"), (["test", "node1"], "no argument"),
    (["up", "--dokcer"], "--dokcer"), (["down", "-f"], "-f"), (["-x", "get", "a"], "-x")])
def test_wrong_usage_says_what_would_be_right(arguments, words):
    fails(Cli("")(*arguments), USAGE, words)


@pytest.mark.parametrize("variable,value,words", [
    ("KV_NODES", "nonsense", "nonsense"), ("KV_NODES", "a=b", "a=b"),
    ("KV_NODES", "x=h:80,x=h:81", "x twice"), ("KV_NODES", ",", "no node"),
    ("KV_TIMEOUT", "soon", "KV_TIMEOUT"), ("KV_TIMEOUT", "0", "KV_TIMEOUT")])
def test_bad_environment_is_usage(variable, value, words):
    fails(Cli("")("get", "a", env={variable: value}), USAGE, words)


def test_bare_addresses_are_named_in_their_order(kv):
    cluster = kv.cluster(2)
    cli = Cli(",".join(node.address for node in cluster))
    cli.out("-n", "node2", "set", "key", "value")
    assert cluster[1].cmd("GET", "key") == "value"


# -- what it runs on


def test_it_needs_neither_nc_nor_an_environment(cli, tmp_path):
    tools = tmp_path / "bin"
    tools.mkdir()
    for name in ("base64 bash cat cmp dirname env grep head mktemp od readlink rm sed sleep tail "
                 "timeout tr truncate wc").split():
        (tools / name).symlink_to(shutil.which(name))
    env = {"PATH": str(tools), "KV_NODES": cli.env["KV_NODES"]}

    def run(*arguments, stdin=b""):
        done = subprocess.run([CLI, *arguments], env=env, input=stdin, capture_output=True,
                              timeout=60 * SLOWNESS)
        assert (done.returncode, done.stderr) == (0, b""), done
        return done.stdout

    assert run("set", "key", "-", stdin=b"value") == b"OK\n"
    assert run("get", "key") == b"value\n"
    assert b"1 of 1 up" in run("status")
    assert b" 0 failed" in run("test")


def test_localhost_works_whether_or_not_it_is_ipv6_first(cli):
    assert cli.out("set", "key", "value", env={"KV_NODES": f"localhost:{cli.node.port}"}) == b"OK\n"


def test_it_leaves_no_temporary_files(cli, tmp_path):
    cli.out("set", "key", "value", env={"TMPDIR": str(tmp_path)})
    cli("get", "nokey", env={"TMPDIR": str(tmp_path)})
    assert [path.name for path in tmp_path.iterdir() if path.is_dir()] == []


# -- nodes that do not answer


def test_a_refused_connection_is_status_3():
    port = free_ports(1)[0]
    cli = Cli(f"node1=127.0.0.1:{port}")
    for command in ["get", "key"], ["set", "key", "value"], ["del", "key"], ["ttl", "key"]:
        fails(cli(*command), CONNECT, f"cannot reach node1 at 127.0.0.1:{port}: Connection refused",
              "kv-cli.sh up")
    unknown = "no-such-host" + "x" * 60  # too long for DNS, so that the answer depends on no server
    fails(cli("get", "key", env={"KV_NODES": f"{unknown}:80"}), CONNECT, f"reach the node at {unknown}", "KV_NODES")
    assert "kv-cli.sh up" in rows(cli("status").stdout)[1]


def test_an_address_that_does_not_answer_is_told_from_a_node_that_hangs():
    with socket.socket() as full:
        full.bind(("127.0.0.1", 0))
        full.listen(0)
        address = full.getsockname()
        waiting = [socket.socket() for _ in range(3)]
        for one in waiting:  # the kernel takes so many, and lets the next one wait
            one.setblocking(False)
            one.connect_ex(address)
        fails(Cli(f"127.0.0.1:{address[1]}")("get", "key", env={"KV_TIMEOUT": "1"}), CONNECT,
              "no connection within 1 s", "KV_NODES")
        for one in waiting:
            one.close()


def test_a_node_that_hangs_costs_the_timeout(cli):
    cli.node.pause()
    try:
        for stdin in b"value", b"v" * 20_000_000:
            began = time.monotonic()
            fails(cli("set", "key", "-", stdin=stdin, env={"KV_TIMEOUT": "1"}), CONNECT,
                  "no answer within 1 s")
            assert time.monotonic() - began >= 1
    finally:
        cli.node.resume()


def test_a_server_that_dies_within_its_answer_is_not_taken_for_a_short_value():
    with answering(b"1\nhalf of the val") as nodes:
        fails(Cli(nodes)("get", "key"), CONNECT, "before the answer was complete")


# -- status, top


def test_status_shows_every_node(kv):
    cluster = kv.cluster(3)
    cluster[0].cmd("SET", "key", "value")
    cluster.wait_equal()
    table, summary = rows(Cli(cluster).out("status"))
    assert summary == "3 of 3 up"
    for node in cluster:
        address, state, keys, peers, lag, unit, version = table[node.name]
        assert (address, state, keys, peers, unit) == (node.address, "up", "1", "2/2", "ms")
        assert lag.isdigit() and version == node.info()["version"]
    assert list(rows(Cli(cluster).out("status", "node2"))[0]) == ["node2"]
    assert list(rows(Cli(cluster).out("status", "node2", "node2"))[0]) == ["node2"]
    assert list(rows(Cli(cluster).out("-n", "node3", "status"))[0]) == ["node3"]


def test_status_aligns_long_names(kv):
    node = kv.node("a-rather-long-name-of-a-node")
    head, row = Cli([node]).out("status").decode().splitlines()[:2]
    assert head.index("ADDRESS") == row.index(node.address)


def test_status_is_1_when_a_node_is_down(kv):
    cluster = kv.cluster(3)
    cli = Cli(cluster)
    cluster[1].kill()
    eventually(lambda: cluster[0].number("peers_linked") == 1, 10, "node1 notices")
    done = cli("status")
    table, summary = rows(done.stdout)
    assert done.returncode == 1
    assert summary.startswith("2 of 3 up, 1 down")
    assert table["node2"][1:3] == ["down", "-"]
    assert reasons(done.stdout) == {"node2": "Connection refused"}
    assert table["node1"][3] == "1/2"


def test_status_waits_once_for_all_nodes_that_hang(kv):
    cluster = kv.cluster(3)
    for node in cluster:
        node.pause()
    try:
        began = time.monotonic()
        done = Cli(cluster)("status", env={"KV_TIMEOUT": "5"})
        assert done.returncode == 1 and done.stdout.count(b"no answer within 5 s") == 3
        assert time.monotonic() - began < 10  # not 15
    finally:
        for node in cluster:
            node.resume()


def test_status_tells_another_program_from_a_node():
    with answering(b"hello\n+OK\n") as nodes:
        done = Cli(nodes)("status")
    assert done.returncode == 1
    assert b"not simple-kv" in done.stdout


def test_status_and_the_health_check_name_a_full_disk(small_disk, kv, tmp_path):
    node = kv.node(data_dir=small_disk / "data", segment_size="64KiB")
    eventually(lambda: node.cmd("SET", "key", "value") == "OK", 10, "it serves")
    fill(small_disk / "filler")
    eventually(lambda: node.cmd("SET", "key", "v" * 2000).startswith("ERROR the disk"), 10,
               "the disk is full")
    reason = "the disk takes no writes (No space left on device)"
    done = Cli([node])("status")
    table, summary = rows(done.stdout)
    assert (done.returncode, summary) == (1, "0 of 1 up, 1 readonly")
    assert table[node.name][1] == "readonly" and reasons(done.stdout) == {node.name: reason}
    health = kv.run("--healthcheck", "--port", node.port)
    assert health.returncode == 1 and f" it is not ready: {reason}" in health.stderr
    assert Cli([node], KV_BINARY=BINARY)("backup", tmp_path / "backup").returncode == 0  # all the more now
    (small_disk / "filler").unlink()
    eventually(lambda: kv.run("--healthcheck", "--port", node.port).returncode == 0, 10, "it heals")
    assert rows(Cli([node]).out("status"))[1] == "1 of 1 up"


def test_a_node_that_takes_no_more_clients_is_not_down(kv):
    node = kv.node(max_clients=1)
    with node.connect() as conn:
        assert conn.cmd("PING") == "+PONG"
        done = Cli([node])("status")
        assert rows(done.stdout)[1] == "0 of 1 up, 1 refused"
        assert reasons(done.stdout)[node.name].startswith("ERROR too many clients (--max-clients)")
        # An orchestrator restarts unhealthy nodes. Here, that would only disconnect all clients.
        assert kv.run("--healthcheck", "--port", node.port).returncode == 0


def test_top_shows_once_what_all_nodes_do(kv):
    cluster = kv.cluster(3)
    cluster[0].cmd("SET", "key", "v" * 5000)
    cluster.wait_equal()
    cluster[2].stop()
    eventually(lambda: cluster[0].number("peers_linked") == 1, 10, "node1 notices")
    head, *lines = Cli(cluster, KV_BINARY=BINARY)("top").stdout.decode().split("\n\n")[0].splitlines()
    assert head.split() == "NODE STATE CMDS/S 50% 99% MEMORY CLIENTS PEERS PEER LAG".split()
    one, other, gone = (line.split() for line in lines)
    assert one[:2] == ["node1", "up"] and one[5].endswith("B") and one[7] == "1/2" and len(one) == 9
    assert other[:2] == ["node2", "up"]
    assert gone[:2] == ["node3", "down"] and "not linked to" in " ".join(gone)
    assert max(map(len, lines[:2])) < 80


def test_top_redraws_on_a_terminal_until_q(cli):
    pid, terminal = pty.fork()
    if pid == 0:
        os.execve(cli.script, [str(cli.script), "top"], cli.environment({"TERM": "xterm", "KV_BINARY": str(BINARY)}))
    seen = b""
    while seen.count(b"q quits") < 2:
        assert select.select([terminal], [], [], 10 * SLOWNESS)[0], seen
        seen += os.read(terminal, 4096)
    os.write(terminal, b"q")
    seen += read_terminal(terminal)
    assert os.waitpid(pid, 0)[1] == 0
    assert seen.endswith(b"\x1b[?25h\x1b[?1049l")  # the cursor and the old screen are back
    assert b"\x1b[2J" not in seen  # a cleared screen flickers


def read_terminal(terminal):
    seen = b""
    while True:
        try:
            seen += os.read(terminal, 4096)
        except OSError:  # the kernel's end of file of a terminal
            os.close(terminal)
            return seen


def on_terminal(cli, *arguments, **env):
    """What it shows on a terminal."""
    pid, terminal = pty.fork()
    if pid == 0:
        os.execve(cli.script, [str(cli.script), *arguments],
                  cli.environment({"TERM": "xterm", **env}))
    seen = read_terminal(terminal)
    os.waitpid(pid, 0)
    return seen


def test_colours_are_for_terminals_and_for_those_who_want_them(cli):
    assert b"\x1b[32mup" in on_terminal(cli, "status")
    assert b"\x1b" not in on_terminal(cli, "status", NO_COLOR="1")
    assert b"\x1b" not in on_terminal(cli, "status", TERM="dumb")
    assert b"\x1b" not in cli.out("status")


# -- test


def test_test_passes_on_a_good_cluster_and_leaves_no_key(kv):
    cluster = start_cluster(kv)
    cluster[0].cmd("SET", "mine", "stays")
    done = Cli(cluster)("test", deadline_s=120)
    assert (done.returncode, done.stderr) == (0, b""), done.stdout.decode()
    passed, failed = re.search(rb"^(\d+) passed, (\d+) failed$", done.stdout, re.MULTILINE).groups()
    assert (int(passed), int(failed)) == (done.stdout.count(b"  ok  "), 0)
    assert done.stdout.count(b"ok    only the first SETNX gets the lock") == 3
    assert cluster.wait_equal() == 1


def test_status_shows_a_lost_leader_and_forget_brings_one_back(kv):
    cluster = start_cluster(kv, leader_timeout="1s", max_clock_drift="500ms")
    cli, leader = Cli(cluster, KV_BINARY=BINARY), wait_leader(cluster)
    table, summary = rows(cli.out("status"))
    assert summary == "3 of 3 up"
    for node in cluster:
        assert table[node.name][7:] == [str(leader_port(node))] + ["(leads)"] * (node is leader)
    cluster[2].stop()
    eventually(lambda: [node.number("peers_linked") for node in cluster.nodes[:2]] == [1, 1], 10, "node3 is gone")
    assert cli.out("forget", "node3") == b"the cluster has forgotten node3\n"
    fails(cli("forget", "node9"), SERVER, "no member")
    cluster[1].kill()
    why = {"node1": "no leader: a leader needs 2 of the 2 nodes, and this one reaches only itself; missing: node2"}
    eventually(lambda: reasons(cli("status", "node1").stdout) == why, 10, "status says why")
    table, summary = rows(cli.out("status", "node1"))
    assert table["node1"][8:] == ["(no", "leader)"] and summary.endswith(", no leader")
    assert cli("forget", "--force", "node2").stdout == b"node1 has forgotten node2\n"
    wait_leader([cluster[0]])


def test_test_fails_where_nodes_do_not_replicate_and_still_cleans_up(kv):
    nodes = [kv.node(), kv.node()]
    done = Cli(nodes)("test", deadline_s=180)
    passed, failed = re.search(rb"^(\d+) passed, (\d+) failed$", done.stdout, re.MULTILINE).groups()
    assert done.returncode == 1
    assert int(failed) == done.stdout.count(b"  FAIL  ") > 3
    assert b"FAIL  it reaches node2" in done.stdout
    assert [node.cmd("COUNT") for node in nodes] == ["0", "0"]


def test_test_says_which_node_is_down(kv):
    cluster = kv.cluster(2)
    cli = Cli(cluster)
    cluster[1].stop()
    done = cli("test")
    assert done.returncode == 1
    assert b"FAIL  node2" in done.stdout and b"1 passed, 1 failed" in done.stdout


@pytest.mark.parametrize("number,status", [(signal.SIGINT, 130), (signal.SIGTERM, 143)])
def test_test_cleans_up_when_interrupted(kv, number, status):
    cluster = kv.cluster(2)
    test = Cli(cluster).start("test")
    eventually(lambda: cluster[1].number("keys") >= 3, 60, "the test has written")
    os.killpg(test.pid, number)
    test.communicate(timeout=30 * SLOWNESS)
    assert test.returncode == status
    eventually(lambda: [node.cmd("COUNT") for node in cluster] == ["0", "0"], 10, "no key is left")
