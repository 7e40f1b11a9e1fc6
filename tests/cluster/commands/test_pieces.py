"""Long strings that change in pieces: include/kv/data/piece.h."""

import random
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from kvtest import PLAIN_BINARY, eventually
from relay import Pair
from resp import Resp, encode, redis_7_4

MIB = 1 << 20


def connect(node):
    return Resp(node.host, node.port, timeout_s=60)


def random_call(r):
    def key():
        return r.choice("abc")

    def offset():
        return max(0, r.choice([0, 256, 1024, 1280, 2048, r.randrange(4000)]) + r.randint(-9, 9))

    def bit():
        return offset() * 8 + r.randrange(8)

    def place():
        return r.choice([offset(), bit(), -offset(), -1])

    def data():
        return r.choice([r.randbytes, bytes, lambda n: b"\xff" * n, lambda n: b"0" * n])(
            r.choice([0, 1, 7, 256, 300, 1500]))

    def fields():
        for _ in range(r.randint(1, 4)):
            kind = r.choice(["u1", "u8", "i13", "u63", "i64"])
            yield from ["OVERFLOW", r.choice(["WRAP", "SAT", "FAIL"])]
            yield from r.choice([["GET", kind, bit()], [r.choice(["SET", "INCRBY"]), kind, bit(), r.randrange(300)]])

    def unit():
        return r.choice(["BIT", "BYTE"])

    if r.random() < 0.1:
        return r.choice([
            ["SET", key(), data(), *r.choice([[], ["GET"], ["KEEPTTL"], ["NX", "GET"], ["PXAT", 1 << 42]])],
            ["GETSET", key(), data()], ["GETDEL", key()], ["DEL", key()], ["SET", key(), 7],
            ["BITOP", r.choice(["AND", "OR", "XOR"]), key(), key(), key()], ["BITOP", "NOT", key(), key()],
            ["LCS", key(), "short"]])
    return r.choice([
        ["SETBIT", key(), bit(), r.randrange(2)], ["SETRANGE", key(), offset(), data()],
        ["APPEND", key(), data()[:300]], ["BITFIELD", key(), *fields()], ["BITFIELD_RO", key(), "GET", "i64", bit()],
        ["GET", key()], ["MGET", key(), key()], ["STRLEN", key()], ["GETBIT", key(), bit()],
        ["GETRANGE", key(), place(), place()], ["BITCOUNT", key()], ["BITCOUNT", key(), place(), place(), unit()],
        ["BITPOS", key(), r.randrange(2), *[place(), place(), unit()][:r.randrange(4)]],
        ["INCR", key()], ["TYPE", key()], ["HGET", key(), "f"], ["PEXPIRETIME", key()], ["PERSIST", key()],
        ["PEXPIREAT", key(), (1 << 42) + offset()], ["GETEX", key(), *r.choice([[], ["PERSIST"], ["PXAT", 1 << 43]])],
        ["SORT", "names", "BY", "nosort", "GET", "*"]])


@pytest.mark.parametrize("count", [1, 2])
def test_random_calls_on_long_strings_get_the_replies_of_redis(kv, tmp_path, count):
    cluster = kv.cluster(count)
    r = random.Random(count)
    with ExitStack() as stack:
        redis = redis_7_4(tmp_path)
        stack.callback(redis.close)
        ours, theirs = stack.enter_context(connect(cluster[0])), stack.enter_context(redis.connect())
        for call in [["RPUSH", "names", *"abc"], ["SET", "short", b"0\xff\0"], *(random_call(r) for _ in range(4000))]:
            assert ours.ask(*call).raw == theirs.ask(*call).raw, call
        cluster.wait_equal()
        with connect(cluster[-1]) as last:
            assert last.value("MGET", *"abc") == theirs.value("MGET", *"abc")


def test_ranges_of_hundreds_of_pieces_with_gaps_are_read_whole(kv):
    r = random.Random(1)
    model = bytearray(r.randbytes(50_000)) + bytes(150_000)
    with connect(kv.node()) as conn:
        conn.value("SET", "k", bytes(model[:50_000]))
        for at in [len(model) - 300, *r.sample(range(len(model) - 300), 300)]:
            model[at:at + 300] = r.randbytes(300)
            conn.value("SETRANGE", "k", at, bytes(model[at:at + 300]))
        for first, last in [(0, len(model) - 1), *(sorted(r.sample(range(len(model)), 2)) for _ in range(20))]:
            wanted = bytes(model[first:last + 1])
            assert conn.value("GETRANGE", "k", first, last) == wanted
            assert conn.value("BITCOUNT", "k", first, last) == int.from_bytes(wanted, "big").bit_count()
        conn.value("BITOP", "NOT", "not", "k")
        conn.value("BITOP", "XOR", "ones", "not", "k")
        assert conn.value("GET", "ones") == b"\xff" * len(model)


def test_numbers_lines_and_sort_see_the_whole_string(kv):
    node = kv.node()
    with connect(node) as conn:
        for key, end in ("a", "2"), ("b", "1"):
            conn.value("SET", key, "0" * 2000)
            conn.value("APPEND", key, end)
        conn.value("RPUSH", "names", "a", "b")
        assert conn.value("SORT", "names", "BY", "*", "ALPHA") == conn.value("SORT", "names", "BY", "*") == [b"b", b"a"]
        assert node.lines("MGET a b") == ["0" * 2000 + "2", "0" * 2000 + "1"]
        assert node.cmd("GETRANGE a -2 -1") == "02"
        assert conn.value("INCRBYFLOAT", "a", "0.5") == conn.value("GET", "a") == b"2.5"


def test_a_change_of_a_long_string_writes_little_and_survives_a_restart(kv, tmp_path):
    node = kv.node(data_dir=tmp_path / "data")
    with connect(node) as conn:
        conn.value("SET", "k", b"x" * MIB, "EX", 1000)
        conn.value("SETBIT", "k", 6, 1)
        conn.value("EXPIRE", "k", 2000)
        before = node.number("disk_bytes_written")
        for call in ("SETBIT", "k", 10**8, 1), ("APPEND", "k", "end"), ("SETRANGE", "k", 255, "ab"), \
                ("BITFIELD", "k", "SET", "u8", 8, 65), ("EXPIRE", "k", 3000), ("PERSIST", "k"):
            conn.value(*call)
        assert node.number("disk_bytes_written") - before < MIB // 10
        value = conn.value("GET", "k")
    assert value[:3] + value[254:258] + value[-4:] == b"zAxxabx\x80end"
    with connect(node.kill().start().wait_ready()) as conn:
        assert conn.value("GET", "k") == value


def test_a_change_of_a_piece_aborts_a_transaction_that_watches_the_key(kv):
    node = kv.node()
    with connect(node) as conn:
        node.cmd("SETBIT k 100000 1")
        conn.value("WATCH", "k")
        node.cmd("SETBIT k 100001 1")
        conn.value("MULTI")
        assert conn.value("EXEC") is None


def test_pieces_keep_to_the_limits(kv):
    with connect(kv.node(max_value="2MiB", max_memory="2MiB")) as conn:
        conn.value("SET", "k", bytes(MIB))
        assert b"maximum allowed size" in conn.ask("SETRANGE", "k", 2 * MIB, "x").raw
        replies = [conn.ask("APPEND", "k", b"x" * 65536) for _ in range(16)]
        assert not replies[0].is_error and replies[-1].raw.startswith(b"-OOM")
        assert conn.value("SETBIT", "k", 8 * MIB, 1) == 0  # needs no more memory


def test_changes_of_different_pieces_on_two_nodes_both_stay(kv):
    with Pair(kv) as pair:
        pair.a("SET old " + "x" * 2000)
        with pair.held():
            pair.a("SETRANGE old 0 a", "SETBIT new 100000 1")
            pair.b("SETRANGE old 1999 b", "SETBIT new 200000 1")
        assert pair.both("GET old") == b"a" + b"x" * 1998 + b"b"
        assert pair.both("BITCOUNT new") == 2


def test_pieces_expire_with_the_value_on_all_nodes(kv):
    with Pair(kv, max_clock_drift="500ms") as pair:
        pair.a("MULTI", f"SET k {'x' * 2000} PX 500", "SETBIT k 100000 1", "EXEC")
        pair.settle()
        eventually(lambda: pair.a("EXISTS k") == pair.b("EXISTS k") == 0, 10, "the key has expired")
        pair.b("SETBIT k 50000 1")
        pair.settle()
        assert [pair.both(f"{name} k") for name in ("BITCOUNT", "STRLEN", "TTL")] == [1, 6251, -1]


def test_the_value_does_not_expire_before_its_pieces_by_a_node_that_was_cut_off(kv):
    with Pair(kv, max_clock_drift="500ms") as pair:
        pair.a("SET k " + "x" * 2000)
        with pair.cut():
            pair.a("APPEND k y", "EXPIRE k 1000")
            pair.b("PEXPIRE k 300")
            eventually(lambda: pair.b("EXISTS k") == 0, 10, "the key has expired on one node")
            before = pair.nodes[0].number("disk_bytes_written")
            pair.a("EXPIRE k 2000")
            assert pair.nodes[0].number("disk_bytes_written") - before > 2000  # the value, without an expiry
        assert pair.both("GET k") == b"x" * 2000 + b"y"


def test_many_clients_get_a_string_with_pieces_at_once(kv):
    node = kv.node(binary=PLAIN_BINARY, max_output_total="16MiB")
    node.cmd("SETBIT k", 16 * MIB - 1, 1)
    with ExitStack() as stack:
        clients = [stack.enter_context(connect(node)) for _ in range(40)]
        for conn in clients:
            conn.send(encode(["GET", "k"]))
        with ThreadPoolExecutor(len(clients)) as pool:
            assert set(pool.map(lambda conn: len(conn.reply().value), clients)) == {2 * MIB}
    assert node.rss_bytes(peak=True) < 64 * MIB


def test_a_pipeline_of_large_writes_does_not_pile_up_before_the_journal(kv, tmp_path):
    node = kv.node(binary=PLAIN_BINARY, data_dir=tmp_path / "data")
    with connect(node) as conn:
        conn.value("SET", "k", bytes(MIB))
        before = node.rss_bytes(peak=True)
        conn.send(encode(["COPY", "k", "copy", "REPLACE"]) * 80)
        assert [conn.reply().value for _ in range(80)] == [1] * 80
    assert node.rss_bytes(peak=True) - before < 40 * MIB


@pytest.mark.parametrize("replace, length", [("DEL k", 0), ("SET k hello", 5)])
@pytest.mark.parametrize("begin", ["SET k " + "a" * 3000, "SETRANGE k 2900 " + "a" * 100], ids=["whole", "pieces"])
def test_a_newer_change_brings_no_bytes_of_a_replaced_string_back(kv, begin, replace, length):
    with Pair(kv) as pair:
        pair.a(begin)
        with pair.held():
            pair.a(replace)
            assert pair.b("APPEND k Y") == 3001
        assert pair.both("STRLEN k") == length
