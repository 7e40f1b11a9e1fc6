"""docs/internals/files.md says what files hold: a reader written from it alone reads real ones."""

import re
import struct
import time

import pytest

from backupfile import BACKUP, COUNT, DROP, EXPIRY, SEGMENT, SNAPSHOT, Damaged, File, VECTOR_MARK, END_MARK, STOP_MARK
from kvtest import REPOSITORY, eventually


def backup_of(node):
    with node.connect() as conn:
        conn.send(b"BACKUP\n")
        return conn.rest()


def fill(node):
    eventually(lambda: node.cmd("PING") == "+PONG", 10, "it has loaded")
    pairs = {f"key{i}".encode(): b"v" * (i % 50) for i in range(500)}
    node.write_many(pairs.items())
    with node.connect() as conn:
        assert conn.ask(rb'SET "\x00 \xff" binary') == b"OK"
        assert conn.ask(b"SETEX short 1000 lived") == b"OK"
        assert conn.ask(b"DEL key7 key8") == b"2"
    del pairs[b"key7"], pairs[b"key8"]
    return {**pairs, b"\x00 \xff": b"binary", b"short": b"lived"}


def test_a_backup_reads_as_the_document_says(kv):
    node = kv.node()
    expected, before_ms = fill(node), int(time.time() * 1000)
    data = backup_of(node)
    file = File(data)
    assert file.size == len(data), "nothing stands behind the end mark"
    assert file.live() == expected
    assert (file.kind, file.number, file.position) == (BACKUP, 0, 0)
    # The time of a turn of the loop may be that of the millisecond before.
    assert before_ms - 1 <= file.created_ms <= int(time.time() * 1000)
    origin = int(node.info()["run_id"][:16], 16)
    assert file.origin == origin and {record.origin for record in file.records} == {origin}
    expiring = {record.key: record.expires_ms for record in file.records if record.expires_ms}
    assert list(expiring) == [b"short"]
    assert before_ms + 900_000 < expiring[b"short"] <= int(time.time() * 1000) + 1_000_000
    assert {record.key for record in file.records if record.tombstone} == {b"key7", b"key8"}
    first, last = file.marks
    assert (first.type, last.type) == (VECTOR_MARK, END_MARK)
    assert max(record.stamp for record in file.records) <= first.vector[origin]
    assert last.vector == {} and first.records == 0


def test_a_snapshot_reads_as_the_document_says(kv, tmp_path):
    node = kv.node(data_dir=tmp_path / "data")
    expected = fill(node)
    assert node.cmd("SNAPSHOT") == "OK"
    eventually(lambda: node.number("snapshots") == 1, 10, "the snapshot is made")
    path, = (tmp_path / "data").glob("snapshot-????????????????")
    file = File(path.read_bytes())
    assert file.kind == SNAPSHOT and file.live() == expected
    assert file.number == int(path.name[-16:], 16)


def test_hashes_counters_and_flushes_read_as_the_document_says(kv):
    one, two = nodes = kv.cluster(2)
    one.cmd("SET", "old", "v")
    one.cmd("FLUSHALL")
    one.cmd("SET", "n", 10)
    one.cmd("HSET", "h", "a", 1, "b", 2)
    nodes.wait_equal()
    for node, number in ((one, 5), (two, -7)):
        node.cmd("INCRBY", "n", number)
        node.cmd("HINCRBY", "h", "a", number)
    one.cmd("HDEL", "h", "b")
    nodes.wait_equal()
    file = File(backup_of(two))
    assert file.live() == {b"n": b"8", b"h": {b"a": b"-1"}}
    shares = {record.part[2]: record.value for record in file.records if record.part and record.part[0] == COUNT}
    assert sorted(int.from_bytes(value, "little", signed=True) for value in shares.values()) == [-7, 5]
    assert {record.database for record in file.records if record.flush} == set(range(16))


def test_sets_lists_and_sorted_sets_read_as_the_document_says(kv):
    one, two = nodes = kv.cluster(2)
    one.cmd("SADD", "s", "a", "b")
    one.cmd("RPUSH", "l", "c", "c", "d")
    one.cmd("LPUSH", "l", "b", "a")
    one.cmd("LINSERT", "l", "BEFORE", "d", "inserted")
    one.cmd("ZADD", "z", "-inf", "first", "0.1", "a", "-2.5", "b")
    nodes.wait_equal()
    for node in nodes:
        node.cmd("ZINCRBY", "z", "0.2", "a")
        node.cmd("ZINCRBY", "z", "3", "new")
    one.cmd("SREM", "s", "b")
    nodes.wait_equal()
    assert File(backup_of(two)).live() == {
        b"s": {b"a"}, b"l": [b"a", b"b", b"c", b"c", b"inserted", b"d"],
        b"z": {b"first": float("-inf"), b"a": 0.1 + 0.2 + 0.2, b"b": -2.5, b"new": 6.0}}


def test_an_expiry_part_comes_before_the_values_of_its_key(kv):
    node = kv.cluster(2)[0]
    expires_ms = int(time.time() * 1000) + 100_000
    for line in ("SET n 10", "INCR n", f"PEXPIREAT n {expires_ms}", "HSET h f v", f"PEXPIREAT h {expires_ms}"):
        node.cmd(line)
    file = File(backup_of(node))
    assert file.live() == {b"n": b"11", b"h": {b"f": b"v"}}
    for key in b"n", b"h":
        first = next(record for record in file.records if record.key == key and not record.tombstone)
        assert first.part == (EXPIRY, b"", 0) and struct.unpack("<QQ", first.value)[0] == expires_ms


def test_a_segment_says_which_tombstones_were_dropped(kv, tmp_path):
    node = kv.node(data_dir=tmp_path / "data", max_clock_drift="200ms")
    node.cmd("SET", "k", "v")
    node.cmd("DEL", "k")
    eventually(lambda: node.number("tombstones_dropped") == 1, 10, "the tombstone is dropped")
    node.stop()
    _, tombstone, drop = File(max((tmp_path / "data").glob("journal-*")).read_bytes()).records
    assert (drop.key, drop.stamp, drop.flags) == (b"k", tombstone.stamp, tombstone.flags | DROP)


def test_a_segment_reads_as_the_document_says(kv, tmp_path):
    node = kv.node(data_dir=tmp_path / "data")
    runs = []
    for value in ("one", "two"):
        node.cmd("SET", "k", value)
        node.stop()
        file = File(max((tmp_path / "data").glob("journal-*")).read_bytes())
        assert file.kind == SEGMENT and file.live() == {b"k": value.encode()}
        assert file.marks[-1].type == STOP_MARK
        runs.append((file.origin, file.share_run))
        node.start().wait_ready()
    (first, begun), (second, continued) = runs
    assert first == begun == continued != second


def test_every_flipped_bit_of_a_backup_is_damage(kv):
    node = kv.node()
    node.cmd("SET", "k", "value")
    data = backup_of(node)
    for bit in range(8 * len(data)):
        flipped = bytearray(data)
        flipped[bit // 8] ^= 1 << bit % 8
        with pytest.raises(Damaged):
            File(flipped)
    for size in range(len(data)):
        with pytest.raises(Damaged):
            File(data[:size])


def test_the_limits_in_the_document_are_those_of_the_headers():
    document = (REPOSITORY / "docs" / "internals" / "files.md").read_text()
    header = "".join((REPOSITORY / "include" / "kv" / name).read_text()
                     for name in ("disk/segment.h", "data/record.h", "data/vector.h"))

    def constant(name):
        return re.search(rf"#define {name}\s+\(?(\d+)u?", header).group(1)

    assert f"in version **{constant('RECORD_FORMAT')}**" in document
    assert f"{constant('SEGMENT_HEADER_BYTES')} bytes:" in document
    assert constant("SEGMENT_PREFIX_BYTES") == "12"
    assert f"0 … {int(constant('RECORD_KEY_BYTES_MAX')):,}" in document
    assert f"0 … {int(constant('RECORD_VALUE_BYTES_MAX')) << 20:,} (512 MiB)" in document
    assert f"count             0 … {int(constant('VECTOR_ORIGINS_MAX')):,}" in document
    assert f"40 … {32 + 32 + 2 * 4 + 2 * 16 * int(constant('VECTOR_ORIGINS_MAX')):,}" in document
    longest = 28 + 8 + 8 + int(constant("RECORD_KEY_BYTES_MAX")) + (512 << 20)
    assert f"The longest record has {longest:,} bytes" in document
