"""Random sequences of rewinds, off-site copies, partitions, restarts from a backup, clones and full disks: see
ledgerhistory.py.

KV_LEDGER_ROUNDS  how often a run takes each step [1; with KV_LONG, 8, and more kinds of steps]
KV_LEDGER_ONLY    the names of the steps to take, with commas
KV_SEED           repeats the steps of a run"""

import os
import shutil
import subprocess
from contextlib import ExitStack

import pytest

from ledgerhistory import FullDiskOperator, HistoryOperator, ShardHistoryOperator
from seeds import one_seed

LONG, ONLY = os.environ.get("KV_LONG"), os.environ.get("KV_LEDGER_ONLY")
ROUNDS = int(os.environ.get("KV_LEDGER_ROUNDS") or (8 if LONG else 1))


@pytest.fixture
def disks(tmp_path):
    """A small file system for each node, and one for the tools. Name them before `kv`, to outlive the nodes."""
    sizes = {"disk1": "40m", "disk2": "40m", "disk3": "40m", "tools": "16m"}
    with ExitStack() as stack:
        for name, size in sizes.items():
            (tmp_path / name).mkdir()
            if subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size}", "tmpfs", tmp_path / name]).returncode:
                pytest.skip("no file system can be mounted")
            stack.callback(subprocess.run, ["umount", "-l", tmp_path / name], check=True)
        yield [tmp_path / name for name in sizes]


def take_all_steps(kind, kv, *arguments):
    with ExitStack() as stack:
        operator = kind(kv, stack, one_seed(), *arguments)
        if ONLY or LONG:
            operator.STEPS = dict.fromkeys(ONLY.split(",") if ONLY else [*kind.STEPS, *kind.MORE_STEPS], 1)
        operator.run(ROUNDS * sum(operator.STEPS.values()))
        assert operator.taken >= set(operator.STEPS) and operator.outcomes["rewind", True]


@pytest.mark.skipif(not (shutil.which("rclone") and shutil.which("busybox")), reason="needs rclone and busybox")
@pytest.mark.parametrize("kind", [HistoryOperator, ShardHistoryOperator], ids=["cluster", "shards"])
def test_a_rewind_refuses_and_loses_nothing_or_brings_back_the_right_data(kv, kind):
    take_all_steps(kind, kv)


def test_a_tool_loses_nothing_on_a_nearly_full_disk(disks, kv):
    take_all_steps(FullDiskOperator, kv, disks)
