"""What scripts and functions can see, compared with Redis 8 and Valkey."""

from contextlib import closing

import pytest

from resp import RedisServer, Resp, conda_server

NAMES = """local names = {}
for name, value in pairs(_G) do
    names[#names + 1] = name
    for inner in pairs(type(value) == 'table' and name ~= '_G' and value or {}) do
        names[#names + 1] = name .. '.' .. inner
    end
end
return names"""
# A node reports that it is Redis 7.4.
LACKING = {b"cjson.decode_array_with_array_mt", b"__server__err__handler",
           *(table + name for table in (b"redis.", b"server.")
             for name in (b"SERVER_NAME", b"VALKEY_VERSION", b"VALKEY_VERSION_NUM"))}
FIRST_LINES = ("#!lua flags=no-writes\r", "#!lua\r", "#!lua\tflags=no-writes", '#!lua "flags=no-writes"',
               "#!lua flags='no-writes,allow-oom'", '#!lua flags="no-writes', "#!lua flags=no-cluster", "#! lua")


def names(conn):
    conn.value("FUNCTION", "LOAD", f"#!lua name=names\nredis.register_function('names', function() {NAMES} end)")
    return set(conn.value("EVAL", NAMES, 0)), set(conn.value("FCALL", "names", 0))


@pytest.mark.parametrize("name", ("redis", "valkey"))
def test_scripts_and_functions_have_the_names_of(kv, tmp_path, name):
    node = kv.node()
    with closing(RedisServer(tmp_path, program=conda_server(name, name))) as server:
        with server.connect() as other, Resp(node.host, node.port) as conn:
            for theirs, ours in zip(names(other), names(conn)):
                assert theirs - ours <= LACKING and ours - theirs <= {
                    one for one in ours if one.startswith((b"server", b"redis.", b"__redis"))}


def test_the_first_line_is_split_as_in_redis(kv, tmp_path):
    node = kv.node()
    with closing(RedisServer(tmp_path, program=conda_server("redis"))) as server:
        with server.connect() as other, Resp(node.host, node.port) as conn:
            for line in FIRST_LINES:
                words = "EVAL", line + "\nreturn redis.call('SET', 'a', 1)", 0
                assert conn.ask(*words).raw == other.ask(*words).raw, line


def test_a_script_has_a_clock_and_the_name_server(kv):
    node = kv.node()
    with Resp(node.host, node.port) as conn:
        assert conn.value("EVAL", "local t = os.clock() repeat until os.clock() - t > 0.01 "
                                  "return server.call('SETNX', KEYS[1], 1)", 1, "a") == 1
        assert b"readonly table" in conn.ask("EVAL", "os.clock = nil", 0).raw


def test_a_shard_refuses_a_script_with_the_flag_no_cluster(kv):
    node = kv.node(cluster_enabled="yes")
    with Resp(node.host, node.port) as conn:
        assert b"'no-cluster' flag is set" in conn.ask("EVAL", "#!lua flags=no-cluster\nreturn 1", 0).raw
