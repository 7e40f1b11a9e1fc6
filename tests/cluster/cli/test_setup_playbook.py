"""A playbook repeats join on working members."""

import re

from kvtest import eventually
from setuptest import Machine, Site, begin, site_fixture  # noqa: F401


def deploy(machines: list[Machine], *words: str) -> str:
    token = begin(machines, *words)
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


def test_a_stopped_member_gets_back_only_what_it_needs(site: Site) -> None:
    first, second, _ = machines = site.machines()
    first.add("history = 2h")
    token = deploy(machines, "--tls")
    second.kill()
    remove(second, "history|backup-at")
    repeat([second], token)
    settings = set(second.config.read_text().splitlines())
    for name in "machine.crt", "machine.key":
        (second.home / name).unlink()
        assert f"Created {second.home / name}" in second.join(token)
    remove(second, "password-file|leader-port")
    second.join(token)
    assert set(second.config.read_text().splitlines()) == settings
    second.start()
    second.wait_whole(3)

    second.kill()
    (other := site.machine(7)).run("init", "--tls", other.host)
    (other.home / "cluster.crt").replace(second.home / "cluster.crt")
    (second.home / "machine.crt").unlink()
    assert "lacks its CA" in second.refusal("join", token=token)


def test_a_stored_token_works_until_a_rotation_removes_its_password(site: Site) -> None:
    _, second, _ = machines = site.machines()
    token, new = deploy(machines), "another-made-up-password"
    both = f"{new}\n{second.files()['kv.secret']}"
    for machine in machines:
        (machine.home / "kv.secret").write_text(both)
    repeat([second], token)
    (second.home / "kv.secret").write_text(new)
    assert "another password" in second.refusal("join", token=token)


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
