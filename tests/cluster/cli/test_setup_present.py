"""Machines come and go, and the operator runs no command on the other members."""

import os
import re
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from kvtest import eventually, free_ports
from setuptest import Machine, Site, begin, set_up_and_start, site_fixture  # noqa: F401

NO_FILE = "without a usable --members-file"


def members_file(machine: Machine) -> Path:
    return machine.home / "node.members"


def wait_kept(machines: list[Machine]) -> None:
    def kept(machine: Machine) -> set[str]:
        return set(re.findall(r"^peer (.*):", members_file(machine).read_text(), re.M))

    hosts = {machine.host for machine in machines}
    eventually(lambda: all(kept(machine) == hosts for machine in machines), 30, f"all keep {hosts}")


def wait_green(machines: list[Machine]) -> None:
    def has_no_warning() -> bool:
        print(said := machines[0].tool("status"))
        return not re.search("init --update|bootstrap-expect|map| down", said)

    machines[0].wait_whole(len(machines))
    eventually(has_no_warning, 30, "the status has no warning")
    wait_kept(machines)


def restart(machines: list[Machine], wiped: bool = False) -> None:
    for machine in machines:
        machine.kill()
        if wiped:
            shutil.rmtree(machine.home / "data")
    for machine in machines:
        machine.start()


def replace_all(site: Site, machines: list[Machine], token: str, first_number: int) -> None:
    for place, dead in enumerate(list(machines)):
        member = machines[place - 1]
        dead.kill()
        eventually(lambda: "1 down" in member.tool("status"), 20, "the loss is noticed")
        machines[place] = new = site.machine(first_number + place)
        words = ["--replace", dead.host]
        if place == 2:  # no machine of the token is left
            assert "address of a present member" in new.refusal("join", *words, token=token, status=3)
            words.append(member.host)
        assert "init --update" not in new.join(token, *words)
        new.start()
        new.wait_whole(3)
    wait_kept(machines)


def add(site: Site, machines: list[Machine], token: str, number: int) -> None:
    machines.append(new := site.machine(number))
    new.join(token, "--add")
    new.start()
    new.wait_whole(len(machines))
    wait_kept(machines)


def wait_for_reason(machines: list[Machine], reason: str) -> None:
    """Once the nodes have met, they would begin a cluster at once."""
    def waits(machine: Machine) -> bool:
        return machine.info().get("peers_linked") == len(machines) - 1 and reason in machine.tool("status")

    eventually(lambda: all(map(waits, machines)), 30, f"all wait: {reason}")


def test_the_first_tokens_outlive_all_machines(site: Site) -> None:
    machines = site.machines()
    token = begin(machines, "--tls")
    gateway_token = machines[0].token("--gateway")
    machines[0].client().set("key", "kept")
    replace_all(site, machines, token, 4)
    settings = [machine.files() for machine in machines]
    restart(machines)
    wait_green(machines)
    assert "has joined" in machines[0].join(token)
    (app := site.machine(9)).add(f"port = {free_ports(1)[0]}")
    assert "addresses of the present members" in app.refusal("join", token=gateway_token)
    app.join(gateway_token, *(machine.host for machine in machines))
    assert app.setting("gateway") == ",".join(f"{machine.host}:6379" for machine in machines)
    machines[0].tool("backup", backup := f"{site.directory}/all.backup")
    restart(machines, wiped=True)
    wait_green(machines)
    assert [machine.files() for machine in machines] == settings

    for machine in machines:
        machine.kill()
    new = [site.machine(number) for number in (11, 12, 13)]
    for machine in new:
        machine.join(token, *(one.host for one in new))
        machine.start()
    wait_green(new)
    new[0].tool("restore", "--yes", backup)
    assert new[1].client().get("key") == b"kept"


def test_a_recovery_begins_no_twin(site: Site) -> None:
    token = begin(site.machines())
    new = [site.machine(number) for number in (11, 12, 13)]
    assert "still runs at" in new[0].refusal("join", *(one.host for one in new), token=token)


def test_a_grown_cluster_does_not_begin_again_and_a_shrunk_one_does(site: Site) -> None:
    first, *_ = machines = site.machines(1)
    token = begin(machines)
    first.client().set("key", "kept")
    for number in 2, 3, 4:
        add(site, machines, token, number)
    for machine in machines[1:]:
        machine.kill()
    restart([first], wiped=True)
    wait_for_reason([first], "begins with 4 nodes")
    first.kill()
    first.join(token)  # as a playbook would
    first.start()
    wait_for_reason([first], "begins with 4 nodes")
    restart(machines[1:])
    wait_green(machines)
    assert first.client().get("key") == b"kept"

    machines[1].kill()  # it misses the change
    assert "has forgotten" in first.tool("forget", "node4")
    machines.pop().kill()
    machines[1].start()
    wait_green(machines)
    restart(machines, wiped=True)
    wait_green(machines)


def test_lost_machines_are_forgotten_by_force_and_replaced(site: Site) -> None:
    first, *lost = site.machines()
    token = begin([first, *lost])
    for machine in lost:
        machine.kill()
    eventually(lambda: "has forgotten node3" in first.tool("forget", "--force", "node2", "node3"), 30, "the removal")
    wait_kept(machines := [first])
    assert "\ncount 3\n" in members_file(first).read_text()
    for number, dead in enumerate(lost, 4):
        machines.append(new := site.machine(number))
        new.join(token, "--replace", dead.host)
        new.start()
        new.wait_whole(len(machines))
    wait_green(machines)


def make_unwritable(machine: Machine, _: Machine) -> None:
    """Root may write in any directory, but the next version of the file cannot replace this one."""
    (machine.home / "node.members.new").mkdir()


MISHAPS: dict[str, Callable[[Machine, Machine], object]] = {
    "missing": lambda machine, _: members_file(machine).unlink(),
    "damaged": lambda machine, _: members_file(machine).write_text(
        members_file(machine).read_text().replace("count 2", "count 1")),
    "copied": lambda machine, other: shutil.copy(members_file(other), members_file(machine)),
    "read-only": make_unwritable,
}


@pytest.mark.parametrize("mishap", MISHAPS)
def test_a_bad_file_neither_stops_a_node_nor_begins_a_second_cluster(site: Site, mishap: str) -> None:
    machines = site.machines(1)
    token = begin(machines)
    add(site, machines, token, 2)
    first, second = machines
    first.client().set("key", "kept")
    eventually(lambda: all("\nused 1" in members_file(one).read_text() for one in machines), 30, "the files are final")
    MISHAPS[mishap](first, second)
    restart([first])
    first.wait_whole(2)
    assert "--members-file" in first.log.read_text()
    wait_kept(machines)

    second.kill()
    first.kill()
    if mishap != "read-only":
        MISHAPS[mishap](first, second)
    restart([first], wiped=True)
    wait_for_reason([first], NO_FILE)
    second.start()
    first.wait_whole(2)
    assert first.client().get("key") == b"kept"


def test_the_operator_can_let_a_node_without_its_file_begin(site: Site) -> None:
    token = begin([machine := site.machine(1)])
    machine.kill()
    members_file(machine).unlink()
    shutil.rmtree(machine.home / "data")
    machine.run("init", machine.host)  # a playbook vouches for nothing
    machine.join(token)
    assert "lists no other machine" in site.machine(1).join(token)
    machine.start()
    wait_for_reason([machine], NO_FILE)
    assert "restart the node" in machine.run("init", "--update").stderr
    restart([machine])
    wait_green([machine])
    machine.kill()
    members_file(machine).unlink()
    assert "now begins a cluster" in machine.run("init", "--update").stderr
    restart([machine], wiped=True)
    wait_green([machine])


def test_the_later_of_an_edit_and_a_change_of_the_members_wins(site: Site) -> None:
    first, *_ = machines = site.machines(1)
    token = begin(machines)
    add(site, machines, token, 2)
    first.run("init", "--update")
    add(site, machines, token, 3)
    for machine in machines:
        machine.kill()
    restart([first], wiped=True)
    wait_for_reason([first], "begins with 3 nodes")
    first.add(f"peers = {','.join(f'{machine.host}:8080' for machine in machines)}")
    restart([first])
    wait_for_reason([first], "begins with 3 nodes")
    first.add(f"peers = {first.host}:8080\nbootstrap-expect = 1")
    restart([first])
    wait_green([first])


def test_a_cluster_from_before_the_file_gets_it(site: Site) -> None:
    machines = site.machines(2)
    token = begin(machines)
    for machine in machines:
        machine.drop("members-file")
    restart(machines)
    before = machines[0].files()
    machines[0].run("init", *(machine.host for machine in machines))
    assert machines[0].files() == before
    for machine in machines:
        assert "After its next start" in machine.run("init", "--update").stderr
    restart(machines)
    add(site, machines, token, 3)
    wait_green(machines)
    machines[0].run("init", "--update")
    assert "init --update" not in machines[0].tool("status") and machines[0].setting("bootstrap-expect") == "3"


def begin_shards(shards: dict[str, list[Machine]], mapped: Callable[[Machine], str]) -> list[str]:
    """Returns the tokens."""
    lines = [f"{name} {slots} {' '.join(f'{mapped(machine)}:6379' for machine in shard)}  # {name}"
             for (name, shard), slots in zip(shards.items(), ("0-8191", "8192-16383"))]
    for name, (first, *_) in shards.items():
        first.add("\n".join(lines), "shards.conf")
        first.add(f"shards = {first.home}/shards.conf\nshard = {name}\ncluster = {name}\nleader-port = 6379")
    return [set_up_and_start(shard) for shard in shards.values()]


def mapped_hosts(machine: Machine) -> list[str]:
    return sorted(re.findall(r"127\.8\.\d+\.\d+", machine.tool("call", "CLUSTER", "SLOTS")))


def test_all_shards_follow_the_machines_of_one(site: Site) -> None:
    def wait_mapped() -> None:
        hosts = sorted(machine.host for machine in a + b)
        eventually(lambda: all(mapped_hosts(machine) == hosts for machine in a + b), 30, f"all list {hosts}")

    a, b = [site.machine(1)], [site.machine(number) for number in (2, 3, 4)]
    _, token = begin_shards({"a": a, "b": b}, lambda machine: machine.host)
    eventually(lambda: b[0].tool("call", "SET", "foo", "kept") == "OK\n", 30, "the shards agree")
    replace_all(site, b, token, 5)
    wait_mapped()
    wait_green(b)
    eventually(lambda: b[2].host in members_file(a[0]).read_text(), 30, "the other shard keeps them")
    for machine in b:
        machine.kill()
    restart(a, wiped=True)
    restart(b)
    wait_mapped()
    eventually(lambda: "OK" in a[0].tool("restore", "--yes", "--empty"), 30, "the wiped shard opens")
    eventually(lambda: a[0].tool("call", "SET", "bar", "1") == "OK\n", 30, "the wiped shard serves its slots")
    eventually(lambda: a[0].tool("call", "GET", "foo") == "kept\n", 30, "MOVED leads to the key")

    assert "init --update" in a[0].tool("reshard", "--even", f"{a[0].home}/shards.conf")
    (etc := site.directory / "etc").mkdir()
    changing = shutil.ignore_patterns("data", "*.tmp", "*.new")
    shutil.copytree(a[0].home, etc / "simple-kv", ignore=changing)
    as_package = "unshare", "-m", "sh", "-c", f'mount --bind {etc} /etc && exec "$@"', "sh"
    if os.geteuid() == 0:
        assert b[2].host in a[0].tool("reshard", "--even", f"{a[0].home}/shards.conf", within=as_package)
    a[0].run("init", "--update")
    assert f"b 8192-16383 {' '.join(f'{machine.host}:6379' for machine in b)}  # b" in a[0].files()["shards.conf"]


def test_a_node_that_was_away_takes_the_new_machines_of_another_shard(site: Site) -> None:
    a, b = site.machines(), [site.machine(number) for number in (4, 5, 6)]
    _, token = begin_shards({"a": a, "b": b}, lambda machine: machine.host)
    eventually(lambda: b[0].tool("call", "SET", "foo", "kept") == "OK\n", 30, "the shards agree")
    eventually(lambda: re.search(r"shard b \d+ [1-9]", members_file(a[2]).read_text()), 30, "the node has the id")
    a[2].kill()
    for place in range(3):
        b[place].kill()
        eventually(lambda: b[place - 1].info()["voters_may_fail"] == 0, 20, "the loss is noticed")
        dead, b[place] = b[place], site.machine(7 + place)
        b[place].join(token, "--replace", dead.host, b[place - 1].host)
        b[place].start()
        eventually(lambda: [machine.info().get("voters_may_fail") for machine in b] == 3 * [1], 30, "all vote")
    a[2].start()
    eventually(lambda: b[2].host in members_file(a[2]).read_text(), 30, "the node has the new machines")
    wait_green(a)


def test_a_map_with_other_hosts_stays_as_it_is(site: Site) -> None:
    a, b = [site.machine(1)], [site.machine(2)]
    begin_shards({"a": a, "b": b}, lambda machine: machine.host + "0")
    for shard in a, b:
        wait_kept(shard)
        assert "\nshard " not in members_file(shard[0]).read_text()
