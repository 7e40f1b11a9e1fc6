"""Two maps of slots, and keys that move or stay when one map replaces the other."""

from shardtest import slot_of

OLD = {"a": "0-8191", "b": "8192-16383", "c": "-"}
NEW = {"a": "0-5460", "b": "8192-13652", "c": "5461-8191,13653-16383"}
UNFINISHED = 1


def tag_in(first, last):
    return next(f"{{{i}}}" for i in range(1000) if first <= slot_of(str(i)) <= last)


STAYS, FROM_A, FROM_B = tag_in(0, 5460), tag_in(5461, 8191), tag_in(13653, 16383)


def fill_with_all_types(shards, shard, tag):
    """Returns commands that show all of the keys."""
    lines = """SET @timed v EX 100000; INCRBY @number 7; SETBIT @bits 100000 1; PFADD @hll x y z; HSET @hash f v g w;
        HINCRBY @hash n 3; EXPIRE @hash 100000; RPUSH @list 1 2 1; LPUSH @list 0; SADD @set x 1;
        ZADD @zset 0.1 x -inf y; GEOADD @geo 13.4 52.5 Berlin; XADD @stream 1-1 f 1; XADD @stream 2-1 f 2;
        XADD @stream 3-1 g 3; XADD @stream 4-1 f 4; XGROUP CREATE @stream g 0;
        XREADGROUP GROUP g one COUNT 3 STREAMS @stream >; XACK @stream g 1-1; XDEL @stream 2-1;
        XGROUP CREATECONSUMER @stream g idle; XGROUP CREATE @empty g $ MKSTREAM"""
    looks = """GET @; PEXPIRETIME @timed; GET @number; GET @bits; PFCOUNT @hll; HGETALL @hash; PEXPIRETIME @hash;
        LRANGE @list 0 -1; SMEMBERS @set; ZRANGE @zset 0 -1 WITHSCORES; GEOPOS @geo Berlin; XRANGE @stream - +;
        XINFO GROUPS @stream; XPENDING @stream g; XINFO GROUPS @empty; LRANGE @large 0 -1"""
    odd = f"{tag} \r\n\0\xff"
    shards.run(shard, ["SET", odd, b"\0\xff"], ["SET", tag, ""], *lines.replace("@", tag).split(";"),
               *(["RPUSH", f"{tag}large", str(i) * 60000] for i in range(5)))  # together over --max-value
    return [["GET", odd], *looks.replace("@", tag).split(";")]
