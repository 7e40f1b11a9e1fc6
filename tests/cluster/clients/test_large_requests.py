"""Large requests and replies that work with Redis work here, and no limit costs data."""

import hashlib
import re
import socket

import pytest
import redis

import leadertest
from kvtest import MIB, SANITIZED
from resp import Resp, encode

ITEM = b"x" * MIB


def fill(client, key, mib):
    for _ in range(mib // 10):
        client.rpush(key, *[ITEM] * 10)


@pytest.mark.parametrize("options", [{}, {"max_reply": "1MiB"}])
def test_a_transaction_gets_the_list_that_it_deletes(kv, options):
    client = redis.Redis(port=kv.node(**options).port)
    fill(client, "jobs", 70)
    items, deleted = client.pipeline().lrange("jobs", 0, -1).delete("jobs").execute()
    assert (items.count(ITEM), deleted) == (70, 1)


@pytest.mark.parametrize("script", [
    "local all = redis.call('LRANGE', KEYS[1], 0, -1) redis.call('DEL', KEYS[1]) return all",
    "return redis.call('LPOP', KEYS[1], 140)"])
def test_a_script_returns_a_list_that_is_larger_than_its_usual_memory(kv, script):
    client = redis.Redis(port=kv.node().port)
    for i in range(140):
        client.rpush("jobs", b"%03d" % i * (MIB // 3))
    assert [int(item[:3]) for item in client.eval(script, 1, "jobs")] == list(range(140))


def test_a_script_returns_more_than_a_million_items_that_it_has_removed(kv):
    node, count = kv.node(max_reply="1MiB", script_timeout="60s"), 1_100_000
    with node.connect(timeout_s=60) as conn:
        conn.pipeline(b"RPUSH l" + b" x" * 1000 for _ in range(count // 1000))
        conn.send(b"EVAL \"return redis.call('LPOP', 'l', %d)\" 0\nQUIT\n" % count)
        assert conn.rest().count(b"x\n") == count


def test_by_default_only_a_reply_that_repeats_data_is_too_long(kv):
    client = redis.Redis(port=kv.node().port)
    client.set("value", ITEM)
    with pytest.raises(redis.ResponseError, match="--max-reply"):
        client.mget(["value"] * 100)
    fill(client, "jobs", 70)
    assert client.lrange("jobs", 0, -1).count(ITEM) == 70
    assert client.lpop("jobs", 70).count(ITEM) == 70


@pytest.mark.parametrize("command", ["LPOP", "LRANGE"])
def test_replies_over_the_total_limit_arrive_and_delay_nobody(kv, command):
    node = kv.node(max_output_total="64MiB")
    client = redis.Redis(port=node.port, socket_timeout=30)
    with Resp(node.host, node.port) as one, Resp(node.host, node.port) as two, \
            Resp(node.host, node.port, protocol=3) as subscriber:
        subscriber.ask("SUBSCRIBE", "news")
        for key, conn in ("one", one), ("two", two):
            fill(client, key, 70)
            assert client.mget("none") == [None]
            conn.send(encode([command, key, *([70] if command == "LPOP" else [0, -1])]))
            conn.sock.recv(1, socket.MSG_PEEK)
        assert client.publish("news", "still here") == 1
        assert subscriber.reply().plain()[-1] == b"still here"
        assert [conn.reply().plain().count(ITEM) for conn in (one, two)] == [70, 70]


def test_a_message_does_not_disconnect_a_subscriber_that_waits_for_what_it_has_removed(kv):
    node = kv.node()
    client = redis.Redis(port=node.port)
    fill(client, "jobs", 50)
    with Resp(node.host, node.port, protocol=3) as conn:
        conn.ask("SUBSCRIBE", "news")
        conn.send(encode(["LPOP", "jobs", 50]))
        conn.sock.recv(1, socket.MSG_PEEK)
        client.publish("news", "hello")
        assert conn.reply().plain().count(ITEM) == 50


def test_a_user_that_only_reads_cannot_lift_the_limit_of_replies(kv, tmp_path):
    password = "0123456789abcdef"
    (tmp_path / "password").write_text(f"{password}\nnone\n")
    (tmp_path / "users").write_text(f"reader read {hashlib.sha256(password.encode()).hexdigest()}\n")
    node = kv.node(max_reply="1MiB", password_file=tmp_path / "password", users_file=tmp_path / "users")
    redis.Redis(port=node.port).set("value", ITEM)
    reader = redis.Redis(port=node.port, username="reader", password=password)
    with pytest.raises(redis.ResponseError, match="--max-reply"):
        reader.pipeline().eval("return 1", 0).mget(["value"] * 2).execute()


def test_a_program_lists_and_watches_many_keys(kv):
    client = redis.Redis(port=kv.node().port)
    client.mset({f"cache:{i}": 1 for i in range(101_000)})
    keys = client.keys("cache:*")
    with client.pipeline() as transaction:
        transaction.watch(*keys)
        transaction.multi()
        assert transaction.delete(*keys).execute() == [101_000]


def test_a_command_may_have_more_than_a_million_words(kv):
    count = 1_100_000
    with kv.node().connect(timeout_s=60) as conn:
        conn.send(b"SET k v\n*%d\r\n$6\r\nEXISTS\r\n" % (count + 1) + b"$1\r\nk\r\n" * count)
        assert (conn.line(), conn.line()) == (b"OK", b":%d\r" % count)


def test_a_request_that_writes_without_end_takes_bounded_memory(kv):
    """Each write replaces the one before, so the data stays small. But all of them wait for the disk and the peer."""
    cluster = leadertest.start_cluster(kv, 2, max_query="8MiB")
    client = redis.Redis(port=cluster[0].port)
    limit = r"has written over \d+ bytes.*--max-query"
    with pytest.raises(redis.ResponseError, match=limit):
        client.eval("for i = 1, 600 do redis.call('SET', 'k', ARGV[1]) redis.call('INCR', 'n') end", 0, ITEM)
    assert int(client.get("n")) == 8 + 64 - 1  # the last SET has passed the limit
    with client.pipeline() as transaction:
        for _ in range(600):
            transaction.copy("k", "copy", replace=True)
        *copies, length = transaction.strlen("copy").execute(raise_on_error=False)
    assert copies[8 + 64] is True and re.search(limit, str(copies[-1])) and length == MIB
    assert client.set("next", "request")
    cluster.wait_equal()
    assert SANITIZED or all(node.rss_bytes(peak=True) < 400 * MIB for node in cluster)


@pytest.mark.parametrize("step", ["redis.call('COPY', 'list', 'copy', 'REPLACE')",
                                  "for k = 1, 20 do redis.call('DEL', i .. ':' .. k .. ARGV[1]) end"])
def test_what_a_request_replaces_or_deletes_does_not_raise_its_limit(kv, step):
    client = redis.Redis(port=kv.cluster(2, max_query="8MiB")[0].port)
    client.rpush("list", *[b"x" * 1000] * 1000)
    with pytest.raises(redis.ResponseError, match="has written over"):
        client.eval(f"for i = 1, 150 do {step} end", 0, "k" * 50_000)


def test_a_request_may_write_all_data_twice(kv):
    client = redis.Redis(port=kv.node(max_query="16MiB", data_dir=kv.directory / "data").port)
    for i in range(100):
        client.set(f"a{i}", ITEM)
    with client.pipeline() as transaction:
        for i in range(100):
            transaction.rename(f"a{i}", "b").rename("b", "c").delete("c")
        assert all(transaction.execute())
