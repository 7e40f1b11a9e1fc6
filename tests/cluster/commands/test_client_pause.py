"""CLIENT PAUSE does the same on both ports as in Redis."""

import select
import time
from contextlib import ExitStack, closing

import pytest

from kvtest import eventually
from leadertest import ask, connect, followers, start_cluster, wait_leader
from resp import Resp, encode, redis_7_4

READER = "#!lua flags=no-writes\nreturn 1"


@pytest.fixture(params=["redis", "local port", "leader port"])
def dial(request, kv, tmp_path):
    with ExitStack() as stack:
        if request.param == "leader port":
            node = followers(start_cluster(kv))[0]
            yield lambda: stack.enter_context(connect(node))
        else:
            server = stack.enter_context(closing(redis_7_4(tmp_path))) if request.param == "redis" else kv.node()
            yield lambda: stack.enter_context(Resp(server.host, server.port))


def test_writes_wait_for_unpause_and_reads_go_on(dial):
    admin, gone, transaction = dial(), dial(), dial()
    reader, writer = (admin.value("SCRIPT", "LOAD", text) for text in (READER, "return 1"))
    transaction.value("MULTI")
    transaction.value("EVAL", "return redis.call('SET', 'a', 1)", 0)
    gone_id = gone.value("CLIENT", "ID")
    waiting = {dial(): ("SET", "b", 1), dial(): ("PUBLISH", "c", "m"), dial(): ("EVAL", "return 1", 0),
               dial(): ("EVALSHA", writer, 0), dial(): ("PFCOUNT", "h"), transaction: ("EXEC",)}
    admin.value("CLIENT", "PAUSE", 600000, "WRITE")
    admin.value("CLIENT", "PAUSE", 0, "WRITE")
    for conn, words in [*waiting.items(), (gone, ("SET", "gone", 1))]:
        conn.send(encode(words))
    gone.close()
    eventually(lambda: not admin.value("CLIENT", "LIST", "ID", gone_id), 10, "the client is gone")
    for read in [("PING",), ("EVAL", READER, 0), ("EVALSHA", reader, 0), ("EVAL_RO", "return 1", 0),
                 ("MULTI",), ("GET", "a"), ("EXEC",)]:
        admin.value(*read)
    assert admin.ask("SET", "k").is_error and admin.value("DBSIZE") == 0
    assert not select.select([conn.sock for conn in waiting], [], [], 0)[0]
    admin.value("CLIENT", "UNPAUSE")
    assert not any(conn.reply().is_error for conn in waiting)
    assert sorted(admin.value("KEYS", "*")) == [b"a", b"b"]


def test_all_commands_wait_for_the_deadline(dial):
    admin = dial()
    for words, error in [(["x"], b"not an integer"), ([-1], b"is negative"), ([2**63 - 1], b"timeout is out of range"),
                         (["x", "READ"], b"must be WRITE or ALL"), ([1, "ALL", 1], b"or wrong number of arguments")]:
        assert error in admin.ask("CLIENT", "PAUSE", *words).raw
    begin = time.monotonic()
    admin.value("CLIENT", "PAUSE", 200)
    admin.value("CLIENT", "UNPAUSE")
    assert time.monotonic() - begin > 0.15


def test_a_pause_of_the_leader_port_is_shown_and_ends_with_the_lead(kv):
    leader = wait_leader(start_cluster(kv))
    assert ask(leader, "CLIENT", "PAUSE", 600000, "WRITE") == b"OK"
    assert "CLIENT PAUSE delays writes" in str(leader.info())
    assert leader.cmd("FAILOVER") == leader.cmd("SET", "k", "v") == "OK"
