"""Files that the tools cannot take: they say why, and read little of them."""

import gzip
import os
import subprocess

import pytest

from clitest import Cli, fails
from kvtest import BINARY

LINE = b'{"key":"k","value":"v"}'


@pytest.mark.parametrize("head, unit, reason", [(b" [", LINE + b",", "JSON array"), (b"", LINE + b"\r", "line break"),
                                                (b"", b"text", "begin with {"), (b'{"key":"', b"\0" * 4, "NUL")],
                         ids=["array", "no line breaks", "text", "zeros"])
def test_a_long_line_that_is_no_object_is_not_read_to_its_end(tmp_path, head, unit, reason):
    (tmp_path / "keys").write_bytes(head + unit * 100_000)
    with open(tmp_path / "keys", "rb") as file:
        done = subprocess.run([BINARY, "--import"], stdin=file, capture_output=True)
        assert os.lseek(file.fileno(), 0, os.SEEK_CUR) < 200_000
    assert done.returncode == 1 and b"line 1: " in done.stderr and reason.encode() in done.stderr, done


def test_a_packed_file_that_ends_before_its_first_line_is_no_success(kv):
    done = Cli([kv.node()], script=BINARY)("import", stdin=gzip.compress(LINE)[:10])
    assert b"cannot read" not in fails(done, 1, "ends too early", "nothing was written").stderr


def test_a_long_window_of_zstd_is_no_damage(kv, tmp_path):
    cli, path = Cli([kv.node()], script=BINARY), tmp_path / "all.zst"
    cli.out("import", stdin=LINE)
    packed = subprocess.check_output(["zstd", "--long=28"], input=cli.out("backup", "-"))
    path.write_bytes(packed)
    for status, *words in (1, "restore", "--yes", path), (1, "import", path), (1, "--export"), (2, "check", path):
        done = fails(cli(*words, stdin=packed), status, "zstd -d --long=31")
        assert b"damaged" not in done.stderr
    unpacked = subprocess.check_output(["zstd", "-d", "--long=31"], input=packed)
    assert cli("restore", "--yes", "-", stdin=unpacked).stdout == b"OK 1 keys\n"
