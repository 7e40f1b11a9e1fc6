"""The journal after a snapshot is lost, and the snapshot has writes that only this journal had, too."""

import shutil
import subprocess

from disktest import check, file_number, names
from kvtest import BINARY, eventually

KEYS = 20000


def lose_journal(kv, tmp_path):
    """Returns a killed node whose directory lacks the journal of its snapshot's walk."""
    directory, probe = tmp_path / "data", tmp_path / "probe"
    node = kv.node(data_dir=directory)
    writes = [b"SET k%d %s" % (i, b"v" * 100) for i in range(KEYS)]

    def has_written_during_walk():
        with node.connect() as conn:
            conn.pipeline([*writes, b"BGSAVE", *writes], window=KEYS // 4)
        eventually(lambda: node.number("rdb_bgsave_in_progress") == 0, 30, "the end of the snapshot")
        shutil.rmtree(probe, ignore_errors=True)
        probe.mkdir()
        shutil.copy(directory / names(directory, "snapshot-")[-1], probe)
        return "--inexact" in kv.run("--rewind", str(probe), "--to", "latest", deadline_s=60).stderr

    eventually(has_written_during_walk, 60, "a snapshot with writes from during its walk")
    node.kill()
    first = file_number(names(directory, "snapshot-")[-1])
    for name in names(directory, "journal-"):
        if file_number(name) >= first:
            (directory / name).unlink()
    for path in (directory / "history").glob("*/*"):
        if file_number(path.name) >= first:
            path.unlink()
    return node


def test_the_check_names_the_loss(kv, tmp_path):
    done = check(lose_journal(kv, tmp_path).options["data_dir"])
    assert done.returncode == 1 and "the journal ends too early for the snapshot" in done.stdout, done


def test_latest_does_not_pass_over_the_writes_after_the_loss(kv, tmp_path):
    node = lose_journal(kv, tmp_path).start().wait_ready()
    node.wait_log("the journal ends too early")
    node.cmd("SET", "after_the_loss", "v")
    node.cmd("SAVE")
    node.stop()
    directory = str(node.options["data_dir"])
    refused = kv.run("--rewind", directory, "--to", "latest", deadline_s=60)
    assert refused.returncode == 1 and "--inexact takes their last state" in refused.stderr, refused.stderr
    taken = subprocess.run([BINARY, "--rewind", directory, "--to", "latest", "--inexact"],
                           capture_output=True, check=True)
    assert b"after_the_loss" in subprocess.run([BINARY, "--export"], input=taken.stdout, capture_output=True).stdout
