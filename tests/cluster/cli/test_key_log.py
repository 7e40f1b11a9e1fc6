"""`log KEY`: what clients saw in a key, and the rewind that brings it back."""

import re
import shutil

import pytest

from kvtest import SET_BACK, eventually
from leadertest import connect, followers, start_cluster, wait_leader
from resp import Resp
from rewindcli import Rewinder, moment
from shardbackuptest import HALVES, OF_A, OF_B, ONLY_A, Installation

TIME = r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{3} \w+"


class Reader(Rewinder):
    def log(self, *words, status=0):
        return self._run([self.script, "log", *words], self.environment(), status)

    def story(self, *words):
        return story(self.log(*words))

    def wait_line(self, key, line):
        eventually(lambda: story(self("log", key).stdout.decode())[-1:] == [line], 30, f"the history has {line}")

    def bring_back(self, shown):
        assert "To bring back" in shown, shown
        return self.paste(shown.splitlines()[-1] + " --yes")


def story(shown):
    return [re.sub(TIME, "T", line) for line in re.findall(rf"^{TIME}  (.*)", shown, re.M)]


def send(client, *commands):
    """Each one gets a millisecond of its own."""
    for command in commands:
        reply = client.ask(*(command.split() if isinstance(command, str) else command))
        assert not reply.is_error, reply.raw
        moment(0.003)


@pytest.fixture
def node(kv):
    return kv.node("a", data_dir=kv.directory / "a.data", fsync="always")  # so each write has a recovery point


@pytest.fixture
def client(node):
    with Resp(node.host, node.port) as opened:
        yield opened


@pytest.fixture
def cli(node, tmp_path):
    return Reader([node], tmp_path)


TYPES = {
    "text": [("SET text a", 'value "a"'), ("APPEND text b", 'value "ab"'), ("EXPIRE text 9999", "expires at T"),
             ("PERSIST text", "no longer expires"), ("SET text c EX 9999", 'value "c"; expires at T'),
             ("DEL text", "deleted")],
    "number": [("SET number 10", 'value "10"'), ("INCR number", 'value "11"'), ("INCRBY number 5", 'value "16"')],
    "long": [("SET long " + "x" * 2000, f'value "{"x" * 96}…" (2000 bytes)'),
             ("SETRANGE long 1000 new", 'wrote "new" at byte 1000; the string has 2000 bytes'),
             ("APPEND long end", 'wrote "end" at byte 2000; the string has 2003 bytes')],
    "hash": [("HSET hash n 1", 'added "n" = "1"; the hash has 1 field'),
             ("HINCRBY hash n 2", 'set "n" = "3"; the hash has 1 field'),
             ("HSET hash m x", 'added "m" = "x"; the hash has 2 fields'),
             ("HDEL hash n", 'removed "n"; the hash has 1 field'), ("EXPIRE hash 9999", "expires at T"),
             ("DEL hash", "deleted")],
    "list": [("RPUSH list a", 'added "a"; the list has 1 item'), ("RPUSH list b", 'added "b"; the list has 2 items'),
             ("LSET list 1 c", 'set "c"; the list has 2 items'), ("LPOP list", 'removed "a"; the list has 1 item'),
             ("LPOP list", 'removed "c"; the key is gone')],
    "set": [("SADD set a", 'added "a"; the set has 1 member'), ("SADD set b", 'added "b"; the set has 2 members'),
            ("SREM set a", 'removed "a"; the set has 1 member'), ("SET set text", 'value "text"')],
    "zset": [("ZADD zset 1.5 a", 'added "a" = 1.5; the zset has 1 member'),
             ("ZINCRBY zset 2 a", 'set "a" = 3.5; the zset has 1 member')],
    "hll": [("PFADD hll a", "HyperLogLog that counts 1"), ("PFADD hll b", "HyperLogLog that counts 2")],
    "stream": [("XADD stream 1-1 f v", 'added 1-1 "f" = "v"; the stream has 1 entry'),
               ("XGROUP CREATE stream g 0", 'added group "g" at 0-0; the stream has 1 entry'),
               ("XGROUP CREATECONSUMER stream g c", 'added consumer "c"; the stream has 1 entry'),
               ("XCLAIM stream g c 0 1-1 FORCE", 'added pending entry 1-1 of "c"; the stream has 1 entry'),
               ("XACK stream g 1-1", 'removed pending entry 1-1 of "c"; the stream has 1 entry'),
               ("XDEL stream 1-1", "removed 1-1; the stream has 0 entries")]}


def check_all_types(client, cli):
    for steps in TYPES.values():
        send(client, *(command for command, _ in steps))
    send(client, "SET last v")
    cli.wait_line("last", 'value "v"')
    assert {key: cli.story(key) for key in TYPES} == {key: [line for _, line in steps] for key, steps in TYPES.items()}


def test_it_shows_what_clients_saw_in_each_type(client, cli):
    check_all_types(client, cli)


def test_it_shows_where_long_values_differ(client, cli):
    old, new = ("x" * 3000 + "€" * 9 + f'"discount":{number},' + "€" * 500 for number in ("0.1", "12.5"))
    send(client, ("SET", "text", old), ("SET", "text", new), ("SET", "text", "y" + new), ("HSET", "hash", "f", old),
         ("HSET", "hash", "f", new), ("RPUSH", "list", old), ("LSET", "list", "0", new),
         ("RPUSH", "jobs", old), ("RPUSH", "jobs", new), ("RPUSH", "jobs", old), "LPOP jobs", "LPOP jobs",
         ("SET", "short", "x" * 150), "SETRANGE short 149 y", "SET last v")
    cli.wait_line("last", 'value "v"')
    difference = r', where at byte 3024 "€\"discount\":0.1,€€€€€" became "€\"discount\":12.5,€€€€€"'
    assert [line.endswith(difference) for line in cli.story("text")] == [False, True, False]
    assert difference + "; the" in cli.story("hash")[1] and difference + "; the" in cli.story("list")[1]
    added, _, removed = "\n".join(cli.story("jobs")).partition("removed")
    assert all(difference.replace("where", "like the one before, but") in lines for lines in (added, removed))
    assert cli.story("short")[1].endswith(f'at byte 133 "{"x" * 17}" became "{"x" * 16}y"')


def test_it_shows_where_long_members_and_field_names_differ(client, cli):
    one, two = ("x" * 300 + end for end in ("one", "two"))
    send(client, ("SADD", "tags", one), "SADD tags short", ("SADD", "tags", two), ("SREM", "tags", one),
         ("ZADD", "ranks", "1", one), ("ZADD", "ranks", "1", two), ("HSET", "urls", one, "v"),
         ("HSET", "urls", two, "v"), ("HSET", "urls", one, "w"), "HSET urls stays v",
         ("HPEXPIRE", "urls", "100", "FIELDS", "2", one, two), "SET last v")
    cli.wait_line("last", 'value "v"')

    def differences(key, lead):
        pattern = f', {lead} the one before, but at byte 284 "x{{16}}(...)" became "x{{16}}(...)"'
        return re.findall(pattern, "\n".join(cli.story(key)))

    there, back = ("one", "two"), ("two", "one")
    assert differences("ranks", "like") == [there] and differences("tags", "like") == [there, back]
    assert differences("urls", "named like")[:2] == [there, back]
    eventually(lambda: re.search("expired: .*, named like the one before", cli.story("urls")[-1]), 30, "the expiry")


def test_a_follower_shows_the_same_and_adds_up_the_increments_of_all_nodes(kv, tmp_path):
    nodes = start_cluster(kv, leader_timeout="10s")
    cli = Reader(followers(nodes)[:1], tmp_path)
    with connect(wait_leader(nodes)) as client:
        check_all_types(client, cli)
        for count, node in enumerate(nodes, 1):
            node.cmd("INCR", "hits")
            for other in nodes:
                Reader([other], tmp_path).wait_line("hits", f'value "{count}"')
        assert cli.story("hits") == ['value "1"', 'value "2"', 'value "3"']
        send(client, "FLUSHDB")
        cli = Reader(nodes, tmp_path)
        eventually(lambda: all(cli.story("-n", node.name, "hits")[-1] == "flushed" for node in nodes), 30, "the flush")
        cli.bring_back(cli.log("hits"))
        assert client.value("GET", "hits") == b"3" and client.value("DBSIZE") == 1


@pytest.mark.parametrize("key", ["price:4*", "-y", "a/b [x]\\'\x1b[2J\n\u009b"])
def test_the_printed_command_brings_back_only_that_key(client, cli, key):
    send(client, "SELECT 2", "SET price:42 pear", ("SET", key, "apple"), ("SET", key, b'"\x1b[2J\xff\n'), ("DEL", key),
         "SET price:42 plum")
    shown = cli.log("--database", "2", "--", key)
    assert story(shown) == ['value "apple"', r'value "\"\x1b[2J\xff\n"', "deleted"]
    assert not re.search("[\x1b\u009b]", shown)
    cli.bring_back(shown)
    assert client.value("GET", key) == b'"\x1b[2J\xff\n' and client.value("GET", "price:42") == b"plum"
    assert "no trace of the key in database 0" in cli.log("--", key, status=1)


def test_it_offers_only_a_state_that_a_rewind_can_reach(client, cli):
    send(client, "SET k reached")
    send(client, ("EVAL", "redis.call('SET', 'k', 'within') redis.call('DEL', 'k')", "0"))
    shown = cli.log("k")
    assert story(shown)[-1] == "deleted"
    cli.bring_back(shown)
    assert client.value("GET", "k") == b"reached"
    send(client, ("EVAL", "redis.call('SET', 'brief', 'within') redis.call('DEL', 'brief')", "0"))
    assert "No recovery point has an earlier state" in cli.log("brief")


@pytest.mark.parametrize("clock", [None, SET_BACK])
def test_keys_and_fields_expire_without_a_record(kv, tmp_path, clock):
    node = kv.node("a", data_dir=kv.directory / "a.data", fsync="always", clock=clock)
    cli = Reader([node], tmp_path)
    with Resp(node.host, node.port) as client:
        send(client, "SET lasting v EX 1000", "HSET cart a 1", "HSET cart b 2", "HPEXPIRE cart 300 FIELDS 1 a")
        eventually(lambda: client.value("HLEN", "cart") == 1, 30, "the field expires")
        send(client, "PEXPIRE cart 300")
        eventually(lambda: client.value("EXISTS", "cart") == 0, 30, "the key expires")
        send(client, "HSET cart c 3", "DEL lasting")
    assert cli.story("cart")[2:] == ['set "a" = "1" until T; the hash has 2 fields', '1 field expired: "a"',
                                     "expires at T", "expired", 'added "c" = "3"; the hash has 1 field']
    assert cli.story("lasting") == ['value "v"; expires at T', "deleted"]


def test_an_expired_key_gets_no_command(client, cli):
    send(client, "SET k a PX 300")
    eventually(lambda: client.value("EXISTS", "k") == 0, 30, "the key expires")
    shown = cli.log("k")
    assert story(shown)[-1] == "expired" and shown.endswith("cannot bring back what has expired.\n")


def test_a_history_that_begins_with_a_backup_and_a_stopped_node(kv, node, client, cli):
    send(client, "RPUSH list a b c d e f")
    (kv.directory / "b.data").mkdir()
    cli("backup", kv.directory / "b.data/old.backup").check_returncode()
    second = kv.node("b", data_dir=kv.directory / "b.data")
    moment()
    second.cmd("DEL", "list")
    shutil.copytree(second.stop().options["data_dir"], kv.directory / "copy")
    shown = cli.log("list", "--from", kv.directory / "copy")
    assert story(shown) == ['when the history begins: list with 6 items: "a", "b", "c", "d", "e", …', "deleted"]
    assert " to now" not in shown
    send(client, "DEL list")
    cli.bring_back(shown)
    assert client.value("LLEN", "list") == 6


def test_a_pfadd_has_no_line_for_each_register(client, cli):
    send(client, ("PFADD", "hll", *range(50)))
    cli.wait_line("hll", f"HyperLogLog that counts {client.value('PFCOUNT', 'hll')}")
    times = re.findall(rf"^{TIME}", cli.log("hll"), re.M)
    assert len(times) == len(set(times))


def test_only_the_last_lines_are_kept(node, cli):
    node.write_many([("k", str(i)) for i in range(1500)])
    shown = cli.log("k")
    assert "(500 earlier lines are left out)" in shown and story(shown) == [f'value "{i}"' for i in range(500, 1500)]


def test_a_history_that_was_not_read_is_no_lack_of_a_trace(kv, tmp_path):
    shown = Reader([kv.node("a", data_dir=None)], tmp_path).log("k", status=1)
    assert "in memory only" in shown and "found no history" in shown and "no trace" not in shown
    assert "found no history in" in kv.run("log", "k", "--from", tmp_path / "home").stderr
    assert "takes one key" in kv.run("log", "a", "b").stderr
    assert "from 0 to 255" in kv.run("log", "a", "--database", "x").stderr


def test_it_names_the_shard_that_it_cannot_read_and_follows_a_slot(kv, tmp_path):
    shards = Installation(kv, HALVES)
    (a,), (b,), own, foreign = shards["a"], shards["b"], OF_A[0], OF_B[0]
    everywhere, beside_a = Reader(shards.nodes, tmp_path), Reader([a], tmp_path)
    for value in "old", "new":
        for key in own, foreign:
            shards.ask("SET", key, value)
            everywhere.wait_line(key, f'value "{value}"')
        moment()
    for shown in beside_a.log(foreign, status=1), everywhere.log("-n", "a1", foreign, status=1):
        assert "belongs to shard b" in shown and f":{b.options['leader_port']}" in shown and "no trace" not in shown
    beside_a.bring_back(beside_a.log(own))
    assert shards.ask("GET", own) == b"old"

    shards.reshard(ONLY_A)
    everywhere.wait_line(foreign, 'moved to this shard: value "new"')
    shown = everywhere.log(foreign)
    assert story(shown) == ['value "old"', 'value "new"', "moved to shard a", 'moved to this shard: value "new"']
    everywhere.bring_back(shown)
    assert shards.ask("GET", foreign) == b"old"


def test_the_printed_command_works_if_two_shards_have_a_node_of_one_name(kv, tmp_path):
    shards = Installation(kv, HALVES, namesakes=True)
    cli, key = Reader(shards["a"][0].address, tmp_path), OF_A[0]
    for value in "old", "new":
        shards.ask("SET", key, value)
        cli.wait_line(key, f'value "{value}"')
        moment()
    cli.bring_back(cli.log(key))
    assert shards.ask("GET", key) == b"old"
    moment()
    shards.run("a", "FLUSHALL")
    cli.wait_line(key, "flushed")
    cli.paste(cli.rewind("before-flush", status=1).splitlines()[-1] + " --yes")
    assert shards.ask("GET", key) == b"old"


def test_the_directory_of_another_shard_is_no_lack_of_a_trace(kv):
    shards = Installation(kv, HALVES)
    shards.ask("SET", OF_B[0], "v")
    directory = shards["a"][0].stop().options["data_dir"]
    assert "no trace" in kv.run("log", OF_A[0], "--from", directory).stderr
    done = kv.run("log", OF_B[0], "--from", directory)
    assert done.returncode == 1 and "belongs to shard b" in done.stderr and "no trace" not in done.stderr
