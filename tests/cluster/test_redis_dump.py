"""A dump.rdb of Redis or Valkey works wherever a backup does, and nothing of it is dropped silently."""

import pathlib
import shutil
import subprocess

import pytest

from kvtest import BINARY, SLOWNESS, Cluster, clean_environment, eventually, free_ports
from redisdumps import contents, fill
from resp import RedisServer, Resp

DUMPS = pathlib.Path(__file__).parent / "data/rdb"
FIELDS = ['hash fields: key "fields:small" in database 0', 'hash fields: key "fields:large"', "name=library"]
LACKS = {"redis-6.2": [], "valkey-9.1": FIELDS,
         "redis-8.8": FIELDS + ['an array: key "array"', 'a module (vectorset): key "vectors"']}


@pytest.fixture(scope="module")
def redis(tmp_path_factory):
    """The dump of the installed Redis, and the data that all dumps have."""
    directory = tmp_path_factory.mktemp("redis")
    server = RedisServer(directory)
    try:
        with server.connect() as conn:
            fill(conn)
            conn.value("SAVE")
            return (directory / "dump.rdb").read_bytes(), contents(conn)
    finally:
        server.close()


def convert(dump, *options):
    done = subprocess.run([BINARY, "--import", *options], input=dump, capture_output=True,
                          env=clean_environment(), timeout=20 * SLOWNESS)
    assert done.returncode in (0, 1) and b"Sanitizer" not in done.stderr, done.stderr
    return done.returncode, done.stdout, done.stderr.decode()


def directory_with(path, files):
    for name, content in files.items():
        (path / name).parent.mkdir(parents=True, exist_ok=True)
        (path / name).write_bytes(content)
    return path


def files_of(path):
    return {file.name: file.read_bytes() for file in path.iterdir() if file.is_file() and file.name != "lock"}


def data_of(node):
    with Resp(node.host, node.port) as conn:
        return contents(conn)


def refusal(kv, path, *options):
    before = files_of(path)
    done = kv.run("--port", free_ports(1)[0], "--data-dir", path, *options)
    assert done.returncode == 1 and files_of(path) == before, done.stderr
    return done.stderr


def test_a_node_starts_from_a_dump_once_and_leaves_it_unchanged(kv, tmp_path, redis):
    dump, expected = redis
    node = kv.node(data_dir=tmp_path / "data").stop()  # it has run before, without keys
    directory_with(tmp_path / "data", {"dump.rdb": dump, "temp-7.rdb": dump[:100]})
    assert data_of(node.start().wait_ready()) == expected
    assert node.cmd("DEL", "list") == "1"
    node.stop().start().wait_ready().wait_log("dump.rdb in the data directory is not loaded")
    assert set(expected) - set(data_of(node)) == {(0, b"list")}
    assert (tmp_path / "data/dump.rdb").read_bytes() == dump


@pytest.mark.parametrize("name", LACKS)
def test_other_versions_load_and_what_is_left_out_is_named(kv, tmp_path, redis, name):
    dump = (DUMPS / f"{name}.rdb").read_bytes()
    path = directory_with(tmp_path / "data", {"dump.rdb": dump})
    if LACKS[name]:
        for said in (convert(dump)[2], refusal(kv, path), kv.run("--check", path / "dump.rdb").stderr):
            assert [text for text in LACKS[name] + ["add --skip-unsupported"] if text not in said] == []
    status, _, said = convert(dump, "--skip-unsupported")
    assert status == 0 and said.count("left out: ") == len(LACKS[name]) and said.endswith(f"{len(redis[1])} keys\n")
    node = kv.node(data_dir=path, skip_unsupported=True)
    assert data_of(node) == redis[1]
    assert [text for text in LACKS[name] if text not in node.log()] == []


def test_import_and_check_take_a_dump_also_packed(kv, tmp_path, redis):
    dump, expected = redis
    packed = subprocess.run(["zstd"], input=dump, capture_output=True, check=True).stdout
    checked = kv.run("--check", directory_with(tmp_path, {"packed": packed}) / "packed")
    assert checked.returncode == 0 and f"keys       {len(expected)}\n" in checked.stdout
    status, backup, said = convert(packed)
    assert (status, said) == (0, f"{len(expected)} keys\n")
    assert data_of(kv.node(data_dir=directory_with(tmp_path / "data", {"backup": backup}))) == expected
    assert convert(dump + b"0123456789" * 4)[0] == 0  # as "redis-cli --rdb -" ends
    assert convert(b"REDIS0099" + dump[9:-8] + bytes(8))[0] == 0


def test_a_node_starts_from_the_dump_that_simple_kv_has_made(kv, tmp_path, redis):
    dump = subprocess.run([BINARY, "--export-rdb"], input=convert(redis[0])[1], capture_output=True, check=True).stdout
    assert data_of(kv.node(data_dir=directory_with(tmp_path / "data", {"dump.rdb": dump}))) == redis[1]


def test_nodes_with_the_same_dump_agree_and_a_late_one_undoes_no_write(kv, tmp_path, redis):
    ports = free_ports(3)
    peers = ",".join(f"127.0.0.1:{port}" for port in ports)
    first, empty, late = (kv.prepare(port=port, peers=peers, data_dir=tmp_path / str(port)) for port in ports)
    directory_with(tmp_path / str(ports[0]), {"dump.rdb": redis[0]})
    shutil.copytree(tmp_path / str(ports[0]), tmp_path / str(ports[2]))
    first.options["peers"] = None
    assert first.start().wait_ready().cmd("SET", "12345", "newer") == "OK"
    Cluster([first, empty.start(), late.start()]).wait_linked()
    expected = {**redis[1], (0, b"12345"): (b"newer", -1)}
    for node in (first, empty, late):
        node.wait_ready()
        eventually(lambda: data_of(node) == expected, 20, "the node has the dump and the write")


@pytest.mark.parametrize("change, reason", [
    (lambda dump: dump[:-20], "ends too early"),
    (lambda dump: dump.replace(b"the empty key", b"the emptY key"), "checksum is wrong"),
    (lambda dump: dump + b"x", "other bytes follow"),
    (lambda dump: dump[:9] + b"\x63" + dump[9:], "unknown type 99 at offset 9"),
    (lambda dump: dump + b"*1\r\n$8\r\nFLUSHALL\r\n", "redis-cli SAVE")])
def test_a_dump_that_cannot_be_read_changes_nothing(kv, tmp_path, redis, change, reason):
    path = directory_with(tmp_path / "data", {"dump.rdb": change(redis[0])})
    assert reason in refusal(kv, path)
    checked = kv.run("--check", path / "dump.rdb")
    assert checked.returncode != 0 and reason in checked.stdout + checked.stderr
    status, backup, said = convert(change(redis[0]))
    assert status == 1 and reason in said
    assert kv.run("--check", directory_with(tmp_path, {"backup": backup}) / "backup").returncode != 0


def test_expired_keys_are_counted_and_a_missing_database_is_refused(redis):
    expired = b"\xfc" + (1000).to_bytes(8, "little") + b"\x02\x01s\x01\x01m"
    assert convert(b"REDIS0009" + expired + b"\x00\x01k\x01v\xff" + bytes(8))[2].endswith("already: 1\n1 keys\n")
    status, _, said = convert(redis[0], "--databases", "15")
    assert status == 1 and "database 15" in said and "raise --databases" in said


@pytest.mark.parametrize("name", ["appendonly.aof", "appendonlydir/appendonly.aof.manifest"])
def test_append_only_files_are_refused_with_the_way_that_works(kv, tmp_path, redis, name):
    commands = b"*1\r\n$8\r\nFLUSHALL\r\n"
    said = refusal(kv, directory_with(tmp_path / "data", {name: commands, "dump.rdb": redis[0]}))
    assert name.split("/")[0] in said and "redis-cli SAVE" in said
    assert "redis-cli SAVE" in convert(commands)[2]
