"""simple-kv check reads the directory of a node that goes on writing and removing files."""

from concurrent.futures import ThreadPoolExecutor

from disktest import check, names

CHECKS = 20
SNAPSHOTS = 3  # beside each check, which gives up if the node overtakes it again and again


def test_writes_and_snapshots_are_no_damage(kv, tmp_path):
    node = kv.node(data_dir=tmp_path / "data", history="0")
    node.write_many((f"k{i}", "v") for i in range(10000))
    with ThreadPoolExecutor() as pool, node.connect() as conn:
        for _ in range(CHECKS):
            checking = pool.submit(check, tmp_path / "data")
            for _ in range(SNAPSHOTS):
                conn.pipeline([b"SET k0 w", b"SAVE"])
            assert checking.result().returncode == 0, checking.result()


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
