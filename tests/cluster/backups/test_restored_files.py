"""An operator puts a dump or a backup into a data directory that is in use, or into that of a shard."""

import os
import shutil
import signal
import subprocess
import time
from itertools import count

import pytest

from disktest import Faults, contents
from gateway import start_gateway
from kvtest import BINARY, Cluster, Node, eventually
from leadertest import ask, prepare_nodes, start_cluster, wait_leader
from likeredis import like_redis
from olddata import backup_of
from olddata import copy_disks
from resp import Resp, encode
from shardtest import Shards, slot_of


def converted(option, data):
    return subprocess.run([BINARY, option], input=data, capture_output=True, check=True).stdout


def dump_with(value, key="order"):
    return converted("--export-rdb", converted("--import", f'{{"key":"{key}","value":"{value}"}}\n'.encode()))


def used_node(kv, **options):
    """The node has saved "order" as "saved", and has changed it to "newer" since."""
    node = kv.node(**{"data_dir": kv.directory / "data", "save": "", **options})
    assert [node.cmd(line) for line in ("SET order saved", "SAVE", "SET order newer")] == ["OK"] * 3
    return node, node.options["data_dir"]


def stop_without_dump(node: Node) -> None:
    with Resp(node.host, node.port) as conn:
        conn.send(encode(["SHUTDOWN", "NOSAVE"]))
        assert node.wait() == 0


def order_after_start(node):
    return node.start().wait_ready().cmd("GET", "order")


def refusal(kv, node):
    def files():
        return {path: data for path, data in contents(node.options["data_dir"]).items() if path.name != "lock"}
    before, done = files(), kv.run(*node.arguments())
    assert done.returncode == 1 and files() == before, done.stderr
    return done.stderr


def last_write(path):
    return max(path.glob("journal-*"), key=lambda file: (file.read_bytes()[:8] != bytes(8), file)).stat().st_mtime_ns


def set_order_after(node, file, value):
    """The times of files advance in ticks of some milliseconds."""
    eventually(lambda: node.cmd("SET", "order", value) and last_write(file.parent) > file.stat().st_ctime_ns, 30,
               "the journal is newer")


def wait_file_times(kv):
    probe, now_s = kv.directory / "probe", time.time()
    eventually(lambda: probe.touch() or probe.stat().st_mtime > now_s, 30, "the times of files have advanced")


def remove_data_files(path):
    for file in [*path.glob("journal-*"), *path.glob("snapshot-*")]:
        file.unlink()


def test_a_lone_node_loads_the_dump_once_and_the_operator_can_go_back(kv):
    node, path = used_node(kv)
    saved = (path / "dump.rdb").read_bytes()
    node.cmd("SAVE")
    node.stop()
    (path / "dump.rdb").write_bytes(saved)
    assert order_after_start(node) == "saved"
    node.wait_log(f"The earlier files are in {path}/replaced-1. To go back")
    node.cmd("SET", "order", "after")
    node.kill()
    assert order_after_start(node) == "after"
    node.stop()
    remove_data_files(path)
    for file in (path / "replaced-1").iterdir():
        shutil.move(file, path)
    assert order_after_start(node) == "newer"


def reserves_blocks(directory):
    (directory / "probe").touch()
    return subprocess.run(["fallocate", "-n", "-l", "1M", directory / "probe"], capture_output=True).returncode == 0


@pytest.mark.parametrize("command, order", [("cp ../d dump.rdb", "saved"), ("mv ../d dump.rdb", "saved"),
                                            ("rm dump.rdb; cp -p ../d dump.rdb", "saved"),
                                            ("touch dump.rdb", "newer"), ("touch -m dump.rdb", "newer")])
def test_the_last_saved_dump_is_loaded_if_it_is_put_back_but_not_if_it_is_touched(kv, command, order):
    if not reserves_blocks(kv.directory):
        pytest.skip("the file system cannot reserve blocks")
    node, path = used_node(kv)
    shutil.copy2(path / "dump.rdb", kv.directory / "d")
    set_order_after(node, path / "dump.rdb", "newer")
    node.stop()
    subprocess.run(command, shell=True, cwd=path, check=True)
    assert order_after_start(node) == order
    node.cmd("SET", "order", "after")
    node.stop()
    os.utime(path / "dump.rdb")
    assert order_after_start(node) == "after"
    node.stop()
    (path / "dump.rdb").write_bytes((path / "dump.rdb").read_bytes())
    assert order_after_start(node) == "saved"


def test_the_dump_of_the_first_start_never_undoes_writes(kv):
    path = kv.directory / "data"
    path.mkdir()
    (kv.directory / "seed").write_bytes(dump_with("first"))
    shutil.copy(kv.directory / "seed", path / "dump.rdb")
    node = kv.node(data_dir=path)
    for command in "touch dump.rdb", "cp ../seed dump.rdb", "cp ../seed new; mv new dump.rdb":
        node.wait_ready().cmd("SET", "order", "newer")
        node.stop()
        subprocess.run(command, shell=True, cwd=path, check=True)
        assert order_after_start(node) == "newer"
    node.wait_log("dump.rdb in the data directory is not loaded, because the node has data")
    assert node.cmd("SAVE") == "OK"
    node.stop()
    shutil.copy(kv.directory / "seed", path / "dump.rdb")
    assert order_after_start(node) == "newer" and node.cmd("SAVE") == "OK"
    node.stop().options["save"] = ""  # with such settings, Redis would load the seed
    shutil.copy(kv.directory / "seed", path / "dump.rdb")
    assert "move dump.rdb elsewhere. To restore its keys" in refusal(kv, node)
    node.options["appendonly"] = "yes"
    assert order_after_start(node) == "newer"


@pytest.mark.parametrize("saves", [False, True])
def test_a_cluster_that_has_only_killed_a_client_starts_from_a_seed(kv, saves):
    cluster = start_cluster(kv)
    with start_gateway(kv, cluster).client() as victim:
        assert ask(wait_leader(cluster), "CLIENT", "KILL", "ID", victim.value("CLIENT", "ID")) == 1
    seeded = wait_leader(cluster)
    assert not saves or seeded.cmd("SAVE") == "OK"
    for node in cluster:
        node.stop()
    (seeded.options["data_dir"] / "dump.rdb").write_bytes(dump_with("seed"))
    for node in cluster:
        node.start()
    assert seeded.wait_ready().cmd("GET", "order") == "seed"


@pytest.mark.parametrize("size", [1, 3])
def test_a_script_may_copy_a_seed_backup_before_every_start(kv, size):
    seed, cluster = converted("--import", dump_with("seed")), Cluster(prepare_nodes(kv, size))

    def start(nodes):
        for node in nodes:
            node.options["data_dir"].mkdir(exist_ok=True)
            (node.options["data_dir"] / "seed.backup").write_bytes(seed)
            node.start()
        return {node.wait_ready().cmd("GET", "order") for node in cluster.wait_linked()}
    assert start(cluster) == {"seed"}
    wait_leader(cluster)
    assert ask(cluster[0], "SET", "order", "newer") == b"OK"
    assert start([node.stop() for node in cluster]) == start([cluster[0].kill()]) == {"newer"}
    cluster[0].wait_log("seed.backup in the data directory is not loaded, because the node has data already; to write")
    if size > 1:
        shutil.rmtree(cluster[0].stop().options["data_dir"])
        start(cluster[:1])
        eventually(lambda: cluster[0].cmd("GET", "order") == "newer", 30, "the wiped node has the later write")


@pytest.mark.parametrize("how", ["while it is stopped", "while it runs", "its own"])
def test_with_appendonly_a_dump_is_ignored(kv, how):
    node, path = used_node(kv, appendonly="yes")
    dump = (path / "dump.rdb").read_bytes() if how == "its own" else dump_with("saved")
    if how == "while it runs":
        (path / "dump.rdb").write_bytes(dump)
    set_order_after(node, path / "dump.rdb", "newer")
    node.stop()
    if how != "while it runs":
        (path / "dump.rdb").unlink()
        (path / "dump.rdb").write_bytes(dump)
    assert order_after_start(node) == order_after_start(node.stop()) == "newer"
    node.wait_log("dump.rdb in the data directory is ignored, as in Redis, because appendonly is yes")
    assert not list(path.glob("replaced-*")) and (path / "dump.rdb").read_bytes() == dump
    node.stop()
    other = shutil.copytree(path, kv.directory / "other")
    (path / "dump.rdb").write_bytes(dump)
    node.options["appendonly"] = "no"  # the way of Redis
    assert order_after_start(node) == "saved"
    remove_data_files(other)  # the way that the log names
    node.stop().options.update(data_dir=other, appendonly="yes")
    assert order_after_start(node) == "saved"


@pytest.mark.parametrize("name", ["dump.rdb", "all.backup"])
def test_without_a_journal_a_new_file_wins_and_the_last_save_is_kept(kv, name):
    node, path = used_node(kv, appendonly="yes")
    node.cmd("SET order given")
    given = dump_with("given") if name == "dump.rdb" else backup_of(node)
    node.cmd("SET order newest")
    node.stop()
    remove_data_files(path)
    (path / "dump.rdb").unlink()
    (path / name).write_bytes(given[:-20])
    assert [kv.run(*node.arguments()).returncode for _ in range(2)] == [1, 1]
    (path / name).write_bytes(given)
    assert order_after_start(node) == order_after_start(node.kill()) == order_after_start(node.stop()) == "given"
    assert any(b"newest" in file.read_bytes() for file in path.glob("appendonlydir.*.kept/*"))


@pytest.mark.parametrize("move", [shutil.move, shutil.copytree])
def test_members_without_a_journal_do_not_merge_their_last_save_into_a_restore(kv, move):
    cluster = start_cluster(kv, appendonly="yes", save="")
    assert cluster[0].cmd("SET", "later", "wrong") == "OK"
    cluster.wait_equal()
    for node in cluster:
        remove_data_files(node.stop().options["data_dir"])
        wait_file_times(kv)
        node.options["data_dir"] = move(node.options["data_dir"], kv.directory / f"{node.name}.moved")
    (cluster[0].options["data_dir"] / "dump.rdb").write_bytes(dump_with("given"))
    for node in cluster:
        node.start()
    cluster.wait_linked().wait_everywhere("order", "given")
    cluster.wait_equal()
    assert cluster[1].cmd("GET", "later") == "NOT_FOUND"
    kept = cluster[1].stop().options["data_dir"].glob("appendonlydir.*.kept/*")
    assert any(b"wrong" in file.read_bytes() for file in kept)


def test_a_member_without_a_journal_loads_a_copy_of_its_last_save(kv):
    cluster = start_cluster(kv, appendonly="yes", save="")
    assert cluster[0].cmd("SET", "order", "saved") == "OK"
    for node in cluster:
        remove_data_files(node.stop().options["data_dir"])
    folder = cluster[0].options["data_dir"] / "appendonlydir"
    copy = folder.rename(kv.directory / "copy")
    wait_file_times(kv)
    shutil.copytree(copy, folder)
    for node in cluster:
        node.start()
    cluster.wait_linked().wait_everywhere("order", "saved")


@pytest.mark.parametrize("command", ["mv data copy", "cp -a data copy", "cp -r data copy"])
def test_without_a_journal_the_last_save_wins_over_a_dump_that_was_left_there(kv, command):
    node, _ = used_node(kv, appendonly="yes")
    stop_without_dump(node)
    node.options["data_dir"] = kv.directory / "copy"
    subprocess.run(command.split(), cwd=kv.directory, check=True)
    remove_data_files(kv.directory / "copy")
    assert order_after_start(node) == "newer"


@pytest.mark.parametrize("command", ["cp -r data copy", "mkdir copy && tar -cC data . | tar -xC copy"])
def test_without_a_journal_a_new_dump_also_wins_in_a_copy_of_the_directory(kv, command):
    node, _ = used_node(kv, appendonly="yes")
    node.stop().options["data_dir"] = path = kv.directory / "copy"
    wait_file_times(kv)
    subprocess.run(command, shell=True, cwd=kv.directory, check=True)
    remove_data_files(path)
    (path / "dump.rdb").write_bytes(dump_with("given"))
    assert order_after_start(node) == order_after_start(node.stop()) == "given"
    assert any(b"newer" in file.read_bytes() for file in path.glob("appendonlydir.*.kept/*"))


@pytest.mark.parametrize("command, order", [("cp -a old/dump.rdb data", "saved"), ("chmod 600 data/dump.rdb", "newer"),
                                            ("cp -a old/dump.rdb old/appendonlydir data", "newer")])
def test_without_a_journal_the_last_dump_wins_if_only_it_is_put_back(kv, command, order):
    node, path = used_node(kv, appendonly="yes")
    stop_without_dump(node)
    shutil.copytree(path, kv.directory / "old")
    wait_file_times(kv)
    remove_data_files(path)
    subprocess.run(command.split(), cwd=kv.directory, check=True)
    assert order_after_start(node) == order


def test_an_ignored_dump_is_kept_once_however_often_it_comes(kv):
    node, path = used_node(kv, appendonly="yes")
    dumps = [dump_with("first"), dump_with("other")]
    for dump in dumps * 2:
        node.stop()
        (path / "dump.rdb").unlink()
        (path / "dump.rdb").write_bytes(dump)
        assert order_after_start(node) == "newer" and node.cmd("SAVE") == "OK"
    assert [file.read_bytes() for file in sorted(path.glob("dump.rdb.*.kept"))] == dumps


@pytest.mark.parametrize("before, after, order", [("", "yes", "newer"), ("appendonly no\n", "yes", "newer"),
                                                  ("appendonly yes\n", "no", "saved")])
def test_appendonly_from_config_set_counts_after_config_rewrite(kv, before, after, order):
    path, conf = kv.directory / "data", kv.directory / "redis.conf"
    conf.write_text(f"{before}dir {path}\n")
    node = like_redis(kv, conf)
    for line in "SET order newer", f"CONFIG SET appendonly {after}", "CONFIG REWRITE":
        assert node.cmd(line) == "OK"
    assert sorted(conf.read_text().splitlines()) == [f"appendonly {after}", f"dir {path}"]
    node.stop()
    (path / "dump.rdb").write_bytes(dump_with("saved"))
    assert order_after_start(node) == order


def test_the_log_says_if_config_rewrite_cannot_store_appendonly(kv):
    (conf := kv.directory / "redis.conf").write_text(text := f"dir {kv.directory}/data\n")
    node = like_redis(kv, conf, "--appendonly", "yes")
    assert node.cmd("CONFIG SET appendonly no") == node.cmd("CONFIG REWRITE") == "OK" and conf.read_text() == text
    node.wait_log("CONFIG REWRITE has left out appendonly no: the command line overrides")


@pytest.mark.parametrize("setting", [None, "no"])
def test_without_appendonly_an_append_only_file_is_ignored(kv, setting):
    node, path = used_node(kv, appendonly=setting)
    node.stop()
    (path / "appendonly.aof").write_bytes(encode(["SET", "order", "saved"]))
    assert order_after_start(node) == "newer"
    node.wait_log("appendonly.aof of Redis in the data directory is not loaded")


def test_a_damaged_dump_changes_nothing(kv):
    node, path = used_node(kv)
    node.stop()
    (path / "dump.rdb").write_bytes(dump_with("restored")[:-12])
    assert "cannot start from dump.rdb" in refusal(kv, node)


def test_a_kill_at_any_step_loses_neither_side(kv):
    faults = Faults(kv.directory / "faults")
    for number in count(1):
        node, path = used_node(kv, data_dir=kv.directory / f"data{number}")
        node.stop()
        earlier = {file.name: file.read_bytes() for file in path.glob("[js]*-*")}
        (path / "dump.rdb").write_bytes(dump_with("restored"))
        node.env = faults.killing("renameat", number, "before")
        try:
            node.start().process.kill()  # the rename of its list of members may have killed it already
            assert node.wait() == -signal.SIGKILL and number > 4
            return  # a node listens only after the last step
        except RuntimeError:
            node.env = {}
        assert order_after_start(node) == "restored"
        assert {file.name: file.read_bytes() for file in path.glob("replaced-*/*")} == earlier
        node.stop()


@pytest.mark.parametrize("how", ["while it runs", "in a copy", "append-only file"])
def test_in_doubt_a_lone_node_stops_and_both_choices_work(kv, how):
    node, path = used_node(kv)
    name, content = "dump.rdb", dump_with("saved")
    if how == "append-only file":
        name, content = "appendonly.aof", encode(["SET", "order", "saved"])
        node.options["appendonly"] = "yes"
    if how == "while it runs":
        (path / name).write_bytes(content)
        set_order_after(node, path / name, "newer")
    node.stop()
    if how == "in a copy":
        path = node.options["data_dir"] = shutil.copytree(path, kv.directory / "copy")
    if how != "while it runs":
        (path / "dump.rdb").unlink()
        (path / name).write_bytes(content)
    assert f"move {name} elsewhere. To restore its keys, move the files journal-*" in refusal(kv, node)
    other = shutil.copytree(path, kv.directory / "other")
    (path / name).unlink()
    assert order_after_start(node) == "newer"
    remove_data_files(other)
    node.stop().options["data_dir"] = other
    assert order_after_start(node) == "saved"


def test_a_member_of_a_cluster_stops_even_without_its_peers_option(kv):
    cluster = Cluster([node.start() for node in prepare_nodes(kv, 2)]).wait_linked()
    cluster[0].cmd("SET", "order", "newer")
    eventually((cluster[0].options["data_dir"] / "members").exists, 30, "the members are noted")
    node = cluster[0].stop()
    (node.options["data_dir"] / "dump.rdb").write_bytes(dump_with("restored"))
    for node.options["peers"] in node.options["peers"], None:
        assert "move it elsewhere, start the node, and use simple-kv restore" in refusal(kv, node)
    node.options["appendonly"] = "yes"
    assert order_after_start(node) == "newer"
    node.wait_log("because appendonly is yes; the node keeps its data. To load the file, use simple-kv restore")


@pytest.mark.parametrize("command", ["cp -r data copy", "cp -a data copy", "mkdir copy; cp data/[!h]* copy",
                                     "mkdir copy; mv data/* data/.[a-z]* copy", "chmod -R g+w data; mv data copy",
                                     "cp -r data old; cp -r old/. data; mv data copy"])
def test_a_directory_that_was_copied_starts_as_it_was(kv, command):
    node, path = used_node(kv)
    (path / "all.backup").write_bytes(backup_of(node))
    set_order_after(node, path / "all.backup", "newer")
    node.stop()
    subprocess.run(command, shell=True, cwd=kv.directory, check=True)
    node.options["data_dir"] = kv.directory / "copy"
    assert order_after_start(node) == order_after_start(node.stop()) == "newer"


def test_the_files_that_jobs_store_in_the_directory_are_not_loaded(kv):
    node, path = used_node(kv)
    with Resp(node.host, node.port) as conn:
        conn.send(encode(["SYNC"]))
        (path / "dump.rdb").write_bytes(conn.rest().lstrip(b"\n").split(b"\r\n", 1)[1])
    set_order_after(node, path / "dump.rdb", "newest")
    assert order_after_start(node.stop()) == "newest"
    written, backup = last_write(path), backup_of(node)
    node.kill()
    if last_write(path) == written:  # otherwise the backup of a job would have been there before the last write
        (path / "all.backup").write_bytes(backup)
    shutil.copy(path / "dump.rdb", path / "dump.rdb.bak")
    assert order_after_start(node) == "newest"


def test_a_save_that_is_killed_after_its_rename_leaves_a_known_dump(kv):
    node, path = used_node(kv)
    faults, inode = Faults(kv.directory / "faults"), (path / "dump.rdb").stat().st_ino
    node.stop().env = faults.environment()
    node.start().wait_ready()
    faults.set("openat:dump-checksum hang")
    node.cmd("BGSAVE")
    eventually(lambda: (path / "dump.rdb").stat().st_ino != inode, 30, "the new dump has its name")
    node.cmd("SET", "order", "newest")
    node.kill()
    node.env = {}
    assert order_after_start(node) == "newest"


@pytest.mark.parametrize("version", ["0.3.0", "0.4.0"])
def test_an_upgrade_starts_as_before(kv, version):
    node = kv.prepare("node1", data_dir=kv.directory / "data")
    copy_disks(f"disks-{version}/dump", [node])
    os.utime(kv.directory / "data/dump.rdb")
    assert order_after_start(node) == order_after_start(node.stop()) == "newer"


def test_a_shard_starts_only_from_a_file_with_its_slots(kv):
    own, foreign = (next(key for key in map(str, count()) if (slot_of(key) < 8192) == low) for low in (True, False))
    shards = Shards(kv, {"a": "0-8191", "b": "8192-16383"})
    node, path = shards["a"][0], shards["a"][0].options["data_dir"]
    assert node.cmd("SET", own, "v") == shards["b"][0].cmd("SET", foreign, "v") == "OK"
    files = [("all.backup", backup_of(shards["b"][0]), False), ("dump.rdb", dump_with("v", foreign), False),
             ("all.backup", backup_of(node), True), ("dump.rdb", dump_with("v", own), True)]
    for name, content, fits in files:
        if node.running:
            node.stop()
        shutil.rmtree(path)
        path.mkdir()
        (path / name).write_bytes(content)
        if fits:
            assert node.start().wait_ready().cmd("GET", own) == "v"
        else:
            assert "other slots than this shard; move it elsewhere, start the node, and use" in refusal(kv, node)
