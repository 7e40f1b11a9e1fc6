"""Off-site copies: offsite.sh with rclone and SeaweedFS, and the recovery of docs/guide/offsite.md."""

import itertools
import os
import re
import shlex
import shutil
import subprocess
import threading
import time

import pytest

from bucket import SECRET, Bucket, Copier
from clitest import CLI, Cli
from kvtest import BINARY, FAKETIME, REPOSITORY, eventually, free_ports

GUIDE = (REPOSITORY / "docs/guide/offsite.md").read_text()


def numbered(kind, *numbers):
    return "-".join([f"chain/{kind}", *(f"{number:016x}" for number in numbers)])


@pytest.fixture(scope="module")
def bucket(tmp_path_factory):
    made = Bucket(tmp_path_factory.mktemp("bucket"))
    try:
        yield made.start()
    finally:
        made.close()


@pytest.fixture
def copiers(bucket, tmp_path):
    """Makes the copier of a node. Each test has its own folder in the bucket."""
    made = []

    def make(name="node1", **variables):
        variables = {"OFFSITE_REMOTE": f"s3:bucket/{tmp_path.name}", "OFFSITE_NODE": name, **variables}
        made.append(Copier(bucket, tmp_path / name, tmp_path / f"{name}-offsite/copied", **variables))
        return made[-1]
    yield make
    for copier in made:
        copier.kill()
        assert not copier.process or SECRET not in copier.log()


@pytest.fixture
def put(tmp_path):
    """Writes a file as if node1 had finished it."""
    def write(name, size=100, folder="history"):
        path = tmp_path / "node1" / folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "new").write_bytes(os.urandom(size))
        return (tmp_path / "new").rename(path)
    return write


def copied(copier):
    return copier.bucket.files(copier.variables["OFFSITE_REMOTE"])


def wrapped_rclone(tmp_path, before):
    """A PATH in which rclone first runs a shell command. The check before a copy succeeds at once."""
    (tmp_path / "bin").mkdir()
    before = f'case "$*" in lsf* | *--dry-run*) exit 0; esac\n{before}'
    (tmp_path / "bin/rclone").write_text(f'#!/bin/sh\n{before}\nexec {shutil.which("rclone")} "$@"\n')
    (tmp_path / "bin/rclone").chmod(0o755)
    return f"{tmp_path}/bin:{os.environ['PATH']}"


# -- the script


def test_nothing_to_copy_and_a_wrong_remote_are_no_success(copiers, put, tmp_path):
    copier = copiers()
    assert copier.once() == 1
    (tmp_path / "node1/history/chain").mkdir(parents=True)
    assert copier.once() == 1 and copier.log().count("nothing to copy") == 2
    put(numbered("journal", 1))
    for remote in "", "bucket/production", f"s3,secret_access_key={SECRET}:bucket":
        assert copier.once(OFFSITE_REMOTE=remote) == 1
    assert copier.log().count("no remote is set") == 2 and "the remote has options" in copier.log()
    assert copier.mark.parent.exists() and not copier.mark.exists()


def test_segments_without_their_base_are_no_success(copiers, put):
    copier = copiers()
    put(numbered("journal", 2))
    assert copier.once() == 1
    put(numbered("journal", 1))
    assert copier.once() == 0
    put(numbered("journal", 1).replace("chain", "newer-b"))
    assert copier.once() == 1 and copier.log().count("has no base") == 2


def test_without_history_the_finished_backups_are_copied(copiers, put):
    put("simple-kv-node1-20260102T000000Z.backup.part", folder="backups")
    path = put("simple-kv-node1-20260101T000000Z.backup", folder="backups")
    copier = copiers(OFFSITE_BACKUPS=path.parent, OFFSITE_SHARD="a")
    assert copier.once() == 0 and copier.mark.exists()
    assert copied(copier) == {f"a/node1/{path.name}"}


def test_only_new_files_cost_requests_and_none_lists_or_deletes(copiers, put):
    copier = copiers(RCLONE_DUMP="headers")
    put(numbered("journal", 1))
    assert copier.once() == 0
    put(numbered("journal", 2))
    assert copier.once() == 0
    requests = re.findall(r" ([A-Z]+) /bucket(\S*) HTTP", copier.log())
    assert {method for method, _ in requests} == {"HEAD", "PUT"}
    assert all("?" not in path.replace("?x-id=PutObject", "") and path for _, path in requests)
    assert sum(path.endswith("01") for _, path in requests) == sum(path.endswith("02") for _, path in requests)


def test_the_history_of_a_disk_that_was_rolled_back_gets_its_own_folder(copiers, put):
    first, second, third = (numbered("journal", number) for number in (1, 2, 3))
    put(first)
    os.utime(put(second), (1000, 1000))
    copier = copiers()
    assert copier.once() == 0
    put(second)  # of the same size
    put(third)
    wanted = {f"node1/{first}", f"node1/{second}", *(f"node1/branch-2/{name}" for name in (first, second, third))}
    assert copier.once() == 0 and copied(copier) == wanted
    shutil.rmtree(copier.mark.parent)  # as after a reboot
    assert copier.once() == 0 and copied(copier) == wanted


@pytest.mark.parametrize("answered, status", [(0, 403), (0, 503), (1, 500)])
def test_a_failed_look_up_replaces_no_file_and_is_no_success(bucket, copiers, put, answered, status):
    name, asked = numbered("journal", 1), itertools.count()
    put(name, size=200)
    copier = copiers(RCLONE_LOW_LEVEL_RETRIES=1)

    def sizes():
        return set(bucket.rclone("lsf", "-R", "--files-only", "-F", "ps", copier.variables["OFFSITE_REMOTE"]).split())
    assert copier.once() == 0
    copier.mark.unlink()
    put(name, size=100)  # the disk was rolled back
    with bucket.failing_look_ups(lambda path: path.endswith(name) and next(asked) >= answered and status) as proxy:
        assert (copier.once(**proxy), sizes(), copier.mark.exists()) == (1, {f"node1/{name};200"}, False)
    with bucket.failing_look_ups(lambda path: None) as proxy:
        assert (copier.once(**proxy), sizes()) == (0, {f"node1/{name};200", f"node1/branch-2/{name};100"})


def test_many_failed_look_ups_end_the_round(bucket, copiers, put):
    for number in range(1, 201):
        put(numbered("journal", number))
    copier = copiers()
    with bucket.failing_look_ups(lambda path: not path.endswith(numbered("journal", 1)) and 403) as proxy:
        assert copier.once(**proxy) == 1 and not copied(copier)


def test_a_file_that_the_node_removes_during_the_copy_is_a_gap(copiers, put, tmp_path):
    first, _ = put(numbered("journal", 1)), put(numbered("journal", 2))
    copier = copiers(PATH=wrapped_rclone(tmp_path, f"rm -f {first}"))
    assert copier.once() == 1 and not copier.mark.exists()


def test_segments_do_not_wait_for_a_base_and_only_the_first_base_is_needed(copiers, put, tmp_path):
    hold = tmp_path / "hold"
    slow_bases = f'case "$*" in *.large*) while [ -e {hold} ]; do sleep 0.1; done; esac'
    copier = copiers(PATH=wrapped_rclone(tmp_path, slow_bases))
    for number in 1, 3:
        hold.touch()
        put(numbered("base", number, number))
        copier.start()
        for segment in numbered("journal", number), numbered("journal", number + 1):
            put(segment)
            eventually(lambda segment=segment: segment in copier.mark.with_suffix(".sent").read_text(), 20, segment)
        if number == 1:
            assert not copier.mark.exists()
        else:
            eventually(copier.mark.exists, 20, "a complete copy without the second base")
        hold.unlink()
        assert copier.process.wait(60) == 0
        copier.mark.unlink()
    assert len(copied(copier)) == 6


def clock_at(unix_s):
    """The variables that set the clock of a copier, but not the times of files."""
    return {"LD_PRELOAD": FAKETIME, "FAKETIME": f"{unix_s - time.time():+.0f}", "NO_FAKE_STAT": 1}


def test_a_file_that_has_left_the_bucket_is_sent_again_ten_minutes_after_the_last_check(copiers, put, tmp_path):
    put(numbered("journal", 1))
    copier, sent = copiers(OFFSITE_REMOTE=tmp_path / "far"), tmp_path / "far/node1" / numbered("journal", 1)
    checked_s = time.time() // 600 * 600 - 200
    assert copier.once(**clock_at(checked_s)) == 0
    for later_s, is_checked in (300, False), (900, True), (1200, False), (0, True):  # at last, the clock goes back
        sent.unlink(missing_ok=True)
        assert copier.once(**clock_at(checked_s + later_s)) == 0 and sent.exists() == is_checked


def test_a_first_base_that_the_bucket_has_does_not_wait_for_the_second(copiers, put, tmp_path):
    put(numbered("base", 1, 1))
    put(numbered("journal", 1))
    copier = copiers(OFFSITE_REMOTE=tmp_path / "far")
    assert copier.once(**clock_at(time.time() - 700)) == 0
    copier.mark.unlink()
    put(numbered("base", 2, 2), size=10**7)
    copier.start(RCLONE_BWLIMIT="1k")
    eventually(copier.mark.exists, 20, "a complete copy without the second base")
    assert copier.process.poll() is None


def test_a_history_that_gives_way_during_a_slow_copy_is_no_success(copiers, put, tmp_path):
    put(numbered("base", 1, 1))
    log = tmp_path / "node1-offsite.log"
    slow = f"rm -f {tmp_path}/node1/history/*/*; until [ $(grep -c nothing {log}) -gt 1 ]; do sleep 0.1; done"
    copier = copiers(PATH=wrapped_rclone(tmp_path, slow))
    assert copier.once() == 1 and not copier.mark.exists()


# -- with nodes


class Writer(threading.Thread):
    """Sets the keys 0, 1, 2, … until its node is killed, and notes when each write was acknowledged."""

    def __init__(self, node):
        super().__init__(daemon=True)
        self.conn, self.times, self.replies = node.connect(), [], set()
        self.start()

    def run(self):
        try:
            while True:
                self.replies.add(self.conn.cmd("SET", len(self.times), f"plain-value-{len(self.times)}"))
                self.times.append(time.time())
                time.sleep(0.005)
        except OSError:
            self.conn.close()


def start_nodes(kv, tmp_path, names, **options):
    ports = free_ports(len(names))
    peers = ",".join(f"127.0.0.1:{port}" for port in ports)
    nodes = [kv.prepare(name, port=port, peers=peers, data_dir=tmp_path / name,
                        offsite_file=tmp_path / f"{name}-offsite/copied", **options).start()
             for name, port in zip(names, ports)]
    return [node.wait_ready() for node in nodes]


def last_copy(node):
    return int(node.info().get("last_offsite_copy", -1))


def recover(bucket, nodes, remote, tmp_path):
    """With the commands of the guide, through kv-cli.sh. If they ask which cluster is meant, it takes the first."""
    commands = re.search(r"## Recover\n.*?```sh\n(.*?)```", GUIDE, re.S).group(1)
    download, rewind = map(shlex.split, commands.replace("s3:bucket/production", remote).splitlines())
    shutil.copy(bucket.configuration, tmp_path)
    bucket.rclone(*download[1:], cwd=tmp_path)
    environment = Cli(nodes, KV_BINARY=BINARY).environment()

    def run(when):
        return subprocess.run([CLI, rewind[1], when, *rewind[3:], "--yes"], cwd=tmp_path,
                              env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True,
                              timeout=240, check=False)
    done = run(rewind[2])
    if ends := re.findall(r"ends at '(.*?)'", done.stdout + done.stderr):
        assert done.returncode != 0 and len(ends) == 2
        done = run(min(ends))
    assert done.returncode == 0, done.stdout + done.stderr


def test_all_disks_are_lost_under_load(kv, bucket, copiers, tmp_path):
    """KV_OFFSITE_SECONDS=200 measures: the nodes and the script then run for so long with their default periods."""
    seconds = float(os.environ.get("KV_OFFSITE_SECONDS", 0))
    password = bucket.rclone("obscure", "a password of the tests").strip()
    with open(bucket.configuration, "a", encoding="utf-8") as file:
        file.write(f"[encrypted]\ntype = crypt\nremote = s3:bucket/encrypted\npassword = {password}\n")
    names = ["node1", "node2", "node3"]
    nodes = start_nodes(kv, tmp_path, names, history=None if seconds else "1m")  # each second ends a segment
    if not seconds:
        nodes[0].write_many(("0", "v" * 1000) for _ in range(100))
        assert nodes[0].cmd("SNAPSHOT") == "OK"
        eventually(lambda: list(tmp_path.glob("node1/history/*/base-*")), 20, "a base")
    running = [copiers(name, OFFSITE_REMOTE="encrypted:production").start(OFFSITE_PERIOD=15 if seconds else 1)
               for name in names]
    writer = Writer(nodes[0])
    eventually(lambda: len(writer.times) > 800 and writer.times[-1] > writer.times[0] + seconds, seconds + 60, "load")
    ready_s = time.time() - seconds
    eventually(lambda: min(map(last_copy, nodes)) > ready_s, 60, "all nodes have a new copy")
    for victim in (*nodes, *running):
        victim.kill()
    writer.join()
    for name in names:
        shutil.rmtree(tmp_path / name)
    assert not any("journal" in name for name in bucket.files("s3:bucket/encrypted"))

    # The empty replacements have the same names, and their copiers run before the recovery.
    before = copied(running[0])
    nodes = start_nodes(kv, tmp_path, names, history="1m")
    assert nodes[0].cmd("SET", "early", "an application was too quick") == "OK"
    eventually(lambda: any(b"early" in path.read_bytes() for path in tmp_path.glob("node1/history/*/*")), 20,
               "the write is in the history")
    assert running[0].once() == 0
    recover(bucket, nodes, "encrypted:production", tmp_path)
    count = nodes[0].number("keys")
    assert count > 0
    for node in nodes:
        eventually(lambda node=node: node.number("keys") == count, 20, f"{node.name} has the keys")
        with node.connect() as conn:
            assert conn.pipeline(b"GET %d" % i for i in range(count)) == [b"plain-value-%d" % i for i in range(count)]
    eventually(lambda: running[0].once() == 0, 30, "a copy of the replacement")
    assert copied(running[0]) > before
    lost_s = writer.times[-1] - writer.times[min(count, len(writer.times)) - 1]
    print(f"lost the last {len(writer.times) - count} of {len(writer.times)} writes: {lost_s:.1f} s")
    assert lost_s < 120


@pytest.mark.parametrize("outage", [Bucket.refuse, Bucket.freeze])
def test_clients_notice_no_outage_and_the_copies_catch_up(kv, bucket, copiers, tmp_path, outage):
    node, = start_nodes(kv, tmp_path, ["node1"], history="1m")  # each second ends a segment
    assert last_copy(node) == -1
    copier = copiers().start(OFFSITE_PERIOD=0.2, RCLONE_TIMEOUT="2s", RCLONE_LOW_LEVEL_RETRIES=1)
    eventually(lambda: last_copy(node) == 0, 10, "the node reports that it has no copy yet")

    def finished():
        return {f"node1/{path.parent.name}/{path.name}" for path in tmp_path.glob("node1/history/*/journal-*")}

    def finish_a_segment():
        """Only one: a copy that is under way when the outage begins waits for each of its files."""
        before = finished()
        node.write_many((f"key{i}", "v" * 1000) for i in range(20))
        eventually(lambda: finished() - before, 20, "a new segment")
    finish_a_segment()
    eventually(lambda: last_copy(node) > 0, 30, "a copy")
    outage(bucket, True)
    try:
        finish_a_segment()
        stalled_s, failures = time.time(), copier.log().count("could not copy")
        finish_a_segment()
        eventually(lambda: copier.log().count("could not copy") > failures and time.time() > stalled_s + 3,
                   60, "a failure")
        assert 0 < last_copy(node) <= stalled_s and copier.process.poll() is None
        assert node.info()["state"] == "up"
    finally:
        outage(bucket, False)
    wanted, now_s = finished(), time.time()
    eventually(lambda: last_copy(node) > now_s, 60, "the copies catch up")
    assert copied(copier) >= wanted


def test_a_frozen_bucket_is_asked_for_only_one_of_many_files(bucket, copiers, put):
    for number in range(1, 101):
        put(numbered("journal", number))
    copier = copiers(RCLONE_TIMEOUT="0.2s", RCLONE_LOW_LEVEL_RETRIES=1)
    bucket.freeze(True)
    try:
        assert copier.once() == 1 and "does not answer" in copier.log()
    finally:
        bucket.freeze(False)
    assert len(set(re.findall(r"journal-\w+", copier.log()))) <= 1  # a newer rclone gives up at the folder


@pytest.mark.parametrize("hanging", ["check", "copies"])
def test_a_signal_ends_the_script_and_a_hanging_rclone(bucket, copiers, put, tmp_path, hanging):
    put(numbered("base", 1, 1))
    put(numbered("journal", 1))
    bucket.freeze(True)
    try:
        path, count = (os.environ["PATH"], 1) if hanging == "check" else (wrapped_rclone(tmp_path, ""), 2)
        process = copiers(PATH=path).start(OFFSITE_PERIOD=3600, RCLONE_TIMEOUT="1h").process

        def rclones():
            names = subprocess.run(["ps", "-o", "stat=,comm=", "-s", str(process.pid)], capture_output=True)
            return len(re.findall(rb"^[^Z]\S* +rclone$", names.stdout, re.M))
        eventually(lambda: rclones() == count, 20, "rclone runs")
        process.terminate()
        assert process.wait(30) == 0
        eventually(lambda: rclones() == 0, 10, "rclone ends")
    finally:
        bucket.freeze(False)


def test_a_copy_of_a_history_that_has_stalled_is_not_fresh(kv, tmp_path):
    mark, data = tmp_path / "copied", tmp_path / "data"
    data.mkdir()
    (data / "history").symlink_to(tmp_path)  # every link fails
    node = kv.node(data_dir=data, history="1m", offsite_file=mark)
    assert node.cmd("SET", "key", "value") == "OK"
    now_s = int(time.time())
    mark.touch()
    os.utime(mark, (now_s + 100, now_s + 100))
    eventually(lambda: 0 < last_copy(node) < now_s + 100, 20, "the time of the stall")
    (data / "history").unlink()
    eventually(lambda: last_copy(node) == now_s + 100, 20, "the time of the file")


def test_the_status_names_copies_that_have_stopped(kv, tmp_path):
    mark = tmp_path / "copied"
    mark.touch()
    node = kv.node(offsite_file=mark)
    assert node.cmd("SET", "key", "value") == "OK"
    eventually(lambda: last_copy(node) == int(mark.stat().st_mtime), 10, "the time of the file")
    assert b"Off-site" not in Cli([node]).out("status")
    os.utime(mark, (1000, 1000))
    eventually(lambda: last_copy(node) == 1000, 10, "the old time")
    assert b"Off-site copies have stopped" in Cli([node])("status").stdout
