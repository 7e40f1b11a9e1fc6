"""A reader of the files of simple-kv, written from docs/internals/files.md alone.

Needs python3-xxhash (a Debian package).
"""

import struct

import xxhash

SEGMENT, SNAPSHOT, BACKUP = 1, 2, 3
VECTOR_MARK, END_MARK, SHIFT_MARK, STOP_MARK, CHANGES_MARK = 1, 2, 3, 4, 5
TOMBSTONE, EXPIRES, SINCE, PART, EMPTY_KEY, DROP = 1, 2, 4, 8, 16, 32
COUNT, FIELD, MEMBER, ITEM, SCORE, EXPIRY, SHARE = 1, 2, 3, 4, 5, 6, 128
HEADER_BYTES, MARK_FLAGS = 64, 0x80


class Damaged(ValueError):
    """What the document says damage is recognised by."""


def require(condition, what):
    if not condition:
        raise Damaged(what)


def checksum(data):
    return xxhash.xxh3_64_intdigest(data) & 0xffffffff


def with_version(data, version):
    """The file, with an intact header that names this format."""
    header = data[:8] + struct.pack("<I", version) + data[12:60]
    return header + struct.pack("<I", checksum(header)) + data[HEADER_BYTES:]


class Record:
    def __init__(self, data):
        self.value_bytes, self.key_bytes, self.flags, self.database, self.stamp, self.origin = \
            struct.unpack_from("<IHBBQQ", data, 4)
        require(self.flags < 128 and self.flags & (PART | EXPIRES) != PART | EXPIRES, "flags")
        require(self.flags & (DROP | TOMBSTONE) != DROP, "a drop is a tombstone")
        self.flush = self.key_bytes == 0 and self.flags == TOMBSTONE
        require(self.flush or (self.key_bytes == 0) == bool(self.flags & EMPTY_KEY), "size of the key")
        require(self.value_bytes <= 512 << 20, "size of the value")
        require(0 < self.stamp < 1 << 63 and self.origin > 0, "stamp")
        since_at = 36 if self.flags & EXPIRES else 28
        start = since_at + (8 if self.flags & SINCE else 0)
        self.size = start + self.key_bytes + self.value_bytes
        require(self.size <= len(data), "cut off")
        require(struct.unpack_from("<I", data)[0] == checksum(data[4:self.size]), "checksum")
        self.expires_ms = struct.unpack_from("<Q", data, 28)[0] if self.flags & EXPIRES else 0
        self.since = struct.unpack_from("<Q", data, since_at)[0] if self.flags & SINCE else self.stamp
        require(0 < self.since <= self.stamp, "since")
        self.key = bytes(data[start:start + self.key_bytes])
        self.value = bytes(data[start + self.key_bytes:self.size])
        self.tombstone = bool(self.flags & TOMBSTONE)
        self.part = self._take_part() if self.flags & PART else None
        require(not self.tombstone or self.value == b"", "value of a tombstone")

    def _take_part(self):
        """Returns (kind, name, share), and leaves the rest of the value."""
        require(self.value_bytes >= 5, "size of a part")
        kind, name_bytes = struct.unpack_from("<BI", self.value)
        start = 13 if kind & SHARE else 5
        require(COUNT <= kind & ~SHARE <= EXPIRY and name_bytes <= 8 << 20, "part")
        require(start + name_bytes <= self.value_bytes, "size of a part")
        share = struct.unpack_from("<Q", self.value, 5)[0] if kind & SHARE else 0
        name, self.value = self.value[start:start + name_bytes], self.value[start + name_bytes:]
        require(bool(share) == bool(kind & SHARE), "share")
        require(not share or self.tombstone or len(self.value) == 8, "size of a share")
        require(kind != ITEM or name_bytes >= 16, "position")
        require(kind != EXPIRY or self.tombstone or (name_bytes, len(self.value)) in ((0, 16), (0, 32)), "expiry")
        return kind & ~SHARE, name, share


def read_score(value):
    """The number that these 1 to 8 bytes of a record stand for."""
    bits = int.from_bytes(value.ljust(8, b"\0"), "big")
    bits ^= 1 << 63 if bits >> 63 else (1 << 64) - 1
    return struct.unpack("<d", struct.pack("<Q", bits))[0]


def read_vector(data):
    count = struct.unpack_from("<I", data)[0]
    require(count <= 65536 and 4 + 16 * count <= len(data), "vector")
    entries = [struct.unpack_from("<QQ", data, 4 + 16 * i) for i in range(count)]
    require(entries == sorted(set(entries)), "order of a vector")
    return dict(entries), 4 + 16 * count


class Mark:
    def __init__(self, data):
        payload_bytes, zero = struct.unpack_from("<IH", data, 4)
        self.size = 12 + payload_bytes
        require(40 <= payload_bytes <= 2097224 and zero == 0 and self.size <= len(data), "mark")
        require(struct.unpack_from("<I", data)[0] == checksum(data[4:self.size]), "checksum")
        self.type = data[11]
        self.position, self.synced, self.forced_stamp, self.records = \
            struct.unpack_from("<QQQQ", data, 12)
        start = 76 if self.type == SHIFT_MARK else 44
        self.vector, size = read_vector(data[start:self.size])
        self.dropped, rest = read_vector(data[start + size:self.size])
        require(start + size + rest == self.size, "size of a mark")


class File:
    """A backup, a snapshot or a segment that has ended, verified: .kind, .number, .created_ms, .origin, .share_run,
    .records, .marks, and .changes: the records that stand between marks of changes."""

    def __init__(self, data):
        data = memoryview(data)
        require(len(data) >= HEADER_BYTES and data[:8] == b"SIMPLEKV", "magic")
        version, self.kind, self.number, self.position, self.created_ms, self.origin = \
            struct.unpack_from("<IIQQQQ", data, 8)
        require(version in (1, 2, 3, 4, 5, 6, 7) and self.kind in (SEGMENT, SNAPSHOT, BACKUP), "version, kind")
        self.share_run = struct.unpack_from("<Q", data, 48)[0]
        require((self.share_run != 0) == (self.kind == SEGMENT and version >= 3), "share_run")
        self.flags = struct.unpack_from("<I", data, 56)[0]
        require(self.flags == 0 or ((self.flags, self.kind) == (1, BACKUP) and version >= 4) or
                ((self.flags, self.kind) == (4, BACKUP) and version >= 7) or
                (self.flags & ~(2 | 8 | 16) == 0 and self.kind == SEGMENT and version >= 7), "flags")
        require(struct.unpack_from("<I", data, 60)[0] == checksum(data[:60]), "checksum")
        self.records, self.marks, at = [], [], HEADER_BYTES
        self.changes, in_changes = [], False
        first = self.position if self.kind == SEGMENT else 0
        while not self.marks or self.marks[-1].type not in (END_MARK, STOP_MARK):
            require(at + 28 <= len(data), "no end mark")
            is_mark = data[at + 10] == MARK_FLAGS
            entry = (Mark if is_mark else Record)(data[at:])
            if is_mark:
                require(entry.position == first + at and entry.records == len(self.records), "a mark")
                in_changes ^= entry.type == CHANGES_MARK
            elif in_changes:
                self.changes.append(entry)
            (self.marks if is_mark else self.records).append(entry)
            at += entry.size
        self.size = at

    def live(self, database=0):
        """{key: its value}; of a hash {field: value}, of a sorted set {member: score}. Nothing may have expired,
        and nothing may follow the drop of its tombstone."""
        greatest = {}
        for record in self.records:
            about = (None if record.flush else record.key, record.part)
            if record.database == database and (
                    about not in greatest or _order(greatest[about]) <= _order(record)):
                greatest[about] = record

        def ended(*about):
            return greatest[about].since if about in greatest else 0
        found, shares = {}, {}
        for (key, part), record in greatest.items():
            kind, name, share = part or (0, b"", 0)
            ends = max(ended(None, None), ended(key, None), ended(key, (kind, name, 0)) if share else 0)
            if record.tombstone or record.since < ends or kind == EXPIRY:
                continue
            kind = 0 if kind == COUNT else kind
            if share and share % 2 == 0:  # a deadline
                continue
            if share:
                shares.setdefault((key, kind, name), []).append(int.from_bytes(record.value, "little"))
            else:
                found.setdefault(key, {}).setdefault(kind, {})[name] = record.value
        for (key, kind, name), numbers in shares.items():
            values = found.setdefault(key, {}).setdefault(kind, {})
            values[name] = _total(kind, values.get(name), numbers)
        return {key: _shown(*max(kinds.items())) for key, kinds in found.items()}


def _total(kind, base, shares):
    """The number with its shares, which are the bits of numbers."""
    if kind != SCORE:
        return b"%d" % ((int(base or 0) + sum(shares) + (1 << 63)) % (1 << 64) - (1 << 63))
    total = read_score(base) if base else 0.0
    for share in sorted(shares):
        total += struct.unpack("<d", struct.pack("<Q", share))[0]
    return total


def _shown(kind, values):
    if kind == 0:
        return values[b""]
    if kind == SCORE:
        return {name: read_score(value) if isinstance(value, bytes) else value for name, value in values.items()}
    return [item for _, item in sorted(values.items())] if kind == ITEM else set(values) if kind == MEMBER else values


def _order(record):
    return record.since, record.stamp, record.origin, record.tombstone
