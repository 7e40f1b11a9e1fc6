"""`reshard --remove` on machines that `init` and `join` have set up."""

import re
import shutil
from contextlib import suppress

import redis

from kvtest import eventually, free_ports
from setuptest import Machine, Site, add_first_shard, begin, join_shard, site_fixture, wait_shards_green  # noqa: F401

PATIENT = "reshard", "--max-pause", "60"
REMOVED = "Stop its nodes, and disable their service.\n"


def grow_to_two(site: Site) -> tuple[Machine, Machine, str]:
    """Also returns a gateway token that lists the first shard."""
    a, b = site.machines(2)
    begin([a])
    token = a.token("--gateway")
    a.client().mset({"foo": "1", "bar": "2"})
    join_shard([b], add_first_shard([a], [b]))
    wait_shards_green([a, b])
    assert "Every key" in a.tool(*PATIENT, "--even")
    return a, b, token


def reads_both(url: str) -> bool:
    try:
        with redis.RedisCluster.from_url(url) as client:
            return [client.get("foo"), client.get("bar")] == [b"1", b"2"]
    except (redis.RedisError, redis.exceptions.RedisClusterException):
        return False


def test_the_first_shard_goes_and_its_gateway_outlasts_a_recovery(site: Site) -> None:
    a, b, gateway_token = grow_to_two(site)
    (app := site.machine(9)).add(f"data-dir = {app.home}/data\nport = {free_ports(1)[0]}")
    url = app.run("join", token=gateway_token).stdout.strip()
    app.start()
    eventually(lambda: reads_both(url), 30, "the URL works")
    eventually(lambda: b.host.encode() in (app.home / "gateway.members").read_bytes(), 30, "the gateway keeps shard b")
    assert "Would set" in app.join(b.token("--gateway"), "--try")  # another login and address, but no other cluster
    said = a.tool(*PATIENT, "--remove", "a")
    assert said.endswith(REMOVED) and "`sudo simple-kv init --token` prints" in said
    token = a.token()
    a.kill()
    wait_shards_green([b])
    assert b.tool(*PATIENT, "--remove", "a").endswith(REMOVED) and reads_both(url)
    b.run("init", "--token", "--gateway", "--again", token=gateway_token)
    b.tool("backup", backup := f"{site.directory}/all.backup")

    def recover(machine: Machine) -> None:
        machine.start()
        eventually(lambda: machine.info().get("shards_epoch"), 30, "the shard stores its map")
        assert "OK" in machine.tool("restore", "--yes", backup)
        wait_shards_green([machine])
        machine.run("init", "--token", "--gateway", "--again", "--yes", token=gateway_token)

    eventually(lambda: "removed a" in (b.home / "node.members").read_text(), 20, "the members file has the removal")
    b.kill()
    shutil.rmtree(b.home / "data")
    assert a.host in b.files()["shards.conf"]
    recover(b)
    eventually(lambda: reads_both(url), 30, "the gateway finds the recovered shard")

    b.kill()
    app.kill()
    (new := site.machine(2)).join(token)
    recover(new)
    app.start()
    eventually(lambda: reads_both(url), 30, "it also does after a restart")


def test_the_name_and_the_machines_of_a_removed_shard_can_return(site: Site) -> None:
    a, old, _ = grow_to_two(site)
    assert a.tool(*PATIENT, "--remove", "b").endswith(REMOVED)
    wait_shards_green([a])
    old.kill()
    old.start()  # it announces itself
    a.kill()
    a.start()
    wait_shards_green([a])
    old.kill()
    join_shard([b := site.machine(2)], a.run("init", "--shard", b.host).stdout)
    wait_shards_green([a, b])
    assert b.setting("shard") == "b" and "a -> b: moved 8192 slots with 1 keys" in a.tool(*PATIENT, "--even")
    wait_shards_green([a, b])


def test_the_last_shard_becomes_a_plain_cluster_and_can_grow_again(site: Site) -> None:
    a, b, gateway_token = grow_to_two(site)
    (app := site.machine(9)).add(f"port = {free_ports(1)[0]}")
    url = app.run("join", token=gateway_token).stdout.strip()
    app.start()
    eventually(lambda: reads_both(url), 30, "the URL works")
    step = re.search(r"CROSSSLOT.*remove `(\w+)` and `(\w+)` from the configuration", a.tool(*PATIENT, "--remove", "a"))
    assert step
    eventually(lambda: "removed a" in (b.home / "node.members").read_text(), 20, "the members file has the removal")
    a.kill()
    for setting in step.groups():
        b.drop(setting)
    b.kill()
    b.start()

    def reads_two_slots() -> bool:
        with suppress(redis.RedisError), redis.from_url(url) as client:
            return client.mget("foo", "bar") == [b"1", b"2"]
        return False

    eventually(reads_two_slots, 30, "a plain client reads two slots at once")
    with redis.from_url(f"{url}/1") as second:
        second.set("key", "value")
        b.tool("backup", backup := f"{site.directory}/all.backup")
        second.delete("key")
        assert "OK 3 keys" in b.tool("restore", "--yes", backup) and second.delete("key")

    join_shard([c := site.machine(3)], add_first_shard([b], [c]))
    wait_shards_green([b, c])
    assert "b -> c: moved 8192 slots" in b.tool(*PATIENT, "--even", "--force")
    eventually(lambda: reads_both(url), 30, "the URL serves both shards")
