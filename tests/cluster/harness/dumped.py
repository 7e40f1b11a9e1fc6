"""Replies of DUMP, made by hand."""


def crc_of_byte(crc):
    for _ in range(8):
        crc = crc >> 1 ^ (0x95AC9329AC4BC9B5 if crc & 1 else 0)
    return crc


CRC_TABLE = [crc_of_byte(byte) for byte in range(256)]


def sealed(value, version=9):
    """A type and a value, with the version and the checksum after them."""
    data, crc = value + version.to_bytes(2, "little"), 0
    for byte in data:
        crc = CRC_TABLE[(crc ^ byte) & 255] ^ crc >> 8
    return data + crc.to_bytes(8, "little")


STRING, NUMBER = sealed(b"\x00\x05hello"), sealed(b"\x00\xc0\x07")
LIST, SET, HASH = sealed(b"\x01\x02\x01a\x01b"), sealed(b"\x02\x02\x01a\x01b"), sealed(b"\x04\x01\x01f\x011")
SORTED_SET = sealed(b"\x05\x01\x01a\0\0\0\0\0\0\xf8\x3f")
GOOD = [STRING, NUMBER, LIST, SET, HASH, SORTED_SET]
# The list lacks two items: Redis would take the version and the checksum for one.
BAD = [b"", b"x", STRING[:-1] + b"x", sealed(b"\x01\x04\x01a\x01b"), sealed(b"\x02\x00"), sealed(b"\x00\x20abc")]
