"""Random Redis commands on lists, for rediscommands.py.

A command that waits gets a short timeout. What clients that really wait get is in test_blocking.py.
"""

LISTS = [b"l1", b"l1", b"l1", b"l2", b"l2", b"l 3", b"l4", b"k2", b"h1", b""]  # other commands use some, too
ITEMS = [b"a", b"a", b"b", b"b", b"c", b"0", b"-1", b"007", b"3.25", b"", b"a b", b"\x00\xff\r\n", b"A", b"x" * 70,
         b"9223372036854775807", b"long" * 900]
INDEXES = [b"0", b"1", b"2", b"5", b"-1", b"-2", b"-3", b"100", b"-100", b"9223372036854775807",
           b"-9223372036854775808", b"9223372036854775808", b"x", b"1.5", b"", b"01"]
# Redis cuts long indexes: docs/reference/commands.md.
SHORT_INDEXES = [index for index in INDEXES if len(index) < 10] + [b"9223372036854775808"]
COUNTS = [b"0", b"1", b"1", b"2", b"3", b"100", b"9223372036854775807", b"-1", b"-2", b"-9223372036854775808",
          b"9223372036854775808", b"x", b"", b"01"]
RANKS = [b"1", b"2", b"3", b"-1", b"-2", b"100", b"0", b"x"]
ENDS = [b"LEFT", b"RIGHT", b"left", b"Right"]
ODD_ENDS = [*ENDS, *ENDS, b"MIN"]
TIMEOUTS = [b"0.001", b"1e-3"]
ODD_TIMEOUTS = [b"-1", b"-0.5", b"x", b"", b"nan", b"inf", b"-inf", b"1e400", b" 1", b"1 ", b"9223372036854776"]


def forms(some):
    """some: the class Some of rediscommands.py."""
    items, lists = some(ITEMS, 1, 5), some(LISTS, 1, 3)
    number, odd_number = [b"1", b"2"], [b"0", b"-1", b"x", b"3", b"100", b"9223372036854775807"]
    options = some([(b"COUNT", COUNTS), (b"RANK", RANKS), (b"MAXLEN", COUNTS), b"FROB"], 1, 3)
    more = some([(b"COUNT", COUNTS), (b"count", [b"1", b"3"])], 0, 1)
    odd_more = some([(b"COUNT", COUNTS), b"COUNT", b"FROB"], 1, 2)
    return {
        "lpush": [[LISTS, items]] * 2,
        "rpush": [[LISTS, items]] * 2,
        "lpushx": [[LISTS, items]],
        "rpushx": [[LISTS, items]],
        "lpop": [[LISTS], [LISTS, COUNTS], [LISTS, b"1", b"1"]],
        "rpop": [[LISTS], [LISTS, COUNTS], [LISTS, b"1", b"1"]],
        "llen": [[LISTS]],
        "lrange": [[LISTS, INDEXES, INDEXES], [LISTS, b"0", b"-1"]],
        "lindex": [[LISTS, INDEXES]],
        "lset": [[LISTS, SHORT_INDEXES, ITEMS]],
        "linsert": [[LISTS, [b"BEFORE", b"after", b"AFTER", b"before"], ITEMS, ITEMS], [LISTS, b"FROB", ITEMS, ITEMS]],
        "lrem": [[LISTS, COUNTS, ITEMS]],
        "ltrim": [[LISTS, INDEXES, INDEXES], [LISTS, b"0", [b"3", b"-2"]]],
        "lpos": [[LISTS, ITEMS], [LISTS, ITEMS, options]],
        "lmove": [[LISTS, LISTS, ENDS, ENDS], [LISTS, LISTS, ODD_ENDS, ODD_ENDS]],
        "rpoplpush": [[LISTS, LISTS]],
        "lmpop": [[b"1", LISTS, ENDS, more], [b"2", LISTS, LISTS, ENDS, more], [number, lists, ODD_ENDS, odd_more],
                  [odd_number, lists, ENDS]],
        "blpop": [[lists, TIMEOUTS], [lists, ODD_TIMEOUTS]],
        "brpop": [[lists, TIMEOUTS], [lists, ODD_TIMEOUTS]],
        "blmove": [[LISTS, LISTS, ENDS, ENDS, TIMEOUTS], [LISTS, LISTS, ODD_ENDS, ODD_ENDS, ODD_TIMEOUTS]],
        "brpoplpush": [[LISTS, LISTS, TIMEOUTS], [LISTS, LISTS, ODD_TIMEOUTS]],
        "blmpop": [[TIMEOUTS, b"1", LISTS, ENDS, more], [TIMEOUTS, b"2", LISTS, LISTS, ENDS, more],
                   [TIMEOUTS, number, lists, ODD_ENDS, odd_more], [ODD_TIMEOUTS, odd_number, lists, ENDS]],
    }


BLOCKING = {"blpop", "brpop", "blmove", "brpoplpush", "blmpop", "bzpopmin", "bzpopmax", "bzmpop"}

# Each line is sent to a store without keys, together with those after it that begin with a space.
SEQUENCES = r"""
RPUSH l a b c|LPUSH l x y|LRANGE l 0 -1|LLEN l|LPUSHX m a|RPUSHX l z|LRANGE l -3 -1|LRANGE l 3 1|LRANGE l 9 12|
 LRANGE m 0 -1|LRANGE l x 1
RPUSH l a b c|LPOP l|RPOP l|LPOP l|EXISTS l|LPOP l|LPOP l 0|LPOP l 1|RPUSH l a b c|LPOP l 0|RPOP l 2|LPOP l 5|EXISTS l|
 LPOP l -1|LPOP l x
RPUSH l a b c|LINDEX l 0|LINDEX l -1|LINDEX l 3|LINDEX l -4|LINDEX l x|LINDEX m x|LSET l 1 B|LSET l -1 C|LSET l 3 x|
 LSET m 0 x|LSET m x x
RPUSH l a b c|LSET l x x|LRANGE l 0 -1|LINSERT l BEFORE a 1|LINSERT l AFTER c 2|LINSERT l AFTER a 3|
 LINSERT l BEFORE a 4|LRANGE l 0 -1
RPUSH l a b|LINSERT l AFTER x 1|LINSERT m AFTER x 1|LINSERT l FROB a 1|LINSERT l AFTER a 1|LINSERT l AFTER a 2|
 LINSERT l AFTER a 3|LRANGE l 0 -1
RPUSH l a b a c a|LREM l 2 a|LRANGE l 0 -1|RPUSH l a|LREM l -1 a|LRANGE l 0 -1|LREM l 0 x|LREM l 0 a|LREM l 0 b|
 LREM l 0 c|EXISTS l|LREM l 0 c
RPUSH l a b a c a|LREM l -9223372036854775808 a|LRANGE l 0 -1|LREM l x a|LREM l 9223372036854775808 a
RPUSH l a b c d e|LTRIM l 1 -2|LRANGE l 0 -1|LTRIM l 0 0|LRANGE l 0 -1|LTRIM l 1 0|EXISTS l|LTRIM l 0 0|LTRIM l x 0|
 RPUSH l a|LTRIM l -5 9|LLEN l
RPUSH l a b c 1 2 3 c c|LPOS l c|LPOS l c RANK 2|LPOS l c RANK -1|LPOS l c COUNT 2|LPOS l c COUNT 0|
 LPOS l c COUNT 2 RANK -1|LPOS l x|LPOS l x COUNT 1
RPUSH l a b c|LPOS l c MAXLEN 2|LPOS l c MAXLEN 3|LPOS l c RANK 0|LPOS l c COUNT -1|LPOS l c MAXLEN -1|LPOS l c RANK x|
 LPOS l c COUNT|LPOS m c FROB|LPOS l c RANK -9223372036854775808|LPOS l c RANK -9223372036854775807
RPUSH l a b c|LMOVE l m LEFT RIGHT|LMOVE l m RIGHT LEFT|LRANGE m 0 -1|LMOVE l l LEFT LEFT|LMOVE l m UP LEFT|
 LMOVE l m LEFT x|RPOPLPUSH l m|EXISTS l
RPUSH l a b c|EXPIRE l 1000|LMOVE l l LEFT RIGHT|LRANGE l 0 -1|LTRIM l 0 0|RPOPLPUSH l l|TTL l|LMOVE x l LEFT LEFT|
 SET s 1|LMOVE x s LEFT LEFT
RPUSH l a|SET s 1|LMOVE l s LEFT LEFT|LRANGE l 0 -1|LMOVE s l LEFT LEFT|RPOPLPUSH l s|LMPOP 1 s LEFT|LMPOP 2 s l LEFT|
 LMPOP 2 l s LEFT
LMPOP 1 l LEFT|RPUSH l a b c d|LMPOP 1 l LEFT|LMPOP 1 l RIGHT COUNT 2|LMPOP 2 m l LEFT COUNT 10|EXISTS l|
 LMPOP 1 l LEFT COUNT 1 COUNT 2|LMPOP 0 l LEFT
LMPOP 1 l LEFT COUNT 0|LMPOP 1 l LEFT COUNT 0 x|LMPOP 1 l LEFT COUNT|LMPOP 2 l LEFT|LMPOP 1 l FROB|LMPOP x l LEFT|
 LMPOP 1 l|LMPOP 9 l LEFT COUNT 1
RPUSH l a b|EXPIRE l 1000|RPUSH l c|TTL l|LPOP l 9|RPUSH l a|TTL l|GET l|HGET l f|TYPE l|RENAME l m|LRANGE m 0 -1|
 COPY m l|LRANGE l 0 -1|OBJECT ENCODING s
SET s v|LPUSH s a|RPUSHX s a|LPOP s|LPOP s 0|LPOP s 1|LLEN s|LRANGE s 0 1|LRANGE s x 1|LINDEX s 0|LINDEX s x|
 LSET s 0 a|LREM s 0 a|LTRIM s 0 1|LPOS s a
SET s v|LINSERT s AFTER a b|LINSERT s FROB a b|LMPOP 1 s LEFT|BLPOP s 0|BLPOP s x|BRPOPLPUSH s l 0|
 BLMOVE s l LEFT LEFT 0|BLMPOP 0 1 s LEFT
RPUSH l a b c d|BLPOP x l 0|BRPOP l x 0|BLMOVE l m LEFT LEFT 0|BRPOPLPUSH l m 0|EXISTS l|LRANGE m 0 -1|
 BLMPOP 0 2 l m LEFT COUNT 5|EXISTS m
BLPOP l -1|BLPOP l x|BLPOP l 0.001|BLMOVE l m LEFT LEFT 0.001|BRPOPLPUSH l m 0.001|BLMPOP 0.001 1 l LEFT|
 BLMPOP x 1 l FROB|BLMPOP x 1 l LEFT
MULTI|BLPOP l 0|BRPOP l m 0|BLMOVE l m LEFT LEFT 0|BRPOPLPUSH l m 0|BLMPOP 0 1 l LEFT|RPUSH l a b c|BLPOP l 0|
 BLMOVE l m LEFT LEFT 0|EXEC|LRANGE m 0 -1
EVAL "return redis.call('BLMPOP', '0', '1', 'l', 'LEFT')" 1 l|EVAL "return redis.call('BLPOP', 'l', '0')" 1 l|
 EVAL "return redis.call('LPUSH', 'l', 'a')" 1 l
""".replace("|\n ", "|")
