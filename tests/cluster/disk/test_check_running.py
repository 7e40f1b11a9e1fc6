"""simple-kv check reads the directory of a node that goes on writing and removing files."""

import threading
from concurrent.futures import ThreadPoolExecutor

from disktest import check, names

CHECKS = 30


def test_writes_and_snapshots_are_no_damage(kv, tmp_path):
    node = kv.node(data_dir=tmp_path / "data", history="0")
    node.write_many((f"k{i}", "v") for i in range(10000))
    stop = threading.Event()

    def work():
        with node.connect() as conn:
            while not stop.wait(0.05):
                conn.pipeline([b"BGSAVE", *[b"SET k%d w" % i for i in range(100)]])

    with ThreadPoolExecutor() as pool:
        working = pool.submit(work)
        try:
            checks = [check(tmp_path / "data") for _ in range(CHECKS)]
        finally:
            stop.set()
        working.result()
    assert [done for done in checks if done.returncode != 0] == []


def test_real_damage_is_reported(kv, tmp_path):
    directory = tmp_path / "data"
    node = kv.node(data_dir=directory)
    assert node.cmd("SET", "key", "intact") == node.cmd("SAVE") == "OK"
    snapshot = directory / names(directory, "snapshot-")[-1]
    with snapshot.open("r+b") as file:
        file.seek(file.read().index(b"intact"))
        file.write(b"broken")
    done = check(directory)
    assert done.returncode == 1 and f"damage     {snapshot.name}" in done.stdout, done
