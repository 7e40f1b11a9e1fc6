"""A plain `backup` has all keys or fails. Its users and settings return only into the same installation."""

import re
import shutil
import time
from hashlib import sha256
from pathlib import Path
from typing import Any

import pytest
import redis

from clitest import Cli, fails
from kvtest import BINARY, Lab, Node, eventually
from leadertest import ask, followers, start_cluster
from released import LAST, released_program
from setuptest import Machine, Site, begin, site_fixture  # noqa: F401
from shardbackuptest import HALVES, KEYS, OF_A, Installation

JOB = "+backup +dbsize +info +transfer|status +transfer|confirm"
SHOP = "ACL", "SETUSER", "shop", "on", ">apples", "~*", "+get"
SETTINGS = {"appendfsync": "no", "maxmemory-policy": "allkeys-lru", "notify-keyspace-events": "AKE"}
FOR_MACHINES = {"maxmemory": "68719476736", "maxclients": "77"}
MIB = 1 << 20


def tool(node: Node, *words: object, program: Any = BINARY, status: int = 0) -> str:
    done = Cli([node], script=program, KV_TIMEOUT="60")(*words)
    assert done.returncode == status, done
    return str((done.stdout + done.stderr).decode())


def setting(node: Node, name: str) -> str:
    return str(ask(node, "CONFIG", "GET", name)[1].decode())


def job_login(tmp_path: Path, keys: str = "%R~*") -> tuple[Path, dict[str, Any]]:
    (tmp_path / "secret").write_text("secret")
    digest = sha256(b"secret").hexdigest()
    (tmp_path / "acl").write_text(f"user default on nopass ~* &* +@all\nuser job on #{digest} {keys} {JOB}\n")
    return tmp_path / "acl", {"KV_USER": "job", "KV_PASSWORD_FILE": tmp_path / "secret"}


# --- all keys ---------------------------------------------------------------------------------------------------------

@pytest.mark.parametrize("version", ["this", LAST])
def test_the_job_saves_and_dates_all_shards(kv: Lab, tmp_path: Path, version: str) -> None:
    acl, login = job_login(tmp_path, "%R~*" if version == "this" else "~*")
    shards = Installation(kv, HALVES, acl_file=acl, binary=BINARY if version == "this" else released_program(version))
    shards.fill("v")
    assert shards.run("b", *SHOP) == b"OK"
    node, path = shards["a"][0], tmp_path / "all"
    eventually(lambda: node.number("shards_epoch") > 0, 30, "the shard has stored its map")
    job, day = Cli([node], script=BINARY, KV_TIMEOUT="60", **login), time.strftime("%Y-%m-%d", time.gmtime())
    fails(job("backup", path), 0, "lacks the users", "+transfer|users +acl|list")
    assert path.stat().st_mode & 0o777 == 0o640 and f"keys       {len(KEYS)}\n" in kv.run("check", path).stdout
    assert len(job.out("export").splitlines()) == len(KEYS)
    assert len(job("export", "-n", node.name).stdout.splitlines()) == len(OF_A)
    for said in kv.run("check", path).stdout, tool(node, "restore", "--try", path):
        assert re.findall(r"made at +(\S+) \S+ UTC", said) in ([day], [time.strftime("%Y-%m-%d", time.gmtime())]), said
    shards["b"][0].kill()
    for command in "backup", "export":
        done = job(command, tmp_path / "part")
        assert done.returncode != 0 and b"-n NODE" in done.stderr and not (tmp_path / "part").exists(), done


def test_the_job_saves_a_node_with_only_cluster_enabled(kv: Lab, tmp_path: Path) -> None:
    acl, login = job_login(tmp_path)
    node = kv.node(acl_file=acl, cluster_enabled="yes")
    fails(Cli([node], script=BINARY, **login)("backup", tmp_path / "all"), 0)


def test_a_node_without_a_majority_is_saved_only_by_name(kv: Lab, tmp_path: Path) -> None:
    node, other = (one.wait_ready() for one in kv.cluster(2))
    other.kill()
    node.wait_let_go(other.name)
    for command in "backup", "export":
        assert "-n NODE" in tool(node, command, tmp_path / command, status=1) and not (tmp_path / command).exists()
        assert "may lack" in tool(node, command, "-n", node.name, tmp_path / command)


# --- users and settings -----------------------------------------------------------------------------------------------

def logs_in(machine: Machine) -> bool:
    try:
        return machine.client(username="shop", password="apples").get("key") == b"value"
    except (redis.AuthenticationError, redis.ResponseError):
        return False


def present(machine: Machine, names: dict[str, str]) -> dict[str, str]:
    return {name: machine.client().config_get(name)[name] for name in names}


def save(production: Machine, way: str, tmp_path: Path) -> list[str]:
    """Loses the machine, and returns the words of the recovery."""
    path, backups = f"{tmp_path}/all.backup", production.home / "data/backups"
    if way == "manual":
        production.tool("backup", path)
        assert Path(path).stat().st_mode & 0o777 == 0o600
    elif way == "nightly":
        before = len(list(backups.glob("simple-kv-*.backup")))  # the next one may have begun too early
        eventually(lambda: len(list(backups.glob("simple-kv-*.backup"))) > before + 1, 60, "a periodic backup")
        shutil.copy(max(backups.glob("simple-kv-*.backup")), path)
    else:
        data = production.home / "data"
        eventually(lambda: any(b"maxclients:77" in file.read_bytes() for file in data.glob("journal-*")),
                   30, "the journal has the last setting")
    production.kill()
    if way == "history":
        return ["rewind", "--yes", "latest", "--from", f"{production.home}/data"]
    return ["restore", "--yes", path]


@pytest.mark.parametrize("way", ["manual", "nightly", "history"])
def test_they_return_into_the_same_installation_and_not_into_staging(
        site: Site, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, way: str) -> None:
    monkeypatch.chdir(tmp_path)  # for the undo files
    production, staging = site.machine(1), site.machine(2)
    production.add("backup-interval = 1s\nbackup-keep = 1000")
    token = begin([production])
    production.client().execute_command(*SHOP)
    production.client().set("key", "value")
    for name, value in {**SETTINGS, **FOR_MACHINES}.items():
        production.client().config_set(name, value)
    words = save(production, way, tmp_path)

    begin([staging])  # with the same password
    before = present(staging, {**SETTINGS, **FOR_MACHINES})
    said = staging.tool(*words)
    assert all(part in said for part in ("OK 1 keys", "left out: shop", "appendfsync no", "--with-users")), said
    assert not logs_in(staging) and present(staging, before) == before
    said = staging.tool(*words, "--with-users")
    assert logs_in(staging) and present(staging, before) == {**before, **SETTINGS}, said

    (new := site.machine(1)).join(token)
    new.start()
    new.wait_whole(1)
    said = new.tool(*words)
    assert logs_in(new) and present(new, before) == {**before, **SETTINGS}, said
    assert "maxclients 77, maxmemory 68719476736" in said and "--with-users" not in said

    new.client().acl_deluser("shop")
    new.client().config_set("maxmemory-policy", "noeviction")
    new.client().flushall()
    said = new.tool(*words, "--with-users")
    assert "OK 1 keys" in said and "do not come back: shop" in said and "maxmemory-policy allkeys-lru" in said, said
    assert not logs_in(new) and present(new, SETTINGS)["maxmemory-policy"] == "noeviction"


def test_each_shard_gets_its_own_settings(kv: Lab, tmp_path: Path) -> None:
    lost = Installation(kv, HALVES)
    lost.fill("v")
    assert lost.run("b", "CONFIG", "SET", "slowlog-max-len", "7") == b"OK"
    path = lost.back_up("all")
    (tmp_path / "new").mkdir()
    lab = Lab(tmp_path / "new")
    try:
        new = Installation(lab, HALVES)
        new.must("restore", "--yes", "--with-users", path)
        assert [new.run(shard, "CONFIG", "GET", "slowlog-max-len")[1] for shard in "ab"] == [b"128", b"7"]
    finally:
        lab.close()


def test_the_limit_of_values_comes_before_the_keys(kv: Lab, tmp_path: Path) -> None:
    [old], path = start_cluster(kv, 1, data_dir=tmp_path / "old"), tmp_path / "all"
    assert ask(old, "CONFIG", "SET", "proto-max-bulk-len", 4 * MIB, "slowlog-max-len", 7) == b"OK"
    assert ask(old, "SET", "long", "x" * 2 * MIB) == b"OK"
    tool(old, "backup", path)
    old.kill()
    node = followers(start_cluster(kv, max_value="1MiB"))[0]
    assert "cannot check the keys" in tool(node, "restore", "--with-users", "--try", path, status=1)
    assert "--yes" in tool(node, "restore", "--with-users", path, status=2)
    assert setting(node, "proto-max-bulk-len") == str(MIB)
    assert "OK 1 keys" in tool(node, "restore", "--with-users", "--yes", path)
    assert ask(node, "STRLEN", "long") == 2 * MIB and setting(node, "slowlog-max-len") == "7"


@pytest.mark.parametrize("version", ["this", LAST])
def test_each_version_reads_a_periodic_backup_and_takes_only_its_keys(kv: Lab, tmp_path: Path, version: str) -> None:
    program, backups = BINARY if version == "this" else released_program(version), tmp_path / "backups"
    old = kv.node("old", backup_dir=backups, backup_interval="1s", backup_keep=1000)
    for words in SHOP, ("CONFIG", "SET", "maxmemory-policy", "allkeys-lru"), ("SET", "k", "v"):
        assert old.cmd(*words) == "OK"
    eventually(lambda: list(backups.glob("simple-kv-*.backup")), 60, "a periodic backup")
    path = min(backups.glob("simple-kv-*.backup"))
    assert path.stat().st_mode & 0o777 == 0o640 and sha256(b"apples").hexdigest().encode() in path.read_bytes()
    restored = kv.node("restored", binary=program)
    assert "OK 1 keys" in tool(restored, "restore", "--yes", path, program=program)
    (tmp_path / "seeded.data").mkdir()
    shutil.copy(path, tmp_path / "seeded.data")
    seeded = kv.node("seeded", binary=program, data_dir=tmp_path / "seeded.data")
    for node in restored, seeded:
        assert node.cmd("DBSIZE") == "1" and "shop" not in str(node.cmd("ACL", "USERS"))
        assert "allkeys-lru" not in str(node.cmd("CONFIG", "GET", "maxmemory-policy"))
