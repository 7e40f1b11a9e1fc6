"""The tables of commands in docs/reference/commands.md, from a running node. This command writes them:

    /usr/bin/python3 tests/cluster/harness/commandtable.py build/simple-kv
"""

import re
import sys
import tempfile
from pathlib import Path

from kvtest import REPOSITORY, Lab
from resp import Resp

GROUPS = ("string", "hash", "list", "set", "sorted-set", "geo", "stream", "bitmap", "hyperloglog", "generic",
          "pubsub", "connection", "server", "transactions")
FIELD_EXPIRY = set("hexpire hexpireat hexpiretime hpersist hpexpire hpexpireat hpexpiretime hpttl httl".split())
REDIS_7_4 = FIELD_EXPIRY | set("""acl append asking auth bgrewriteaof bgsave bitcount bitfield bitfield_ro bitop bitpos
blmove blmpop blpop brpop brpoplpush bzmpop bzpopmax bzpopmin client cluster command config copy dbsize decr decrby del
discard dump echo eval failover eval_ro evalsha evalsha_ro exec exists expire expireat expiretime fcall fcall_ro
flushall flushdb function geoadd geodist geohash geopos georadius georadius_ro georadiusbymember georadiusbymember_ro
geosearch geosearchstore get getbit getdel getex getrange getset hdel hello hexists hget hgetall hincrby hincrbyfloat
hkeys hlen hmget hmset hrandfield hscan hset hsetnx hstrlen hvals incr incrby incrbyfloat info keys lastsave latency lcs
lindex linsert llen lmove lmpop lpop lpos lpush lpushx lrange lrem lset ltrim memory mget module monitor move mset
msetnx multi object persist pexpire pexpireat pexpiretime pfadd pfcount pfmerge ping psetex psubscribe pttl publish
pubsub punsubscribe quit randomkey readonly readwrite rename renamenx replconf replicaof reset restore slaveof sync
lolwut role rpop rpoplpush rpush rpushx sadd save scan scard script sdiff sdiffstore select set setbit setex setnx
setrange shutdown sinter sintercard sinterstore sismember slowlog smembers smismember smove sort sort_ro spop spublish
srandmember srem sscan ssubscribe strlen subscribe substr sunion sunionstore sunsubscribe swapdb time touch ttl type
unlink unsubscribe unwatch wait waitaof watch xack xadd xautoclaim xclaim xdel xgroup xinfo xlen xpending xrange xread
xreadgroup xrevrange xsetid xtrim zadd zcard zcount zdiff zdiffstore zincrby zinter zintercard zinterstore zlexcount
zmpop zmscore zpopmax zpopmin zrandmember zrange zrangebylex zrangebyscore zrangestore zrank zrem zremrangebylex
zremrangebyrank zremrangebyscore zrevrange zrevrangebylex zrevrangebyscore zrevrank zscan zscore zunion
zunionstore""".split())
SHARED = ("group", "commands of Redis 7.4")
OWN = ("command", "arguments", "what it does")


def row(*cells):
    return "| " + " | ".join(cell.replace("|", "\\|") for cell in cells) + " |\n"


def table(headings, rows):
    return row(*headings) + "|---" * len(headings) + "|\n" + "".join(rows)


def pattern(headings):
    return "^" + re.escape(row(*headings)) + r"(?:\|.*\n)+"


def of_node(node):
    """{headings: table}: the commands that Redis 7.4 has too, and the others."""
    with Resp(node.host, node.port) as conn:
        docs = conn.value("COMMAND", "DOCS")
    commands = {}
    for name, pairs in zip(docs[::2], docs[1::2]):
        fields = {key.decode(): value for key, value in zip(pairs[::2], pairs[1::2])}
        commands[name.decode()] = fields
    groups = {group: [] for group in GROUPS}
    own = []
    for name, fields in sorted(commands.items()):
        shown = f"`{name.upper()}`"
        if name in REDIS_7_4:
            groups.setdefault(fields["group"].decode(), []).append(shown)
        else:
            own.append(row(shown, words_of(fields), fields["summary"].decode()))
    shared = [row(group, " ".join(names)) for group, names in groups.items()]
    return {SHARED: table(SHARED, shared), OWN: table(OWN, own)}


def words_of(fields):
    """What follows the command's name, in one line."""
    words = []
    for argument in fields.get("arguments", []):
        told = {key.decode(): value for key, value in zip(argument[::2], argument[1::2])}
        name = told["name"].decode()
        words.append(f"[{name}]" if b"optional" in told.get("flags", []) else name)
    return f"`{' '.join(words)}`" if words else ""


def read(document):
    """{headings: table} of the document."""
    return {headings: re.search(pattern(headings), document, re.M).group() for headings in (SHARED, OWN)}


def own_commands(document):
    """The names of the commands that Redis 7.4 lacks, according to the document."""
    return {name.lower() for name in re.findall(r"^\| `([A-Z_]+)` \|", read(document)[OWN], re.M)}


def write(binary):
    path = REPOSITORY / "docs" / "reference" / "commands.md"
    with tempfile.TemporaryDirectory() as directory:
        lab = Lab(Path(directory))
        try:
            tables = of_node(lab.node(binary=binary))
        finally:
            lab.close()
    text = path.read_text()
    for headings, old in read(text).items():
        text = text.replace(old, tables[headings])
    path.write_text(text)


if __name__ == "__main__":
    write(sys.argv[1]) if len(sys.argv) == 2 else sys.exit(__doc__)
