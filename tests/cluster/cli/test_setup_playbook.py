"""A playbook repeats join on working members."""

import re

from kvtest import eventually
from setuptest import Machine, Site, begin, site_fixture  # noqa: F401


def deploy(machines: list[Machine]) -> str:
    token = begin(machines)
    eventually(lambda: all(re.search(r"^node\d ", (machine.home / "data/members").read_text(), re.M)
                           for machine in machines), 20, "the members are saved")
    return token


def repeat(machines: list[Machine], token: str) -> None:
    for machine in machines:
        before = machine.files()
        said = machine.join(token)
        assert machine.files() == before and "needs no change" in said and "Restart" not in said


def remove(machine: Machine, settings: str) -> None:
    machine.config.write_text(re.sub(rf"^({settings}) = .*\n", "", machine.config.read_text(), flags=re.M))


def test_three_runs_neither_spread_nor_undo_the_changes_between_them(site: Site) -> None:
    first, second, _ = machines = site.machines()
    first.add("user bob on >old ~* +@all", "kv.acl")
    first.add(f"history = 2h\nacl-file = {first.home}/kv.acl")
    stored = deploy(machines)

    first.add("backup-keep = 1")
    remove(second, "history|backup-at")
    for token in stored, first.run("init", *(machine.host for machine in machines)).stdout:
        repeat(machines, token)

    for machine in machines:
        (machine.home / "kv.acl").write_text("user eve on >new ~* +@all\n")
        machine.client(8080).acl_load()
    repeat(machines, stored)

    stranger = site.machine(7)
    stranger.add(first.files()["kv.secret"], "kv.secret")
    assert "another cluster" in second.refusal("join", "--add", token=stranger.run("init", stranger.host).stdout)


def test_a_member_gets_tls_once_and_no_stored_token_turns_it_on_or_off(site: Site) -> None:
    first, second, third = machines = site.machines()
    plain = deploy(machines)
    secure = first.run("init", "--tls", *(machine.host for machine in machines)).stdout
    repeat([second], secure)  # no member serves with this certificate
    for machine in machines:
        machine.join(secure)
        machine.kill()
        machine.start()
        eventually(lambda: machine.is_trusted_by(first.home / "cluster.crt"), 20, "the node has TLS")
    repeat(machines, plain)
    remove(third, "tls-cert|tls-key")
    repeat([third], secure)
