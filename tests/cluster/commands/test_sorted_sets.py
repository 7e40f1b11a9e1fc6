"""Large sorted sets, compared with a real Redis 7.4, which stores them in another way than the small ones of
test_conformance.py."""

import random

import pytest

from redissortedsets import same
from resp import Resp, redis_7_4
from seeds import one_seed

MEMBERS = 1000


@pytest.fixture
def pair(kv, tmp_path):
    """Connections to Redis and to a node."""
    server = redis_7_4(tmp_path)
    node = kv.node()
    with server.connect(protocol=3) as theirs, Resp(node.host, node.port, protocol=3) as ours:
        yield theirs, ours
    server.close()


@pytest.fixture
def rng():
    seed = one_seed()
    print("KV_SEED:", seed)
    return random.Random(seed)


def ask_both(pair, *words):
    theirs, ours = (conn.ask(*words) for conn in pair)
    assert ours.raw == theirs.raw or same(theirs, ours), words
    return theirs


def fill(pair, rng, key, scores):
    members = [f"member:{i}" for i in range(MEMBERS)]
    for begin in range(0, MEMBERS, 500):
        ask_both(pair, "ZADD", key, *(word for name in members[begin:begin + 500] for word in (str(scores(rng)), name)))
    return members


def test_ranges_of_large_sorted_sets(pair, rng):
    members = fill(pair, rng, "z", lambda rng: rng.choice((rng.randrange(-50, 50), rng.uniform(-50, 50))))
    fill(pair, rng, "names", lambda _: 7)

    def bound():
        return rng.choice(("", "(")) + str(rng.choice((rng.randrange(-60, 60), rng.uniform(-60, 60), "inf", "-inf")))

    def name():
        return rng.choice(("-", "+", *(mark + rng.choice(members)[:rng.randrange(12)] for mark in "[([([(")))

    for _ in range(150):
        rank, limit = (str(rng.randrange(-MEMBERS - 9, MEMBERS + 9)) for _ in range(2))
        offset = str(rng.randrange(-1, 50))
        scores = sorted((bound(), bound()), key=lambda text: float(text.strip("(")))
        options = rng.choice(([], ["WITHSCORES"])) + rng.choice(([], ["LIMIT", offset, limit]))
        ask_both(pair, "ZRANGE", "z", rank, limit, *rng.choice(([], ["REV"], ["WITHSCORES"])))
        ask_both(pair, "ZRANGEBYSCORE", "z", *scores, *options)
        ask_both(pair, "ZREVRANGEBYSCORE", "z", *reversed(scores), *options)
        ask_both(pair, "ZCOUNT", "z", *scores)
        ask_both(pair, rng.choice(("ZRANK", "ZREVRANK", "ZSCORE")), "z", rng.choice(members))
        names = name(), name()
        ask_both(pair, "ZLEXCOUNT", "names", *names)
        ask_both(pair, rng.choice(("ZRANGEBYLEX", "ZREVRANGEBYLEX")), "names", *names, "LIMIT", offset, limit)
        ask_both(pair, "ZINCRBY", "z", str(rng.uniform(-3, 3)), rng.choice(members))
        ask_both(pair, "ZREM", "z", rng.choice(members))
    for command, words in (("ZREMRANGEBYSCORE", ("(-3", "7")), ("ZREMRANGEBYRANK", ("5", "-9")), ("ZPOPMAX", ("5",)),
                           ("ZPOPMIN", ("100",)), ("ZCARD", ())):
        ask_both(pair, command, "z", *words)


@pytest.mark.parametrize("members", (1, 2, 20, MEMBERS))
def test_ranges_of_names_whose_scores_rise_with_them(pair, rng, members):
    names = [f"day{i:04}" for i in range(members)]

    def bounds():
        return [rng.choice(("-", "+", *(mark + rng.choice(names) + end for mark in "[(" for end in ("", "", "x"))))
                for _ in range(2)]

    for step in 1, 3:  # so many names share a score
        for _ in range(10):
            ask_both(pair, "ZADD", "z", *(word for i, name in enumerate(names) for word in (i // step, name)))
            for _ in range(5):
                limit = rng.choice(([], ["LIMIT", rng.randrange(5), rng.randrange(-1, 9)]))
                ask_both(pair, "ZLEXCOUNT", "z", *bounds())
                ask_both(pair, "ZRANGE", "z", *bounds(), "BYLEX", *rng.choice(([], ["REV"])), *limit)
                ask_both(pair, "ZRANGESTORE", "copy", "z", *bounds(), "BYLEX", *limit)
            ask_both(pair, "ZREMRANGEBYLEX", "z", *bounds())
            ask_both(pair, "ZRANGE", "z", 0, -1)


def test_a_range_of_names_has_no_other_member_whatever_the_scores_are(kv, rng):
    node, names = kv.node(), [b"m%03d" % i for i in range(200)]
    with Resp(node.host, node.port) as conn:
        for _ in range(100):
            conn.value("ZADD", "z", *(word for i, name in enumerate(names) for word in (i + rng.randrange(30), name)))
            first, last = sorted(rng.sample(names, 2))
            least, greatest = b"[" + first, rng.choice((b"(" + last, b"+"))
            inside = {name for name in names if first <= name and (name < last or greatest == b"+")}
            assert set(conn.value("ZRANGEBYLEX", "z", least, greatest)) <= inside
            assert set(conn.value("ZREVRANGEBYLEX", "z", greatest, least)) <= inside
            removed = conn.value("ZREMRANGEBYLEX", "z", least, greatest)
            gone = set(names) - set(conn.value("ZRANGE", "z", 0, -1))
            assert len(gone) == removed and gone <= inside


def test_scans_match_long_names(pair):
    name = "long:" + "x" * 70000 + ":end"
    for scan, write in ("ZSCAN", ["ZADD", 1, name]), ("SSCAN", ["SADD", name]), ("HSCAN", ["HSET", name, 1]):
        ask_both(pair, write[0], scan, *write[1:])
        for pattern in "*", "long:*", "*:end", "*:other":
            ask_both(pair, scan, scan, 0, "MATCH", pattern)


def test_algebra_of_large_sorted_sets(pair, rng):
    for key in "abc":
        members = fill(pair, rng, key, lambda rng: rng.uniform(-50, 50))
        ask_both(pair, "ZREM", key, *rng.sample(members, rng.randrange(MEMBERS)))
    ask_both(pair, "ZADD", "small", "1", "member:1", "0.1", "member:2", "0.7", "other")
    ask_both(pair, "SADD", "plain", *rng.sample(members, 900))
    keys = ["a", "b", "c", "small", "plain", "missing"]
    for _ in range(25):
        chosen = rng.choices(keys, k=rng.randrange(1, 9))
        weights = ["WEIGHTS", *(str(rng.uniform(-2, 2)) for _ in chosen)]
        options = [*rng.choice(([], weights)), *rng.choice(([], ["AGGREGATE", rng.choice(("MIN", "MAX", "SUM"))]))]
        for name in "ZUNION", "ZINTER":
            ask_both(pair, name, len(chosen), *chosen, *options, "WITHSCORES")
        ask_both(pair, "ZDIFF", len(chosen), *chosen, "WITHSCORES")
        ask_both(pair, "ZINTERCARD", len(chosen), *chosen, "LIMIT", rng.randrange(99))
        ask_both(pair, rng.choice(("ZUNIONSTORE", "ZINTERSTORE")), "new", len(chosen), *chosen, *options)
        ask_both(pair, "ZRANGE", "new", "0", "-1", "WITHSCORES")


def test_a_negative_weight_makes_no_negative_zero(pair):
    _, ours = pair
    ours.value("ZADD", "z", "0", "m")
    for command in ("ZUNION 1 z WEIGHTS -1", "ZINTER 1 z WEIGHTS -1", "ZINTER 2 z z WEIGHTS -1 -1 AGGREGATE MAX"):
        assert ours.ask(*command.split(), "WITHSCORES").raw.endswith(b",0\r\n"), command


def test_searches_among_many_places(pair, rng):
    """Also their order, which follows the cells that are searched."""
    def place():
        return rng.choice(((rng.uniform(-180, 180), rng.uniform(-85.05, 85.05)), (rng.gauss(13, 1), rng.gauss(50, 1)),
                           (rng.choice((-180, 180, 179.9, 0)), rng.choice((-85.05112878, 85.05112878, 0, 80)))))

    for i in range(MEMBERS):
        ask_both(pair, "GEOADD", "geo", *map(str, place()), i)
    for _ in range(300):
        area = rng.choice((["BYRADIUS", 10 ** rng.uniform(-1, 5)],
                           ["BYBOX", 10 ** rng.uniform(-1, 5), 10 ** rng.uniform(-1, 5)]))
        options = rng.choice(([], ["ASC"], ["DESC"], ["COUNT", rng.randrange(1, 50), "ANY"]))
        center = rng.choice((["FROMLONLAT", *place()], ["FROMMEMBER", rng.randrange(MEMBERS)]))
        ask_both(pair, *map(str, ["GEOSEARCH", "geo", *center, *area, rng.choice(("km", "mi")), *options, "WITHCOORD",
                                  "WITHDIST", "WITHHASH"]))
        ask_both(pair, "GEODIST", "geo", *map(str, rng.choices(range(MEMBERS), k=2)))
        ask_both(pair, "GEOHASH", "geo", *map(str, rng.choices(range(MEMBERS), k=3)))
