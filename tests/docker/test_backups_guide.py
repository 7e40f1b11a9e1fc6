"""The commands of docs/guide/backups.md for Compose and for the Redis image run as they stand."""

import json
import os
import re
import time

import pytest

import compose_cluster as kv
from resp import RedisServer

GUIDE = (kv.REPOSITORY / "docs/guide/backups.md").read_text()
NIGHTLY = "Nightly backups with Compose"
TIMEOUT_S = 180
DAY_S = 86400
YES = "y\ny\n"  # on a busy machine, a node can look cut off, and rewind then asks twice


def section(heading):
    text = GUIDE.split(f"# {heading}\n")[1].split("\n##")[0]
    return text.replace("docker compose", " ".join(kv.compose_command()))


def blocks(heading):
    return re.findall(r"^```(?:sh|text)\n(.*?)^```", section(heading), re.M | re.S)


def row(heading, installation):
    return re.search(rf"^\| {installation} \| `(.*?)`", section(heading), re.M)[1]


def on_terminal(command, typed=""):
    status, screen = kv.in_terminal("sh", "-c", command, typed=typed, timeout_s=TIMEOUT_S)
    assert status == 0, screen
    return screen


@pytest.fixture
def shell(tmp_path):
    """Runs commands without a terminal, as cron does, in a directory with the page's script."""
    (tmp_path / "nightly-backup.sh").write_text(blocks(NIGHTLY)[0])
    return lambda command, expect=0: kv.run("sh", "-ec", f"cd {tmp_path}\n{command}", expect=expect,
                                            timeout_s=TIMEOUT_S)


def test_nightly_backups_and_a_rewind_under_compose(cluster, shell, tmp_path, monkeypatch):
    def backups():
        return set(tmp_path.glob("backups/kv-*.backup"))

    monkeypatch.setenv("COMPOSE_FILE", str(kv.REPOSITORY / "docker-compose.yml"))
    job = blocks(NIGHTLY)[1].split(maxsplit=5)[5].replace("/srv/simple-kv", str(tmp_path))
    kv.wait_leader()
    assert kv.ask("node1", "SET fruit apple") == "OK"
    shell(row("Make a backup", "Compose"))
    shell(blocks("Verify a backup")[0])
    kv.wait_equal()
    assert kv.ask("node1", "FLUSHALL") == "OK"
    assert "OK 1 keys" in on_terminal(row("Undo an accident", "Compose"), YES)

    shell(job)
    first, = backups()
    assert first.stat().st_mode & 0o777 == 0o600
    assert kv.ask("node1", "SET fruit wrong") == "OK"
    first.replace(tmp_path / "all.backup")
    assert shell(row("Restore all keys", "Compose")) == "OK 1 keys\n"
    assert kv.ask("node1", "GET fruit") == "apple"
    kv.wait_equal()

    recent, old, large = (tmp_path / f"backups/kv-{name}.backup" for name in ("recent", "old", "large"))
    for path, days, size in (recent, 13.5, 100), (old, 14.5, 100), (large, 14.5, 100_000):
        path.write_bytes(bytes(size))
        os.utime(path, (time.time() - days * DAY_S,) * 2)
    kv.docker("stop", kv.container("node1"))
    shell("sh nightly-backup.sh kv-node1", expect=1)
    assert backups() == {recent, old, large}
    kv.wait_equal(["node2", "node3"])
    shell(job)
    second, = backups() - {recent, large}
    assert recent.exists() and b"apple" in second.read_bytes()

    kv.docker("kill", kv.container("node2"))
    kv.until("node3 alone", lambda: kv.info("node3")["peers_linked"] == "0", TIMEOUT_S)
    shell(job, expect=1)
    assert backups() == {recent, large, second}
    assert b"apple" in (tmp_path / "backups/doubtful-kv-node3.backup").read_bytes()


@pytest.fixture
def ask_redis(redis_image, tmp_path, monkeypatch):
    """Starts the service `redis` on the files of a real Redis. Returns a function that runs redis-cli there."""
    files, name = tmp_path / "files", "simple-kv-backups-guide"
    files.mkdir()
    redis = RedisServer(files, "--appendonly", "yes")
    try:
        with redis.connect() as client:
            client.value("SET", "of-redis", "old")
    finally:
        redis.close()

    variable, directory = row("Make backups periodically", "Redis image").split(": ")
    (tmp_path / "compose.json").write_text(json.dumps({"volumes": {"data": {"name": name}}, "services": {"redis": {
        "image": kv.REDIS_IMAGE, "command": "redis-server --requirepass secret --appendonly yes",
        "environment": {variable: directory, "KV_BACKUP_INTERVAL": "2s"},
        "container_name": name, "network_mode": "none", "volumes": ["data:/data"]}}}))
    monkeypatch.setenv("COMPOSE_FILE", str(tmp_path / "compose.json"))
    monkeypatch.setenv("COMPOSE_PROJECT_NAME", name)
    try:
        kv.compose("run", "--rm", "-T", "-v", f"{files}:/from:ro", "redis", "sh", "-c",
                   "cp -r /from/appendonlydir /data && chown -R 999:999 /data && chmod 755 /data", timeout_s=TIMEOUT_S)
        kv.compose("up", "-d", timeout_s=TIMEOUT_S)
        yield lambda *words: kv.run("docker", "exec", "-e", "REDISCLI_AUTH=secret", name, "redis-cli", *words,
                                    expect=None).strip()
    finally:
        kv.compose("down", "-v", "-t", "0", timeout_s=TIMEOUT_S)


def test_a_flush_is_undone_and_backups_work_after_a_change_of_the_image(ask_redis, shell, tmp_path):
    kv.until("the keys of Redis", lambda: ask_redis("GET", "of-redis") == "old", TIMEOUT_S)
    for words in ("SET", "before", "new"), ("FLUSHALL",), ("SET", "since", "lost"):
        assert ask_redis(*words) == "OK"

    listing, rewind, cleanup = "".join(blocks("Undo a flush in the Redis image")).splitlines()
    assert "(before-flush)" in on_terminal(listing)
    assert re.search(r"^OK \d+ keys", on_terminal(rewind, YES), re.M)
    assert ask_redis("MGET", "of-redis", "before", "since") == "old\nnew"
    on_terminal(cleanup)

    shell("sh nightly-backup.sh redis")
    nightly, = tmp_path.glob("backups/*")
    assert b"of-redis" in nightly.read_bytes()
    shell(row("Make a backup", "Redis image"))
    assert ask_redis("DEL", "of-redis") == "1"
    assert shell(row("Restore all keys", "Redis image")) == "OK 2 keys\n"
    assert ask_redis("GET", "of-redis") == "old"
    kv.until("a periodic backup", lambda: re.search("last_backup:[1-9]", ask_redis("INFO", "all")), TIMEOUT_S)
