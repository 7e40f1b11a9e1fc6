"""The commands that Redis 7.4 lacks, compared with the newest Redis and Valkey. tests/run.sh installs both."""

import random

import pytest

from kvtest import REPOSITORY
from rediscommands import EXPIRY, Some, command, same
from resp import RedisServer, Resp, conda_server, encode
from seeds import one_seed

# Few keys and values, so that conditions often hold. The long value gets pieces with an APPEND.
KEYS = [b"a", b"b", b"c", b"h"]
VALUES = [b"", b"1", b"11", b"x" * 2000, b"x" * 2000 + b"1"]
STREAMS = [b"x", b"y"]
PAIR = [KEYS, VALUES]
OPTIONS = [b"NX", b"XX", b"KEEPTTL", b"GET", *EXPIRY]

BOTH = [
    ("set", PAIR), ("append", [KEYS, b"1"]), ("hset", [b"h", KEYS, VALUES]), ("get", [KEYS]), ("ttl", [KEYS]),
    ("set", [*PAIR, b"IFEQ", VALUES, Some([b"GET", b"KEEPTTL", *EXPIRY], 0, 2)]),
    ("msetex", [b"1", *PAIR, Some(OPTIONS, 0, 2)]),
    ("msetex", [b"2", *PAIR, *PAIR, Some(OPTIONS, 0, 2)]),
    ("xadd", [STREAMS, b"1-*", b"f", b"v"]), ("xtrim", [STREAMS, b"MAXLEN", [b"0", b"2"]]),
    ("xread", [Some([(b"COUNT", b"2")], 0, 1), b"STREAMS", STREAMS, [*STREAMS, b"h"], b"+", [b"+", b"1-1"]]),
    ("eval", [b"return redis.call('XREAD', 'BLOCK', 0, 'STREAMS', KEYS[1], 0)", b"1", STREAMS]),
    ("client", [b"KILL", b"MAXAGE", [b"100000", b"0", b"x"]]),
    ("hset", [b"one", b"f", VALUES]), ("scan", [b"0", b"NOVALUES"]),
    ("hscan", [b"one", b"0", Some([b"NOVALUES", (b"MATCH", [b"f", b"novalues"]), (b"COUNT", b"5")], 0, 3)]),
]
# Where the two differ, simple-kv answers like the server that has the form here.
FORMS = {
    "redis": [*BOTH,
              ("hgetdel", [KEYS, b"FIELDS", b"2", KEYS, KEYS]),
              ("hgetdel", [b"h", [b"fields", b"x"], [b"1", b"0", b"-1", b"x"], Some(KEYS, 0, 2)]),
              ("delex", [KEYS, [b"IFEQ", b"ifne"], VALUES]),
              ("delex", [KEYS, Some([b"IFEQ", (b"IFNE", b"1", b"1")], 0, 1)]),
              ("msetex", [[b"0", b"-1", b"x", b"2", b"99999999999"], *PAIR, Some(KEYS, 0, 1)])],
    "valkey": [*BOTH,
               ("delifeq", PAIR),
               ("set", [*PAIR, Some([b"NX", b"XX", b"GET", (b"IFEQ", VALUES)], 1, 3)])],
}


@pytest.fixture(params=FORMS)
def newer(request, tmp_path):
    """The server, and the forms that are compared with it."""
    server = RedisServer(tmp_path, program=conda_server(request.param, request.param))
    yield server, FORMS[request.param]
    server.close()


def test_newer_commands_get_the_bytes_that_newer_servers_send(kv, newer):
    server, forms = newer
    node, seed = kv.node(), one_seed()
    rng = random.Random(seed)
    with server.connect() as their_end, Resp(node.host, node.port) as our_end:
        for _ in range(3000):
            words = command(*rng.choice(forms), rng)
            theirs, ours = their_end.ask(*words), our_end.ask(*words)
            assert theirs.raw == ours.raw or (words[0] != b"hscan" and same(words, theirs, ours)), \
                (f"KV_SEED={seed}", words, theirs, ours)


@pytest.mark.parametrize("newer", ["redis"], indirect=True)
def test_the_document_names_the_commands_of_redis_8_that_are_missing(kv, newer):
    node, document = kv.node(), (REPOSITORY / "docs/reference/commands.md").read_text()
    section = document[document.index("## Missing commands"):document.index("## Differences")]
    with newer[0].connect() as their_end, Resp(node.host, node.port) as our_end:
        theirs, ours = ({row[0].decode().upper() for row in end.value("COMMAND")} for end in (their_end, our_end))
    assert {name for name in theirs - ours if f"`{name}`" not in section and not name.startswith(("AR", "V"))} == \
        {"PFDEBUG", "PFSELFTEST"}  # for the tests of Redis


IDS = [b"0", *(b"1-%d" % sequence for sequence in range(12))]
COUNTING = [*[("xadd", [b"x", b"1-*", b"f", b"v"])] * 4,
            *[("xreadgroup", [b"GROUP", b"g", b"c", b"COUNT", [b"1", b"2", b"9"], b"STREAMS", b"x", b">"])] * 3,
            ("xdel", [b"x", IDS]), ("xtrim", [b"x", b"MAXLEN", [b"0", b"1", b"3"]]),
            ("xgroup", [b"SETID", b"x", b"g", [b"$", *IDS],
                        Some([(b"ENTRIESREAD", [b"-1", b"0", b"1", b"99"])], 0, 1)])]


@pytest.mark.parametrize("newer", ["redis"], indirect=True)
def test_a_group_counts_what_it_has_read_like_the_newest_redis(kv, newer):
    node, seed = kv.node(), one_seed()
    rng = random.Random(seed)
    with newer[0].connect() as their_end, Resp(node.host, node.port) as our_end:
        for _ in range(100):
            story = [[b"DEL", b"x"], b"XGROUP CREATE x g 0 MKSTREAM".split(), b"XADD x 1-* f v".split()]
            for _ in range(20):
                story += [command(*rng.choice(COUNTING), rng), [b"XINFO", b"GROUPS", b"x"]]
            for end in their_end, our_end:
                end.send(b"".join(map(encode, story)))
            for count in range(1, len(story) + 1):
                assert our_end.reply().raw == their_end.reply().raw, \
                    f"KV_SEED={seed}: {[b' '.join(words) for words in story[:count] if words[0] != b'XINFO']}"
