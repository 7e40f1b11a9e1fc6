"""Random Redis commands on streams, for rediscommands.py.

Ids do not come from the clock here, and a read waits for 1 ms at most. test_streams.py has the rest.
"""

STREAMS = [b"x1"] * 8 + [b"x 2", b"k2", b""]  # other commands use some, too
GROUPS = [b"g"] * 6 + [b"STREAMS", b""]
CONSUMERS = [b"ann", b"ann", b"bob", b"", b"a\xff b"]
MAX = b"18446744073709551615"
IDS = [b"0", b"1", b"1-1", b"1-2", b"1-3", b"2", b"2-1", b"2-2", b"3-0", b"3-1", b"5", b"9-9"]
ODD_IDS = [*IDS, b"-", b"+", b"x", b"", b"1-", b"-1", b"1-2-3", b"01-01", b"+1", b" 1", b"1 ", b"(1", b"$", b">",
           b"18446744073709551616", b"0" * 128]
NEW_IDS = [b"0-*", b"1-*", b"1-*", b"1-*", b"2-*", b"2-*", b"3-*", b"9-*", b"9-*"]
BOUNDS = [*IDS, b"-", b"+", b"(1", b"(1-1", b"(2-0", b"(0-0", b"(-", b"(", b"(" + MAX + b"-" + MAX, b"x", MAX]
COUNTS = [b"1", b"1", b"2", b"3", b"100", b"0", b"-1", b"x", b"9223372036854775807"]
IDLE = [b"0", b"0", b"0", b"-5", b"300000", b"x"]  # an entry is idle for less than a story takes, or for 500 s
TEXTS = [b"f", b"v", b"", b"7", b"-1", b"\x00\xff\r\n", b"a b"]
TRIMS = [(b"MAXLEN", COUNTS), (b"maxlen", [b"=", b"~"], COUNTS), (b"MINID", ODD_IDS), (b"minid", b"=", IDS),
         (b"MINID", b"~", [b"0", b"77"]), (b"LIMIT", COUNTS)]
CLAIMS = [b"FORCE", b"justid", (b"IDLE", [b"500000", b"0", b"-7", b"x"]), (b"TIME", [b"1", b"-1", MAX[:-2], b"x"]),
          (b"RETRYCOUNT", COUNTS[:-1]), (b"LASTID", ODD_IDS), b"FROB"]


def forms(some):
    """some: the class Some of rediscommands.py."""
    fields, ids = some([(TEXTS, TEXTS)], 1, 2), some(IDS, 1, 4)
    count, odd_count = some([(b"COUNT", COUNTS)], 0, 1), some([(b"COUNT", COUNTS), b"COUNT", b"FROB"], 1, 2)
    reading = some([(b"COUNT", COUNTS), b"NOACK", (b"BLOCK", [b"1", b"-1", b"x"]), (b"GROUP", b"g", b"c")], 1, 2)
    read = some([(b"ENTRIESREAD", COUNTS[:-1]), b"MKSTREAM"], 0, 2)
    group = [b"GROUP", GROUPS, CONSUMERS]
    return {
        "xadd": [[STREAMS, NEW_IDS, fields]] * 5 + [
            [STREAMS, ODD_IDS, fields], [STREAMS, some([*TRIMS, b"NOMKSTREAM"], 1, 2), NEW_IDS, fields],
            [STREAMS, NEW_IDS, some(TEXTS, 1, 3)]],
        "xlen": [[STREAMS]],
        "xrange": [[STREAMS, b"-", b"+", count], [STREAMS, BOUNDS, BOUNDS, count], [STREAMS, b"-", BOUNDS, odd_count]],
        "xrevrange": [[STREAMS, b"+", b"-", count], [STREAMS, BOUNDS, BOUNDS, count]],
        "xdel": [[STREAMS, ids], [STREAMS, some(ODD_IDS, 1, 2)]],
        "xtrim": [[STREAMS, some(TRIMS, 1, 1)], [STREAMS, some([*TRIMS, b"FROB"], 1, 3)]],
        "xsetid": [[STREAMS, ODD_IDS], [STREAMS, IDS, some([(b"ENTRIESADDED", COUNTS[:-1]), (b"MAXDELETEDID", IDS)])]],
        "xread": [[count, b"STREAMS", STREAMS, ODD_IDS], [count, b"streams", STREAMS, STREAMS, IDS, IDS],
                  [reading, b"STREAMS", STREAMS, [b"$", b"0"]], [b"STREAMS", STREAMS, STREAMS, IDS]],
        "xreadgroup": [[*group, count, b"STREAMS", STREAMS, b">"]] * 3 + [
            [*group, count, b"STREAMS", STREAMS, [b"0", b"1-1"]], [*group, reading, b"STREAMS", STREAMS, b">"],
            [*group, count, b"STREAMS", STREAMS, STREAMS, [b">", b"0"], [b">", *ODD_IDS]],
            [b"COUNT", b"1", b"NOACK", b"STREAMS", STREAMS, b">"]],
        "xgroup": [[b"CREATE", STREAMS, GROUPS, b"0", b"MKSTREAM"]] * 4 + [
            [b"create", STREAMS, GROUPS, ODD_IDS, read], [b"SETID", STREAMS, GROUPS, [b"$", *ODD_IDS], read],
            [b"DESTROY", STREAMS, GROUPS], [[b"CREATECONSUMER", b"DELCONSUMER"], STREAMS, GROUPS, CONSUMERS],
            [[b"FROB", b"DESTROY"], STREAMS]],
        "xack": [[STREAMS, GROUPS, ids], [STREAMS, GROUPS, some(ODD_IDS, 1, 2)]],
        "xpending": [[STREAMS, GROUPS], [STREAMS, GROUPS, b"-", b"+", COUNTS, some(CONSUMERS, 0, 1)],
                     [STREAMS, GROUPS, some([(b"IDLE", IDLE)], 0, 1), BOUNDS, BOUNDS, some(COUNTS, 0, 2)]],
        "xclaim": [[STREAMS, GROUPS, CONSUMERS, IDLE, ids, some(CLAIMS, 0, 3)]],
        "xautoclaim": [[STREAMS, GROUPS, CONSUMERS, IDLE, [b"0", *BOUNDS], count, some([b"JUSTID"], 0, 1)],
                       [STREAMS, GROUPS, CONSUMERS, b"0", b"-", odd_count]],
        "xinfo": [[b"STREAM", STREAMS], [b"stream", STREAMS, b"FULL", count], [b"STREAM", STREAMS, odd_count],
                  [b"GROUPS", STREAMS], [b"CONSUMERS", STREAMS, GROUPS], [b"FROB", STREAMS]],
    }


# A random change could make these wait for ever, or compare an idle time with 1 ms.
UNWATCHED = {"xack", "xautoclaim", "xclaim", "xgroup", "xreadgroup", "xsetid"}  # for Redis' WATCH, no changes
UNCHANGED = {"xread", "xreadgroup", "xclaim", "xautoclaim", "xpending"}
TIMED = {"xpending", "xinfo"}
NEAR_MS = 10_000


def same(theirs, ours, name=None):
    """Compares replies that contain times. name: of the field whose value they are."""
    if name in (b"radix-tree-keys", b"radix-tree-nodes"):
        return theirs.kind == ours.kind
    if name in (b"entries-read", b"lag"):  # Redis 7.4 miscounts: test_newer_commands.py compares these
        return not ours.is_error
    if name in (b"idle", b"inactive", b"seen-time", b"active-time"):
        return theirs.kind == ours.kind and (theirs.value < 0) == (ours.value < 0) and \
            abs(theirs.value - ours.value) <= NEAR_MS
    if theirs.raw == ours.raw:
        return True
    if theirs.kind != ours.kind or not isinstance(theirs.value, list) or len(theirs.value) != len(ours.value or []):
        return False
    names = [None, *(part.value for part in theirs.value)]
    if [part.kind for part in theirs.value] in (list("$$::"), list("$::")):  # a pending entry
        names[-3] = b"idle"
    return all(same(*three) for three in zip(theirs.value, ours.value, names))


# Each line is sent to a store without keys, together with those after it that begin with a space.
SEQUENCES = r"""
XADD x 0-0 f v|XADD x 0-* f v|XADD x 5-18446744073709551615 f v|XADD x 6-1-* f v|
 XADD x 18446744073709551615-18446744073709551614 f v|XADD x * f v|XADD x * f v|XREAD STREAMS x 6|XRANGE x (6 +
XADD x 7 f v|EXPIRE x 1000|XDEL x 7 7|EXISTS x|TTL x|TYPE x|XADD x 7 f v|XADD x 7-* f v|XTRIM x MAXLEN 0|TTL x|
 XINFO STREAM x|OBJECT ENCODING x|DEL x|XADD x 1 f v|XADD y MAXLEN 0 1 f v|XLEN y|EXISTS y
XGROUP CREATE x g $ MKSTREAM|XGROUP DESTROY x g|EXISTS x|XADD x 1 f v|XGROUP CREATE x g 0|
 XREADGROUP GROUP g c STREAMS x >|XGROUP DESTROY x g|XGROUP CREATE x g 0|XPENDING x g|XINFO CONSUMERS x g
XADD x 1 a 1|XADD x 2 b 2|XADD x 3 c 3|XGROUP CREATE x g 0|XREADGROUP GROUP g c COUNT 1 STREAMS x x > >|XDEL x 1|
 XREADGROUP GROUP g c STREAMS x 0|XINFO GROUPS x|XAUTOCLAIM x g d 0 0 COUNT 1|XAUTOCLAIM x g d 0 0|XPENDING x g|
 XCLAIM x g e 0 2 2 3 FORCE|XINFO STREAM x FULL|XGROUP DELCONSUMER x g e|XPENDING x g
XGROUP CREATE x g $ MKSTREAM|MULTI|XREAD BLOCK 0 STREAMS x $|XREADGROUP GROUP g c BLOCK 0 STREAMS x >|XADD x 1 f v|
 XREAD BLOCK 0 STREAMS x 0|EXEC|EVAL "return redis.call('XREAD', 'STREAMS', 'x', '0')" 1 x|
 EVAL "return redis.call('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 'x', '>')" 1 x
COMMAND GETKEYS XREAD COUNT 1 STREAMS a b 0 0|COMMAND GETKEYS XREADGROUP GROUP STREAMS c NOACK STREAMS a >|
 COMMAND GETKEYS XGROUP CREATE a g 0|COMMAND GETKEYS XINFO STREAM a
""".replace("|\n ", "|")
