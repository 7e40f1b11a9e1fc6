"""Scripts that nest too deeply or need much memory get an error, and the node and its data stay whole."""

import pytest

from resp import Resp

WILDCARDS_MAX = 50_000
TOO_COMPLEX, C_STACK, LEVELS = b"pattern too complex", b"C stack overflow", b"too many syntax levels"
NESTED = "local t = {} for i = 1, 100000 do t = {t} end "
COMPILE = "return select(2, loadstring(%s))"

# [(script, a part of its reply)]
RECURSIONS = [
    ("return string.find('', ('a*'):rep(300000))", TOO_COMPLEX),
    ("return string.match('', ('a-'):rep(300000))", TOO_COMPLEX),
    ("return string.gmatch(('a'):rep(300000), ('a?'):rep(300000))()", TOO_COMPLEX),
    ("return string.gfind('', ('a*'):rep(300000))()", TOO_COMPLEX),
    ("return (('ab'):rep(300000)):gsub(('a+b'):rep(300000), '', 1, true)", TOO_COMPLEX),
    ("return string.find('x%', '%bx%' .. ('%%*'):rep(300000))", TOO_COMPLEX),
    ("return string.find('', ('()'):rep(300000))", b"too many captures"),
    ("local function f() return (('a'):gsub('a', f)) end return f()", C_STACK),
    ("local function f() table.sort({1, 2}, f) end f()", C_STACK),
    ("local function f() table.foreach({1}, f) end f()", C_STACK),
    ("local function f() load(f) end f()", C_STACK),
    ("local function f() error(select(2, pcall(f)), 0) end f()", C_STACK),
    ("local function f() return select(2, xpcall(f, f)) end return f()", b"error in error handling"),
    ("local function f() coroutine.wrap(f)() end f()", C_STACK),
    ("local function f() return 1 + f() end return f()", b"stack overflow"),
    ("return setmetatable({}, {__index = function(t, k) return t[k] end}).x", C_STACK),
    ("return tostring(setmetatable({}, {__tostring = tostring}))", C_STACK),
    ("local t = {} return setmetatable(t, {__index = t}).x", b"loop in gettable"),
    ("return " + "(" * 100_000, LEVELS),
    (COMPILE % "'return ' .. ('{'):rep(100000)", LEVELS),
    (COMPILE % "'return ' .. ('x .. '):rep(100000)", LEVELS),
    (COMPILE % "('local function f() '):rep(100000)", LEVELS),
    (COMPILE % "('x, '):rep(100000)", b"variables in assignment"),
    (NESTED + "return cjson.encode(t)", b"excessive nesting"),
    (NESTED + "cjson.encode_max_depth(1e9) return cjson.encode(t)", b"excessive nesting"),
    ("cjson.decode_max_depth(1e9) return cjson.decode(('['):rep(1000000))", b"too many nested"),
    ("cjson.decode_max_depth(1e9) return cjson.decode(('{\"a\":'):rep(1000000))", b"too many nested"),
    ("return cmsgpack.unpack(('\\145'):rep(1000000))", b"Bad data format"),
    (NESTED + "return #cmsgpack.pack(t)", b":17\r\n"),
    ("return #struct.pack(('x'):rep(1000000))", b":1000000\r\n"),
    ("return #redis.call('KEYS', ('*?'):rep(300000))", b":0\r\n"),
]

# Calls `last` within 190 calls of gsub, which has the largest frame of Lua's functions.
AT_DEPTH = """
local function dive(left)
    if left == 0 then return last() end
    local result
    string.gsub('a', 'a', function() result = dive(left - 1) end)
    return result
end
return dive(190)"""


@pytest.fixture
def conn(kv):
    node = kv.node(max_value="4MiB", script_timeout="10m")  # scripts may use 80 MiB
    with Resp(node.host, node.port) as connection:
        yield connection


def test_every_recursion_of_a_script_has_a_limit(conn):
    values = {number: b"%06d" % number * 20_000 for number in range(20)}
    for key, value in values.items():
        conn.value("SET", key, value)
    for script, reply in RECURSIONS:
        assert reply in conn.ask("EVAL_RO", script, 0).raw, script[:100]
    assert LEVELS in conn.ask("SCRIPT", "LOAD", "return " + "(" * 100_000).raw
    assert b"reached lua stack limit" in conn.ask("EVAL_RO", NESTED + "return t", 0).raw
    assert all(conn.value("GET", key) == value for key, value in values.items())


@pytest.mark.parametrize("last", (
    f"return string.find('', ('a*'):rep({WILDCARDS_MAX}))",
    "cjson.decode_max_depth(1e9) return #cjson.decode(('['):rep(7900) .. (']'):rep(7900))",
    "cjson.encode_max_depth(1e9) local t = 1 for i = 1, 3900 do t = {t} end return #cjson.encode(t) - 7800",
    "return #cmsgpack.unpack(('\\145'):rep(999) .. '\\1')",
    "return #redis.call('INFO', 'everything'):sub(1, 1)"), ids=("find", "decode", "encode", "unpack", "call"))
def test_the_stack_has_room_for_the_deepest_recursions_within_each_other(conn, last):
    assert conn.ask("EVAL_RO", f"local function last() {last} end {AT_DEPTH}", 0).raw == b":1\r\n"


@pytest.mark.parametrize("fails", (
    f"string.find('', ('a*'):rep({WILDCARDS_MAX}) .. '%')",
    "string.find('', ('a*'):rep(2000) .. '%')",
    "cjson.decode_max_depth(1e9) cjson.decode(('['):rep(100000))",
    NESTED + "cjson.encode_max_depth(1e9) cjson.encode(t)",
    "cmsgpack.unpack(('\\145'):rep(2000))"), ids=("find", "short find", "decode", "encode", "unpack"))
def test_error_handlers_do_not_pile_up_recursions(conn, fails):
    """A handler runs on top of the recursion that has failed, and its own error calls it again."""
    assert conn.ask("EVAL_RO", f"local function f() {fails} end return xpcall(f, f) or 1", 0).raw == b":1\r\n"


def test_an_error_handler_runs_within_the_deepest_calls(conn):
    last = "return select(2, xpcall(error, function() return 1 end))"
    assert conn.ask("EVAL_RO", f"local function last() {last} end {AT_DEPTH}", 0).raw == b":1\r\n"


def test_a_plain_search_has_no_wildcards(conn):
    script = f"local s = ('-'):rep({WILDCARDS_MAX + 1}) return s:find(s, 1, ARGV[1])"
    assert TOO_COMPLEX in conn.ask("EVAL_RO", script, 0).raw
    assert conn.ask("EVAL_RO", script, 0, "plain").raw == b":1\r\n"


def test_cjson_does_not_take_all_memory_for_deeply_nested_tables(conn):
    script = ("local t = ('x'):rep(1000000) for i = 1, 8 do t = {t, t} end for i = 1, 1100 do t = {t} end "
              "cjson.encode_max_depth(2000) return cjson.encode(t)")
    # With the line: the error comes before cjson has written the text.
    assert b"user_script:1: not enough memory" in conn.ask("EVAL_RO", script, 0).raw


# Keeps 60 of the 80 MiB.
KEEPS = "local mib, kept = ('x'):rep(2^20), {} for i = 1, 59 do kept[i] = mib .. i end "


@pytest.mark.parametrize("script", (
    "for i = 1, 200 do local garbage = redis.call('ECHO', mib .. i .. i .. i) end",
    "for i = 1, 1000000 do local garbage = {i} end",
    "coroutine.wrap(function() for i = 1, 200 do local garbage = i .. mib .. i end end)()",
), ids=("strings", "tables", "coroutine"))
def test_garbage_does_not_use_up_the_memory_of_a_script(conn, script):
    assert conn.ask("EVAL", f"{KEEPS} {script} return 1", 0).raw == b":1\r\n"
    assert conn.value("EVAL", "return collectgarbage('setstepmul', 200)", 0) == 200
