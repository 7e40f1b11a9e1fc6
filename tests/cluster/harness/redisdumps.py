"""Data of all types and encodings for a Redis, and the dumps of it in data/rdb.

To add the dump of another server: redisdumps.py SERVER-PROGRAM data/rdb/NAME.rdb"""

import pathlib
import random
import shutil
import sys
import tempfile

from resp import RedisServer

LATER = 4102444800123
DATABASES = (0, 1, 15)
# The borders of every encoding of integers, and texts that only look like one.
NUMBERS = [0, 12, 13, -1, "007", "-0", ""] + [n for bits in (7, 12, 15, 23, 31, 63)
                                              for n in (2**bits - 1, 2**bits, -2**bits, -2**bits - 1)]
SCORES = [0, -1, 0.1, "inf", "-inf", 1e17, 5e-324, 1 / 3]
SIZES = [63, 64, 125, 126, 253, 254, 4095, 4096, 16377, 16378, 16384]


def flat(pairs):
    return [word for pair in pairs for word in pair]


def commands():
    """What every version can store."""
    yield from (("SET", f"number:{number}", number) for number in NUMBERS)
    yield "SET", b"\0\xff\r\n", random.Random(1).randbytes(300)
    yield "SET", "", "the empty key"
    yield "SET", 12345, "compress me " * 2000
    yield "PFADD", "hll", "a", "b", "c"
    yield "RPUSH", "list", *NUMBERS, *("x" * size for size in SIZES), *range(300)
    yield from (("SADD", f"set:{bits}", 1, -2**bits) for bits in (15, 31, 63))
    yield "SADD", "set:small", "a", *NUMBERS
    yield "SADD", "set:large", "m" * 100, *NUMBERS
    yield "HSET", "hash:small", *flat(zip(NUMBERS, reversed(NUMBERS)))
    yield "HSET", "hash:large", "f", "v" * 100, 1, 2
    yield "ZADD", "zset:small", *flat(zip(SCORES, NUMBERS))
    yield "ZADD", "zset:large", 1, "m" * 100, *flat(zip(SCORES, NUMBERS))
    yield from (("XADD", "stream", f"{i}-{200 - i}", "n", i, *(["more", "x"] * (i % 7 == 0))) for i in range(1, 121))
    for group in ("mail", "other"):
        yield "XGROUP", "CREATE", "stream", group, 0
        yield from (("XREADGROUP", "GROUP", group, name, "COUNT", 2, "STREAMS", "stream", ">") for name in "bab")
    yield "XGROUP", "CREATECONSUMER", "stream", "mail", "idle"
    yield "XDEL", "stream", "2-198", "120-80"
    yield from (("XADD", "stream:sizes", size, "f", "x" * size) for size in SIZES)
    yield "XGROUP", "CREATE", "stream:empty", "group", "$", "MKSTREAM"
    for database in DATABASES:
        yield "SELECT", database
        yield "SET", "expires:string", database
        yield "RPUSH", "expires:list", database
        yield from (("PEXPIREAT", f"expires:{kind}", LATER + database) for kind in ("string", "list"))
    yield "SELECT", 0
    yield "HSET", "fields:small", "a", 1, "b", 2
    yield "HSET", "fields:large", "a", 1, "b", "v" * 100


# What only some servers have.
UNSUPPORTED = [
    ("HPEXPIREAT", "fields:small", LATER, "FIELDS", 1, "a"),
    ("HPEXPIREAT", "fields:large", LATER, "FIELDS", 1, "a"),
    ("FUNCTION", "LOAD", "#!lua name=library\nredis.register_function('one', function() return 1 end)"),
    ("ARSET", "array", 5, "text", 7, 1.5),
    ("VADD", "vectors", "VALUES", 2, 1, 0, "element")]


def fill(conn):
    for words in commands():
        reply = conn.ask(*words)
        assert not reply.is_error, reply


def stream_of(conn, key):
    """Without times, and the counts that Redis 6 lacks."""
    info = conn.value("XINFO", "STREAM", key)
    groups = [(group[1:8], [consumer[1:4] for consumer in conn.value("XINFO", "CONSUMERS", key, group[1])],
               [entry[:2] + entry[3:] for entry in conn.value("XPENDING", key, group[1], "-", "+", 100)])
              for group in conn.value("XINFO", "GROUPS", key)]
    return conn.value("XRANGE", key, "-", "+"), info[info.index(b"last-generated-id") + 1], sorted(groups)


def value_of(conn, key):
    kind = conn.ask("TYPE", key).raw[1:-2]
    if kind == b"hash":
        words = conn.value("HGETALL", key)
        return dict(zip(words[::2], words[1::2]))
    if kind == b"zset":
        words = conn.value("ZRANGE", key, 0, -1, "WITHSCORES")
        return list(zip(words[::2], map(float, words[1::2])))
    if kind == b"string":
        return conn.value("PFCOUNT" if key == b"hll" else "GET", key)
    if kind == b"set":
        return set(conn.value("SMEMBERS", key))
    return conn.value("LRANGE", key, 0, -1) if kind == b"list" else stream_of(conn, key)


def contents(conn):
    found = {}
    for database in DATABASES:
        conn.value("SELECT", database)
        found.update({(database, key): (value_of(conn, key), conn.value("PEXPIRETIME", key))
                      for key in conn.value("KEYS", "*")})
    conn.value("SELECT", 0)
    return found


def main(program, path):
    with tempfile.TemporaryDirectory() as directory:
        server = RedisServer(pathlib.Path(directory), "--maxmemory-policy", "allkeys-lfu", program=program)
        try:
            with server.connect() as conn:
                fill(conn)
                for words in UNSUPPORTED:
                    conn.ask(*words)
                conn.value("SAVE")
        finally:
            server.close()
        shutil.copyfile(f"{directory}/dump.rdb", path)


if __name__ == "__main__":
    main(*sys.argv[1:])
