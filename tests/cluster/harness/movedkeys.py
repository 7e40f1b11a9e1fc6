"""Keys of all types for a Redis or a node, and a form in which the keys of both can be compared."""

from resp import Resp, encode

LATER_MS = 4102444800123
READ = {b"string": ["GET"], b"list": ["LRANGE", 0, -1], b"set": ["SMEMBERS"], b"hash": ["HGETALL"],
        b"zset": ["ZRANGE", 0, -1, "WITHSCORES"], b"stream": ["XRANGE", "-", "+"]}


def run(conn, *words):
    return conn.value(*(str(word) if isinstance(word, (int, float)) else word for word in words))


def connect(port, password=None):
    conn = Resp("127.0.0.1", port)
    if password:
        run(conn, "AUTH", password)
    return conn


def fill(port, strings=10):
    """Adds `strings` keys, and 22 of all types."""
    with connect(port) as conn:
        run(conn, "MSET", *(word for i in range(strings) for word in (f"key:{i}", i)))
        run(conn, "MSET", b"\0\xff\r\n binary", bytes(range(256)), "", "", "k" * 40000, "packed " * 30000)
        run(conn, "RPUSH", "long list", *range(3000))
        run(conn, "HSET", "long hash", *range(3000))
        run(conn, "PFADD", "visitors", *range(100))
        for i in range(1, 6):
            run(conn, "XADD", "stream", f"{i}-1", "field", i)
        run(conn, "XGROUP", "CREATE", "stream", "group", 0)
        run(conn, "XREADGROUP", "GROUP", "group", "consumer", "COUNT", 2, "STREAMS", "stream", ">")
        for database in 0, 1, 15:
            run(conn, "SELECT", database)
            run(conn, "SET", "string", database, "PXAT", LATER_MS + database)
            run(conn, "RPUSH", "list", "a", "b", "a")
            run(conn, "SADD", "set", 1, "two")
            run(conn, "HSET", "hash", "field", b"\0")
            run(conn, "ZADD", "zset", 0.1, "a", "-inf", "b")
            run(conn, "PEXPIREAT", "hash", LATER_MS)


def comparable(conn, key, kind, value):
    if kind == b"set":
        return set(value)
    if kind == b"hash":
        return dict(zip(value[::2], value[1::2]))
    if kind == b"zset":
        return list(zip(value[::2], map(float, value[1::2])))
    if kind == b"stream":
        return value, [(group[:8], run(conn, "XPENDING", key, group[1])) for group in run(conn, "XINFO", "GROUPS", key)]
    return value


def pipeline(conn, commands):
    conn.send(b"".join(encode([str(word) if isinstance(word, int) else word for word in words]) for words in commands))
    return [conn.reply().plain() for _ in commands]


def contents(port, password=None):
    """{(database, key): (value, expiry)}"""
    found = {}
    with connect(port, password) as conn:
        for database in range(16):
            run(conn, "SELECT", database)
            keys = run(conn, "KEYS", "*")
            kinds = pipeline(conn, [("TYPE", key) for key in keys])
            expiries = pipeline(conn, [("PEXPIRETIME", key) for key in keys])
            values = pipeline(conn, [(READ[kind][0], key, *READ[kind][1:]) for key, kind in zip(keys, kinds)])
            for key, kind, value, expiry in zip(keys, kinds, values, expiries):
                found[database, key] = comparable(conn, key, kind, value), expiry
    return found
