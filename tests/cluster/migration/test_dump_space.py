"""The files for Redis fit into the volume that Redis had."""

import random
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest

from kvtest import MIB
from likeredis import dump_of, like_redis
from resp import Resp, encode


def test_a_stop_without_save_rules_needs_room_for_only_one_base(small_disk: Path, kv: Any) -> None:
    subprocess.run(["mount", "-o", "remount,size=40m", small_disk], check=True)
    node = like_redis(kv, "redis-server", "--dir", small_disk, "--appendonly", "yes", "--save", "")
    with Resp(node.host, node.port) as conn:
        for key in range(160):
            conn.value("SET", key, random.randbytes(MIB // 16))
    for status in 0, 0, 1:
        if status == 1:
            (small_disk / "other").write_bytes(bytes(shutil.disk_usage(small_disk).free - MIB))
        node.process.terminate()
        assert node.wait() == status and not (small_disk / "dump.rdb").exists()
        assert [file.stat().st_size // MIB for file in small_disk.glob("appendonlydir/*.rdb")] == [10]
        assert node.start().wait_ready().cmd("DBSIZE") == "160"
    (small_disk / "other").unlink()


@pytest.mark.parametrize("case", ["own", "NOSAVE", "added"])
def test_a_stop_without_save_rules_renews_only_its_own_dump(kv: Any, case: str) -> None:
    (path := kv.directory / "data").mkdir()
    node = like_redis(kv, "redis-server", "--dir", path, "--appendonly", "yes", "--save", "")
    assert node.cmd("SAVE") == "OK"
    for value in b"first", b"second":
        with Resp(node.host, node.port) as conn:
            conn.value("SET", "k", value)
            if case == "added":
                (path / "dump.rdb").write_bytes(dump_of({"k": "added"}))
            conn.send(encode(["SHUTDOWN", *[case] * (case == "NOSAVE")]))
            assert node.wait() == 0
        assert (value in (path / "dump.rdb").read_bytes()) == (case == "own")
        node.start().wait_ready()
