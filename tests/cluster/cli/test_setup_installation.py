"""All members of an installation have one random id, and its tokens carry it."""

import re

from setuptest import Machine, Site, add_first_shard, begin, join_shard, site_fixture, wait_shards_green  # noqa: F401


def id_of(machine: Machine) -> str:
    return str(machine.info()["installation_id"])


def test_the_id_is_random_and_outlives_machines_and_passwords(site: Site) -> None:
    first, other = site.machines(2)
    token = begin([first])
    begin([other])
    assert re.fullmatch("[0-9a-f]{32}", own := id_of(first)) and id_of(other) != own
    assert "needs no change" in first.run("init", first.host).stderr

    (first.home / "kv.secret").write_text("another-made-up-password\n")
    rotated = first.token()
    first.kill()
    for stored in token, rotated:
        (new := site.machine(1)).join(stored)
        assert new.files()["installation.id"] == f"{own}\n"


def test_a_cluster_without_an_id_gets_one_in_all_shards(site: Site) -> None:
    a, *b = machines = site.machines(3)
    begin([a])
    a.kill()
    (a.home / "installation.id").unlink()  # as if 0.11.0 had made the cluster
    a.start()
    a.wait_whole(1)
    join_shard(b, token := add_first_shard([a], b))
    wait_shards_green(machines)
    assert id_of(a) == "" and "needs no change" in b[0].join(token)

    for machine in reversed(machines):
        assert "needs no restart" in machine.run("init", "--update").stderr
    assert len(id_of(a)) == 32 and set(map(id_of, machines)) == {id_of(a)}
    (added := site.machine(4)).join(token, "--add")
    assert added.files()["installation.id"] == a.files()["installation.id"]
