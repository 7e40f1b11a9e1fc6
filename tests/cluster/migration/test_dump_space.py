"""The files for Redis fit into the volume that Redis had."""

import random
import shutil
import subprocess
from contextlib import closing
from pathlib import Path
from typing import Any

from kvtest import MIB
from likeredis import data_of, directory_with, like_redis
from redisdumps import contents, fill
from resp import RedisServer, Resp, conda_server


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


def page(items: int) -> str:
    return "".join(f'<li class="item"><a href="/p/{random.getrandbits(31)}">Product</a></li>' for _ in range(items))


def test_a_dump_of_strings_is_about_as_small_as_that_of_redis(kv: Any, tmp_path: Path) -> None:
    (ours := tmp_path / "ours").mkdir()
    (theirs := tmp_path / "theirs").mkdir()
    node = like_redis(kv, "redis-server", "--dir", ours)
    with closing(RedisServer(theirs)) as server, server.connect() as redis, Resp(node.host, node.port) as conn:
        for values in [page(1000)] * 10, [page(3)] * 500, [1234567890] * 500, [random.randbytes(100)] * 500:
            for each in redis, conn:
                each.value("FLUSHALL")
                each.value("MSET", *[word for pair in enumerate(values, 10 ** 8) for word in pair])
                each.value("SAVE")
            assert (ours / "dump.rdb").stat().st_size < 1.2 * (theirs / "dump.rdb").stat().st_size


def test_rdbcompression_changes_the_size_but_not_the_data(kv: Any, tmp_path: Path) -> None:
    (path := tmp_path / "ours").mkdir()
    node, text = like_redis(kv, "redis-server", "--dir", path, "--rdbcompression", "no"), page(300)
    numbers = [sign * 2 ** bits + step for sign in (1, -1) for bits in (0, 7, 15, 31, 63) for step in (-1, 0)]
    with Resp(node.host, node.port) as conn:
        fill(conn)
        conn.value("SET", text, text)
        conn.value("RPUSH", "pages", text, "", "-0", "007", "+1", "-", *numbers, *["x" * size for size in range(70)])
        conn.value("XADD", "page log", "*", "page", text)
        conn.value("HSET", "page fields", "a", text, "b", 12, "c", text)
        conn.value("HEXPIRE", "page fields", 9999, "FIELDS", 1, "b")
        expected = contents(conn)
        for setting, following in (b"no", "yes"), (b"yes", "no"):
            assert conn.value("CONFIG", "GET", "rdbcompression")[1] == setting
            conn.value("SAVE")
            subprocess.run(["redis-cli", "-p", str(node.port), "--rdb", tmp_path / following], check=True)
            for file in path / "dump.rdb", tmp_path / following:
                assert file.read_bytes().count(text.encode()) == (6 if setting == b"no" else 0)
            conn.value("CONFIG", "SET", "rdbcompression", following)
    copy = directory_with(tmp_path / "copy", {"dump.rdb": (path / "dump.rdb").read_bytes()})
    with closing(RedisServer(copy, program=conda_server("redis-7.4", "redis"))) as server, server.connect() as redis:
        assert contents(redis) == expected
    assert data_of(kv.node(data_dir=copy).wait_ready()) == expected
