"""An operator copies a data directory with the usual tools, and starts from the copy or puts it back."""

import os
import re
import shutil
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from disktest import Faults, check, contents, make_snapshot, names
from kvtest import Node, eventually
from leadertest import start_cluster

NEEDS_RSYNC = pytest.mark.skipif(not shutil.which("rsync"), reason="rsync is not installed")
NEEDS_ROOT = pytest.mark.skipif(os.geteuid() != 0, reason="mounts a file system")
UNTAR = "tar -cC old . | tar -xC data"
RSYNC = "rsync -a --modify-window=-1"  # otherwise it skips a file that has changed within a second
MIXTURE = "an older copy was unpacked over the data directory"
GAP = "its journal has a gap"
OLD_NOTE_BYTES = 120


def shell(kv: Any, command: str, folder: str = ".") -> None:
    """The times of files advance in ticks, so this first waits for the next one."""
    probe, now_s = kv.directory / "probe", time.time()
    eventually(lambda: probe.touch() or probe.stat().st_mtime > now_s, 30, "the times of files have advanced")
    subprocess.run(command, shell=True, cwd=kv.directory / folder, check=True)


def node_with_order(kv: Any, **options: Any) -> Node:
    node: Node = kv.node(data_dir=kv.directory / "data", **options)
    assert node.cmd("SET", "order", "old") == "OK"
    return node


def order_after_start(node: Node) -> str:
    return str(node.start().wait_ready().cmd("GET", "order"))


def node_newer_than_its_copy(kv: Any, **options: Any) -> Node:
    """The folder "old" is a copy from when the node was stopped."""
    node = node_with_order(kv, **options).stop()
    shell(kv, "cp -a data old")
    assert node.start().wait_ready().cmd("SET", "order", "new") == "OK"
    return node


def begin_segments(kv: Any, node: Node) -> None:
    """Needs a small segment_size. Afterwards the journal says that the present segment was synced."""
    count = len(names(kv.directory / "data", "journal-"))
    eventually(lambda: node.cmd("SET", "filler", "x" * 20000) and
               len(names(kv.directory / "data", "journal-")) > count + 2, 30, "further segments")


def refusal(kv: Any, node: Node) -> str:
    before, done = contents(node.options["data_dir"]), kv.run(*node.arguments())
    assert done.returncode == 1 and contents(node.options["data_dir"]) == before, done.stderr
    return str(done.stderr)


def follow_steps(kv: Any, node: Node, wanted: str, data: str = "data") -> None:
    message = refusal(kv, node)
    assert MIXTURE in message and "move all files elsewhere, including the hidden ones, and unpack it again" in message
    if wanted == "old":
        shell(kv, f"mkdir elsewhere && find data -mindepth 1 -maxdepth 1 -exec mv -t elsewhere {{}} + && {UNTAR}")
    else:
        assert "--salvage" not in message
        shell(kv, re.findall("run this in the data directory: (.*)", message)[0], data)
    assert order_after_start(node) == order_after_start(node.stop()) == wanted


# --- a copy that is unpacked over newer files ---


@pytest.mark.parametrize("command", [UNTAR, f"{UNTAR}; chown -R $(id -u) data", "tar -cC old . | tar -xmC data",
                                     "(cd old; tar -c *) | tar -xC data", "cp -a old/. data", "cp -r old/. data",
                                     pytest.param(f"{RSYNC} old/ data", marks=NEEDS_RSYNC)])
def test_a_copy_over_newer_files_stops_the_start(kv: Any, command: str) -> None:
    node = node_newer_than_its_copy(kv).stop()
    shell(kv, command)
    done = check(kv.directory / "data", "--repair-tail")
    assert done.returncode == 1 and MIXTURE in done.stdout
    follow_steps(kv, node, "new")


@pytest.mark.parametrize("wanted", ["old", "new"])
@pytest.mark.parametrize("options", [{}, {"save": "3600 1"}, {"appendonly": "yes", "save": ""}], ids=str)
@pytest.mark.parametrize("end", [Node.stop, Node.kill])
def test_the_steps_lead_to_either_state(kv: Any, end: Any, options: dict[str, str], wanted: str) -> None:
    node = end(node_newer_than_its_copy(kv, **options))
    shell(kv, UNTAR)
    follow_steps(kv, node, wanted)


@pytest.mark.parametrize("has_snapshot", [False, True])
@pytest.mark.parametrize("command, wanted", [(UNTAR, "old"), (UNTAR, "new"),
                                             pytest.param(f"{RSYNC} old/ data", "new", marks=NEEDS_RSYNC)])
def test_a_copy_of_the_same_run_stops_the_start(kv: Any, command: str, wanted: str, has_snapshot: bool) -> None:
    node = node_with_order(kv, segment_size="64KiB")
    shell(kv, "cp -a data old")
    assert node.cmd("SET", "order", "new") == "OK"
    begin_segments(kv, node)
    if has_snapshot:
        make_snapshot(node)
    node.stop()
    shell(kv, command)
    follow_steps(kv, node, wanted)


@pytest.mark.parametrize("command, options", [(UNTAR, {"history": "0"}), ("cp -r old/. data", {})], ids=["tar", "cp"])
def test_newer_data_that_the_copy_has_overwritten_is_not_promised(kv: Any, command: str, options: Any) -> None:
    """cp writes into the existing file, and so also into its link in the history."""
    node = node_with_order(kv, **options)
    shell(kv, "cp -a data old")
    assert node.cmd("SET", "overwritten", "v") == "OK"
    assert node.stop().start().wait_ready().cmd("SET", "order", "new") == "OK"
    node.stop()
    shell(kv, command)
    message = refusal(kv, node)
    assert "To keep the newer data" not in message and "add --salvage" in message
    node.options["salvage"] = True
    shell(kv, re.findall("run this in the data directory: (.*)", message)[0], "data")
    assert order_after_start(node) == "new"


@pytest.mark.parametrize("end", [Node.stop, Node.kill])
def test_a_copy_of_finished_files_needs_no_history(kv: Any, end: Any) -> None:
    node = end(node_with_order(kv, history="0"))
    assert node.start().wait_ready().cmd("SET", "order", "new") == "OK"
    node.stop()
    shell(kv, "cp -a data old")
    assert node.start().wait_ready().cmd("SET", "later", "v") == "OK"
    node.stop()
    shell(kv, UNTAR)
    assert "To keep the newer data" in refusal(kv, node)
    follow_steps(kv, node, "new")


def test_a_peer_brings_back_what_the_copy_has_overwritten(kv: Any) -> None:
    cluster = start_cluster(kv, history="0")
    node = cluster[0]
    data = node.options["data_dir"]
    shell(kv, f"cp -a {data} old")
    assert node.cmd("SET", "order", "new") == "OK"
    cluster.wait_everywhere("order", "new")
    assert node.stop().start().wait_ready().cmd("SET", "later", "v") == "OK"
    node.stop()
    shell(kv, f"tar -cC old . | tar -xC {data}")
    assert "If a peer still has that data" in refusal(kv, node)
    follow_steps(kv, node, "new", data)


def test_a_copy_with_the_note_of_an_earlier_release_stops_the_start(kv: Any) -> None:
    node = node_newer_than_its_copy(kv).stop()
    os.truncate(kv.directory / "old/.arrivals", OLD_NOTE_BYTES)
    shell(kv, UNTAR)
    follow_steps(kv, node, "old")


def test_the_steps_restore_a_cluster(kv: Any) -> None:
    cluster = start_cluster(kv)
    for value, command in ("old", "tar -cf {0}.tar {0}"), ("new", "tar -xf {0}.tar"):
        assert cluster[0].cmd("SET", "order", value) == "OK"
        cluster.wait_everywhere("order", value)
        for node in [node.stop() for node in cluster]:
            shell(kv, command.format(f"{node.name}.data"))
        if value == "new":
            for node in cluster:
                assert "Do so on all nodes while all are stopped" in refusal(kv, node)
                shell(kv, "mv {0} {0}.elsewhere && tar -xf {0}.tar".format(f"{node.name}.data"))
        for node in cluster:
            node.start()
        cluster.wait_linked().wait_everywhere("order", "old")


def test_a_copy_replaces_a_new_node_whose_files_it_covers(kv: Any) -> None:
    node = node_with_order(kv)
    make_snapshot(node)
    node.stop()
    shell(kv, "mv data old")
    node.start().wait_ready().stop()
    shell(kv, UNTAR)
    assert order_after_start(node) == "old"


def test_a_lost_segment_can_be_copied_back(kv: Any) -> None:
    node = node_newer_than_its_copy(kv).stop()
    shell(kv, "rm data/journal-*01; cp -p old/journal-*01 data")
    assert order_after_start(node) == "new"


def test_a_run_that_could_not_write_its_note_at_first_makes_no_mixture(kv: Any) -> None:
    node, faults = node_with_order(kv, segment_size="64KiB").stop(), Faults(kv.directory / "faults")
    faults.set("openat:arrivals EIO")
    node.env = faults.environment()
    node.start().wait_ready()
    faults.set()
    begin_segments(kv, node)
    node.stop()
    shell(kv, "chown -R $(id -u) data")
    assert order_after_start(node) == "old"


# --- which directories are copies ---


def is_seen_as_copy(node: Node) -> bool:
    """Only a member with a leader port logs this."""
    offset = len(node.log())
    assert order_after_start(node) == "new"
    return "the data directory was copied" in node.log()[offset:]


def stopped_member(kv: Any, end: Any = Node.stop, folder: str = ".") -> Node:
    """Its directory is "data", and "old" is a copy from before its last run."""
    cluster = start_cluster(kv, 2)
    assert cluster[0].cmd("SET", "order", "new") == "OK"
    cluster.wait_everywhere("order", "new")
    node: Node = cluster[0].stop()
    shell(kv, f"mv {node.options['data_dir']} data; cp -a data old", folder)
    node.options["data_dir"] = kv.directory / folder / "data"
    end(node.start().wait_ready())
    return node


@pytest.mark.parametrize("end", [Node.stop, Node.kill])
def test_whole_copies_start_and_are_recognized_once(kv: Any, end: Any) -> None:
    node = stopped_member(kv, end)
    commands = ["cp -a source data", "cp -r source data", "mkdir data; tar -cC source . | tar -xC data",
                "mkdir data; cp -a source/* data", "cp -a old data; cp -a source/. data"]
    if shutil.which("rsync"):
        commands += [f"{RSYNC} source/ data", f"{RSYNC} old/ data; {RSYNC} source/ data"]
    for command in commands:
        shell(kv, f"mv data source; {command}; chown -R $(id -u) data; rm -r source")
        assert is_seen_as_copy(node), command
        assert not is_seen_as_copy(node.stop()), command
        end(node)


@pytest.mark.parametrize("end", [Node.stop, Node.kill])
def test_an_original_stays_an_original(kv: Any, end: Any) -> None:
    node = stopped_member(kv, end)
    for command in ("true", "chown -R $(id -u) data", "chmod -R g+w data", "mv data moved; mv moved data",
                    "mv data moved; mkdir data; mv moved/* moved/.[a-z]* data; rmdir moved",
                    "tar -cf data.tar data", "cp -al data links"):
        shell(kv, command)
        assert not is_seen_as_copy(node), command
        end(node)


@NEEDS_RSYNC
@pytest.mark.parametrize("was_running", [False, True])
def test_an_old_copy_that_rsync_has_put_back_is_recognized(kv: Any, was_running: bool) -> None:
    node = stopped_member(kv)
    if was_running:  # then the note stays as it is
        node.start().wait_ready()
        shell(kv, f"{RSYNC} --delete data/ old")
        assert node.cmd("SET", "later", "v") == "OK"
        node.stop()
    shell(kv, f"{RSYNC} --delete old/ data")
    assert is_seen_as_copy(node)
    assert not is_seen_as_copy(node.stop())


@contextmanager
def mounted(kv: Any, source: str) -> Iterator[Path]:
    shell(kv, f"mkdir -p mount && mount {source} mount")
    try:
        yield kv.directory / "mount"
    finally:
        shell(kv, "umount --lazy mount")


@NEEDS_ROOT
def test_without_birth_times_only_a_mixture_stops_the_start(kv: Any) -> None:
    with mounted(kv, "-t ramfs none"):
        node = stopped_member(kv, folder="mount")
        shell(kv, "chown -R $(id -u) data", "mount")
        assert not is_seen_as_copy(node)
        node.stop()
        shell(kv, "mv data source; cp -a source data", "mount")
        assert is_seen_as_copy(node)
        node.stop()
        shell(kv, UNTAR, "mount")
        assert MIXTURE in refusal(kv, node)


@NEEDS_ROOT
def test_a_clock_that_was_set_back_makes_no_copy(kv: Any) -> None:
    shell(kv, "truncate -s 64M image && mkfs.ext4 -q -I 256 image")
    with mounted(kv, "-o loop image") as mount:
        node = stopped_member(kv, folder="mount")
        files = names(mount / "data")
        shell(kv, "umount mount")
        shell(kv, "; ".join(f"debugfs -w -R 'sif /data/{name} crtime 20370101' image" for name in files))
        shell(kv, "mount -o loop image mount")
        assert not is_seen_as_copy(node)
        node.stop()


def test_a_copy_starts_on_a_machine_whose_clock_is_behind(kv: Any) -> None:
    """The last segment then has an mtime after its birth, and the other files do not."""
    node = node_newer_than_its_copy(kv).stop()
    shell(kv, "mv data source; mkdir data; cp source/journal-*02 data; touch -d '1 hour' data/journal-*02")
    shell(kv, "cp -a source/lock source/.arrivals source/journal-*01 data")
    assert order_after_start(node) == "new"


# --- a copy of a running node ---


def copy_with_gap(kv: Any, end: Any = Node.kill) -> Node:
    """The folder "copy" has the first segment from before the node went on to the next."""
    node = node_with_order(kv, segment_size="64KiB")
    shell(kv, "cp -a data copy")
    assert node.cmd("SET", "order", "new") == "OK"
    begin_segments(kv, node)
    end(node)
    shell(kv, "cp -a $(ls data/journal-* | tail -n +2) copy")
    return node


@pytest.mark.parametrize("command", ["true", "mv copy source; cp -r source copy"])
def test_the_journal_of_a_copy_ends_at_its_gap(kv: Any, command: str) -> None:
    node = copy_with_gap(kv)
    shell(kv, command)
    node.options["data_dir"] = copy = kv.directory / "copy"
    assert "a start ends the journal there" in check(copy).stdout
    assert order_after_start(node) == "old"
    node.wait_log(GAP)
    assert names(copy, "journal-", ".damaged") and node.cmd("SET", "order", "after") == "OK"
    assert order_after_start(node.kill()) == "after"
    node.stop()
    assert check(copy).returncode == 0 and node.log().count(GAP) == 1


@pytest.mark.parametrize("command", ["true", "rm data/.arrivals"])
def test_a_gap_is_damage_in_an_original(kv: Any, command: str) -> None:
    node = copy_with_gap(kv)
    shell(kv, f"cp copy/journal-*01 data; {command}")
    done = kv.run(*node.arguments())
    assert done.returncode == 1 and "is damaged" in done.stderr


def test_a_gap_is_damage_in_a_copy_of_a_stopped_node(kv: Any) -> None:
    node = node_newer_than_its_copy(kv).stop()
    shell(kv, "mv data source; cp -a source data; truncate -s 64 data/journal-*01")
    done = kv.run(*node.arguments())
    assert done.returncode == 1 and "is damaged" in done.stderr
