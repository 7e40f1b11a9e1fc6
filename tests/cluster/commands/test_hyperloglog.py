"""HyperLogLogs: compared with a real Redis 7.4, and on nodes that are cut off from each other."""

import random

import pytest

from relay import Pair
from resp import Resp, redis_7_4
from seeds import one_seed

KEYS = [b"a", b"b", b"c", b"d"]
SPARSE = b"HYLL\1\0\0\0" + bytes(7) + b"\x80"  # headers whose count is out of date
DENSE = b"HYLL\0\0\0\0" + bytes(7) + b"\x80"


@pytest.fixture
def redis(tmp_path):
    server = redis_7_4(tmp_path)
    with server.connect() as conn:
        yield conn
    server.close()


@pytest.fixture
def ours(kv):
    node = kv.node()
    with Resp(node.host, node.port) as conn:
        yield conn


def same(redis, ours, *words):
    reply = ours.ask(*words)
    assert reply.raw == redis.ask(*words).raw, words[:4]
    return reply.plain()


def random_call(rng):
    key, others = rng.choice(KEYS), rng.choices(KEYS, k=rng.randrange(3))
    numbers = [rng.randrange(rng.choice([30, 10 ** 9])) for _ in range(rng.choice([0, 1, 1, 1, 3, 64, 65, 900]))]
    calls = {("PFADD", key, *(b"x" * (n % 19) + b"%d" % n for n in numbers)): 20, ("PFADD", key, b""): 1,
             ("PFCOUNT", key, *others): 10, ("PFMERGE", key, *others): 3, ("DEL", key): 2, ("TYPE", key): 1,
             ("EXPIREAT", key, 4102444800): 1, ("EXPIRETIME", key): 1, ("SET", key, "text"): .2,
             ("SADD", key, "m"): .5}
    return rng.choices(list(calls), list(calls.values()))[0]


def test_random_calls_get_the_replies_of_redis(redis, ours):
    seed = one_seed()
    print(f"KV_SEED={seed}")
    rng = random.Random(seed)
    for _ in range(800):
        same(redis, ours, *random_call(rng))
        key = rng.choice(KEYS)
        if rng.random() < .03 and redis.value("TYPE", key) == redis.value("ECHO", "string"):
            assert ours.value("SET", key, redis.value("GET", key), "KEEPTTL")


def test_a_full_one_has_the_count_of_redis(redis, ours):
    for first in range(0, 100_000, 10_000):
        same(redis, ours, "PFADD", "k", *range(first, first + 10_000))
        same(redis, ours, "PFCOUNT", "k")


@pytest.mark.parametrize("count", [0, 1, 500, 5000])
def test_get_and_set_move_a_value_to_redis_and_back(redis, ours, count):
    same(redis, ours, "PFADD", "k", *range(count))
    for more in range(3):
        values = ours.value("GET", "k"), redis.value("GET", "k")
        assert len(values[0]) <= len(values[1])
        redis.value("SET", "k", values[0])
        ours.value("SET", "k", values[1])
        same(redis, ours, "PFCOUNT", "k")
        same(redis, ours, "PFADD", "k", f"more{more}")
        same(redis, ours, "PFCOUNT", "k")


def test_a_value_that_was_written_in_pieces_works(redis, ours):
    redis.value("PFADD", "k", *range(5000))
    value = redis.value("GET", "k")
    for key, call in ("one", ["PFADD", "one", *"abcdefgh"]), ("all", ["PFMERGE", "all", "one"]):
        same(redis, ours, "APPEND", key, value[:9000])
        same(redis, ours, "EXPIREAT", key, 4102444800)
        same(redis, ours, "APPEND", key, value[9000:])
        for words in ["PFCOUNT", key], call, ["PFCOUNT", key], ["EXPIRETIME", key]:
            same(redis, ours, *words)


def test_strings_that_are_no_hyperloglog_get_the_errors_of_redis(redis, ours):
    same(redis, ours, "INCR", "counter")
    strings = [b"", b"HYLL", b"HYLX" + SPARSE[4:] + b"\x7f\xff", b"HYLL\2" + SPARSE[5:] + b"\x7f\xff", SPARSE,
               DENSE + bytes(12287), DENSE + bytes(12289), SPARSE + b"\x00"]
    for number, string in enumerate(strings):
        same(redis, ours, "SET", number, string)
    for key in "counter", *range(len(strings)):
        for words in ["PFCOUNT", key], ["PFCOUNT", "new", key], ["PFMERGE", "new", key], ["PFADD", key, "x"]:
            assert ours.ask(*words).is_error
            same(redis, ours, *words)
    assert ours.value("EXISTS", "new") == 0


def test_runs_past_the_last_register_are_refused(ours):
    for runs in b"\x7f\xff\x83", b"\x7f\xfe\x83", b"\x7f", b"\x7f\xff" * 300_000 + b"\x83":
        ours.value("SET", "k", SPARSE + runs)
        for words in ["PFCOUNT", "k"], ["PFMERGE", "new", "k"], ["PFADD", "k", "x"]:
            assert ours.ask(*words).raw.startswith(b"-INVALIDOBJ")


def test_the_highest_registers_count_as_in_redis(redis, ours):
    rng = random.Random(1)
    for values in [0, 51], [30, 51], [20, 50, 51, 63], range(64):
        bits = "".join(f"{rng.choice(values):06b}" for _ in range(16384))
        same(redis, ours, "SET", "k", DENSE + int(bits, 2).to_bytes(12288, "little"))
        same(redis, ours, "PFCOUNT", "k")
    ours.value("SET", "k", DENSE + b"\xff" * 12288)
    assert ours.value("PFCOUNT", "k") == 2 ** 63 - 1


def adding(key, elements):
    return f"PFADD {key} {' '.join(map(str, elements))}"


def test_nodes_that_are_cut_off(kv, redis):
    def count(elements):
        redis.value("DEL", "k")
        redis.value("PFADD", "k", *elements)
        return redis.value("PFCOUNT", "k")

    with Pair(kv) as pair:
        pair.b(adding("deleted", range(3000)), adding("old", range(100)))
        with pair.cut():
            pair.a(adding("new", range(4000)), adding("old", range(50, 150)), "PFADD empty 1 2", "PFMERGE merged old")
            pair.a("DEL deleted", "SET text hello")
            pair.b(adding("new", range(3000, 9000)), "PFADD old 150 151", "PFADD empty", "PFADD merged 150")
            pair.b(adding("deleted", range(3000, 3100)), "PFADD text 1 2 3")
        pair.nodes[0].kill().start().wait_ready()
        pair.a(adding("new", range(9000, 9500)))
        pair.settle()
        for key, elements in dict(new=range(9500), old=range(152), empty=[1, 2], merged=range(151),
                                  text=[1, 2, 3]).items():
            assert pair.both(f"PFCOUNT {key}") == count(elements), key
        assert pair.both("PFCOUNT deleted") == 0  # the shares began before the DEL
        assert pair.a("PFADD new 8999") == pair.b("PFADD new 0") == 0
