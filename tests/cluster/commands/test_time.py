"""TIME has microseconds: limiters and queues tell requests apart by them."""

from resp import Resp, encode

LIMIT = """if redis.call('ZCARD', KEYS[1]) >= 100 then return 0 end
local now = redis.call('TIME')
redis.call('ZADD', KEYS[1], now[1], now[1] .. '.' .. now[2])
return 1"""


def test_a_limiter_that_notes_requests_by_their_time_keeps_its_limit(kv):
    node = kv.node()
    with Resp(node.host, node.port) as conn:
        conn.send(encode(["EVAL", LIMIT, 1, "window"]) * 1000)
        admitted = sum(conn.reply().plain() for _ in range(1000))
    assert 100 <= admitted <= 110  # two scripts can run within one microsecond
