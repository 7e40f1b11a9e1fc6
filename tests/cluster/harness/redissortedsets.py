"""Random Redis commands on sorted sets and places, for rediscommands.py.

The members of the keys in NAMES all have the same score: for others, ranges of names have no defined result.
"""

from redislists import ODD_TIMEOUTS, TIMEOUTS

SORTED = [b"z1", b"z1", b"z2", b"z2", b"z 3", b"geo", b"s1", b"k2", b""]  # other commands use some, too
NAMES = [b"names", b"more names"]
PLACES = [b"geo", b"geo", b"geo2", b"z1", b"k2"]
MEMBERS = [b"a", b"b", b"c", b"d", b"0", b"1", b"-1", b"007", b"", b"a b", b"\x00\xff\r\n", b"A", b"x" * 70]
SCORES = [b"0", b"1", b"-1", b"1", b"2", b"3", b"10", b"0.1", b"0.2", b"-2.5", b"1e3", b"inf", b"-inf", b"+inf",
          b"1e308", b"1.7976931348623157e308", b"5e-324", b"12345678901234567", b"1e17", b"9007199254740993", b"-0",
          b"0x10", b"3.14159265358979323846", b".5", b"1."]
ODD_SCORES = [b"nan", b"x", b"", b" 1", b"1 ", b"1e400", b"1e-400", b"1x", b"(1", b"1\x00", b"infinity"]
BOUNDS = [*SCORES, b"-inf", b"+inf", b"(1", b"(0", b"(-inf", b"(inf", b"(0.2", b"(-2.5"]
ODD_BOUNDS = [*ODD_SCORES, b"(", b"((1", b"[1", b"(x", b"( 1"]
RANKS = [b"0", b"1", b"2", b"5", b"-1", b"-2", b"-3", b"-1", b"100", b"-100", b"9223372036854775807",
         b"-9223372036854775808"]
ODD_RANKS = [b"x", b"", b"1.5", b"9223372036854775808", b"01"]
NAME_BOUNDS = [b"-", b"+", b"-", b"+", b"[a", b"(a", b"[c", b"(c", b"[", b"(", b"[bb", b"(1", b"[x", b"[\xff", b"(\x00"]
ODD_NAME_BOUNDS = [b"a", b"", b"+a", b"--", b"1"]
COUNTS = [b"0", b"1", b"2", b"3", b"100", b"9223372036854775807"]
ODD_COUNTS = [b"-1", b"x", b"1.5", b"", b"9223372036854775808", b"01", b"-9223372036854775808"]
PATTERNS = [b"*", b"[a-c]", b"?", b"*1*", b"", b"A", b"x*"]
LONGITUDES = [b"13.361389", b"15.087269", b"13.4", b"13.36", b"0", b"180", b"-180", b"179.999", b"-179.9",
              b"2.35", b"-73.98"]
LATITUDES = [b"38.115556", b"37.502669", b"38", b"0", b"85.05112878", b"-85.05112878", b"84.9", b"48.85",
             b"-33.9", b"67"]
ODD_DEGREES = [b"180.1", b"-181", b"90", b"x", b"nan", b"inf", b""]
LENGTHS = [b"0", b"1", b"10", b"100", b"200", b"500.5", b"5000", b"20000", b"1e9", b"0.001", b"inf"]
ODD_LENGTHS = [b"-1", b"x", b"nan", b"", b"-inf"]
UNITS = [b"m", b"km", b"KM", b"km", b"ft", b"mi", b"Mi"]


def ranges(some, rank, score, name, odd):
    """Forms of ZRANGE, from the first bound on."""
    limit = (b"LIMIT", RANKS, RANKS)
    options = [b"REV", b"WITHSCORES", limit]
    return ([[SORTED, rank, rank, some([b"REV", b"withscores"], 0, 2)]] * 2 +
            [[SORTED, score, score, b"BYSCORE", some(options, 0, 3)]] * 3 +
            [[NAMES, name, name, b"BYLEX", some([b"rev", limit], 0, 2)]] * 3 +
            [[SORTED, odd, odd, some([b"BYSCORE", b"BYLEX", b"FROB", (b"LIMIT", odd, odd), b"LIMIT", *options], 0, 3)]])


def sorted_sets(some):
    members = some(MEMBERS, 1, 4)
    odd = [*ODD_SCORES, *ODD_BOUNDS, *ODD_RANKS, *ODD_NAME_BOUNDS, *RANKS]
    limit = (b"LIMIT", [*RANKS, b"0", b"0", b"1"], RANKS)
    keys = [[b"1", SORTED], [b"2", SORTED, SORTED], [b"2", SORTED, SORTED], [b"3", SORTED, SORTED, SORTED],
            [b"4", SORTED, SORTED, SORTED, SORTED]]
    odd_keys = [[[b"0", b"-1", b"1", b"2", b"3", b"x", b"01", b"9223372036854775808", b"9223372036854775807"],
                 SORTED, SORTED]]
    added = [*SCORES, b"nan", b"x"]
    weights = [[b"WEIGHTS", *[added] * count] for count in range(1, 5)]
    aggregate = (b"AGGREGATE", [b"SUM", b"min", b"MAX"])
    frob = [aggregate, (b"AGGREGATE", b"FROB"), b"AGGREGATE", b"WITHSCORES", b"WEIGHTS", (b"WEIGHTS", SCORES), b"FROB",
            (b"LIMIT", b"1")]
    algebra = [[*some_keys, *weighted, some([aggregate, b"WITHSCORES"], 0, 2)]
               for some_keys in keys for weighted in ([], weights[len(some_keys) - 2])] + \
        [[*some_keys, some(frob, 0, 2)] for some_keys in keys + odd_keys]
    stored = [[*some_keys, *weighted, some([aggregate], 0, 1)]
              for some_keys in keys for weighted in ([], weights[len(some_keys) - 2])] + \
        [[*some_keys, some(frob, 0, 2)] for some_keys in keys + odd_keys]
    difference = [[*some_keys, some([b"WITHSCORES"], 0, 1)] for some_keys in keys] + \
        [[*some_keys, some(frob, 0, 2)] for some_keys in keys + odd_keys]
    adding = [b"NX", b"XX", b"GT", b"LT", b"CH", b"incr"]
    return {
        "zadd": [[SORTED, some([(SCORES, MEMBERS)], 1, 5)]] * 6 + [
            [SORTED, some([b"xx", b"GT", b"CH"], 0, 2), some([(SCORES, MEMBERS)], 1, 3)],
            [SORTED, some([b"nx", b"CH"], 0, 2), some([(SCORES, MEMBERS)], 1, 3)],
            [SORTED, b"INCR", some(adding, 0, 1), SCORES, MEMBERS], [SORTED, some(adding, 0, 3), SCORES, MEMBERS],
            [SORTED, some([(SCORES, MEMBERS), (ODD_SCORES, MEMBERS)], 1, 3)], [SORTED, SCORES, MEMBERS, SCORES],
            [SORTED, b"CH", b"NX"], [NAMES, some([(b"0", MEMBERS)], 1, 5)], [NAMES, some([(b"0", MEMBERS)], 1, 5)],
            [NAMES, some([(b"0", MEMBERS)], 1, 5)]],
        "zincrby": [[SORTED, SCORES, MEMBERS], [SORTED, SCORES, MEMBERS], [SORTED, [*ODD_SCORES, b"NX"], MEMBERS]],
        "zrem": [[SORTED, members], [NAMES, MEMBERS]],
        "zscore": [[SORTED, MEMBERS]],
        "zmscore": [[SORTED, members]],
        "zcard": [[SORTED]],
        "zrank": [[SORTED, MEMBERS], [SORTED, MEMBERS, some([b"WITHSCORE", b"withscore", b"FROB"], 1, 2)]],
        "zrevrank": [[SORTED, MEMBERS], [SORTED, MEMBERS, some([b"WITHSCORE", b"withscore", b"FROB"], 1, 2)]],
        "zcount": [[SORTED, BOUNDS, BOUNDS], [SORTED, BOUNDS, BOUNDS], [SORTED, ODD_BOUNDS, BOUNDS]],
        "zlexcount": [[NAMES, NAME_BOUNDS, NAME_BOUNDS], [NAMES, ODD_NAME_BOUNDS, NAME_BOUNDS]],
        "zrange": ranges(some, RANKS, BOUNDS, NAME_BOUNDS, odd),
        "zrangestore": [[SORTED, *form] for form in ranges(some, RANKS, BOUNDS, NAME_BOUNDS, odd)],
        "zrevrange": [[SORTED, RANKS, RANKS, some([b"WITHSCORES"], 0, 1)],
                      [SORTED, odd, odd, some([limit, b"REV"], 0, 1)]],
        "zrangebyscore": [[SORTED, BOUNDS, BOUNDS, some([b"WITHSCORES", limit], 0, 2)]] * 2 + [[SORTED, odd, odd]],
        "zrevrangebyscore": [[SORTED, BOUNDS, BOUNDS, some([b"WITHSCORES", limit], 0, 2)]] * 2 + [[SORTED, odd, odd]],
        "zrangebylex": [*[[NAMES, NAME_BOUNDS, NAME_BOUNDS, some([limit], 0, 1)]] * 2,
                        [NAMES, ODD_NAME_BOUNDS, NAME_BOUNDS], [NAMES, NAME_BOUNDS, NAME_BOUNDS, b"WITHSCORES"]],
        "zrevrangebylex": [*[[NAMES, NAME_BOUNDS, NAME_BOUNDS, some([limit], 0, 1)]] * 2,
                           [NAMES, NAME_BOUNDS, ODD_NAME_BOUNDS]],
        "zremrangebyrank": [[SORTED, RANKS, RANKS], [SORTED, ODD_RANKS, RANKS]],
        "zremrangebyscore": [[SORTED, BOUNDS, BOUNDS], [SORTED, BOUNDS, ODD_BOUNDS]],
        "zremrangebylex": [[NAMES, NAME_BOUNDS, NAME_BOUNDS], [NAMES, ODD_NAME_BOUNDS, NAME_BOUNDS]],
        "zpopmin": [[SORTED], [SORTED, COUNTS], [SORTED, ODD_COUNTS], [SORTED, b"1", b"1"]],
        "zpopmax": [[SORTED], [SORTED, COUNTS], [SORTED, ODD_COUNTS]],
        # Redis 7.0 crashes if the number of keys is close to the greatest integer.
        "zmpop": [*[[*some_keys, [b"MIN", b"max"], some([(b"COUNT", COUNTS[1:])], 0, 1)] for some_keys in keys],
                  [[b"0", b"-1", b"1", b"2", b"5", b"x"], SORTED, SORTED, [b"MIN", b"FROB"],
                   some([(b"COUNT", [*COUNTS, *ODD_COUNTS]), b"COUNT", b"FROB"], 0, 2)]],
        "bzpopmin": [[some(SORTED, 1, 3), TIMEOUTS], [some(SORTED, 1, 3), ODD_TIMEOUTS]],
        "bzpopmax": [[some(SORTED, 1, 3), TIMEOUTS], [some(SORTED, 1, 3), ODD_TIMEOUTS]],
        "bzmpop": [[ODD_TIMEOUTS, [b"0", b"1", b"2"], SORTED, SORTED, [b"MIN", b"FROB"]]] + [
            [TIMEOUTS, *some_keys, [b"MIN", b"max"], some([(b"COUNT", COUNTS[1:])], 0, 1)] for some_keys in keys],
        "zrandmember": [[SORTED], [SORTED, [*COUNTS, *ODD_COUNTS, b"-3"]],
                        [SORTED, [*COUNTS, *ODD_COUNTS, b"-3", b"4611686018427387904"],
                         [b"WITHSCORES", b"withscores", b"FROB"]]],
        # Without a COUNT of at least their size, Redis returns large sorted sets in steps, in an order of its own.
        "zscan": [[SORTED, b"0", b"COUNT", b"1000"], [SORTED, b"0", b"COUNT", b"1000", b"MATCH", PATTERNS],
                  [SORTED, b"0", b"COUNT", [b"0", b"-1", b"x"]], [SORTED, [b"x", b"99999999999999999999999", b""]],
                  [SORTED, b"0", b"COUNT", b"99", [b"FROB", b"MATCH", b"COUNT"]]],
        "zunion": algebra,
        "zinter": algebra,
        "zdiff": difference,
        "zunionstore": [[SORTED, *form] for form in stored],
        "zinterstore": [[SORTED, *form] for form in stored],
        "zdiffstore": [[SORTED, *form] for form in difference],
        "zintercard": [*[[*some_keys, some([(b"LIMIT", [b"0", b"1", b"2", b"100"])], 0, 1)] for some_keys in keys],
                       *[[*some_keys, some([(b"LIMIT", ODD_COUNTS), b"LIMIT", b"WITHSCORES"], 0, 2)]
                         for some_keys in keys + odd_keys]],
    }


def places(some):
    place, odd_place = (LONGITUDES, LATITUDES), ([*ODD_DEGREES, *LONGITUDES], [*ODD_DEGREES, *LATITUDES])
    circle, odd_circle = (LENGTHS, UNITS), ([*ODD_LENGTHS, b"1"], [*UNITS, b"x"])
    members = some(MEMBERS, 0, 4)
    order = [b"ASC", b"DESC", (b"COUNT", [b"1", b"2", b"100"]), (b"COUNT", [b"1", b"3"], b"ANY")]
    shown = [*order, b"WITHCOORD", b"withdist", b"WITHHASH"]
    odd = [*shown, b"ANY", b"COUNT", (b"COUNT", [b"0", b"-1", b"x"]), b"FROB", b"STOREDIST", b"STORE"]
    radius = [[PLACES, *place, *circle], [PLACES, *place, *circle], [PLACES, *odd_place, *odd_circle]]
    by_member = [[PLACES, MEMBERS, *circle], [PLACES, MEMBERS, *circle], [PLACES, MEMBERS, *odd_circle]]
    store = some([(b"STORE", PLACES), (b"STOREDIST", PLACES)], 1, 1)
    around = [(b"FROMMEMBER", MEMBERS), (b"FROMLONLAT", *place)]
    area = [(b"BYRADIUS", *circle), (b"BYBOX", LENGTHS, *circle)]
    odd_area = [*around, *area, (b"FROMLONLAT", *odd_place), (b"BYRADIUS", *odd_circle),
                (b"BYBOX", ODD_LENGTHS, *odd_circle), (b"BYBOX", LENGTHS, *odd_circle), b"BYBOX", b"FROMMEMBER"]

    def search(*key):
        return [[*key, some(around, 1, 1), some(area, 1, 1), some(shown, 0, 3)]] * 4 + [
            [*key, some(area, 1, 1), some(around, 1, 1), some(odd, 0, 3)],
            [*key, some(odd_area, 2, 3), some(odd, 0, 2)]]

    return {
        "geoadd": [[PLACES, some([(*place, MEMBERS)], 1, 5)]] * 6 + [
            [PLACES, some([b"NX", b"XX", b"ch"], 1, 2), some([(*place, MEMBERS)], 1, 2)],
            [PLACES, some([(*place, MEMBERS), (*odd_place, MEMBERS)], 1, 2)], [PLACES, b"GT", *place, b"a"],
            [PLACES, *place, b"a", b"1"], [PLACES, b"CH", b"NX", b"ch"]],
        "geodist": [[PLACES, MEMBERS, MEMBERS], [PLACES, MEMBERS, MEMBERS, UNITS],
                    [PLACES, MEMBERS, MEMBERS, some([b"x", b"m"], 1, 2)]],
        "geohash": [[PLACES, members]],
        "geopos": [[PLACES, members]],
        "georadius": [[*form, *more] for form in radius
                      for more in ([some(shown, 0, 3)], [some(order, 0, 1), store], [some(odd, 1, 2)])],
        "georadiusbymember": [[*form, *more] for form in by_member
                              for more in ([some(shown, 0, 3)], [store], [some(odd, 1, 2), store])],
        "georadius_ro": [[*form, some(shown, 0, 3)] for form in radius] + [[*radius[0], some(odd, 1, 2)]],
        "georadiusbymember_ro": [[*form, some(shown, 0, 3)] for form in by_member] + [[*by_member[0], store]],
        "geosearch": search(PLACES),
        "geosearchstore": search(PLACES, PLACES) + [
            [PLACES, PLACES, some(around, 1, 1), some(area, 1, 1), some([*order, b"STOREDIST"], 0, 2)]] * 4,
    }


def forms(some):
    """some: the class Some of rediscommands.py."""
    return {**sorted_sets(some), **places(some)}


UNCHANGED = {"zadd", "zmpop"}  # a random change could give the members of NAMES different scores
COMMANDS = {*sorted_sets(lambda *_: b""), *places(lambda *_: b"")}
UNORDERED = {"zscan", "zrandmember"}


def is_shortest_form(theirs, ours):
    """Whether a score has the value of Redis' score, and the digits of Python. Redis sometimes misses the shortest."""
    def digits(text):
        return text.split(b"e")[0].replace(b".", b"").strip(b"-0")
    try:
        return float(theirs) == float(ours) and digits(theirs) != digits(ours) == digits(b"%r" % float(ours))
    except (TypeError, ValueError):
        return False


def same(theirs, ours):
    """Whether two replies are equal, but for the sign of a zero and the last digits of a score:
    docs/reference/commands.md."""
    if isinstance(theirs.value, list) and isinstance(ours.value, list):
        return theirs.kind == ours.kind and len(theirs.value) == len(ours.value) and \
            all(map(same, theirs.value, ours.value))
    return theirs.raw == ours.raw or (theirs.kind, theirs.value, ours.value) == (ours.kind, b"-0", b"0") or \
        (theirs.kind == ours.kind in "$," and is_shortest_form(theirs.value, ours.value))


def same_pairs(theirs, ours):
    """Whether two lists have the same members with the same scores (ZSCAN, ZRANDMEMBER). Redis prints a large score
    in two ways, so this compares the numbers."""
    return [(name, float(score)) for name, score in theirs] == [(name, float(score)) for name, score in ours]
