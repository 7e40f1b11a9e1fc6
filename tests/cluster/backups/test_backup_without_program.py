"""kv-cli.sh backup and restore on a machine that has only the scripts, as through a port-forward."""

import gzip
import os
import random
import shutil
import socket
import subprocess
import threading
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from backupfile import File
from clitest import CLI, CONNECT, MISSING, USAGE, Cli, fails
from kvtest import REPOSITORY
from released import PEER_VERSIONS, released_program
from resp import Resp

VERIFIER = REPOSITORY / "src/cli/verify.pl"


@pytest.fixture(scope="module")
def machine(tmp_path_factory):
    """Returns a Cli without simple-kv, docker and apt-get, and without perl if perl=False."""
    root = tmp_path_factory.mktemp("machine")
    shutil.copy(CLI, root)
    shutil.copytree(REPOSITORY / "src/cli", root / "src/cli")
    for name in "bin", "perl":
        (root / name).mkdir()
    for tool in Path("/usr/bin").iterdir():
        if tool.name not in ("simple-kv", "docker", "apt-get"):
            (root / ("perl" if tool.name == "perl" else "bin") / tool.name).symlink_to(tool)
    return lambda nodes, perl=True: Cli(nodes, script=root / "kv-cli.sh", PATH=f"{root}/bin" + f":{root}/perl" * perl)


def filled(node):
    for line in "SET key value", "SETEX short 1000 lived", "HSET hash a b", "INCR count", "SET gone x", "DEL gone":
        assert not node.cmd(line).startswith("ERROR")
    return node


def backup_of(node):
    with node.connect() as conn:
        conn.send(b"BACKUP\n")
        return conn.rest()


def flipped(data, at):
    return data[:at] + bytes([data[at] ^ 1]) + data[at + 1:]


@contextmanager
def forward(backup):
    """Stands for a node whose backup arrives as these bytes; yields it as a value of KV_NODES."""
    def serve():
        with suppress(OSError):
            while True:
                with server.accept()[0] as connection, connection.makefile("rb") as lines:
                    _, first, _ = (lines.readline() for _ in range(3))  # blanks, the request, QUIT
                    connection.sendall(backup if first == b"BACKUP\n" else b"4\n+OK\n")

    with socket.create_server(("127.0.0.1", 0)) as server:
        thread = threading.Thread(target=serve)
        thread.start()
        try:
            yield f"127.0.0.1:{server.getsockname()[1]}"
        finally:
            server.shutdown(socket.SHUT_RDWR)
            thread.join()


@pytest.mark.parametrize("version", [None, *PEER_VERSIONS])
def test_backup_and_restore_work_with_each_version(kv, machine, tmp_path, version):
    node = filled(kv.node(binary=version and released_program(version)))
    cli, expected = machine([node]), File(backup_of(node)).live()
    for name in "plain", "packed.zst":
        done = cli("backup", tmp_path / name)
        assert done.returncode == 0 and b"warning" not in done.stderr, done
    data = cli.out("backup", "-")
    for name, given in (tmp_path / "plain", b""), (tmp_path / "packed.zst", b""), ("-", gzip.compress(b"OK\n" + data)):
        node.cmd("FLUSHALL")
        assert cli.out("restore", "--yes", name, stdin=given) == b"OK 4 keys\n"
        assert File(backup_of(node)).live() == expected


def test_a_backup_that_is_cut_off_or_damaged_is_refused(kv, machine, tmp_path):
    node = filled(kv.node())
    data = backup_of(node)
    node.cmd("FLUSHALL")
    (tmp_path / "backups").mkdir()
    for bad in data[:-1], data[:200] + data[201:], flipped(data, data.index(b"value")), flipped(data, len(data) - 1):
        with forward(bad) as nodes:
            for name in "-", tmp_path / "backups/all", tmp_path / "backups/all.zst":
                done = machine(nodes)("backup", name)
                assert done.returncode == CONNECT and b"damaged at offset" in done.stderr, done
        assert os.listdir(tmp_path / "backups") == []
        fails(machine([node])("restore", "--yes", "-", stdin=bad), MISSING, "damaged at offset", "nothing was written")
    cli = machine([node])
    fails(cli("restore", "--yes", CLI), MISSING, "this is not a backup")
    fails(cli("restore", "--yes", REPOSITORY / "tests/cluster/data/rdb/redis-6.2.rdb"), MISSING, "needs the program")
    fails(cli("restore", "-", stdin=data), USAGE, "--yes")
    assert node.cmd("COUNT") == "0"


def test_without_perl_the_length_is_verified_and_a_warning_says_so(kv, machine, tmp_path):
    node = filled(kv.node())
    cli, path = machine([node], perl=False), tmp_path / "all"
    for words in ["backup", "-"], ["backup", path], ["restore", "--yes", path]:
        done = cli(*words)
        assert done.returncode == 0 and b"checksums are not verified" in done.stderr, done
    data = path.read_bytes()
    node.cmd("FLUSHALL")
    for bad in data[:-1], data[:200] + data[201:]:
        with forward(bad) as nodes:
            assert [machine(nodes, perl=False)("backup", name).returncode for name in ("-", path)] == [CONNECT] * 2
        fails(cli("restore", "--yes", "-", stdin=bad), MISSING, "cut off", "nothing was written")
    assert cli("restore", "--yes", "-", stdin=flipped(data, data.index(b"value"))).returncode != 0  # the node finds it
    assert path.read_bytes() == data and node.cmd("COUNT") == "0"


def verified(data):
    """The number of records, or None."""
    done = subprocess.run(["perl", VERIFIER], input=data, capture_output=True)
    assert done.returncode == 0 or done.stderr.startswith((b"the backup is", b"this is not")), done.stderr
    return int(done.stdout) if done.returncode == 0 else None


def test_the_verifier_accepts_records_of_every_length_and_files_of_every_format(kv):
    """XXH3 has other rules from 129 and 241 bytes on, and for each 1,024 bytes."""
    node = filled(kv.node())
    with Resp(node.host, node.port) as conn:
        conn.value("MSET", *(word for size in (*range(2200), 100000) for word in (str(size), random.randbytes(size))))
        conn.value("HEXPIRE", "hash", 1000, "FIELDS", 1, "a")
        conn.value("FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('f', function() return 1 end)")
    assert verified(backup_of(node)) > 2200
    for path in filter(Path.is_file, (REPOSITORY / "tests/cluster/data").glob("format*/**/*")):
        assert bool(verified(path.read_bytes())) == path.name.startswith(("backup", "snapshot")), path


def test_the_verifier_finds_damage_anywhere(kv):
    data = backup_of(filled(kv.node()))
    file = File(data)
    for at in range(0, len(data), 5):
        assert verified(flipped(data, at)) is None and verified(data[:at]) is None, at
    first = file.marks[0].position + file.marks[0].size
    assert verified(data[:first] + data[first + file.records[0].size:]) is None
    assert verified(data + b"x") is None


def test_a_node_that_is_down_is_passed_over(kv, machine):
    first, *others = nodes = kv.cluster(3)
    filled(others[0].wait_ready())
    first.kill()
    others[0].wait_let_go(first.name)
    done = machine(nodes)("backup", "-")
    assert done.returncode == 0 and b"node1 does not answer; reading from node2" in done.stderr, done
    assert b"key" in File(done.stdout).live()
    fails(machine(nodes)("-n", "node1", "backup", "-"), CONNECT, "cannot reach node1")
