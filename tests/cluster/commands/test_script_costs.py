"""Many scripts and libraries do not slow a command down, and a payload is measured before it is unpacked."""

import pytest

from dumped import sealed
from resp import Resp, encode


def library(number):
    return f"#!lua name=l{number}\nredis.register_function('f{number}', function() return {number} end)"


def cpu_seconds(conn):
    lines = conn.value("INFO", "cpu").split()
    return sum(float(line.split(b":")[1]) for line in lines if line.startswith((b"used_cpu_sys:", b"used_cpu_user:")))


def cost(conn, commands):
    before = cpu_seconds(conn)
    for at in range(0, len(commands), 100):
        conn.send(b"".join(map(encode, commands[at:at + 100])))
        for words in commands[at:at + 100]:
            assert not (reply := conn.reply()).is_error, (words, reply)
    return cpu_seconds(conn) - before


def test_a_change_of_one_library_does_not_depend_on_the_others(kv):
    changes = [words for i in range(10000, 10200) for words in (
        ("FUNCTION", "LOAD", library(i)), ("FUNCTION", "LOAD", "REPLACE", library(i)), ("FCALL", f"f{i}", 0),
        ("FUNCTION", "DELETE", f"l{i}"), ("FUNCTION", "STATS"))]
    node = kv.node_with_data()
    with Resp(node.host, node.port) as conn:
        few = cost(conn, changes)
        loading = cost(conn, [("FUNCTION", "LOAD", library(i)) for i in range(5000)])
        assert cost(conn, changes) < 5 * few + 0.2
        assert loading < 50 * few + 0.5
        dump = conn.value("FUNCTION", "DUMP")
        assert cost(conn, [("FUNCTION", "LIST"), ("FUNCTION", "RESTORE", dump, "FLUSH"), ("FCALL", "f7", 0),
                           ("FUNCTION", "DUMP")]) < 5 * loading + 0.5
    peer = kv.node(peers=node.address)
    node.stop()
    for one in peer, node.start().wait_ready():
        with Resp(one.host, one.port) as conn:
            assert conn.value("FCALL", "f4999", 0) == 4999 and conn.value("FUNCTION", "DUMP") == dump
            assert cpu_seconds(conn) < 10 * loading + 1


@pytest.mark.parametrize("script", ("return 1", "cjson.encode_sparse_array(true)"))
def test_a_script_does_not_depend_on_the_memory_of_the_others(kv, script):
    node, calls = kv.node(), [("EVAL", script, 0)] * 300
    with Resp(node.host, node.port) as conn:
        few = cost(conn, calls)
        cost(conn, [("FUNCTION", "LOAD", "#!lua name=large\nlocal t = {} "
                     "redis.register_function('fill', function() for i = 1, 300000 do t[i] = {} end end)"),
                    ("FCALL", "fill", 0)])
        assert cost(conn, calls) < 5 * few + 0.5


def compressed(copies):
    """A string of spaces in LZF, which is 88 times as long when it is unpacked."""
    packed = b"\x00 " + b"\xe0\xff\x00" * copies
    return b"\xc3\x80" + len(packed).to_bytes(4, "big") + b"\x80" + (1 + 264 * copies).to_bytes(4, "big") + packed


@pytest.mark.parametrize("command, body, error", (
    (("FUNCTION", "RESTORE"), b"\xf5" + compressed(300000), b"--max-value"),
    (("FUNCTION", "RESTORE"), (b"\xf5" + compressed(30000)) * 10, b"OOM"),
    (("RESTORE", "k", 0), b"\x00" + compressed(300000), b"maximum allowed size"),
    (("RESTORE", "k", 0), b"\x02\x01" + compressed(300000), b"maximum allowed size"),
    (("RESTORE", "k", 0), b"\x14" + compressed(300000), b"OOM"),
), ids=("library", "libraries", "string", "member", "listpack"))
def test_a_payload_above_a_limit_is_not_unpacked(kv, command, body, error):
    node = kv.node(max_memory="32MiB")
    before = node.rss_bytes(peak=True)
    with Resp(node.host, node.port) as conn:
        reply = conn.ask(*command, sealed(body))
    assert node.rss_bytes(peak=True) - before < 40 << 20
    assert reply.is_error and error in reply.raw
