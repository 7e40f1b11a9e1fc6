"""The console blocks of docs/guide/backups.md run as they stand. tests/docker runs the commands for containers."""

import os
import pty
import re
import subprocess

from kvtest import REPOSITORY, SLOWNESS, Conn

GUIDE = (REPOSITORY / "docs/guide/backups.md").read_text()

# What the page describes only in words, and the same tools through kv-cli.sh.
UNPRINTED = {
    "List the history": [("./kv-cli.sh rewind", """The history of node1:
history    2027-01-01 14:01:40.152 UTC to now
flush      2027-01-01 14:01:40.177 UTC  databases 0-15  (before-flush)""")],
    "Verify a backup": [("simple-kv check all.backup.zst", """backup     all.backup.zst  82460 bytes of data
records    2016
keys       2000
damage     none""")],
    "Make backups periodically": [
        ("KV_BACKUP_DIR=$PWD/backups KV_BACKUP_INTERVAL=1h KV_BACKUP_KEEP=48 ./kv-cli.sh restart node3", "")],
    "Export and import": [("./kv-cli.sh export all.jsonl", "all.jsonl: 69811 bytes"),
                          ("./kv-cli.sh import all.jsonl", "OK 2001 keys")],
    "All nodes have lost their disks": [("./kv-cli.sh down && mv .run .run.old && ./kv-cli.sh up", ""),
                                        ("./kv-cli.sh restore --yes all.backup.zst", "OK 2000 keys")],
}


def steps():
    """{heading: [(command, the output that the page shows)]}"""
    found = {}
    for section in re.split(r"^##+ ", GUIDE, flags=re.M):
        for block in re.findall(r"^```console\n(.*?)^```", section, re.M | re.S):
            commands = [text.split("\n", 1) for text in re.split(r"^\$ ", block, flags=re.M)[1:]]
            found.setdefault(section.splitlines()[0], []).extend(commands)
    return found


def run_and_agree(tree, command):
    """Returns stdout and stderr. The tools ask only if stdin is a terminal."""
    environment = tree.environment({"TZ": "UTC"})
    environment["PATH"] = f"{tree.root / 'build'}:{environment['PATH']}"
    ours, theirs = pty.openpty()
    try:
        os.write(ours, b"y\ny\n")  # on a busy machine, a node can look cut off, and rewind then asks twice
        done = subprocess.run(["bash", "-c", command], cwd=tree.root, env=environment, stdin=theirs, text=True,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=180 * SLOWNESS)
    finally:
        os.close(ours)
        os.close(theirs)
    assert done.returncode == 0, (command, done.stdout)
    return done.stdout


def pattern_of(line):
    """Numbers may differ, and … stands for any text."""
    return re.sub(r"\d+", r"\\d+", re.escape(line.removesuffix(" y"))).replace("…", ".*")


def test_every_step_does_what_it_says(tree):
    todo = UNPRINTED | steps()

    def step(heading):
        for command, shown in todo.pop(heading):
            printed = run_and_agree(tree, command)
            print(f"$ {command}\n{printed}")
            assert [line for line in shown.splitlines() if not re.search(pattern_of(line), printed)] == []
        return printed

    tree.run("./kv-cli.sh up")
    with Conn("127.0.0.1", tree.ports["node1"]) as conn:
        assert set(conn.pipeline(b"SET key%d old%d" % (i, i) for i in range(2000))) == {b"OK"}
    tree.everywhere("key1999", "old1999")

    tree.ask("node1", "FLUSHALL")
    tree.everywhere("key7", "NOT_FOUND")
    step("List the history")
    assert "OK 2000 keys" in step("Undo an accident")
    tree.everywhere("key7", "old7")

    step("Make a backup")
    assert "2000" in step("Verify a backup")
    step("Make backups periodically")
    assert (tree.root / "backups").is_dir() and tree.ask("node3", "GET", "key1") == "old1"

    tree.ask("node2", "DEL", "key1")
    tree.ask("node2", "SET", "key2", "wrong")
    tree.ask("node2", "SET", "since", "kept")
    tree.everywhere("since", "kept")
    assert "OK 2000 keys" in step("Restore a backup")
    for key, value in (("key1", "old1"), ("key2", "old2"), ("since", "kept")):
        tree.everywhere(key, value)

    tree.ask("node1", "DEL", "key1", "key2")
    tree.everywhere("key2", "NOT_FOUND")
    assert "OK 1 key" in step("Restore only some keys")
    tree.everywhere("key1", "old1")
    assert tree.ask("node1", "GET", "key2") == "NOT_FOUND"
    tree.ask("node1", "SET", "key2", "old2")

    step("Export and import")
    assert len((tree.root / "all.jsonl").read_text().splitlines()) == 2001

    assert "OK 2000 keys" in step("All nodes have lost their disks")
    tree.everywhere("key4", "old4")
    tree.everywhere("since", "NOT_FOUND")

    assert not todo, f"steps that this test does not run: {list(todo)}"
