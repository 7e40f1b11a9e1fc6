"""Random Redis commands on sets, and SORT, for rediscommands.py.

Both servers must hold the same members. So SPOP gets only counts that take all of them.
"""

SETS = [b"s1", b"s1", b"s2", b"s2", b"s 3", b"s4", b"k2", b"h1", b""]  # other commands use some, too
MEMBERS = [b"a", b"b", b"c", b"d", b"0", b"1", b"-1", b"007", b"3.25", b"", b"a b", b"\x00\xff\r\n", b"A", b"x" * 70,
           b"9223372036854775807", b"long" * 90]
COUNTS = [b"0", b"100", b"9223372036854775807"]
ODD_COUNTS = [b"-1", b"-9223372036854775808", b"9223372036854775808", b"x", b"1.5", b"", b"01"]
PATTERNS = [b"*", b"[a-c]", b"?", b"*1*", b"", b"A", b"x*"]

SORTED = [*SETS, b"l1", b"l1", b"l2", b"z1", b"z2"]
WEIGHTS = [b"k*", b"h*->num", b"h*->float", b"h*->f", b"*", b"nosuch*", b"s*", b"h*->", b"k*->f", b"*1"]
GETS = [b"#", b"#", *WEIGHTS, b"k1", b""]


def forms(some):
    """some: the class Some of rediscommands.py."""
    members, sets = some(MEMBERS, 1, 5), some(SETS, 1, 4)
    limits = [b"0", b"1", b"2", b"100", b"-1", b"x", b"9223372036854775808"]
    return {
        "sadd": [[SETS, members], [SETS, members], [SETS, members]],
        "srem": [[SETS, members]],
        "sismember": [[SETS, MEMBERS]],
        "smismember": [[SETS, members]],
        "scard": [[SETS]],
        "smembers": [[SETS]],
        "smove": [[SETS, SETS, MEMBERS]],
        "spop": [[SETS, COUNTS], [SETS, COUNTS], [SETS, ODD_COUNTS], [SETS, b"1", b"1"], [b"nosuch"],
                 [b"nosuch", [b"1", *ODD_COUNTS]]],
        "srandmember": [[SETS], [SETS, [*COUNTS, b"1", b"3", b"-1", b"-7"]], [SETS, ODD_COUNTS], [SETS, b"1", b"1"]],
        # Without a COUNT of at least their size, Redis returns large sets in steps, in an order of its own.
        "sscan": [[SETS, b"0", b"COUNT", b"1000"], [SETS, b"0", b"COUNT", b"1000", b"MATCH", PATTERNS],
                  [SETS, b"0", b"COUNT", [b"0", b"-1", b"x"]],
                  [SETS, [b"x", b"99999999999999999999999", b""], b"COUNT", b"99"],
                  [SETS, b"0", b"COUNT", b"99", [b"FROB", b"MATCH", b"COUNT"]]],
        "sinter": [[sets]],
        "sinterstore": [[SETS, sets]],
        "sintercard": [[b"1", SETS], [b"2", SETS, SETS], [b"3", SETS, SETS, SETS],
                       [b"2", SETS, SETS, some([(b"LIMIT", limits)], 1, 2)],
                       [[b"0", b"-1", b"1", b"2", b"3", b"x", b"01", b"9223372036854775808"], sets],
                       [b"1", SETS, [b"LIMIT", b"FROB"]]],
        "sunion": [[sets]],
        "sunionstore": [[SETS, sets]],
        "sdiff": [[sets]],
        "sdiffstore": [[SETS, sets]],
        **forms_of_sort(some),
    }


def forms_of_sort(some):
    """Equal items can come in any order, so nothing is written that is sorted by other texts."""
    limit = (b"LIMIT", [b"0", b"0", b"1", b"2", b"-1", b"100"], [b"0", b"1", b"2", b"5", b"-1", b"-2", b"100"])
    usual = [[b"ASC", b"DESC", b"desc"], limit, (b"GET", GETS)]
    by, texts, fixed = (b"BY", WEIGHTS), [b"ALPHA", b"alpha"], (b"BY", [b"nosort", b"", b"#"])
    reading = [[SORTED, some([texts, *usual], 0, 4)], [SORTED, texts, some(usual, 0, 3)],
               [SORTED, some([by, *usual], 1, 4)], [SORTED, texts, some([by, *usual], 1, 4)],
               [SORTED, some([fixed, *usual], 1, 4)],
               [SORTED, some([b"FROB", b"BY", b"LIMIT", b"GET", b"STORE", (b"LIMIT", ODD_COUNTS, COUNTS), by], 1, 3)]]
    store = (b"STORE", [b"l1", b"l1", b"l2", b"s1"])
    writing = [[SORTED, some([by, *usual], 0, 3), some([store], 1, 2)], [SORTED, texts, some([store, *usual], 1, 4)],
               [SORTED, some([store], 1, 1), some([fixed, *usual], 1, 4)]]
    return {"sort": reading + writing * 2, "sort_ro": [*reading, writing[0]]}


# SORT of Redis fails if an earlier command has met a number out of range. This command makes it forget that.
BEFORE_SORT = [b"INCRBYFLOAT", b"any number", b"0"]


def same_sorted(words, theirs, ours):
    """Whether the replies differ only in the order of equal items, or of the members of a set."""
    options = {word.upper() for word in words}
    keeps_order = any(word.upper() == b"BY" and b"*" not in pattern for word, pattern in zip(words, words[1:]))
    if theirs.kind != "*" or len(theirs.value) != len(ours.value) or not (keeps_order or b"ALPHA" in options):
        return False
    return bool(options & {b"LIMIT", b"GET"}) or sorted(theirs.plain()) == sorted(ours.plain())


UNORDERED = {"smembers", "spop", "srandmember", "sscan", "sinter", "sunion", "sdiff", "sort", "sort_ro"}
