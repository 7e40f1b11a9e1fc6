"""Text of users cannot change the structure of INFO or of the log."""

import json
import shutil

import redis

from kvtest import BINARY
from resp import Resp


def info_of(node):
    with redis.Redis(node.host, node.port, decode_responses=True) as client:
        return client.info()


def error_counts_after(node, errors):
    with Resp(node.host, node.port) as conn:
        for error in errors:
            assert conn.ask("EVAL", "return {err = ARGV[1]}", 0, error).is_error
        assert conn.ask("EXEC").is_error and conn.ask("HELLO", 9).is_error
    return {name.removeprefix("errorstat_"): int(value.removeprefix("count="))
            for name, value in info_of(node).items() if name.startswith("errorstat_")}


def test_redis_py_reads_info_after_any_error_of_a_script(kv):
    errors = ('{"code":1,"m":"no stock"}', "stock:empty,id=7 try later", "a\r\n#b:1 c", b"\xff\x0c x", "ä" * 8 + " x",
              "one-word", " x", "", "OWN code", "OWN code")
    assert error_counts_after(kv.node(), errors) == {
        '{"code"_1,"m"_"': 1, "stock_empty,id=": 1, "a___b_1": 1, "__": 1, "_" * 15: 1, "ERR": 4, "OWN": 2,
        "NOPROTO": 1}


def test_codes_of_scripts_leave_room_for_those_of_the_node(kv):
    counts = error_counts_after(kv.node(), [f"JOB{number % 100} failed" for number in range(200)])
    assert (counts["JOB0"], counts["NOPROTO"], sum(counts.values())) == (2, 1, 202)


def test_redis_py_reads_info_with_any_path(kv, tmp_path):
    binary = shutil.copy(BINARY, tmp_path / "a,b=c\nrole:x")
    node = kv.node(binary=binary)
    node.cmd("SET", "key", "value")
    info = info_of(node)
    assert info["executable"].endswith("/a,b?c?role:x")
    assert info["db0"] == {"keys": 1, "expires": 0, "avg_ttl": 0, "subexpiry": 0}


def test_a_script_logs_one_line_of_json(kv):
    node = kv.node(log_format="json")
    with Resp(node.host, node.port) as conn:
        conn.value("EVAL", "redis.log(redis.LOG_WARNING, ARGV[1])", 0, b'%s"}\n\x1b\xff')
    node.wait_log("script: ")
    assert 'script: %s"}\n\x1b\ufffd' in [json.loads(line)["message"] for line in node.log_lines()]
