"""The save at a stop comes last, and a kill during a save loses nothing and leaves no large file."""

import os
import pathlib
import signal

import pytest

from disktest import Faults, names
from kvtest import MIB, eventually
from leadertest import ask, prepare_nodes, wait_leader, wait_voters
from likeredis import data_of
from processes import children, written_bytes
from redisdumps import fill
from resp import Resp

FILL = "for i = 1, ARGV[1] do redis.call('SET', 'fill' .. i, string.rep('x', 1024)) end"
NO_TMPFILE = "tmpfile EOPNOTSUPP"

# The rule that holds a save at each stage.
STAGES = {"written": "fdatasync:# hang", "written with a name": "fdatasync:unfinished hang",
          "linked": "renameat:unfinished hang", "renamed": "openat:dump-checksum hang"}


def tell(node, *words):
    with Resp(node.host, node.port) as conn:
        return conn.value(*words)


def saving_node(kv, faults, data, has_journal=True, name=None):
    """With 2 MiB of data, and a write that its dump lacks."""
    data.mkdir(exist_ok=True)
    (temporary := kv.directory / "tmp").mkdir(exist_ok=True)
    node = kv.prepare(name, env={**faults.environment(), "TMPDIR": str(temporary)}, data_dir=data, save="1000 1",
                      shutdown_timeout="1m")
    if not has_journal:
        node.arguments = lambda: ["redis-server", "--port", str(node.port), "--dir", str(data), "--save", ""]
    node.start().wait_ready()
    for words in ("EVAL", FILL, 0, 2048), ("SET", "k", "old"), ("SAVE",), ("SET", "k", "new"):
        tell(node, *words)
    tell(node, "CONFIG", "SET", "save", "1000 1")
    eventually(lambda: not children(node), 30, "the converter of SAVE has ended")
    return node


def converter_after(node, size):
    return eventually(lambda: next((pid for pid in children(node) if written_bytes(pid) >= size), None), 30,
                      "the converter has written the dump")


def has_ended(pid):
    try:
        return pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")")[-1].split()[0] == "Z"
    except OSError:
        return True


def strays(kv):
    """On a disk with little free space, the history links each snapshot as a base."""
    return [path.name for path in kv.directory.rglob("*") if path.is_file() and path.stat().st_size > MIB and
            path.name != "dump.rdb" and not path.name.startswith(("journal-", "snapshot-", "base-"))]


def last_segment(data):
    return data / names(data, "journal-")[-1]


def has_end_mark(data):
    """The mark has 52 bytes, with 0x80 as its flags, and the type 4."""
    return any((data / name).read_bytes()[-42:-40] == b"\x80\x04" for name in names(data, "journal-")[-2:])


def test_a_leader_saves_after_its_handover_its_journal_and_its_history(kv, tmp_path):
    nodes = prepare_nodes(kv, save="1000 1", history="1h", shutdown_timeout="1m")
    faults = Faults(tmp_path / "faults")
    for node in nodes:
        node.env = faults.environment()
    leader = wait_voters([node.start() for node in nodes])
    others, data = [node for node in nodes if node is not leader], leader.options["data_dir"]
    assert ask(leader, "SET", "led", "v") == tell(leader, "SET", "local", "v") == b"OK"
    faults.set("tmpfile hang")
    leader.send_signal(signal.SIGTERM)
    eventually(lambda: children(leader), 30, "the save has begun")
    assert has_end_mark(data) and last_segment(data).stat().st_nlink == 2
    assert [node.cmd("GET", "local") for node in others] == ["v", "v"]
    assert ask(wait_leader(others), "GET", "led") == b"v"
    assert "the journal is closed" in leader.log() and "without waiting" not in leader.log()
    leader.kill()
    faults.set()
    assert leader.start().wait_ready().cmd("GET", "local") == "v" and not (data / "dump.rdb").exists()


def test_a_peer_that_hangs_does_not_take_the_time_of_the_journal_and_the_dump(kv, tmp_path):
    nodes = kv.cluster(2, linked=False, shutdown_timeout="200ms")
    node, peer = nodes
    node.stop().options.update(data_dir=(data := tmp_path / "data"), save="1000 1")
    node.start()
    nodes.wait_linked()
    peer.pause()
    assert tell(node, "SET", "k", "v") == b"OK"
    log = node.stop().log()
    assert has_end_mark(data) and (data / "dump.rdb").exists() and "had not synced" not in log
    assert "peers had not confirmed every write" in log


@pytest.mark.parametrize("stage, victims, has_journal", [
    *((stage, victims, True) for stage in STAGES for victims in ("node", "converter")), ("written", "both", True),
    *((stage, "node", False) for stage in STAGES), ("written", "converter", False)])
def test_a_kill_during_the_last_save_leaves_no_large_file(kv, tmp_path, stage, victims, has_journal):
    faults, data = Faults(tmp_path / "faults"), tmp_path / "data"
    node, dump = saving_node(kv, faults, data, has_journal), data / "dump.rdb"
    old = dump.read_bytes()
    faults.set(STAGES[stage], *[NO_TMPFILE] * (stage == "written with a name"))
    node.send_signal(signal.SIGTERM)
    converter = converter_after(node, len(old))
    if stage == "linked":
        eventually((data / ".dump-unfinished").exists, 30, "the new dump is linked")
    if stage == "renamed":
        eventually(lambda: dump.read_bytes() != old, 30, "the new dump has its name")
    if victims == "both":
        os.killpg(node.pid, signal.SIGKILL)
    else:
        os.kill(node.pid if victims == "node" else converter, signal.SIGKILL)
    assert node.wait() == (-signal.SIGKILL if victims != "converter" else 1)
    eventually(lambda: has_ended(converter), 30, "the converter has ended")
    assert stage not in ("written", "renamed") or not strays(kv)
    assert (dump.read_bytes() == old) == (stage != "renamed")
    node.env, before = {"TMPDIR": node.env["TMPDIR"]}, len(node.log())
    node.start().wait_ready()
    assert not strays(kv) and not (has_journal and "WARN" in node.log()[before:])
    assert tell(node, "GET", "k") == (b"new" if has_journal or stage == "renamed" else b"old")
    assert tell(node, "SAVE") == b"OK" and not strays(kv)


def test_the_last_save_has_all_data_and_makes_no_temporary_copy(kv, tmp_path):
    faults, data = Faults(tmp_path / "faults"), tmp_path / "data"
    node = saving_node(kv, faults, data, has_journal=False)
    with Resp(node.host, node.port) as conn:
        fill(conn)
    expected = data_of(node)
    faults.set(STAGES["linked"])
    node.send_signal(signal.SIGTERM)
    eventually((data / ".dump-unfinished").exists, 30, "the new dump is linked")
    assert written_bytes(children(node)[0]) < (data / ".dump-unfinished").stat().st_size + MIB
    faults.set()
    assert node.wait() == 0 and "a kill now loses" in node.log()
    assert data_of(node.start().wait_ready()) == expected


@pytest.mark.parametrize("rule", [NO_TMPFILE, "linkat EACCES"])
def test_a_save_needs_neither_files_without_a_name_nor_links(kv, tmp_path, rule):
    faults = Faults(tmp_path / "faults")
    node = saving_node(kv, faults, tmp_path / "data", has_journal=False)
    faults.set(rule)
    assert tell(node.stop().start().wait_ready(), "GET", "k") == b"new" and not strays(kv)


def test_a_start_spares_the_unfinished_dump_of_another_node(kv, tmp_path):
    faults, data = Faults(tmp_path / "faults"), tmp_path / "data"
    node, other = (saving_node(kv, faults, data, False, name) for name in ("node", "other"))
    other.kill()
    faults.set(STAGES["linked"])
    node.send_signal(signal.SIGTERM)
    eventually((data / ".dump-unfinished").exists, 30, "the new dump is linked")
    other.start().wait_ready()
    faults.set()
    assert node.wait() == 0


def test_a_stop_abandons_a_large_snapshot(kv, tmp_path):
    faults, data = Faults(tmp_path / "faults"), tmp_path / "data"
    node = kv.node(data_dir=data, save="1000 1", shutdown_timeout="1m", env=faults.environment())
    tell(node, "EVAL", FILL, 0, 20000)
    faults.set("pwrite:snapshot delay")
    tell(node, "SNAPSHOT")
    eventually(lambda: names(data, "snapshot-"), 30, "the snapshot has begun")
    node.send_signal(signal.SIGTERM)
    assert node.wait(30) == 0 and has_end_mark(data) and not names(data, "snapshot-")
    faults.set()
    assert (data / "dump.rdb").exists() and node.start().wait_ready().number("keys") == 20000


def test_bgsave_syncs_the_journal_instead_of_a_snapshot(kv, tmp_path):
    node = kv.node(data_dir=tmp_path / "data", save="", fsync="no")
    assert node.cmd("SET", "k", "v") == node.cmd("BGSAVE") == "OK"
    eventually(lambda: node.number("rdb_saves") == 1, 30, "the dump is saved")
    eventually(lambda: node.number("disk_unsynced_bytes") < 100, 10, "the journal is synced, except for a mark")
    assert node.number("disk_syncs") > 0 and not names(tmp_path / "data", "snapshot-")
