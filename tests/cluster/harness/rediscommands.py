"""Random Redis commands for test_conformance.py: what is sent, and how two replies are compared.

    FORMS     per command, the forms in which it is sent: lists of words, in which a pattern stands for
              a random choice
    Story     a random sequence from a seed
    same()    whether two servers' replies to one command are equal as far as they can be
"""

import hashlib
import os
import random
import time

import dumped
import redislists
import redissets
import redissortedsets
import redisstreams

NEAR_S = 10  # what two servers may differ in a time: they are asked one after the other

KEYS = [b"k1", b"k2", b"k3", b"K1", b"num", b"float", b"a b", b"\x00\xff\r\n", b"q\"'\\", b"h[a]*?",
        b"long" * 90, b"h1", b"h 3", b"s1", b"z1", b"l1", b""]
HYPERLOGLOGS = [b"p1", b"p2", b"p3"]  # no other command reads them: only Redis keeps the count in the string
HASHES = [b"h1", b"h1", b"h2", b"h 3", b"k1", b""]  # string commands use some of them, too
VALUES = [b"", b"0", b"1", b"-1", b"10", b"007", b"3.25", b"-0.5", b"1e3", b"9223372036854775806",
          b"9223372036854775807", b"-9223372036854775808", b"9223372036854775808", b" 1", b"1 ",
          b"hello", b"hello world", b"\x00\x01\xfe\xff", b"two\r\nlines", b"OK", b"$-1\r\n", b"x" * 45,
          b"y" * 44, b"z" * 3000, "größe".encode()]
INTEGERS = [b"0", b"1", b"-1", b"2", b"10", b"100", b"-100", b"9223372036854775807",
            b"-9223372036854775808", b"9223372036854775808", b"+1", b"01", b"-0", b" 1", b"1 ", b"1.0",
            b"1e3", b"0x10", b"abc", b"", b"-", b"99999999999999999999"]
FLOATS = [b"0", b"1", b"-1", b"0.1", b"0.2", b"3.0e3", b"1e-3", b"-2.5", b"5.0e17", b"1e400", b"nan",
          b"inf", b"-inf", b"0x10", b"abc", b"", b" 1", b"1 ", b"1.", b".5", b"100000000000000000000",
          b"0.00000000000000001", b"1e308", b"-1e308", b"123456789.123456789", b"1e17", b"17179869184.5"]
OFFSETS = [b"0", b"1", b"3", b"5", b"-1", b"-3", b"40", b"100", b"536870912",
           b"9223372036854775807", b"-9223372036854775808", b"abc", b"1.5", b"-100", b""]
BITS = [b"0", b"1", b"0", b"1", b"2", b"-1", b"x", b""]
BIT_OFFSETS = [b"0", b"1", b"7", b"8", b"9", b"15", b"63", b"64", b"100", b"301", b"20000"]
ODD_BIT_OFFSETS = [b"-1", b"4294967296", b"9223372036854775807", b"99999999999999999999", b"abc", b"1.5", b"",
                   b"#0", b" 1", b"01"]
BIT_RANGE = [b"0", b"1", b"2", b"3", b"5", b"9", b"17", b"40", b"30000", b"-1", b"-2", b"-5", b"-9", b"-50",
             b"9223372036854775807", b"-9223372036854775808", b"x"]
UNITS = [b"BIT", b"byte", b"bit", b"BYTE", b"frob"]
FIELD_TYPES = [b"i1", b"i2", b"i5", b"i8", b"i13", b"i16", b"i32", b"i63", b"i64",
               b"u1", b"u2", b"u5", b"u8", b"u13", b"u16", b"u32", b"u63"]
ODD_FIELD_TYPES = [b"u64", b"i65", b"i0", b"u", b"", b"I8", b"x8", b"u08", b"8", b"i-1"]
FIELD_OFFSETS = [*BIT_OFFSETS, b"#0", b"#1", b"#2", b"#7"]
# None so far below 0 that OVERFLOW SAT of Redis makes it a positive one: docs/reference/commands.md.
FIELD_NUMBERS = [b"0", b"1", b"-1", b"2", b"100", b"-100", b"127", b"128", b"-128", b"-129", b"255", b"256",
                 b"65535", b"2147483647", b"-2147483649", b"9223372036854775807", b"-4611686018427387904"]
FIELDS = [(b"GET", FIELD_TYPES, FIELD_OFFSETS), (b"SET", FIELD_TYPES, FIELD_OFFSETS, FIELD_NUMBERS),
          (b"incrby", FIELD_TYPES, FIELD_OFFSETS, FIELD_NUMBERS),
          (b"INCRBY", FIELD_TYPES, FIELD_OFFSETS, FIELD_NUMBERS),
          (b"OVERFLOW", [b"WRAP", b"SAT", b"fail", b"FAIL"])]
ODD_FIELDS = [*FIELDS, (b"GET", ODD_FIELD_TYPES, FIELD_OFFSETS), (b"SET", FIELD_TYPES, ODD_BIT_OFFSETS, b"1"),
              (b"SET", FIELD_TYPES, FIELD_OFFSETS, [b"x", b"", b"9223372036854775808"]), (b"OVERFLOW", b"frob"),
              (b"GET", b"u8"), (b"OVERFLOW",), (b"frob",)]
ODD_TTLS = [b"0", b"-1", b"-100", b"9223372036854775807", b"abc", b"1.5", b"-9223372036854775808",
            b"9223372036854775", b"99999999999999999999", b"18446744073709551616"]
# None that ends while a story goes on: two servers would not agree on whether it has.
TTLS = [b"100", b"1000", b"100000", b"5000", *ODD_TTLS]
MS_TTLS = [b"100000", b"200000", b"1000000", *ODD_TTLS]
RESTORE_TTLS = [b"0", b"0", b"100000", b"-1", b"x"]
WHENS = [b"NX", b"XX", b"GT", b"LT"]
PATTERNS = [b"*", b"k?", b"k*", b"[kK]1", b"[^k]*", b"k[1-2]", b"\\k1", b"h\\[a\\]*", b"h[a]*", b"", b"k",
            b"*1", b"?**", b"?", b"k[", b"k[1", b"k\\", b"[a-", b"*b", b"a b", b"*[0-9]", b"[3-1]*", b"nu?"]
SCRIPTS = [b"return 1", b"return {KEYS[1], ARGV[1], #KEYS}", b"return redis.call('GET', KEYS[1])", b"x", b"",
           b"return redis.pcall('INCR', KEYS[1])", b"redis.call('SET', KEYS[1], ARGV[1]) error('x')"]
SHAS = [*(hashlib.sha1(script).hexdigest().encode() for script in SCRIPTS), b"x", b"0" * 40]
NAMES = [b"me", b"", b"with space", b"a\nb", b"x" * 60, "ä".encode()]
COMMANDS = [b"get", b"SET", b"mset", b"Del", b"nosuch", b"rename", b"ping", b"copy", b"getex"]


class Near:
    """A Unix time so many seconds from now, in a unit of so many a second."""

    def __init__(self, units):
        self.units = units

    def pick(self, rng):
        off = rng.choice((1000, 5000, 100000, -1000, None, None))
        if off is None:
            return rng.choice((b"0", b"-1", b"1", b"abc", b"1.5", b"99999999999999999999",
                               b"-9223372036854775808", b"9223372036854775807", b"9223372036854776"))
        return b"%d" % ((int(time.time()) + off) * self.units)


class Fresh:
    """A time to live like none before it: with the same again, GT and LT would tell by the millisecond in
    which each of the two servers takes the command."""

    def __init__(self, units):
        self.units = units

    def pick(self, rng):
        return b"%d" % (rng.randrange(200, 2_000_000) * self.units)


class Some:
    """Words of a list of choices, from `least` to `most` of them."""

    def __init__(self, choices, least=1, most=3):
        self.choices, self.least, self.most = choices, least, most

    def pick_all(self, rng):
        count = rng.randint(self.least, self.most)
        words = []
        for _ in range(count):
            chosen = rng.choice(self.choices)
            words += [pick(part, rng) for part in (chosen if isinstance(chosen, tuple) else (chosen,))]
        return words


def pick(part, rng):
    if isinstance(part, list):
        return rng.choice(part)
    return part.pick(rng) if hasattr(part, "pick") else part


SECONDS, MILLIS = Near(1), Near(1000)
NAMES_OF_FIELDS = [b"f", b"g", b"num", b"float", b"", b"\x00\xff\r\n", b"a b", b"F", b"long" * 90]
RANDOM_COUNTS = [b"0", b"1", b"2", b"5", b"100", b"-1", b"-7", b"4611686018427387904", b"-9223372036854775808",
                 b"9223372036854775808", b"x", b"1.5", b""]
EXPIRY = [(b"EX", TTLS), (b"PX", MS_TTLS), (b"EXAT", SECONDS), (b"PXAT", MILLIS)]
NUMBERS = [b"num", b"num", b"num", b"k1", b"float"]

# What is compared: "raw" bytes, or what same() says.
FORMS = {
    # strings
    "get": [[KEYS]],
    "getex": [[KEYS], [KEYS, Some(EXPIRY, 1, 1)], [KEYS, Some(EXPIRY + [b"PERSIST", b"FROB"], 0, 2)]],
    "getdel": [[KEYS]],
    "getset": [[KEYS, VALUES]],
    "set": [[KEYS, VALUES], [KEYS, VALUES], [NUMBERS, INTEGERS],
            [KEYS, VALUES, Some(EXPIRY, 1, 1)],
            [KEYS, VALUES, Some([b"NX", b"XX", b"GET", b"KEEPTTL", b"FROB", *EXPIRY], 1, 3)]],
    "setnx": [[KEYS, VALUES]],
    "msetnx": [[Some([(KEYS, VALUES)], 1, 3)]],
    "setex": [[KEYS, TTLS, VALUES]],
    "psetex": [[KEYS, MS_TTLS, VALUES]],
    "mset": [[Some([(KEYS, VALUES)], 1, 4)], [Some([(NUMBERS, INTEGERS)], 1, 3)]],
    "mget": [[Some(KEYS, 1, 4)]],
    "strlen": [[KEYS]],
    "append": [[KEYS, VALUES]],
    "setrange": [[KEYS, OFFSETS, VALUES]],
    "getrange": [[KEYS, OFFSETS, OFFSETS]],
    "substr": [[KEYS, OFFSETS, OFFSETS]],
    "lcs": [[KEYS, KEYS], [KEYS, KEYS, b"LEN"],
            [KEYS, KEYS, b"IDX", Some([(b"MINMATCHLEN", [b"0", b"2", b"4", b"-1"]), b"WITHMATCHLEN"], 0, 2)],
            [KEYS, KEYS, Some([b"LEN", b"IDX", b"withmatchlen", b"MINMATCHLEN", b"1", b"frob"], 1, 3)]],
    # bits
    "getbit": [[KEYS, BIT_OFFSETS], [KEYS, ODD_BIT_OFFSETS]],
    "pfadd": [[HYPERLOGLOGS], [HYPERLOGLOGS, Some(VALUES)]],
    "pfcount": [[Some(HYPERLOGLOGS)], [Some(HYPERLOGLOGS + KEYS)]],
    "pfmerge": [[Some(HYPERLOGLOGS)], [HYPERLOGLOGS, Some(HYPERLOGLOGS + KEYS)]],
    "setbit": [[KEYS, BIT_OFFSETS, BITS], [KEYS, BIT_OFFSETS, [b"0", b"1"]], [KEYS, ODD_BIT_OFFSETS, BITS]],
    "bitcount": [[KEYS], [KEYS, BIT_RANGE, BIT_RANGE], [KEYS, BIT_RANGE, BIT_RANGE, UNITS], [KEYS, BIT_RANGE]],
    "bitpos": [[KEYS, BITS], [KEYS, BITS, BIT_RANGE], [KEYS, BITS, BIT_RANGE, BIT_RANGE],
               [KEYS, BITS, BIT_RANGE, BIT_RANGE, UNITS]],
    "bitop": [[[b"AND", b"or", b"XOR"], KEYS, Some(KEYS, 1, 4)], [[b"NOT", b"not"], KEYS, Some(KEYS, 1, 2)],
              [b"frob", KEYS, KEYS]],
    "bitfield": [[KEYS, Some(FIELDS, 0, 4)], [KEYS, Some(FIELDS, 1, 4)], [KEYS, Some(ODD_FIELDS, 1, 2)]],
    "bitfield_ro": [[KEYS, Some(FIELDS[:1], 0, 4)], [KEYS, Some(ODD_FIELDS, 1, 2)]],
    # numbers
    "incr": [[NUMBERS], [KEYS]],
    "decr": [[NUMBERS], [KEYS]],
    "incrby": [[NUMBERS, INTEGERS]],
    "decrby": [[NUMBERS, INTEGERS]],
    "incrbyfloat": [[NUMBERS, FLOATS], [[b"float"], FLOATS], [KEYS, FLOATS]],
    # hashes
    "hset": [[HASHES, Some([(NAMES_OF_FIELDS, VALUES)], 1, 4)], [HASHES, Some([(NAMES_OF_FIELDS, VALUES)], 1, 4)],
             [HASHES, [b"num", b"float"], INTEGERS], [HASHES, NAMES_OF_FIELDS, VALUES, NAMES_OF_FIELDS], [KEYS, b"f"]],
    "hmset": [[HASHES, Some([(NAMES_OF_FIELDS, VALUES)], 1, 3)], [HASHES, NAMES_OF_FIELDS, VALUES, NAMES_OF_FIELDS]],
    "hsetnx": [[HASHES, NAMES_OF_FIELDS, VALUES]],
    "hget": [[HASHES, NAMES_OF_FIELDS]],
    "hmget": [[HASHES, Some(NAMES_OF_FIELDS, 1, 4)]],
    "hdel": [[HASHES, Some(NAMES_OF_FIELDS, 1, 5)]],
    "hexists": [[HASHES, NAMES_OF_FIELDS]],
    "hlen": [[HASHES]],
    "hstrlen": [[HASHES, NAMES_OF_FIELDS]],
    "hkeys": [[HASHES]],
    "hvals": [[HASHES]],
    "hgetall": [[HASHES]],
    "hincrby": [[HASHES, [b"num", b"float"], INTEGERS], [HASHES, NAMES_OF_FIELDS, INTEGERS]],
    "hincrbyfloat": [[HASHES, [b"num", b"float"], FLOATS], [HASHES, NAMES_OF_FIELDS, FLOATS]],
    "hrandfield": [[HASHES], [HASHES, RANDOM_COUNTS], [HASHES, RANDOM_COUNTS, [b"WITHVALUES", b"withvalues", b"FROB"]]],
    # Without a COUNT of at least their size, Redis returns large hashes in steps, in an order of its own.
    "hscan": [[HASHES, b"0", b"COUNT", b"1000"], [HASHES, b"0", b"COUNT", b"1000", b"MATCH", [*PATTERNS, b"f*"]],
              [HASHES, b"0", b"COUNT", [b"0", b"-1", b"x"]],
              [HASHES, [b"x", b"99999999999999999999999", b""], b"COUNT", b"99"],
              [HASHES, b"0", b"COUNT", b"99", [b"FROB", b"MATCH", b"COUNT"]],
              [HASHES, b"0", b"COUNT", b"99", b"TYPE", b"hash"]],
    # keys
    "del": [[Some(KEYS, 1, 3)]],
    "unlink": [[Some(KEYS, 1, 3)]],
    "exists": [[Some(KEYS, 1, 4)]],
    "touch": [[Some(KEYS, 1, 4)]],
    "dbsize": [[]],
    "expire": [[KEYS, TTLS], [KEYS, Fresh(1), Some(WHENS, 1, 2)], [KEYS, ODD_TTLS, [b"NX", b"XX"]],
               [KEYS, TTLS, [b"frob"]]],
    "pexpire": [[KEYS, MS_TTLS], [KEYS, Fresh(1000), Some(WHENS, 1, 2)], [KEYS, ODD_TTLS, [b"NX", b"XX"]]],
    "expireat": [[KEYS, SECONDS], [KEYS, SECONDS, Some(WHENS, 1, 2)]],
    "pexpireat": [[KEYS, MILLIS], [KEYS, MILLIS, Some(WHENS, 1, 2)]],
    "persist": [[KEYS]],
    "ttl": [[KEYS]],
    "pttl": [[KEYS]],
    "expiretime": [[KEYS]],
    "pexpiretime": [[KEYS]],
    "type": [[KEYS]],
    "rename": [[KEYS, KEYS]],
    "renamenx": [[KEYS, KEYS]],
    "copy": [[KEYS, KEYS],
             [KEYS, KEYS, Some([b"REPLACE", (b"DB", [b"0", b"1", b"3", b"16", b"-1", b"x"]), b"FROB"], 1, 2)]],
    "dump": [[KEYS]],
    "restore": [[KEYS, RESTORE_TTLS, dumped.GOOD], [KEYS, RESTORE_TTLS, dumped.GOOD + dumped.BAD, b"REPLACE"],
                [KEYS, [b"0", b"1", b"4102444800000"], dumped.GOOD, b"ABSTTL", Some([b"replace"], 0, 1)],
                [KEYS, b"0", dumped.GOOD, Some([b"REPLACE", (b"IDLETIME", [b"0", b"-1", b"x"]), b"FROB",
                                                (b"FREQ", [b"0", b"255", b"256", b"-1"]), b"FREQ"])]],
    "randomkey": [[]],
    "scan": [[b"0", b"COUNT", b"1000"], [b"0", b"COUNT", b"1000", b"MATCH", PATTERNS],
             [b"0", b"MATCH", PATTERNS, b"COUNT", [b"1000", b"0", b"-1", b"x"]],
             [[b"x", b"99999999999999999999999"]], [b"", b"COUNT", b"1000"],
             [b"0", b"COUNT", b"1000", b"TYPE", [b"string", b"STRING", b"list", b"hash"]],
             [b"0", [b"FROB", b"MATCH", b"COUNT"]]],
    "keys": [[PATTERNS]],
    "flushall": [[], [[b"ASYNC", b"sync", b"FROB"]]],
    "move": [[KEYS, [b"0", b"1", b"3", b"16", b"-1", b"99999999999", b"x"]]],
    "swapdb": [[[b"0", b"1", b"16", b"-1", b"x"], [b"1", b"3", b"0", b"99999999999"]]],
    "flushdb": [[], [[b"ASYNC", b"sync", b"FROB"]]],
    # connection
    "ping": [[], [VALUES]],
    "echo": [[VALUES]],
    "select": [[[b"0", b"1", b"0", b"3"]]],  # after another one, the database differs: docs/reference/commands.md
    "acl": [[b"WHOAMI"], [b"USERS"]],
    "auth": [[VALUES], [[b"default", b"nobody"], VALUES]],
    "hello": [[], [[b"2", b"3"]], [[b"1", b"4", b"x", b"-1"]],
              [[b"2", b"3"], b"SETNAME", NAMES], [[b"2", b"3"], b"AUTH", [b"default", b"no"], VALUES],
              [[b"2", b"3"], [b"FROB", b"SETNAME", b"AUTH"]], [[b"2", b"3"], b"AUTH", b"default"]],
    "client": [[b"ID"], [b"SETNAME", NAMES], [b"GETNAME"], [b"INFO"], [b"LIST"],
               [b"LIST", b"TYPE", [b"normal", b"replica", b"pubsub", b"frob"]],
               [b"LIST", b"ID", [b"999999", b"x"]], [b"LIST", b"FROB"],
               [b"KILL", [b"1.2.3.4:5", b"x"]], [b"KILL", b"ID", [b"999999", b"x", b"0"]],
               [b"KILL", b"TYPE", [b"frob", b"pubsub"]], [b"KILL", b"ADDR", b"1.2.3.4:5"],
               [b"KILL", b"SKIPME", [b"frob"]], [b"KILL", b"USER", [b"nobody"]],
               [b"NO-EVICT", [b"on", b"OFF", b"frob"]], [b"REPLY", [b"on", b"frob"]],
               [b"NO-TOUCH", [b"on", b"OFF", b"frob"]], [b"SETINFO", [b"LIB-NAME", b"lib-ver", b"frob"], NAMES],
               [b"FROB"], [b"GETNAME", b"x"]],
    "quit": [[]],
    "reset": [[]],
    # server
    "info": [[], [[b"server", b"CLIENTS", b"memory", b"stats", b"replication", b"all", b"default",
                   b"everything", b"keyspace", b"nosuch"]], [b"server", b"memory"]],
    "config": [[b"GET", [b"save", b"appendonly", b"maxmemory", b"databases", b"nosuch"]], [b"GET"],
               [b"RESETSTAT"], [b"SET", b"nosuch", b"1"], [b"SET"], [b"FROB"],
               [b"SET", b"slowlog-log-slower-than", [b"10000", b"x"]],
               [b"SET", b"slowlog-max-len", [b"128", b"x"]], [b"SET", b"slowlog-max-len"]],
    "command": [[b"COUNT"], [b"LIST"], [b"INFO", b"get"], [b"INFO", [b"nosuch", b"lpushh"]],
                [b"DOCS", b"get"], [b"DOCS", b"nosuch"], [b"FROB"],
                [[b"GETKEYS", b"GETKEYSANDFLAGS"], COMMANDS, Some(KEYS, 0, 3)],
                [b"GETKEYS", [b"object", b"MEMORY", b"config", b"client"],
                 [b"ENCODING", b"usage", b"GET", b"ID", b"HELP", b"FROB"], Some(KEYS, 0, 2)]],
    "time": [[]],
    "role": [[]],
    "replicaof": [[[b"NO", b"no"], b"one"], [b"NO ONE"]],
    "slaveof": [[b"no", b"ONE"], [b"NO", b"ONE", b"x"]],
    "lolwut": [[], [b"VERSION", [b"1", b"x"]]],
    "memory": [[b"USAGE", KEYS], [b"USAGE", KEYS, b"SAMPLES", [b"0", b"5", b"-1", b"x"]],
               [b"USAGE"], [b"FROB"], [b"USAGE", KEYS, b"FROB"], [b"STATS"], [b"DOCTOR"], [b"MALLOC-STATS"]],
    "object": [[b"ENCODING", KEYS], [b"FREQ", KEYS], [b"IDLETIME", KEYS], [b"FROB", KEYS],
               [b"ENCODING"], [b"REFCOUNT", KEYS]],
    "slowlog": [[b"LEN"], [b"GET"], [b"GET", [b"1", b"-1", b"-2", b"x"]], [b"RESET"], [b"FROB"]],
    "latency": [[b"LATEST"], [b"RESET"], [b"RESET", b"command"], [b"HISTORY", [b"command", b"nosuch"]],
                [b"FROB"]],
    "lastsave": [[]],
    "bgsave": [[], [[b"SCHEDULE", b"FROB"]]],
    "wait": [[b"0", [b"0", b"10"]], [b"1", b"1"], [[b"x", b"1.5", b"-1"], b"1"], [b"1", [b"-1", b"x"]]],
    "waitaof": [[b"0", b"0", [b"0", b"10"]], [b"0", b"1", b"1"], [[b"x", b"2", b"0"], [b"0", b"-1", b"x"], [b"1", b"-1"]]],
    "function": [[b"FLUSH"], [b"FLUSH", [b"async", b"SYNC"]], [b"FLUSH", b"FROB"], [b"FROB"]],
    "module": [[b"LIST"], [b"LIST", b"x"], [b"FROB"]],
    "cluster": [[[b"INFO", b"nodes", b"SLOTS", b"MYID"]]],
    "readonly": [[], [b"x"]],
    "readwrite": [[], [b"x"]],
    "asking": [[], [b"x"]],
    # Without subscribers: what these get is in test_pubsub.py.
    "publish": [[KEYS, VALUES]],
    "spublish": [[KEYS, VALUES]],
    "pubsub": [[b"CHANNELS"], [b"CHANNELS", PATTERNS], [b"channels", b"a", b"b"], [b"NUMPAT"], [b"NUMPAT", b"a"],
               [b"NUMSUB", Some(KEYS, 0, 3)], [b"SHARDCHANNELS"], [b"SHARDNUMSUB", Some(KEYS, 0, 3)], [b"FROB"]],
    "subscribe": [[]],
    "psubscribe": [[]],
    "ssubscribe": [[]],
    "unsubscribe": [[], [KEYS]],
    "punsubscribe": [[], [PATTERNS]],
    "sunsubscribe": [[], [KEYS]],
    # scripts: more of them are in test_scripts.py
    "eval": [[SCRIPTS, [b"0", b"1", b"-1", b"9", b"x"], Some(KEYS, 0, 3)]],
    "eval_ro": [[SCRIPTS, [b"0", b"1"], Some(KEYS, 0, 3)]],
    "evalsha": [[SHAS, b"1", Some(KEYS, 0, 2)]],
    "evalsha_ro": [[SHAS, b"1", Some(KEYS, 0, 2)]],
    "fcall": [[b"none", [b"0", b"1"], Some(KEYS, 0, 2)]],  # more in test_functions.py
    "fcall_ro": [[b"none", [b"0", b"1"], Some(KEYS, 0, 2)]],
    "script": [[b"LOAD", SCRIPTS], [b"EXISTS", Some(SHAS, 1, 3)], [b"FLUSH"], [b"FLUSH", [b"async", b"frob"]],
               [b"KILL"], [b"FROB"]],
    # transactions
    "multi": [[]],
    "exec": [[]],
    "discard": [[]],
    "watch": [[Some(KEYS, 1, 2)]],
    "unwatch": [[]],
}
FORMS.update(redissets.forms(Some))
FORMS.update(redissortedsets.forms(Some))
FORMS.update(redislists.forms(Some))
FORMS.update(redisstreams.forms(Some))
if os.environ.get("KV_OTHER_PROCESSOR"):  # than that of Redis; both servers use the long double of their processor
    del FORMS["incrbyfloat"], FORMS["hincrbyfloat"]

# Commands that end in another state of the connection, or are compared in ways of their own, are sent
# outside a transaction only; and what a random change could turn into one that waits, or into one that
# keeps its reply back, is not changed. Nor is one that would leave the connection without a database.
CONNECTION = {"quit", "reset", "hello"}
UNCHANGED = {"restore", "quit", "reset", "hello", "client", "wait", "waitaof", "config", "function", "cluster", "bgsave",
             "auth", "scan", "select", "slowlog", "command", "subscribe", "psubscribe", "ssubscribe",
             "unsubscribe", "punsubscribe", "sunsubscribe", "spop", "hscan", "sscan", "zscan", "sort", "lolwut",
             "replicaof", "slaveof"} | \
    redissortedsets.UNCHANGED | redislists.BLOCKING | redisstreams.UNCHANGED
# A random change could give these a time of 1, and the key would expire in the midst of a story.
EXPIRING = {"set", "setex", "psetex", "getex", "expire", "pexpire"}
SUBCOMMANDS = {"acl", "client", "cluster", "command", "config", "function", "latency", "memory", "module",
               "object", "pubsub", "script", "slowlog", "xgroup", "xinfo"}
NOT_QUEUED = CONNECTION | {"auth", "wait", "waitaof", "bgsave", "randomkey"}
RARE = {"flushall", "flushdb", "quit", "reset", "hello", "bgsave", "info", "cluster", "command"} | redislists.BLOCKING
OFTEN = ["set", "set", "get", "incr", "append", "expire", "multi", "exec", "exec"]

# Integers of which both servers have their own, and those that count time.
OWN_NUMBERS = {("client", "id"), ("lastsave",), ("command", "count"), ("memory", "usage"),
               ("object", "idletime"), ("object", "refcount"), ("slowlog", "len")}
TIMES = {"ttl": 1, "pttl": 1000, "expiretime": 1, "pexpiretime": 1000}
# Replies whose contents are checked elsewhere: here their types are.
SHAPES = {("info",), ("client", "info"), ("client", "list"), ("command", "list"), ("command", "docs"),
          ("command", ""), ("command", "info"), ("config", "get"), ("slowlog", "get"),
          ("latency", "latest"), ("latency", "history"), ("time",), ("hello",), ("lolwut",), ("memory", "stats"),
          ("memory", "doctor"), ("memory", "malloc-stats")}
UNORDERED = {"keys", "hgetall", "hkeys", "hvals", "hrandfield", "hscan", "scan", *redissets.UNORDERED,
             *redissortedsets.UNORDERED}
ENCODINGS = (b"int", b"embstr", b"raw")
PACKED = (b"listpack", b"hashtable", b"intset", b"quicklist", b"skiplist")
SAVES = {b"+Background saving started\r\n", b"+Background saving scheduled\r\n",
         b"-ERR Background save already in progress\r\n"}


def name_of(words):
    return words[0].lower().decode("latin-1") if words else ""


def forms_of(name, rng):
    """Every form of a command once: what is sent."""
    return [command(name, form, rng) for form in FORMS[name]]


def command(name, form, rng):
    words = [name.encode()]
    for part in form:
        if isinstance(part, Some):
            words += part.pick_all(rng)
        else:
            words.append(pick(part, rng))
    return words


def in_random_case(word, rng):
    kind = rng.randrange(4)
    if kind == 0:
        return word.upper()
    if kind == 1:
        return bytes(rng.choice((c, c ^ 0x20)) if chr(c).isalpha() and c < 128 else c for c in word)
    return word


STRAY = [b"extra", b"1", b"NX", b"-1", b"0", b"GET", b"xx", b"\xff", b"frob"]


def changed(words, rng):
    """The same with a word too many, too few, doubled, or another one."""
    words = list(words)
    kind = rng.randrange(4)
    at = rng.randrange(1, len(words) + 1)
    if kind == 0 and len(words) > 1:
        del words[min(at, len(words) - 1)]
    elif kind == 1:
        words.insert(at, rng.choice(STRAY + [b"k1"]))
    elif kind == 2 and len(words) > 1:
        words.append(words[-1])
    elif len(words) > 1:
        words[min(at, len(words) - 1)] = rng.choice(STRAY + [b"k2"])
    return words


def crossed(words, rng):
    """The same with a key that may be of another type."""
    others = {**dict.fromkeys(KEYS, HASHES), **dict.fromkeys(HASHES, KEYS)}
    places = [i for i, word in enumerate(words) if i > 0 and word in others]
    if not places:
        return words
    at = rng.choice(places)
    return [*words[:at], rng.choice(others[words[at]]), *words[at + 1:]]


def unknown(rng):
    return [rng.choice([b"nosuch", b"NoSuch", b"frob\r\nx", b"x" * 200, b"\xffcommand", b"get ", b"pin"]),
            *Some(VALUES, 0, 4).pick_all(rng)]


# SET with a time gone by: to these commands, Redis has such a key until somebody asks for it.
COUNTING = ("dbsize", "memory")
EXPIRES_THEM = [b"EXISTS", *KEYS, *HASHES, *redislists.LISTS, *STRAY]


class Story:
    """Batches of commands for one of two connections: [(which, [words, …], inline), …]."""

    def __init__(self, seed, protocol, pipelined, length=120, names=None):
        self.seed, self.protocol, self.pipelined = seed, protocol, pipelined
        rng = random.Random(f"{seed} {protocol} {pipelined}")
        self.batches = []
        open_transactions = [False, False]
        names = names or [name for name in FORMS for _ in range(1 if name in RARE else 4)] + OFTEN * 4
        while length > 0:
            which = 0 if rng.random() < 0.8 else 1
            batch = []
            for _ in range(rng.randint(1, 12) if pipelined else 1):
                words = self.next_command(rng, names, open_transactions[which])
                if name_of(words) in COUNTING:
                    batch.append(EXPIRES_THEM)
                if name_of(words).startswith("sort"):
                    batch.append(redissets.BEFORE_SORT)
                batch.append(words)
                open_transactions[which] = self.after(words, open_transactions[which])
                if name_of(words) in CONNECTION:
                    break
            inline = rng.random() < 0.1
            self.batches.append((which, batch, inline))
            length -= len(batch)

    @staticmethod
    def next_command(rng, names, in_transaction):
        while True:
            if rng.random() < 0.02:
                return unknown(rng)
            name = rng.choice(names)
            if in_transaction and name in NOT_QUEUED:
                continue
            words = command(name, rng.choice(FORMS[name]), rng)
            if name not in UNCHANGED and rng.random() < 0.1:
                words = crossed(words, rng)
            if name not in UNCHANGED and rng.random() < 0.06:
                words = changed(words, rng)
                if name in EXPIRING and b"1" in words:
                    continue
            words[0] = in_random_case(words[0], rng)
            return words

    @staticmethod
    def after(words, in_transaction):
        """Whether a transaction is open then, as far as it can be told: too often is harmless."""
        name = name_of(words)
        if name == "multi":
            return True
        return in_transaction and not (name in ("exec", "discard", "reset", "quit") and len(words) == 1)


# --- comparing -------------------------------------------------------------------------------------


def shape(reply):
    """Types alone; errors in full."""
    if reply.is_error:
        return reply.raw
    return reply.kind, reply.value is None


def matches(words, table):
    name = name_of(words)
    return (name,) in table or (name, name_of(words[1:])) in table


def pairs_of(reply):
    values = reply.plain()
    return sorted(zip(values[::2], values[1::2]))


def same_parts(words, theirs, ours):
    """Whether replies in an order of the server's own, or at random, have the same contents.
    test_order.py compares the order, with writes that keep it."""
    name = name_of(words)
    if name in ("sort", "sort_ro"):
        return redissets.same_sorted(words, theirs, ours)
    if theirs.kind == "$":
        return ours.value is not None
    if len(theirs.value) != len(ours.value):
        return False
    if name in ("hscan", "zscan"):
        return theirs.value[0].value == ours.value[0].value == b"0" and \
            (pairs_of(theirs.value[1]) == pairs_of(ours.value[1]) if name == "hscan" else
             redissortedsets.same_pairs(pairs_of(theirs.value[1]), pairs_of(ours.value[1])))
    if name == "hgetall":
        return pairs_of(theirs) == pairs_of(ours)
    if name in ("scan", "sscan"):
        return theirs.value[0].value == ours.value[0].value == b"0" and \
            sorted(theirs.value[1].plain()) == sorted(ours.value[1].plain())
    if name in ("hrandfield", "srandmember", "zrandmember") and (len(words) == 2 or int(words[2]) <= len(theirs.value)):
        return [part.kind for part in theirs.value] == [part.kind for part in ours.value]
    if name == "zrandmember" and len(words) == 4:
        pairs = (reply.plain() if reply.value[0].kind == "*" else pairs_of(reply) for reply in (theirs, ours))
        return redissortedsets.same_pairs(*map(sorted, pairs))
    return sorted(theirs.plain()) == sorted(ours.plain())


def same_encoding(theirs, ours):
    """Redis' tells how a value came to be, ours what it is: docs/reference/commands.md."""
    if theirs in PACKED:
        return ours in PACKED
    return ours in ENCODINGS and (theirs != b"int" or ours == b"int")


def same(words, theirs, ours):
    """Whether ours is the reply that theirs tells us to give to these words."""
    if theirs.raw == ours.raw:
        return True
    name = name_of(words)
    if theirs.raw == b"-ERR invalid cursor\r\n":  # docs/reference/commands.md
        return words[1 if name == "scan" else 2] == b""
    if name == "bgsave":
        return {theirs.raw, ours.raw} <= SAVES
    if theirs.is_error or ours.is_error or theirs.kind != ours.kind:
        return False
    if name in TIMES:
        near = theirs.value > 0 and ours.value > 0
        return near and abs(theirs.value - ours.value) <= NEAR_S * TIMES[name]
    if name == "role":  # only simple-kv has replicas in these tests
        return theirs.plain()[0] == ours.plain()[0] and len(theirs.value) == len(ours.value)
    if name == "waitaof":  # only simple-kv has a journal in these tests
        return theirs.plain()[1:] == ours.plain()[1:]
    if name in redisstreams.TIMED:
        return redisstreams.same(theirs, ours)
    if name in UNORDERED:
        return same_parts(words, theirs, ours)
    if matches(words, {("object", "encoding")}):
        return same_encoding(theirs.value, ours.value)
    if name in ("randomkey", "dump") or matches(words, SHAPES):
        return shape(theirs) == shape(ours)
    if matches(words, OWN_NUMBERS):
        return theirs.kind == ours.kind == ":" and ours.value >= 0
    return name in redissortedsets.COMMANDS and redissortedsets.same(theirs, ours)


def same_list(commands, theirs, ours):
    """Whether our reply to EXEC of these commands matches theirs."""
    if theirs.raw == ours.raw:
        return True
    if theirs.kind != "*" or ours.kind != "*" or theirs.value is None or ours.value is None:
        return False
    return len(theirs.value) == len(ours.value) == len(commands) and all(
        same(words, their, our) for words, their, our in zip(commands, theirs.value, ours.value))
