"""`init --shard`, `join` and `reshard --even`: a cluster grows, and the operator edits no file."""

import re
import shutil
import signal
import subprocess

import pytest
from redis.cluster import RedisCluster

from kvtest import BINARY, eventually
from setuptest import (Machine, Site, add_first_shard, begin, join_shard, site_fixture,  # noqa: F401
                       wait_shards_green, write_map)

KEYS = {f"key{number}": b"%d" % number for number in range(50)}
AGAIN = "init", "--token", "--gateway", "--again"
MOVED = "Every key is on its shard.\n"


def store_keys(machine: Machine) -> None:
    for key, value in KEYS.items():
        machine.client().set(key, value)


def read_keys(machine: Machine) -> dict[str, bytes]:
    with RedisCluster(machine.host, 6379, password=machine.files()["kv.secret"].strip()) as client:
        return {key: client.get(key) for key in KEYS}


def shards_of(machine: Machine) -> int:
    return machine.tool("call", "CLUSTER", "NODES").count("master")


def grow_to_two(site: Site) -> tuple[Machine, Machine]:
    a, b = site.machines(2)
    begin([a])
    store_keys(a)
    join_shard([b], add_first_shard([a], [b]))
    wait_shards_green([a, b])
    assert a.tool("reshard", "--even").endswith(MOVED)
    return a, b


def test_each_step_out_of_order_names_the_missing_one(site: Site) -> None:
    *a, b = site.machines(4)
    shard = "init", "--shard", b.host
    assert "on a member" in b.refusal(*shard)
    first_token = begin(a)
    assert "new machines" in a[0].refusal("init", "--shard", status=2)
    assert "is a member" in a[0].refusal(*shard, a[1].host, status=2)
    assert "First run `simple-kv init --shard" in a[0].tool("reshard", "--even")
    said = a[0].refusal(*shard, status=2)
    assert "rules of Redis Cluster" in said and "add --yes" in said
    a[0].client().execute_command("EVAL", "redis.call('SELECT', 3) redis.call('SET', 'other', 1)", 0)
    eventually(lambda: "db3" in a[0].info(), 20, "the node has the key")
    assert "have keys: 3" in a[0].refusal(*shard, "--yes")
    a[0].client().flushall()
    eventually(lambda: all("db3" not in machine.info() for machine in a), 20, "the key is gone")
    before = a[0].files()
    assert a[0].run(*shard, "--try").stdout == "" and a[0].files() == before

    token = add_first_shard(a[:1], [b])
    assert f"without shards: {a[1].host} {a[2].host}. Run `simple-kv init --shard" in b.join(token)
    assert "init --shard" in a[0].tool("reshard", "--even")
    said = a[1].refusal("init", "--shard", "--yes", site.machine(7).host)
    assert f"has a shard b, with other machines: {b.host}." in said
    assert add_first_shard(a[1:], [b]) == token
    eventually(lambda: a[0].tool("call", "SET", "foo", "1") == "OK\n", 20, "an empty cluster serves, too")
    before = a[1].files()
    assert a[1].run(*shard).stdout == token and a[1].files() == before
    assert "first run `simple-kv join`" in a[0].tool("reshard", "--even")

    said = b.join(token)
    assert "without shards" not in said and "reshard --even" in said and b.setting("name") == "b1"
    assert not any(machine.setting("tls-cert") for machine in (*a, b))  # the cluster has begun without TLS
    b.start()
    wait_shards_green([*a, b])
    assert "First run `simple-kv reshard --even`" in b.refusal("init", "--token", "--gateway")
    assert a[2].tool("reshard", "--even").endswith(MOVED)

    a[2].kill()
    eventually(lambda: "1 down" in a[0].tool("status"), 20, "the loss is noticed")
    dead, a[2] = a[2], site.machine(5)
    assert f"{b.host} still runs" in a[2].refusal("join", "--replace", b.host, token=first_token)
    assert "is in no shard" in a[2].refusal("join", "--replace", site.machine(8).host, token=first_token, status=2)
    a[2].join(first_token, "--replace", dead.host)
    a[2].start()
    wait_shards_green([*a, b])
    assert (a[2].setting("name"), a[2].setting("shard")) == ("node3", "a")
    (added := site.machine(6)).join(first_token, "--add")
    assert added.setting("shard") == "a" and "a 0-8191" in added.files()["shards.conf"]


def test_a_third_shard_needs_one_command_and_stays_out_once_it_is_removed(site: Site) -> None:
    a, b = grow_to_two(site)
    c = site.machine(3)
    assert f"{a.host} is a member of shard a" in b.refusal("init", "--shard", c.host, a.host, status=2)
    b.run("init", "--shard", c.host, site.machine(4).host)  # a mistake, which the next command corrects
    token = b.run("init", "--shard", c.host).stdout
    assert b.files()["shards.conf"].endswith(f"\nc - {c.host}:6379\n")
    write_map(b, b.files()["shards.conf"])
    eventually(lambda: a.info()["shards_nodes_disagreeing"], 20, "a probe shows the new line")
    assert "first run `simple-kv join` on all new machines. Then repeat this command on one of them" in a.tool(
        "reshard", "--even")
    assert f"{b.host} already has a shard c" in a.refusal("init", "--shard", site.machine(5).host)
    a.run("init", "--shard", "--try", c.host)
    join_shard([c], token)
    wait_shards_green([a, b, c])
    assert c.setting("name") == "c1" and c.host not in a.files()["shards.conf"]
    assert a.tool("reshard", "--even").endswith(MOVED)
    assert read_keys(c) == KEYS and c.client().dbsize() > 0
    a.kill()
    c.kill()
    a.start()
    eventually(lambda: a.info().get("shards_down") == 1, 20, "a silent shard with slots stays")
    c.start()
    wait_shards_green([a, b, c])

    two = f"a 0-8191 {a.host}:6379\nb 8192-16383 {b.host}:6379\n"
    (new := site.directory / "new.conf").write_text(f"{two}c - {c.host}:6379\n")
    assert "Every key is on its shard" in a.tool("reshard", str(new))
    assert "Shard c was emptied" in a.tool("reshard", "--even") and c.client().dbsize() == 0
    write_map(b, two)
    eventually(lambda: shards_of(b) == 2, 20, "the line is deleted")
    c.kill()
    eventually(lambda: shards_of(a) == 2, 20, "the learnt shard is dropped")
    c.start()  # it announces itself to both
    eventually(lambda: shards_of(a) == 3, 20, "the shard is learnt again")
    assert shards_of(b) == 2
    assert "shard c" in b.run("init", "--shard", c.host).stderr
    assert read_keys(a) == KEYS


def wait_known(a: Machine, b: Machine) -> None:
    line = rf"shard b \d+ [1-9].* {b.host}:"
    eventually(lambda: re.search(line, (a.home / "node.members").read_text()), 20, "shard a has the id")


def wait_only(a: Machine, b: Machine) -> None:
    line = rf"shard b \d+ [1-9]\d* {b.host}:6379\n"
    eventually(lambda: re.search(line, (a.home / "node.members").read_text()), 20, "shard a has the id and one host")


def wait_ignored(a: Machine, b: Machine) -> None:
    eventually(lambda: re.search(f"ignoring a second shard b at .*{b.host}:", a.log.read_text()), 20, "shard a warns")


def test_a_lost_shard_that_starts_again_does_not_take_the_place_of_its_successor(site: Site) -> None:
    a, lost = grow_to_two(site)
    a.tool("backup", "--all-shards", backup := f"{site.directory}/all.backup")
    token = lost.token()
    wait_known(a, lost)
    lost.kill()
    (b := site.machine(3)).join(token, b.host)
    b.start()
    wait_ignored(a, b)
    assert "Two shards have the name b" in b.tool("reshard", "--even")
    write_map(a, a.files()["shards.conf"].replace(lost.host, b.host))
    eventually(lambda: b.info().get("shard_is_lost") and a.info().get("shards_down") == 0, 20, "the shards have met")
    assert "OK" in a.tool("restore", "--yes", "--shard", "b", backup)
    assert a.tool("call", "SET", "foo", "new") == "OK\n"

    wait_known(a, b)
    b.kill()
    lost.start()
    wait_ignored(a, lost)
    b.start()
    wait_shards_green([a, b])
    assert a.tool("call", "GET", "foo") == "new\n" and read_keys(a) == KEYS


def test_a_lost_shard_stays_out_although_its_successor_has_one_of_its_addresses(site: Site) -> None:
    a, first = grow_to_two(site)
    token, lost = first.token(), site.machines(4)[2:]
    for count, machine in enumerate(lost, 2):
        machine.join(token, "--add")
        machine.start()
        first.wait_whole(count)
    wait_known(a, lost[1])
    for machine in first, *lost:
        machine.kill()
    (b := site.machine(2)).join(token)
    b.start()
    eventually(lambda: "OK" in a.tool("restore", "--yes", "--empty"), 30, "the new shard opens")
    eventually(lambda: a.tool("call", "SET", "foo", "new") == "OK\n", 30, "the new shard serves")
    wait_only(a, b)

    b.kill()
    for machine in lost:
        machine.start()
    wait_ignored(a, lost[1])
    assert lost[1].host not in a.tool("call", "CLUSTER", "NODES")


def test_a_recovery_at_the_addresses_of_the_file_counts_after_a_reload(site: Site) -> None:
    a, first = grow_to_two(site)
    token, lost = first.token(), site.machine(3)
    lost.join(token, "--add")
    lost.start()
    lost.wait_whole(2)
    lost.tool("forget", first.setting("name"))
    first.kill()
    wait_only(a, lost)
    lost.kill()
    eventually(lambda: a.info().get("shards_down") == 1, 20, "the loss is noticed")
    (b := site.machine(2)).join(token)
    b.start()
    wait_ignored(a, b)
    write_map(a, a.files()["shards.conf"])
    wait_only(a, b)


def test_a_new_shard_gets_no_slots_while_it_lacks_a_setting_of_config_set(site: Site) -> None:
    a, b = site.machines(2)
    begin([a])
    a.tool("call", "CONFIG", "SET", "appendfsync", "everysec", "maxmemory-policy", "allkeys-lru",
           "notify-keyspace-events", "Ex")
    join_shard([b], add_first_shard([a], [b]))
    wait_shards_green([a, b])
    said = a.tool("reshard", "--even")
    commands = re.findall(f"On {b.host}, run `simple-kv (.*?)`", said)
    assert len(commands) == 3 and "moved" not in said
    for command in commands:
        assert b.tool(*command.split()) == "OK\n"
    assert a.tool("reshard", "--even").endswith(MOVED)


def test_status_tells_an_outdated_file_from_an_edited_one(site: Site) -> None:
    a, b = grow_to_two(site)
    assert "a 0-16383" in a.files()["shards.conf"]
    a.kill()
    a.start()
    wait_shards_green([a, b])
    assert "do not count" not in a.log.read_text()
    write_map(a, f"a 0-99 {a.host}:6379\nb 100-16383 {b.host}:6379\n")
    eventually(lambda: "reshard FILE" in a.tool("status"), 20, "the edit is noticed")


def test_the_logins_of_a_gateway_token_are_in_every_shard(site: Site) -> None:
    a, b = grow_to_two(site)
    made = b.run("init", "--token", "--gateway")
    users = sorted(["default", *re.findall(r"token-\w+-\w+", made.stderr)])
    assert len(users) == 3 and [sorted(machine.client().acl_users()) for machine in (a, b)] == [users] * 2

    assert b.run(*AGAIN, token=made.stdout).stdout == made.stdout
    assert a.client().acl_deluser(users[1]) == 1
    assert "has revoked" in b.refusal(*AGAIN, token=made.stdout)

    other = site.machine(3)
    other.node_flags = ["--cluster-enabled", "yes"]
    begin([other])
    token = other.token("--gateway")
    assert site.machine(9).run("join", token=token).stdout.startswith("redis://token-")
    assert re.search("is in no shard.*init --shard.*restart", other.tool("reshard", "--even"))
    assert b.refusal(*AGAIN, token=token, status=2).count("warning:") == 1
    b.run(*AGAIN, "--yes", token=token)
    assert all(set(other.client().acl_users()) < set(machine.client().acl_users()) for machine in (a, b))

    a.kill()
    assert "shard a must store" in b.refusal("init", "--token", "--gateway", status=3)
    assert len(b.client().acl_users()) == 5


def lose(*machines: Machine) -> None:
    for machine in machines:
        machine.kill()
        shutil.rmtree(machine.home / "data")
    for machine in machines:
        machine.start()


def grow_unevenly(site: Site) -> tuple[Machine, Machine, str]:
    a, b = grow_to_two(site)
    (uneven := site.directory / "new.conf").write_text(f"a 0-999 {a.host}:6379\nb 1000-16383 {b.host}:6379\n")
    assert "Every key is on its shard" in a.tool("reshard", str(uneven))
    a.tool("backup", "--all-shards", backup := f"{site.directory}/all.backup")
    return a, b, backup


def test_a_restore_gives_a_wiped_shard_with_its_first_file_its_slots_back(site: Site) -> None:
    a, b = grow_to_two(site)
    a.tool("backup", "--all-shards", backup := f"{site.directory}/all.backup")
    b.client().set("foo", "new")
    lose(a)
    eventually(lambda: "restore FILE" in a.tool("status"), 20, "the shard says what it waits for")
    assert "OK" in a.tool("restore", "--yes", backup)
    wait_shards_green([a, b])
    assert read_keys(b) == KEYS and b.client().get("foo") == b"new"


def test_no_reshard_moves_the_slots_of_a_lost_shard(site: Site) -> None:
    a, b, backup = grow_unevenly(site)
    lose(b)
    eventually(lambda: "restore FILE" in b.tool("status"), 20, "the shard says what it waits for")
    assert "simple-kv restore --shard b" in b.tool("reshard", "--even")
    assert "no slot can move" in b.tool("reshard", "--even")
    assert "OK" in b.tool("restore", "--yes", "--shard", "b", backup)
    wait_shards_green([a, b])
    assert read_keys(a) == KEYS


def test_one_restore_brings_back_the_keys_and_slots_of_all_shards(site: Site) -> None:
    a, b, backup = grow_unevenly(site)
    lose(a, b)
    eventually(lambda: a.info().get("shards_epoch") and b.info().get("shards_epoch"), 30, "both store their maps")
    assert "OK 50 keys" in b.tool("restore", "--yes", backup)
    wait_shards_green([a, b])
    assert read_keys(a) == KEYS and " 1000-16383" in a.tool("call", "CLUSTER", "NODES")


def test_reshard_claims_no_loss_of_a_new_shard_that_has_stored_no_map(site: Site) -> None:
    a, b = site.machines(2)
    begin([a])
    store_keys(a)
    b.join(add_first_shard([a], [b]))
    a.kill()
    b.start()
    with b.client() as other_tool:  # while one is connected, the shard does not store its file
        eventually(lambda: b.info().get("leader_port_ready") == 1, 20, "the new shard has a leader")
        other_tool.execute_command("RESHARD")
        a.start()
        eventually(lambda: a.info().get("shards_epoch") == 2, 20, "the old shard has stored its map")
        said = a.tool("reshard", "--even")
    assert said.endswith(MOVED) and "lost" not in said


def test_reshard_fails_if_it_has_come_just_before_a_new_shard(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    a, b = grow_to_two(site)
    monkeypatch.delenv("SIMPLE_KV_WAITS_SILENTLY")
    # In pytest's process group, it would get SIGHUP while it is stopped, whenever that group is orphaned again.
    with subprocess.Popen([BINARY, "reshard", "--even"], env=a.tool_environment(), stderr=subprocess.PIPE,
                          text=True, start_new_session=True) as reshard:
        assert any("a new shard may announce itself" in line for line in reshard.stderr)
        reshard.send_signal(signal.SIGSTOP)
        try:
            join_shard([c := site.machine(3)], b.run("init", "--shard", c.host).stdout)
            eventually(lambda: shards_of(a) == 3, 30, "the new shard has announced itself")
        finally:
            reshard.send_signal(signal.SIGCONT)
        assert "repeat this command" in reshard.stderr.read() and reshard.wait() == 1
