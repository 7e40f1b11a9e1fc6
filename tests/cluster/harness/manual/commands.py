"""The tables of commands, from COMMAND DOCS of a running node."""

from typing import Any

from kvtest import Lab
from manual import table
from resp import Resp

PAGE = "reference/commands.md"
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


def by_name(reply: list[Any]) -> dict[str, Any]:
    return {name.decode(): value for name, value in zip(reply[::2], reply[1::2])}


def arguments_of(command: dict[str, Any]) -> str:
    words = []
    for argument in map(by_name, command.get("arguments", [])):
        name = argument["name"].decode()
        words.append(f"[{name}]" if b"optional" in argument.get("flags", []) else name)
    return f"`{' '.join(words)}`" if words else ""


def blocks(lab: Lab) -> dict[str, str]:
    node = lab.node()
    with Resp(node.host, node.port) as conn:
        docs = by_name(conn.value("COMMAND", "DOCS"))
    groups: dict[str, list[str]] = {group: [] for group in GROUPS}
    own = []
    for name in sorted(docs):
        command, shown = by_name(docs[name]), f"`{name.upper()}`"
        if name in REDIS_7_4:
            groups.setdefault(command["group"].decode(), []).append(shown)
        else:
            own.append((shown, arguments_of(command), command["summary"].decode()))
    shared = [(group, " ".join(names)) for group, names in groups.items()]
    return {"redis": table(("group", "commands of Redis 7.4"), shared),
            "own": table(("command", "arguments", "what it does"), own)}
