"""Lua scripts, compared with a real Redis 7.4, and what only a cluster can show.

KV_SEED  replays the random scripts of one seed, which a failure shows
"""

import hashlib
import random
from pathlib import Path

import pytest

from kvtest import eventually
from rediscommands import forms_of
from resp import Resp, encode, redis_7_4
from seeds import one_seed

SCRIPTS = [line for line in (Path(__file__).parent / "scripts.lua").read_text().split("\n")[1:] if line]
WORDS = ("2", "k1", "k2", "a1", "5", "a3")
COMMANDS = ("get", "set", "incr", "decrby", "incrbyfloat", "append", "getrange", "strlen", "mget", "mset",
            "exists", "del", "type", "getset", "setbit", "getbit", "bitcount", "bitpos", "bitop", "rename", "copy",
            "lcs", "ttl", "persist", "ping", "echo", "touch", "hset", "hget", "hmget", "sadd", "sismember", "rpush",
            "lrange", "lpop")
VALUES = ("1", "-2.5", "'text'", "true", "false", "nil", "{}", "{1, 'x', {2}}", "{ok = 'fine'}", "{err = 'NO way'}",
          "{1, nil, 3}", "1e20", "{double = 0.1}", "{map = {a = 1}}", "{big_number = '12'}", "cjson.encode({1, 'x'})",
          "cmsgpack.pack(5, 'x')", "redis.sha1hex('x')", "bit.band(7, 11)", "struct.pack('>I2s', 5, 'x')")


@pytest.fixture
def redis(tmp_path):
    server = redis_7_4(tmp_path)
    yield server
    server.close()


class Both:
    def __init__(self, redis, node, protocol):
        self.ends = redis.connect(protocol=protocol), Resp(node.host, node.port, protocol=protocol)

    def compare(self, *words):
        theirs, ours = (end.ask(*words).raw for end in self.ends)
        assert ours == theirs, (words, theirs, ours)
        return ours


def literal(word):
    return "'" + "".join(f"\\{byte:03}" for byte in word) + "'"


def random_script(rng):
    """Some commands, and then a list of their replies and of other values."""
    lines, values = [f"redis.setresp({rng.choice((2, 2, 3))})"], []
    for number in range(rng.randint(1, 4)):
        name = rng.choice(COMMANDS)
        words = [name.encode(), *rng.choice(forms_of(name, rng))[1:]]
        call = rng.choice(("redis.pcall", "redis.pcall", "redis.pcall", "redis.call"))
        lines.append(f"local r{number} = {call}({', '.join(map(literal, words))})")
        values.append(f"r{number}")
    values += rng.choices(VALUES, k=rng.randint(0, 3))
    rng.shuffle(values)
    return "\n".join([*lines, f"return {{{', '.join(values)}}}" if rng.random() < 0.8 else f"return {values[0]}"])


@pytest.mark.parametrize("protocol", (2, 3))
def test_scripts_get_the_bytes_that_redis_sends(kv, redis, protocol):
    both = Both(redis, kv.node(max_value=512 << 20), protocol)
    for script in SCRIPTS:
        both.compare("EVAL", script, *WORDS)


@pytest.mark.parametrize("protocol", (2, 3))
def test_random_scripts_get_the_bytes_that_redis_sends(kv, redis, protocol):
    both = Both(redis, kv.node(max_value=512 << 20), protocol)
    seed = one_seed()
    print("seed:", seed)
    rng = random.Random(seed)
    for _ in range(1000):
        both.compare("EVAL", random_script(rng), "0")


def test_other_forms_reply_as_in_redis(kv, redis):
    both = Both(redis, kv.node(), 2)
    sha = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db"  # of "return 1"
    for words in (
            ("EVALSHA", sha, 0), ("EVALSHA", "x", 0), ("EVAL", "return 1", -1), ("EVAL", "return 1", 1), ("EVAL", "x"),
            ("EVAL", "return 1", "x"), ("SCRIPT", "EXISTS", sha, "x"), ("SCRIPT", "LOAD", "return 1"),
            ("SCRIPT", "EXISTS", sha, "x", sha.upper()), ("EVALSHA", sha.upper(), 0), ("EVALSHA_RO", sha, 0),
            ("EVAL_RO", "return redis.call('SET', 'a', 1)", 0), ("EVAL_RO", "return redis.call('GET', 'a')", 0),
            ("EVAL", "#!lua\nreturn 1", 0), ("EVAL_RO", "#!lua\nreturn 1", 0), ("EVAL", "#!lua flags=frob\n", 0),
            ("EVAL", "#!lua flags=no-writes\nreturn redis.call('SET', 'a', 1)", 0), ("EVAL", "#!lua", 0),
            ("EVAL", "#!x\n", 0), ("EVAL", "#!lua x=y\n", 0), ("SCRIPT", "KILL"), ("SCRIPT", "LOAD", "("),
            ("SCRIPT", "FLUSH", "x"), ("SCRIPT", "FLUSH", "ASYNC"), ("SCRIPT", "EXISTS", sha), ("SCRIPT",),
            ("SCRIPT", "FROB"), ("SCRIPT", "LOAD"), ("MULTI",), ("EVAL", "return {1, 'x'}", 0), ("EXEC",),
            ("EVAL", "return redis.call('WAITAOF', 0, 1, 0)", 0)):
        both.compare(*words)


def test_a_full_server_starts_a_script_with_flags_only_if_they_allow_it(kv, redis):
    both = Both(redis, kv.node(), 2)
    flags = ("", "no-writes", "allow-oom")
    both.compare("FUNCTION", "LOAD", "#!lua name=l\n" + "".join(
        f"redis.register_function{{function_name='f{i}', callback=function() return 1 end, "
        f"flags={{{flag and repr(flag)}}}}}\n"
        for i, flag in enumerate(flags)))
    both.compare("SET", "k", "v")
    both.compare("CONFIG", "SET", "maxmemory", "1")
    for i, flag in enumerate(flags):
        for words in ("EVAL", f"#!lua flags={flag}\nreturn 1", 0), ("FCALL", f"f{i}", 0):
            assert {end.ask(*words).raw[:4] for end in both.ends} == {b":1\r\n" if flag else b"-OOM"}, words
    assert both.compare("EVAL", "return redis.call('GET', 'k')", 0) == b"$1\r\nv\r\n"
    assert both.compare("EVAL", "return redis.call('SET', 'new', 1)", 0).startswith(b"-OOM")
    assert both.compare("EVAL", "#!lua flags=allow-oom\nreturn redis.call('SET', 'new', 1)", 0) == b"+OK\r\n"


def test_the_error_of_a_script_stays_on_one_line(kv):
    """Redis 7.4 passes the line end on, and later versions do not."""
    node = kv.node()
    with Resp(node.host, node.port) as conn:
        assert conn.ask("EVAL", r'error("a\nb")', 0).raw.startswith(b"-ERR user_script:1: a b script: ")


def test_a_script_replicates_what_it_has_written(kv):
    nodes = kv.cluster(2, min_acks=1)
    with Resp(nodes[0].host, nodes[0].port) as conn:
        script = "for i = 1, 100 do redis.call('SET', 'key:' .. i, math.random()) end return redis.call('GET', 'key:7')"
        value = conn.value("EVAL", script, "0").decode()
    assert nodes[1].cmd("GET", "key:7") == value
    nodes[1].stop()
    with Resp(nodes[0].host, nodes[0].port) as conn:
        assert conn.ask("EVAL", "return redis.call('SET', 'a', 1)", 0).raw.startswith(b"-NOREPLICAS")
        assert conn.value("EVAL", "return redis.call('GET', 'a')", 0) == b"1"


def test_a_long_script_does_not_stop_peers(kv):
    nodes = kv.cluster(2, script_timeout="100ms")
    with Resp(nodes[0].host, nodes[0].port) as busy, Resp(nodes[0].host, nodes[0].port) as other:
        busy.send(encode(["EVAL", "while true do pcall(function() while true do end end) end", "0"]))
        eventually(lambda: other.ask("GET", "a").raw.startswith(b"-BUSY"), 10, "other clients get BUSY")
        assert nodes[1].cmd("SET", "a", "1") == "OK"
        before = nodes[1].peers()
        assert [peer["state"] for peer in nodes[1].peers()] == [peer["state"] for peer in before]
        assert other.ask("SCRIPT", "KILL").raw == b"+OK\r\n"
        assert busy.reply().raw.startswith(b"-ERR Script killed by user")
        eventually(lambda: other.value("GET", "a") == b"1", 10, "the peer's write has arrived")


def test_a_script_may_do_what_its_user_may(kv, tmp_path):
    users = tmp_path / "users"
    digests = {name: hashlib.sha256(f"long-password-for-{name}".encode()).hexdigest() for name in ("reader", "app")}
    users.write_text(f"reader read {digests['reader']}\napp write {digests['app']} app:\n")
    users.chmod(0o600)
    password = tmp_path / "password"
    password.write_text("long-password-of-all\n")
    password.chmod(0o600)
    node = kv.node(password_file=password, users_file=users)
    refused = b"ACL failure in script: "
    for user, script, reply in (
            ("reader", "return redis.call('GET', 'a')", b"$-1\r\n"),
            ("reader", "return redis.call('SET', 'a', 1)", b"User reader has no permissions to run the 'set' command"),
            ("app", "return redis.call('SET', 'app:a', 1)", b"+OK\r\n"),
            ("app", "return redis.call('SET', 'a', 1)", b"No permissions to access a key"),
            ("app", "return redis.call('DBSIZE')", None)):
        with Resp(node.host, node.port) as conn:
            assert conn.ask("AUTH", user, f"long-password-for-{user}").raw == b"+OK\r\n"
            raw = conn.ask("EVAL", script, 0).raw
            assert reply is None or (raw == reply or refused + reply in raw), (user, script, raw)
