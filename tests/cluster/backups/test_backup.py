"""BACKUP and RESTORE, backups that start a node, and periodic ones: real processes, real files."""

import calendar
import gzip
import re
import shutil
import struct
import subprocess
import threading
import time

import pytest

from backupfile import Damaged, File
from backuptest import KEYS, backup_of, fill, ready, restore
from kvtest import BINARY, SANITIZED, Stopwatch, always, eventually, free_ports
from leadertest import connect, start_cluster

P99_MS = 60 if SANITIZED else 20  # of a client beside a backup; more where it is more without one


def imported(data):
    """The same keys in a backup that cannot have changes, so that RESTORE writes them as they arrive."""
    for option in "--export", "--import":
        data = subprocess.run([BINARY, option], input=data, capture_output=True, check=True).stdout
    return data


def entries(data):
    """Where each record begins in a backup."""
    at, found = 64, []
    while at < len(data):
        if data[at + 10] == 0x80:
            at += 12 + struct.unpack_from("<I", data, at + 4)[0]
        else:
            found.append(at)
            value, key, flags = struct.unpack_from("<IHB", data, at + 4)
            at += (36 if flags & 2 else 28) + key + value
    return found


class Load(threading.Thread):
    """A client that writes key after key, and keeps how many and how long each took."""

    def __init__(self, node, prefix):
        super().__init__()
        self.node, self.prefix = node, prefix
        self.written, self.times_ms, self.error = 0, [], None
        self.ended = threading.Event()

    def run(self):
        try:
            with self.node.connect() as conn:
                while not self.ended.is_set():
                    watch = Stopwatch(self.node)
                    assert conn.cmd("SET", f"{self.prefix}{self.written}", "x") == "OK"
                    self.times_ms.append(watch.elapsed_s * 1000)
                    self.written += 1
        except Exception as error:  # seen by whoever joins
            self.error = error

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.ended.set()
        self.join()
        assert self.error is None, self.error


def p99_ms(load):
    times = sorted(load.times_ms)
    return times[len(times) * 99 // 100]


def p99_limit_ms(node):
    """What a client may wait: the machine may have other things to do, too."""
    with Load(node, "idle") as idle:
        eventually(lambda: idle.written >= 1000 or idle.error, 60, "a thousand writes")
    return max(P99_MS, 4 * p99_ms(idle))


# --- BACKUP ---------------------------------------------------------------------------------------

def test_a_backup_under_load_holds_every_write_acknowledged_before_it_began(kv):
    node = kv.node()
    fill(node)
    with Load(node, "load") as load:
        for _ in range(5):
            eventually(lambda n=load.written: load.written > n + 50 or load.error, 10, "writes")
            before = load.written
            held = File(backup_of(node)).live()
            assert all(f"load{i}".encode() in held for i in range(before))
            assert all(held[f"key{i}".encode()] == f"value{i}".encode() for i in range(KEYS))


def test_a_backup_of_an_empty_node_is_whole(kv):
    node = kv.node()
    data = backup_of(node)
    assert File(data).live() == {}
    assert restore(node, data) == "OK 0 keys"


def test_a_reader_that_is_slow_holds_up_nobody_and_costs_little_memory(kv):
    node = kv.node()
    value = "v" * 1000
    node.write_many(((f"key{i}", value) for i in range(100000)), window=500)  # over 100 MB
    limit_ms, before = p99_limit_ms(node), node.rss_bytes()
    with node.connect(receive_bytes=64 << 10) as slow:
        slow.send(b"BACKUP\n")
        eventually(lambda: node.number("backups_running") == 1, 5, "it has begun")
        with Load(node, "load") as load:
            taken = 0
            while taken < 5 << 20:
                taken += len(slow.sock.recv(1 << 16))
                time.sleep(0.005)  # a slow reader is what this is about
            assert node.number("backups_running") == 1, "it waits for its reader"
        assert p99_ms(load) < limit_ms, sorted(load.times_ms)[-20:]
        if not SANITIZED:
            assert node.rss_bytes() - before < 16 << 20
    eventually(lambda: node.number("backups_running") == 0, 10, "it is given up with its reader")


def test_a_reader_that_takes_nothing_is_closed(kv):
    node = kv.node(output_timeout="300ms")
    node.write_many(((f"key{i}", "v" * 10000) for i in range(2000)), window=100)
    with node.connect(receive_bytes=4096) as conn:
        conn.send(b"BACKUP\n")
        node.wait_log(r"has taken none of its replies for 300 ms")
        eventually(lambda: node.number("backups_running") == 0, 10, "the backup has ended")


def test_replies_before_a_backup_come_first_and_what_follows_it_is_not_run(kv):
    with kv.node().connect() as conn:
        conn.send(b"SET a 1\nGET a\nBACKUP\nDEL a\n")
        assert (conn.line(), conn.line()) == (b"OK", b"1")
        assert File(conn.rest()).live() == {b"a": b"1"}


def test_a_node_killed_during_a_backup_leaves_a_file_that_says_so(kv):
    node = kv.node()
    node.write_many(((f"key{i}", "v" * 10000) for i in range(3000)), window=100)
    with node.connect(receive_bytes=64 << 10) as conn:
        conn.send(b"BACKUP\n")
        data = conn.sock.recv(100000)
        node.kill()
        try:
            data += conn.rest()
        except ConnectionError:
            pass
    fresh = kv.node()
    reply = restore(fresh, data)
    assert re.match(r"ERROR the backup is cut off after \d+ bytes; \d+ keys were written$", reply)


def test_a_stop_does_not_wait_for_a_client_that_takes_its_backup_slowly(kv):
    node = kv.node(shutdown_timeout="500ms")
    node.write_many(((f"key{i}", "v" * 10000) for i in range(3000)), window=100)
    with node.connect(receive_bytes=4096) as conn:
        conn.send(b"BACKUP\n")
        eventually(lambda: node.number("backups_running") == 1, 10, "it has begun")
        node.stop()
        with pytest.raises(Damaged):
            File(conn.rest())


# --- RESTORE --------------------------------------------------------------------------------------

def test_a_restore_into_a_cluster_wins_everywhere(kv):
    cluster = kv.cluster(3)
    fill(cluster[0], 3000)
    cluster[0].cmd("SETEX", "short", "1000", "lived")
    cluster.wait_equal()
    data = backup_of(cluster[1])
    fill(cluster[2], 1500, value="newer")
    assert cluster[2].cmd("DEL", "key2000", "key2001") == "2"
    cluster.wait_equal()
    assert restore(cluster[2], data) == "OK 3001 keys"
    assert cluster.wait_equal() == 3001
    for node in cluster:
        assert node.cmd("GET", "key7") == "value7" and node.cmd("GET", "key2000") == "value2000"
        assert 900 <= int(node.cmd("TTL", "short")) <= 1000


def test_tombstones_and_expired_records_of_a_backup_are_not_restored(kv):
    node = kv.node()
    for line in ("SET kept old", "SET gone x", "SETEX brief 1 x"):
        node.cmd(*line.split())
    node.cmd("DEL", "gone")
    data = backup_of(node)
    node.cmd("SET", "gone", "written since")
    eventually(lambda: node.cmd("GET", "brief") == "NOT_FOUND", 10, "it has expired")
    assert restore(node, data) == "OK 1 keys"
    assert node.cmd("GET", "gone") == "written since" and node.cmd("GET", "brief") == "NOT_FOUND"


def test_the_answer_of_a_restore_waits_for_min_acks(kv):
    node = kv.node(min_acks=1, ack_timeout="200ms")
    source = kv.node()
    fill(source, 100)
    reply = restore(node, backup_of(source))
    assert reply.startswith("ERROR 0 of 1 peers confirmed"), reply
    assert node.cmd("COUNT") == "100"


@pytest.mark.parametrize("streams", [False, True])
@pytest.mark.parametrize("part", ["first", "middle", "last"])
def test_a_damaged_backup_is_refused_with_its_offset_and_how_much_was_written(kv, part, streams):
    node = kv.node()
    fill(node, 3000)
    data = bytearray(imported(backup_of(node)) if streams else backup_of(node))
    starts = entries(data)
    index = {"first": 0, "middle": len(starts) // 2, "last": len(starts) - 1}[part]
    data[starts[index] + 30] ^= 1
    fresh, written = kv.node(), index if streams else 0
    assert restore(fresh, bytes(data)) == \
        f"ERROR the backup is damaged at offset {starts[index]}; {written} keys were written"
    assert fresh.cmd("COUNT") == str(written)


def test_what_is_missing_in_the_middle_is_noticed(kv):
    node = kv.node()
    fill(node, 100)
    data = backup_of(node)
    first, second = entries(data)[:2]
    reply = restore(kv.node(), data[:first] + data[second:])
    assert "something is missing before offset" in reply and "; 0 keys were written" in reply


@pytest.mark.parametrize("size", [0, 10, 63, 64, 100, -1, -30])
def test_a_backup_that_is_cut_off_is_refused(kv, size):
    node = kv.node()
    fill(node, 50)
    data = backup_of(node)
    data = data[:size]
    reply = restore(node, data)
    assert reply.startswith(f"ERROR the backup is cut off after {len(data)} bytes; "), reply


@pytest.mark.parametrize("data", [b"GET key\n" * 20, bytes(1000), b"SIMPLEKV" + bytes(1000)])
def test_what_is_no_backup_is_refused(kv, data):
    assert restore(kv.node(), data) == \
        "ERROR this is not a backup, or its beginning is damaged; 0 keys were written"


def test_the_limits_of_a_node_hold_in_a_restore(kv):
    source = kv.node()
    source.cmd("SET", "long", "v" * 5000)
    data = backup_of(source)
    assert "longer than 1024 bytes (--max-value)" in restore(kv.node(max_value="1KiB"), data)
    small = kv.node(max_memory="300KiB")
    fill(source, 10000)
    assert "the backup is larger than 307200 bytes (--max-memory)" in restore(small, backup_of(source))
    reply = restore(small, imported(backup_of(source)))
    assert "memory is full at 307200 bytes (--max-memory)" in reply
    assert int(re.search(r"; (\d+) keys", reply).group(1)) == small.number("keys") > 100


def test_a_restore_does_not_hold_up_others(kv):
    source = kv.node()
    fill(source, 100000)
    data = backup_of(source)
    node = kv.node()
    limit_ms = p99_limit_ms(node)
    with Load(node, "load") as load:
        eventually(lambda: load.written > 100 or load.error, 10, "the load runs")
        assert restore(node, data) == "OK 100000 keys"
    assert p99_ms(load) < limit_ms, sorted(load.times_ms)[-20:]


def test_a_node_killed_during_a_restore_has_what_it_had_written(kv, tmp_path):
    source = kv.node()
    fill(source, 50000)
    data = imported(backup_of(source))
    node = ready(kv.node(data_dir=tmp_path / "data"))
    with node.connect() as conn:
        conn.send(b"RESTORE\n" + data[:len(data) // 2])
        eventually(lambda: node.number("keys") > 5000, 20, "it is under way")
        held = node.number("keys")
        node.kill()
    ready(node.start())
    assert node.number("keys") >= held
    assert restore(node, data) == "OK 50000 keys"
    assert node.number("keys") == 50000


# --- a backup in an empty data directory ----------------------------------------------------------

def start_from(kv, directory, file_name, data, packed=False, **options):
    directory.mkdir()
    (directory / ".unpacking").write_bytes(b"what a crash has left")
    if packed:
        data = subprocess.run(["zstd", "-q"], input=data, capture_output=True, check=True).stdout
    (directory / file_name).write_bytes(data)
    return ready(kv.node(data_dir=directory, **options))


@pytest.mark.parametrize("packed", [False, True])
def test_a_backup_starts_a_node_whose_data_reaches_an_empty_cluster(kv, tmp_path, packed):
    source = kv.node()
    fill(source, 3000)
    source.cmd("DEL", "key5")
    data = backup_of(source)
    source.stop()
    empty = kv.cluster(2)
    node = start_from(kv, tmp_path / "data", "any name", data, packed,
                      peers=",".join(one.address for one in empty))
    assert node.number("keys") == 2999
    for one in empty:
        eventually(lambda one=one: one.number("keys") == 2999, 30, "it has reached the others")
    assert empty[1].cmd("GET", "key6") == "value6" and empty[1].cmd("GET", "key5") == "NOT_FOUND"
    node.stop()
    ready(node.start())
    assert node.number("keys") == 2999


def test_an_old_backup_does_not_bring_back_what_was_deleted_since(kv, tmp_path):
    cluster = kv.cluster(3)
    fill(cluster[0], 2000)
    cluster.wait_equal()
    data = backup_of(cluster[0])
    assert cluster[1].cmd("DEL", *(f"key{i}" for i in range(500))) == "500"
    cluster[1].cmd("SET", "key600", "newer")
    cluster.wait_equal()
    eventually(lambda: all(node.number("tombstones") == 0 for node in cluster), 40,
               "the tombstones are dropped: only vectors protect the deletes now")
    node = start_from(kv, tmp_path / "data", "old.backup", data, name="late",
                      peers=cluster[0].address)
    eventually(lambda: node.number("keys") == 1500, 30, "the deletes have reached it")
    eventually(lambda: {one.info()["digest"] for one in [*cluster, node]} ==
               {node.info()["digest"]}, 30, "all are equal")
    assert cluster[2].number("keys") == 1500 and node.cmd("GET", "key600") == "newer"


def test_a_damaged_backup_in_a_data_directory_starts_nothing_in_silence(kv, tmp_path):
    source = kv.node()
    fill(source, 1000)
    data = backup_of(source)
    for name, bad in (("cut", data[:-200]), ("flipped", data[:9000] + b"~" + data[9001:])):
        directory = tmp_path / name
        directory.mkdir()
        (directory / "x.backup").write_bytes(bad)
        done = kv.run("--port", 0, "--data-dir", directory, deadline_s=20)
        assert done.returncode == 1 and "the backup x.backup is damaged" in done.stderr, done
        assert "replace it by an intact copy" in done.stderr
        (directory / "x.backup").write_bytes(data)
        assert ready(kv.node(data_dir=directory)).number("keys") == 1000
        assert not (directory / "x.backup").exists(), "it is the snapshot of the node now"
    directory = tmp_path / "packed"
    directory.mkdir()
    packed = subprocess.run(["zstd", "-q"], input=data, capture_output=True, check=True).stdout
    (directory / "x.zst").write_bytes(packed[:-100])
    done = kv.run("--port", 0, "--data-dir", directory)
    assert done.returncode == 1 and "x.zst in the data directory: the compressed file ends too early" in done.stderr
    assert (directory / "x.zst").read_bytes() == packed[:-100], "and is left as it was"


def test_a_packed_backup_may_have_any_size(kv, tmp_path):
    """zstd gives its output in pieces of 128 KiB: the last one may be full."""
    source, piece = kv.node(), 128 << 10
    source.cmd("SET", "k", "v" * 1000)
    missing = -len(backup_of(source)) % piece
    source.cmd("SET", "k", "v" * (1000 + missing))
    data = backup_of(source)
    assert len(data) % piece == 0
    node = start_from(kv, tmp_path / "data", "x.zst", data, True)
    assert len(node.cmd("GET", "k")) == 1000 + missing


def given(path, data):
    """Backups as people put them into a data directory."""
    packed = subprocess.run(["pzstd", "-q", "-c"], input=data, capture_output=True, check=True).stdout
    elsewhere = path.parent.parent / "elsewhere"
    elsewhere.write_bytes(data)
    return {"plain": lambda: path.write_bytes(data),
            "packed in parts": lambda: path.write_bytes(packed),
            "after a login": lambda: path.write_bytes(b"OK\n" + data),
            "after a telnet login": lambda: path.write_bytes(b"Escape character is '^]'.\r\n+OK\r\n" + data),
            "a link": lambda: path.symlink_to(elsewhere),
            "of a long name": lambda: path.with_name("b" * 200 + ".backup").write_bytes(data)}


GIVEN = ["plain", "packed in parts", "after a login", "after a telnet login", "a link", "of a long name"]


@pytest.mark.parametrize("has_key", [False, True])
def test_only_a_key_of_the_leader_port_keeps_a_backup_from_starting_its_cluster(kv, has_key):
    source = kv.node()
    fill(source, 100)
    cluster = start_cluster(kv)
    with connect(cluster[0]) as conn:
        conn.value(*(("SET", "key", "1") if has_key else ("GET", "key")))
    eventually(lambda: all(node.number("keys") == has_key for node in cluster), 15, "all nodes have the log")
    for node in cluster:
        node.stop()
    (cluster[2].options["data_dir"] / "all.backup").write_bytes(backup_of(source))
    for node in cluster:
        node.start()
    eventually(lambda: all(node.number("keys") == (1 if has_key else 100) for node in cluster), 30, "the keys are back")
    assert ("not loaded" in cluster[2].log()) == has_key


@pytest.mark.parametrize("how", GIVEN)
def test_a_backup_starts_a_node_that_has_run_without_data(kv, tmp_path, how):
    """The directory also has what people keep beside a backup."""
    source = kv.node()
    fill(source, 100)
    data = backup_of(source)
    directory = tmp_path / "data"
    node = ready(kv.node(data_dir=directory))
    node.stop()
    given(directory / "all.backup", data)[how]()
    for name in ("all.backup.sha256", "notes.txt", ".DS_Store", "other.backup.part"):
        (directory / name).write_text("not a backup")
    (directory / "lost+found").mkdir()
    ready(node.start())
    assert node.number("keys") == 100 and node.cmd("GET", "key7") == "value7"
    node.cmd("DEL", "key7")
    node.kill()
    ready(node.start())
    assert node.number("keys") == 99, "it is not loaded again"
    assert "not loaded" not in node.log()
    assert (directory / "notes.txt").exists() and (directory / "other.backup.part").exists()


@pytest.mark.parametrize("how", ["plain", "packed in parts"])
def test_a_backup_beside_data_is_named_and_left_alone(kv, tmp_path, how):
    """Not even if all keys were deleted since."""
    node = ready(kv.node(data_dir=tmp_path / "data"))
    fill(node, 10)
    data = backup_of(node)
    node.cmd("DEL", *(f"key{i}" for i in range(10)))
    node.stop()
    given(tmp_path / "data" / "all.backup", data)[how]()
    before = (tmp_path / "data" / "all.backup").read_bytes()
    ready(node.start())
    assert node.number("keys") == 0
    node.wait_log("the backup all.backup in the data directory is not loaded, because the node has data")
    assert (tmp_path / "data" / "all.backup").read_bytes() == before


def test_backups_in_other_forms_beside_data_are_named(kv, tmp_path):
    """But not what people keep there otherwise."""
    directory = tmp_path / "data"
    node = ready(kv.node(data_dir=directory))
    fill(node, 10)
    data = backup_of(node)
    node.stop()
    lines = subprocess.run([BINARY, "--export"], input=data, capture_output=True, check=True).stdout
    others = {"all.backup.gz": gzip.compress(data), "all.backup.zst.part": data[:90], "all.jsonl": lines,
              "all.tar": bytes(1000)}
    for name, content in others.items():
        (directory / name).write_bytes(content)
    (directory / "all.backup").symlink_to(tmp_path / "missing")
    for name in ("all.backup.sha256", "README", ".DS_Store"):
        (directory / name).write_text("# text")
    (directory / "lost+found").mkdir()
    ready(node.start())
    for name in others:
        node.wait_log(f"the file {name} in the data directory is not loaded")
    node.wait_log("cannot read the file all.backup in the data directory: No such file")
    assert len(re.findall("in the data directory", node.log())) == len(others) + 1, node.log()


def test_a_data_directory_in_another_one_is_named(kv, tmp_path):
    """As after `cp -r old/data new/data`, if new/data exists."""
    node = ready(kv.node(data_dir=tmp_path / "data"))
    fill(node, 10)
    node.stop()
    (tmp_path / "new").mkdir()
    shutil.copytree(tmp_path / "data", tmp_path / "new" / "data")
    ready(kv.node(data_dir=tmp_path / "new")).wait_log("the directory data in the data directory contains data")
    assert ready(kv.node(data_dir=tmp_path / "new" / "data")).number("keys") == 10


@pytest.mark.parametrize("name", ["backups/all.backup", ".all.backup"])
def test_a_backup_that_is_not_found_is_named(kv, tmp_path, name):
    """Also at the next start, but no longer once the node has data."""
    path = tmp_path / "data" / name
    path.parent.mkdir(parents=True)
    path.write_bytes(backup_of(kv.node()))
    node = kv.prepare(data_dir=tmp_path / "data")
    for starts in 1, 2, 2:
        ready(node.start())
        assert node.log().count(f"the backup {name} in the data directory is not loaded; to start from it") == starts
        if starts == 2:
            node.cmd("SET", "a", "b")
        node.stop()


def test_what_is_not_one_whole_backup_starts_nothing(kv, tmp_path):
    data = backup_of(kv.node())
    for number, (names, words) in enumerate([
            (["a.backup", "b.backup"], "in the data directory: there are others; leave only the one to start from"),
            (["a.backup.part"], "a.backup.part, which is no backup, or an unfinished or damaged copy")]):
        directory = tmp_path / str(number)
        directory.mkdir()
        for name in names:
            (directory / name).write_bytes(data)
        done = kv.run("--port", 0, "--data-dir", directory)
        assert done.returncode == 1 and words in done.stderr, done.stderr
        assert kv.run("check", directory).returncode == 2
        assert all((directory / name).read_bytes() == data for name in names)


def test_a_link_that_leads_nowhere_is_named(kv, tmp_path):
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / "all.backup").symlink_to(tmp_path / "missing")
    done = kv.run("--port", 0, "--data-dir", tmp_path / "data")
    assert done.returncode == 1 and "cannot read the backup all.backup" in done.stderr, done.stderr


@pytest.mark.parametrize("how", GIVEN[:4])
def test_check_and_export_read_backups_as_people_make_them(kv, tmp_path, how):
    source = kv.node()
    fill(source, 100)
    (tmp_path / "d").mkdir()
    path = tmp_path / "d" / "x"
    given(path, backup_of(source))[how]()
    done = kv.run("check", path)
    assert done.returncode == 0 and "keys       100\n" in done.stdout, done
    with open(path, "rb") as file:
        lines = subprocess.run([BINARY, "--export"], stdin=file, capture_output=True, check=True).stdout
    assert len(lines.splitlines()) == 100


# --- periodic backups -----------------------------------------------------------------------------

def test_periodic_backups_are_made_and_the_oldest_go(kv, tmp_path):
    directory = tmp_path / "backups"
    directory.mkdir()
    other = directory / "simple-kv-other-20200101T000000Z.backup"
    unfinished = directory / "simple-kv-node1-20200101T000000Z.backup.part"
    for path in (other, unfinished):
        path.write_bytes(b"x")
    node = kv.node(backup_dir=directory, backup_interval="1s", backup_keep=2)
    assert not unfinished.exists()
    fill(node, 100)
    seen = set()

    def own():
        found = sorted(path.name for path in directory.glob("simple-kv-node1-*.backup"))
        seen.update(found)
        return found

    eventually(lambda: own() and len(seen) >= 4, 30, "four were made")
    eventually(lambda: own() == sorted(seen)[-2:], 10, "the last two are kept")
    assert re.fullmatch(r"simple-kv-node1-\d{8}T\d{6}Z\.backup", max(seen))
    assert File((directory / max(own())).read_bytes()).live()[b"key7"] == b"value7"
    assert other.exists(), "those of other nodes are left alone"
    info = node.info()
    assert int(info["last_backup"]) > time.time() - 60 and info["last_backup_error"] == "none"
    node.stop()
    node.options["backup_interval"] = "1h"
    newest = re.search(r"\d{8}T\d{6}", max(own())).group()
    made = calendar.timegm(time.strptime(newest, "%Y%m%dT%H%M%S"))
    assert int(node.start().info()["last_backup"]) == made, "a restart does not forget the time"


def test_a_backup_from_the_future_does_not_stop_the_others(kv, tmp_path):
    """The clock was ahead when it was made."""
    (tmp_path / "simple-kv-node1-20990101T000000Z.backup").write_bytes(b"x")
    fill(kv.node("node1", backup_dir=tmp_path, backup_interval="1s"), 10)
    eventually(lambda: len(list(tmp_path.glob("*.backup"))) > 1, 20, "another one is made")


def test_a_kill_during_a_periodic_backup_leaves_only_whole_ones_under_their_names(kv, tmp_path):
    directory = tmp_path / "b"
    node = ready(kv.node(data_dir=tmp_path / "data", backup_dir=directory, backup_interval="1s"))
    fill(node, 50000)
    killed_within = 0
    for _ in range(4):
        end = time.monotonic() + 30
        while not list(directory.glob("*.part")):  # without a pause: it takes milliseconds
            assert time.monotonic() < end, "no backup is begun"
        node.kill()
        unfinished = list(directory.glob("*.part"))
        killed_within += len(unfinished)
        for path in directory.glob("*.backup"):
            File(path.read_bytes())
        ready(node.start())
        assert not any(path.exists() for path in unfinished), "what was unfinished is removed"
    assert killed_within > 0


@pytest.mark.parametrize("expects_peers", [False, True])
def test_an_empty_node_lets_no_empty_backup_push_out_others(kv, tmp_path, expects_peers):
    good = tmp_path / "simple-kv-node1-20200101T000000Z.backup"
    good.write_bytes(b"x")
    options = {"peers": f"127.0.0.1:{free_ports(1)[0]}"} if expects_peers else {}
    node = kv.node("node1", backup_dir=tmp_path, backup_interval="1s", backup_keep=1, **options)
    node.cmd("DEL", "k")
    always(lambda: list(tmp_path.glob("*.backup")) == [good], 3, "it stays")
    node.cmd("SET", "k", "v")
    eventually(lambda: list(tmp_path.glob("*.backup")) not in ([], [good]), 20, "one is made")


def test_a_periodic_backup_that_fails_is_logged_and_tried_again(kv, tmp_path):
    directory = tmp_path / "backups"
    node = kv.node(backup_dir=directory, backup_interval="1s")
    fill(node, 10)
    eventually(lambda: list(directory.glob("*.backup")), 20, "the first is made")
    with node.paused():
        shutil.rmtree(directory)
        directory.write_text("in the way of a new directory")
    node.wait_log(r"the periodic backup failed: .*; the earlier ones stay, the next try is in 1 s")
    assert node.info()["last_backup_error"] != "none" and node.number("backups_failed") >= 1
    assert node.cmd("PING") == "+PONG"


def test_a_backup_directory_that_cannot_be_used_is_named_at_the_start(kv, tmp_path):
    (tmp_path / "file").write_text("")
    kv.node(backup_dir=tmp_path / "file").wait_log("--backup-dir: backup directory .* expected a directory")
    done = kv.run("--port", 0, "--backup-dir", tmp_path / "d", "--data-dir", tmp_path / "d")
    assert done.returncode == 2 and "another directory than --data-dir" in done.stderr
