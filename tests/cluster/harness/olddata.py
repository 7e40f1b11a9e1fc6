"""Data directories and backups that older versions have written: tests/cluster/data.

Before the format changes, add those of the present version:

    KV_BINARY=build/simple-kv /usr/bin/python3 tests/cluster/harness/olddata.py tests/cluster/data/format8

These directories have other contents:

    format3        0.1.0: all types in four databases. expected.json has what Redis 7.0 held after the same commands,
                   with one character for each byte (Latin-1)
    future-stamp   0.1.0: a dropped vector with the time of a future expiry. The command above writes it, if it gets
                   this name
    format4        0.2.0: one of three nodes after kill -9, with all types, written through both ports. expected.json
                   has what all_types_of() read from that version
    format5        0.3.0: the same, written under two leaders
    format6        0.4.0: the same, with fields that expire and with libraries. expected.json is from everything_of()
    format7        0.5.0: the same, as node1. Also a history with a flush, a stored user, and a setting in `members`
    format7-0.6.0  0.6.0: the same. Also trimmed collections, renewed keys, and a counter that expires
    format7-0.7.0  0.7.0: the same. Also streams after XACKDEL, the order of small collections, and a restore that
                   was interrupted
    format7-0.8.0  0.8.0: the same. Also overwritten fields that kept their places, capped streams, and events
    volume-0.8.0   0.8.0: the same keys in the volume of the Redis image. Only Redis' files have `only-in-the-save`
    format7-0.9.0  0.9.0: as format7-0.8.0. Also the logins of the gateway tokens 1 and 2
    volume-0.9.0   0.9.0: as volume-0.8.0, with a compressed dump
    tokens-0.9.0   0.9.0: a single node1 with the key `lone`, and its periodic backup. It has token 3, and has
                   revoked token 2
    format7-, volume- and tokens- of 0.10.0 to 0.12.0: as those of 0.9.0

Old programs have also left these, with their clocks in January 2024. Their peers had the ports 1 to 6.

    disks-VERSION/SCENE/NODE   data directories. Shard a has the lower half of the slots, and b the upper one
      three        a cluster with the keys `early` and `late`. node3 was stopped before the second
      whole        a1 has run without --shards, and has set `bar` and `foo` to `old`
      halves       a1, b1 and b2; a1 has `bar`
      one-stray    a1 has only `foo`, which belongs to b. In few-strays, it also has nine keys of its own
      strays-on-a  KEYS are `good`, and have been resharded. OF_B[0] was deleted. Then a restore has put OF_B[:2] on a
      dump         it has started from a dump, saved, and then set `order` to `newer`
      config-set   as redis-server, after CONFIG SET proto-max-bulk-len 2mb
      shift        `two` has written `only-here` and an old `k` an hour ahead, moved its stamps back, and was killed
      skew         `wrong` has booted in 2047, and the others refuse it
    backups-VERSION/SCENE      backups of the shards a and b, with the KEYS of shardbackuptest.py
      halves       all are `old`; with 0.4.0, after a resharding
      strays-on-a  as above. In strays-on-b, OF_A[:2] are on b
      newest       `old`; `new` lacks a key of each shard; a after a flush; b after the loss of its disk
      hand-over    b has a hidden copy of OF_A[0]
    history-0.5.0              a node has set `first`
    tls-0.8.0                  the token of `init --tls 127.9.0.1 127.9.0.2 127.9.0.3`. Its one certificate was signed
                               again for 100 years

setup-0.11.0 is from `init 127.9.1.1` and a gateway on 127.9.1.9: both tokens, both members files, and the node's data.
"""

import json
import shutil
import sys
import tempfile
from pathlib import Path

import redis

from disktest import ready
from kvtest import Lab, eventually
from relay import Pair
from resp import Resp

DATA = Path(__file__).resolve().parents[1] / "data"
IN_2100_MS = 4102444800000
# About a minute later.
AFTER_LAST_WRITE_S = {"format7": 1798564800, "format7-0.6.0": 1798773761, "format7-0.7.0": 1798837740,
                      "format7-0.8.0": 1798898455, "format7-0.9.0": 1798935735, "format7-0.10.0": 1799026105,
                      "format7-0.11.0": 1799145641, "format7-0.12.0": 1799419915}
LONG = "x" * 1024  # in a key: then one tombstone exceeds the least --tombstone-memory
BINARY_WORD = bytes(range(256))

# Written by two nodes in turn, before a snapshot of the first one. Then, some are deleted and overwritten.
EARLY = {b"early%d" % i: b"value %d" % i for i in range(20)}
DELETED = [b"early%d" % i for i in range(0, 20, 3)]
LATE = {
    b"early1": b"overwritten",
    b"empty": b"",
    BINARY_WORD: BINARY_WORD,
    b"long" * 500: b"x" * 5000,
    "Schlüssel": "Wert".encode(),
    b"\n": b"two\r\nlines",
}
EXPIRING = {b"expiring": b"in 2100"}
EXPIRED = [b"expired"]


def copy_disks(scene, nodes):
    """Gives each node the data directory that has its name."""
    for node in nodes:
        shutil.copytree(DATA / scene / node.name, node.options["data_dir"], dirs_exist_ok=True)


def live():
    """All keys that a node must have, with their values."""
    kept = {key: value for key, value in EARLY.items() if key not in DELETED}
    late = {key.encode() if isinstance(key, str) else key: value for key, value in LATE.items()}
    return {**kept, **late, **EXPIRING}


def stream_of(client, key):
    groups = {group["name"].decode(): [group["last-delivered-id"],
                                       [[entry["message_id"], entry["consumer"], entry["times_delivered"]]
                                        for entry in client.xpending_range(key, group["name"], "-", "+", 1000)]]
              for group in client.xinfo_groups(key)}
    return [[[entry, sorted(fields.items())] for entry, fields in client.xrange(key)], groups]


def string_of(client, key):
    value = client.get(key)
    return ["count", client.pfcount(key)] if value.startswith(b"HYLL") else value


READERS = {b"string": string_of, b"stream": stream_of,
           b"hash": lambda client, key: sorted(client.hgetall(key).items()),
           b"set": lambda client, key: sorted(client.smembers(key)),
           b"list": lambda client, key: client.lrange(key, 0, -1),
           b"zset": lambda client, key: client.zrange(key, 0, -1, withscores=True)}


def all_types_of(node, readers=READERS):
    """Returns the keys of a node in the form of data/format4/expected.json."""
    found = {}
    for database in range(16):
        with redis.Redis(node.host, node.port, database) as client:
            for key in client.keys():
                found[f"{database} {key.decode('latin1')}"] = {
                    "value": readers[client.type(key)](client, key),
                    "expires_ms": client.execute_command("PEXPIRETIME", key)}
    return json.loads(json.dumps(found, default=lambda data: data.decode("latin1")))


def fields_of(client, key):
    return [[field, value, *client.execute_command("HPEXPIRETIME", key, "FIELDS", 1, field)]
            for field, value in sorted(client.hgetall(key).items())]


def everything_of(node):
    """Also returns the expiries of fields, and the libraries."""
    with redis.Redis(node.host, node.port) as client:
        libraries = client.execute_command("FUNCTION", "LIST", "WITHCODE")
    return {"functions": sorted(library[-1].decode("latin1") for library in libraries),
            **all_types_of(node, {**READERS, b"hash": fields_of})}


def wait_linked(nodes):
    """Without the log, whose texts change."""
    for node in nodes:
        eventually(lambda node=node: ready(node).number("peers_linked") == 1, 20, "they are linked")


def write_early(nodes):
    for i, (key, value) in enumerate(EARLY.items()):
        with Resp(nodes[i % 2].host, nodes[i % 2].port) as conn:
            conn.value("SET", key, value)
    nodes.wait_equal()


def write_late(node):
    with Resp(node.host, node.port) as conn:
        for key, value in {**LATE, **EXPIRING}.items():
            conn.value("SET", key, value)
        assert conn.value("DEL", *DELETED) == len(DELETED)
        for key in EXPIRING:
            assert conn.value("PEXPIREAT", key, IN_2100_MS) == 1
        for key in EXPIRED:
            conn.value("SET", key, "v", "PX", 1)


def backup_of(node):
    with node.connect() as conn:
        conn.send(b"BACKUP\n")
        return conn.rest()


def write_all(lab, data):
    """Returns the running node whose directory is `data`."""
    nodes = lab.cluster(2, linked=False)
    wait_linked(nodes)
    nodes[0].stop().options["data_dir"] = data
    nodes[0].start()
    wait_linked(nodes)
    write_early(nodes)
    assert nodes[0].cmd("SNAPSHOT") == "OK"
    eventually(lambda: list(data.glob("snapshot-????????????????")), 10, "the snapshot is made")
    nodes[0].stop().start()  # another run is another origin
    wait_linked(nodes)
    write_late(nodes[0])
    return nodes[0]


def drop_set_with_future_expiry(pair):
    """Two nodes empty a set. Then b stops, and a drops all that it can. Needs --tombstone-memory 1KiB."""
    a, b = pair.nodes
    pair.a("SET greeting hello", f"SADD online{LONG} ann bob", f"PEXPIREAT online{LONG} {IN_2100_MS}")
    with pair.held():
        pair.a(f"SREM online{LONG} ann")
        pair.b(f"SREM online{LONG} bob")
    b.stop()
    pair.a(f"SET other{LONG} v", f"DEL other{LONG}")
    eventually(lambda: a.number("tombstone_bytes") <= len(LONG), 20, "the large tombstones are dropped")


def write_future_stamp(lab):
    with Pair(lab, max_clock_drift="300ms", tombstone_memory="1KiB") as pair:
        drop_set_with_future_expiry(pair)
        return pair.nodes[0]


def main(target):
    with tempfile.TemporaryDirectory() as directory:
        lab = Lab(Path(directory))
        target.mkdir(parents=True)
        try:
            node = write_future_stamp(lab) if target.name == "future-stamp" else write_all(lab, lab.directory / "node1")
            (target / "backup").write_bytes(backup_of(node))
            data = node.stop().options["data_dir"]
        finally:
            lab.close()
        for path in data.glob("snapshot-*"):
            shutil.copy(path, target)
        for path in data.glob("journal-*"):  # their ends are zeros
            data_bytes = path.read_bytes()
            (target / path.name).write_bytes(data_bytes[:len(data_bytes.rstrip(b"\0")) + 64])


if __name__ == "__main__":
    main(Path(sys.argv[1]))
