"""simple-kv --changes and RESTORE make a running cluster equal to an earlier backup."""

import json
import random
import subprocess
import time

import pytest

from backuptest import backup_of, restore
from kvtest import BINARY, eventually
from leadertest import connect, start_cluster, wait_leader
from released import REFUSED_VERSIONS, released_program
from resp import Resp, encode
from seeds import one_seed
from shardbackuptest import HALVES, KEYS, OF_A, OF_B, Installation

FAR_MS = 4_000_000_000_000


def program(*words, stdin):
    return subprocess.run([BINARY, *map(str, words)], input=stdin, capture_output=True)


def compare(kv, present, then, *options):
    (kv.directory / "present").write_bytes(present)
    return program("--changes", kv.directory / "present", *options, stdin=then)


def changes(kv, present, then, *options):
    """The file, and the numbers of the summary."""
    done = compare(kv, present, then, *options)
    assert done.returncode == 0, done.stderr
    words = done.stderr.decode().splitlines()[-1].split()[1:]
    return done.stdout, {name: int(number) for name, number in (word.split("=") for word in words)}


def rewind(kv, node, then, *options):
    data, summary = changes(kv, backup_of(node), then, *options)
    assert b"obstacle" not in (reply := trial(node, data)), reply
    assert restore(node, data) == f"OK {summary['changes'] - summary['libraries']} keys"
    return summary


def trial(node, data):
    with node.connect(timeout_s=60) as conn:
        conn.send(b"RESTORE\nCHECK\n" + data)
        return conn.rest()


def exported(backup):
    lines = [json.loads(line) for line in program("--export", stdin=backup).stdout.splitlines()]
    for line in lines:
        line.get("set", []).sort()
    return sorted(json.dumps(line, sort_keys=True) for line in lines)


def imported(*lines):
    return program("--import", stdin="".join(json.dumps(line) + "\n" for line in lines).encode()).stdout


def local(node):
    return Resp(node.host, node.port)


def library(name, answer):
    return f"#!lua name={name}\nredis.register_function('{name}', function() return {answer} end)"


def random_write(rng):
    kind, n, name = rng.choice("schzlepx"), rng.randrange(1, 9), f"e{rng.randrange(4)}"
    key = f"{kind if rng.random() < 0.9 else 'any'}{rng.randrange(5)}"
    of_kind = {
        "s": [("SET", key, n), ("APPEND", key, name), ("SETRANGE", key, n * 200, name), ("SETBIT", key, n * 999, 1)],
        "c": [("INCRBY", key, n)],
        "h": [("HSET", key, name, n), ("HINCRBY", key, name, n), ("HDEL", key, name),
              ("HPEXPIREAT", key, FAR_MS + n, "FIELDS", 1, name)],
        "z": [("ZADD", key, n, name), ("ZINCRBY", key, n, name), ("ZREM", key, name)],
        "l": [("LPUSH", key, name, n), ("RPUSH", key, n), ("LPOP", key), ("LSET", key, 0, n)],
        "e": [("SADD", key, name), ("SREM", key, name)],
        "p": [("PFADD", key, name, n)],
        "x": [("XADD", key, "MAXLEN", 4, "*", name, n), ("XGROUP", "CREATE", key, "g", 0, "MKSTREAM"),
              ("XREADGROUP", "GROUP", "g", name, "COUNT", 1, "STREAMS", key, ">")]}
    of_any = [("DEL", key), ("PEXPIREAT", key, FAR_MS + n), ("PERSIST", key), ("SELECT", n % 2), ("SET", "", n),
              ("FUNCTION", "LOAD", "REPLACE", library(name, n)), ("FUNCTION", "DELETE", name)]
    return rng.choice(of_kind[kind] if rng.random() < 0.8 else of_any)


def write_randomly(rng, nodes, count):
    for client in [*map(local, nodes), connect(wait_leader(nodes))]:
        with client:
            client.send(b"".join(encode(random_write(rng)) for _ in range(count)))
            assert sum(client.reply().is_error for _ in range(count)) < count / 2
        assert all(node.cmd("TRANSFER", "CONFIRM") == "OK" for node in nodes)


def wait_everywhere(nodes, backup):
    wanted = exported(backup)
    for node in nodes:
        eventually(lambda node=node: exported(backup_of(node)) == wanted, 20, f"{node.name} has the data")


def test_a_rewind_and_its_undo_give_the_data_of_all_types_also_to_a_node_that_was_away(kv):
    seed = one_seed()
    print("seed", seed)
    rng, cluster = random.Random(seed), start_cluster(kv)
    leader = wait_leader(cluster)
    node, away = (one for one in cluster if one is not leader)
    write_randomly(rng, cluster, 200)
    cluster.wait_equal()
    then = backup_of(node)
    write_randomly(rng, cluster, 100)
    cluster.wait_equal()
    present = backup_of(node)
    assert changes(kv, backup_of(away), present)[1]["changes"] == 0
    away.stop()
    assert rewind(kv, node, then)["reverted"] > 0
    assert exported(backup_of(node)) == exported(then)
    away.start().wait_ready()
    wait_everywhere(cluster, then)
    assert rewind(kv, away, then)["changes"] == 0
    rewind(kv, away, present)
    wait_everywhere(cluster, present)
    assert rewind(kv, node, present)["changes"] == 0


def test_patterns_and_keep_new_limit_a_rewind_and_clients_notice_it(kv):
    node = kv.node()
    then = imported({"key": "a:list", "list": ["job"]}, {"key": "b", "value": "old"}, {"key": "c", "value": "old"})
    with local(node) as client, local(node) as blocked, Resp(node.host, node.port, protocol=3) as tracking:
        client.value("MSET", "a:new", 1, "b", 1, "c", 1, "new", 1)
        client.value("FUNCTION", "LOAD", library("f", 1))
        client.value("WATCH", "a:new")
        tracking.value("CLIENT", "TRACKING", "ON")
        tracking.value("GET", "a:new")
        blocked.send(encode(["BLPOP", "a:list", 0]))
        eventually(lambda: node.number("blocked_clients") == 1, 10, "the client waits")
        rewind(kv, node, then, "--match", "a:*", "--match", "b")
        assert blocked.reply().plain() == [b"a:list", b"job"]
        assert tracking.reply().plain() == [b"invalidate", [b"a:new"]]
        client.value("MULTI")
        assert client.ask("EXEC").plain() is None
        assert client.value("MGET", "a:new", "b", "c", "new") == [None, b"old", b"1", b"1"]
        rewind(kv, node, then, "--keep-new")
        assert client.value("MGET", "c", "new") == [b"old", b"1"] and client.value("FCALL", "f", 0) == 1


def test_a_library_can_replace_another_one_with_the_same_function(kv):
    node = kv.node()
    with local(node) as client:
        client.value("FUNCTION", "LOAD", library("f", 1).replace("name=f", "name=new"))
        assert rewind(kv, node, imported({"library": library("f", 2)}))["libraries"] == 2
        assert client.value("FCALL", "f", 0) == 2 and len(client.value("FUNCTION", "LIST")) == 1


def test_a_key_that_expires_before_the_restore_is_deleted(kv):
    node, lifetime_s = kv.node(), 0.2
    node.cmd("SET", "k", "new")
    summary = {"reverted": 0}
    while summary["reverted"] == 0:
        lifetime_s *= 2
        end_s = time.time() + lifetime_s
        then = imported({"key": "k", "value": "old", "expires_ms": int(end_s * 1000)})
        data, summary = changes(kv, backup_of(node), then)
    eventually(lambda: time.time() > end_s, lifetime_s + 10, "the key has expired")
    assert restore(node, data) == "OK 1 keys" and node.cmd("COUNT") == "0"


def test_a_full_node_is_rewound_if_the_result_fits(kv):
    def data(prefix, large, small, count=300):
        return imported(*({"key": f"{name}{i}", "value": "v" * size} for i in range(count)
                          for name, size in ((small, 1), (large, 3000), (prefix, 3000))))
    node = kv.node(max_memory="2MiB")
    assert restore(node, data("new", "a", "b")) == "OK 900 keys"
    present, then = backup_of(node), data("old", "b", "a")
    assert b"--max-memory" in trial(node, then)
    assert b"--max-memory" in trial(node, changes(kv, present, data("old", "b", "a", 400))[0])
    with local(node) as client:
        while not client.ask("RPUSH", "a0:filler", "v" * 1000).is_error:
            pass
    assert rewind(kv, node, then)["deleted"] == 301
    assert exported(backup_of(node)) == exported(then)


def test_deletes_need_the_right_to_delete_and_leave_users_alone(kv):
    node = kv.node()
    with local(node) as client:
        client.value("SET", "k", 1)
        client.value("ACL", "SETUSER", "u", "on", ">secret", "~*", "+@all", "-del")
    data, _ = changes(kv, backup_of(node), imported())
    for line in (b"CHECK\n", b""):
        with node.connect() as conn:
            assert conn.cmd("AUTH", "u", "secret") == "OK"
            conn.send(b"RESTORE\n" + line + data)
            assert b"no permission to run DEL" in conn.rest()
    assert node.cmd("COUNT") == "1" and restore(node, data) == "OK 1 keys"
    assert "u" in node.lines("ACL", "USERS")


def test_only_whole_backups_are_compared(kv):
    backup = imported({"key": "k", "value": "v"})
    data, _ = changes(kv, imported(), backup)
    for present, then, words in ((backup, data, b"only changes"), (backup, backup[:-8], b"earlier"),
                                 (backup[:-8], backup, b"present")):
        done = compare(kv, present, then)
        assert done.returncode == 1 and words in done.stderr and done.stdout == b""


@pytest.mark.parametrize("version", REFUSED_VERSIONS)
def test_an_older_node_refuses_changes_and_its_backup_can_be_compared(kv, version):
    node = kv.node(binary=released_program(version))
    node.cmd("SET", "new", "v")
    data, summary = changes(kv, backup_of(node), imported({"key": "old", "value": "v"}))
    assert (summary["returning"], summary["deleted"]) == (1, 1)
    assert "another format version" in restore(node, data)
    assert node.lines("KEYS", "*") == ["new"]


def test_shards_get_their_deletes_together_or_one_by_one(kv):
    shards = Installation(kv, HALVES)
    shards.fill("good")
    then = shards.back_up("then", "--all-shards").read_bytes()
    a, b = shards["a"][0], shards["b"][0]
    assert b"lacks the slots 8192-16383" in compare(kv, then, backup_of(a)).stderr
    for key in KEYS[:20]:
        shards.ask("SET", f"new{key}", "bad")
    shards.ask("DEL", OF_A[0])
    shards.ask("SET", OF_B[0], "bad")
    shards.run("b", "FUNCTION", "LOAD", library("f", 1))
    assert rewind(kv, a, then)["returning"] == 1
    assert a.number("keys") == len(OF_A) and b.number("keys") > len(OF_B)
    shards.ask("SET", f"{{{OF_A[0]}}}new", "bad")
    path = kv.directory / "changes"
    path.write_bytes(changes(kv, shards.back_up("present", "--all-shards").read_bytes(), then)[0])
    assert b"restore it alone" in shards.cli("restore", "--yes", path, kv.directory / "then").stderr
    shards.must("restore", "--yes", path)
    assert shards.values() == {b"good"} and shards.stored() == len(KEYS) and shards.run("b", "FUNCTION", "LIST") == []
