"""All members of a cluster of `init` lose their disks, but keep their members files. It waits for a restore."""

import shutil
import subprocess
from pathlib import Path

import pytest
import redis

from kvtest import BINARY, eventually
from setuptest import Machine, Site, add_first_shard, begin, join_shard, site_fixture, wait_shards_green  # noqa: F401

LOST = "has lost its data"


def status_of(machine: Machine, *words: str) -> int:
    return subprocess.run([BINARY, *words], env=machine.tool_environment(), capture_output=True, timeout=120).returncode


def wait_used(machines: list[Machine]) -> None:
    eventually(lambda: all("\nused 1\n" in (machine.home / "node.members").read_text() for machine in machines), 30,
               "the members files say that there is data")


def start(machines: list[Machine]) -> None:
    for machine in machines:
        machine.start()
    eventually(lambda: all(machine.info().get("leader_port_ready") for machine in machines), 30, "all have a leader")


def unmount(machines: list[Machine]) -> None:
    for machine in machines:
        machine.kill()
    for machine in machines:
        shutil.rmtree(machine.home / "disk", ignore_errors=True)
        (machine.home / "data").rename(machine.home / "disk")


def lose(machines: list[Machine]) -> None:
    wait_used(machines)
    unmount(machines)
    start(machines)


def begin_with_counter(machines: list[Machine]) -> tuple[str, str]:
    """Returns the token and a backup."""
    token = begin(machines)
    machines[0].client().set("id", 1000)
    assert status_of(machines[0], "backup", backup := f"{machines[0].home.parent}/all.backup") == 0
    wait_used(machines)
    return token, backup


def assert_closed(machines: list[Machine]) -> None:
    for machine in machines:
        for port in 6379, 8080:
            with pytest.raises(redis.ResponseError, match=LOST):
                machine.client(port).get("id")
        with pytest.raises(redis.ResponseError, match=LOST):
            machine.client().incr("id")
    assert status_of(machines[0], "status") == 1


def wait_counter(machines: list[Machine], value: bytes | None) -> None:
    def serves() -> bool:
        try:
            return all(machine.client(port).get("id") == value for machine in machines for port in (6379, 8080))
        except redis.RedisError:
            return False

    eventually(lambda: serves() and status_of(machines[0], "status") == 0, 30, "all serve, and the status is green")


def test_the_cluster_stays_closed_until_one_restore(site: Site, tmp_path: Path) -> None:
    first, *_ = machines = site.machines()
    _, backup = begin_with_counter(machines)
    first.client().execute_command("ACL", "SETUSER", "shop", "on", ">apples", "~*", "+incr", "+incrby")
    assert status_of(first, "backup", backup) == 0
    assert "has not lost" in first.tool("restore", "--yes", "--empty")
    lose(machines)
    assert_closed(machines)
    assert "simple-kv restore FILE" in first.tool("status")
    (one := tmp_path / "one.json").write_text('{"key":"id","value":"1"}\n')
    for words in (("backup", f"{tmp_path}/later.backup"), ("export",), ("import", str(one)),
                  ("rewind", "--yes", "--match", "i*", backup)):
        assert LOST in first.tool(*words) and status_of(first, *words) != 0
    assert status_of(first, "restore", "--try", backup) == 0
    for machine in machines:
        machine.kill()
    start(machines)
    assert_closed(machines)
    assert "OK 1 keys" in machines[2].tool("restore", "--yes", backup)
    assert machines[2].client(username="shop", password="apples").incr("id") == 1001
    wait_counter(machines, b"1001")


def test_a_new_machine_among_the_old_ones_is_closed_too(site: Site) -> None:
    machines = site.machines()
    token, _ = begin_with_counter(machines)
    unmount(machines)
    for place in 0, 2:
        machines[place] = site.machine(place + 1)
        machines[place].join(token)
    start(machines)
    assert_closed(machines)
    assert "OK 0 keys" in machines[0].tool("restore", "--yes", "--empty")
    wait_counter(machines, None)


def mount(machine: Machine) -> None:
    machine.kill()
    shutil.rmtree(machine.home / "data")
    (machine.home / "disk").rename(machine.home / "data")
    machine.start()


def test_the_cluster_opens_when_its_disks_are_mounted_again_one_by_one(site: Site) -> None:
    machines = site.machines()
    begin_with_counter(machines)
    lose(machines)
    for machine in machines:
        mount(machine)
    wait_counter(machines, b"1000")


def lose_after_a_write_without_one_follower(machines: list[Machine]) -> tuple[Machine, Machine, Machine]:
    """Returns the leader, the absent follower and the other one. The empty cluster has had more leaders, so its log
    looks newer."""
    begin_with_counter(machines)
    eventually(lambda: all(machine.client(8080).get("id") for machine in machines), 30, "all have the counter")
    name = machines[0].info()["leader"]
    leader, absent, follower = sorted(machines, key=lambda machine: machine.setting("name") != name)
    absent.kill()
    assert leader.client().incr("id") == 1001
    unmount([follower, leader, absent])
    for _ in range(3):
        start(machines)
        for machine in machines:
            machine.kill()
    start(machines)
    return leader, absent, follower


def wait_for_more_disks(returned: Machine, empty: list[Machine]) -> None:
    for machine in returned, *empty:
        eventually(lambda: "mount the other disks" in machine.tool("status"), 30, "the status names the way out")
    assert_closed(empty)
    assert not returned.info().get("leader_port_ready")


def test_the_disks_of_two_followers_bring_the_last_acknowledged_write(site: Site) -> None:
    """The first disk lacks the write, and the second has not noted its commit."""
    leader, absent, follower = lose_after_a_write_without_one_follower(machines := site.machines())
    mount(absent)
    wait_for_more_disks(absent, [leader, follower])
    for machine in follower, leader:
        mount(machine)
        wait_counter(machines, b"1001")


def test_the_operator_can_go_on_with_the_only_disk_that_is_left(site: Site) -> None:
    leader, absent, follower = lose_after_a_write_without_one_follower(machines := site.machines())
    mount(follower)
    wait_for_more_disks(follower, [leader, absent])
    assert status_of(follower, "forget", "--force", leader.setting("name"), absent.setting("name")) == 0
    wait_counter(machines, b"1001")


def test_the_proof_outlasts_an_update_and_the_nodes_can_start_from_a_backup(site: Site) -> None:
    first, second = machines = site.machines(2)
    token, backup = begin_with_counter([first])
    second.join(token, "--add")
    second.start()
    eventually(lambda: "\ncount 2\n" in (first.home / "node.members").read_text(), 30, "the file has both")
    first.run("init", "--update")
    assert "\ncount 0\nused 1\n" in (first.home / "node.members").read_text()
    lose(machines)
    for machine in machines:
        machine.kill()
        shutil.copy(backup, machine.home / "data")
    start(machines)
    wait_counter(machines, b"1000")


@pytest.mark.parametrize("flags", [[], ["--cluster-enabled", "yes"]])
def test_a_lone_member_opens_only_with_keys_or_on_request(site: Site, tmp_path: Path, flags: list[str]) -> None:
    member, = machines = site.machines(1)
    member.node_flags = flags
    begin_with_counter(machines)
    lose(machines)
    assert_closed(machines)
    assert "OK 1 keys" in member.tool("rewind", "latest", "--yes", f"--from={member.home}/disk")
    wait_counter(machines, b"1000")

    member.client().flushall()
    assert status_of(member, "backup", empty := f"{tmp_path}/empty.backup") == 0
    member.kill()
    start(machines)
    wait_counter(machines, None)

    lose(machines)
    for way in "restore", "rewind":
        assert "restore --empty" in member.tool(way, "--yes", empty)
    assert_closed(machines)
    assert "OK 0 keys" in member.tool("restore", "--yes", "--empty")
    member.kill()
    start(machines)
    wait_counter(machines, None)


def test_a_cache_and_an_unused_cluster_open_by_themselves(site: Site) -> None:
    member, = machines = site.machines(1)
    begin(machines)
    unmount(machines)
    start(machines)
    wait_counter(machines, None)
    member.client().set("id", 1000)
    member.add("max-memory = 100MiB\nmax-memory-policy = allkeys-lru")
    lose(machines)
    wait_counter(machines, None)


@pytest.mark.parametrize("way", ["restore", "rewind", "a new machine", "no backup"])
def test_all_shards_stay_closed_until_one_restore(site: Site, way: str) -> None:
    """The files of --shards give all slots to a. Only b has a key."""
    a, b = machines = site.machines(2)
    begin([a])
    a.client().set("foo", 1000)
    join_shard([b], token := add_first_shard([a], [b]))
    wait_shards_green(machines)
    assert status_of(a, "reshard", "--even") == 0
    assert status_of(a, "backup", backup := f"{site.directory}/all.backup") == 0
    wait_used(machines)
    unmount(machines)
    if way == "a new machine":
        (b := site.machine(2)).join(token)
    start(machines := [a, b])
    eventually(lambda: all(machine.info().get("shards_epoch") for machine in machines), 30, "both store their maps")
    assert LOST in a.tool("call", "INCR", "foo") and status_of(b, "status") == 1
    if way == "no backup":
        assert "OK 0 keys" in b.tool("restore", "--yes", "--empty") and status_of(a, "reshard", "--even") == 0
    else:
        assert "OK 1 keys" in b.tool("rewind" if way == "rewind" else "restore", "--yes", backup)
    wait_shards_green(machines)
    assert b.client().incr("foo") == (1 if way == "no backup" else 1001) and a.client().incr("bar") == 1
