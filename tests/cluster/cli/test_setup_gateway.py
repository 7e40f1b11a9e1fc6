"""The token for an application's machine."""

import base64
import re
import shutil
import socket
from pathlib import Path
from typing import Any

import pytest
import redis

from kvtest import eventually, free_ports
from olddata import DATA
from setuptest import Machine, Site, begin, site_fixture  # noqa: F401


def counts(url: str) -> int:
    try:
        return redis.from_url(url.strip()).incr("visits")
    except redis.RedisError:
        return 0


def application_machine(site: Site) -> Machine:
    machine = site.machine(9)
    machine.add(f"data-dir = {machine.home}/data\nport = {free_ports(1)[0]}")
    return machine


@pytest.mark.parametrize("tls", [[], ["--tls"]])
def test_a_token_leads_to_a_url_until_it_is_revoked(site: Site, tls: list[str]) -> None:
    first, second, _ = machines = site.machines()
    begin(machines, *tls)
    assert second.token("--gateway", "--try") == "" and first.client().acl_users() == ["default"]
    made = second.run("init", "--token", "--gateway")
    content = base64.b64decode(made.stdout.strip()[4:-4])
    assert b"KEY" not in content and first.files()["kv.secret"].strip().encode() not in content
    app = application_machine(site)
    url = app.run("join", token=made.stdout).stdout
    assert url.endswith(f"@127.0.0.1:{app.setting('port')}\n")
    app.start()
    eventually(lambda: counts(url), 20, "the URL works")
    assert "needs no change" in app.join(made.stdout)
    assert "is for a gateway" in app.refusal("join", token=first.token())

    assert first.client().acl_deluser(*re.findall(r"token-\w+-\w+", made.stderr)) == 2
    eventually(lambda: all(m.client(8080).acl_users() == ["default"] for m in machines), 20, "all nodes know")
    assert "prints a new token" in app.refusal("join", token=made.stdout)
    in_use = Path(app.setting("gateway-password-file"))
    password = in_use.read_text()
    new_url = app.run("join", token=first.token("--gateway")).stdout
    assert in_use.read_text() == password  # the running gateway would reload it, with its old user
    app.kill()
    app.start()
    eventually(lambda: counts(new_url), 20, "the new URL works")
    assert not counts(url)


def test_the_tokens_and_members_files_of_0_11_0_stay_good(site: Site) -> None:
    old, member, app = DATA / "setup-0.11.0", site.machine(1), application_machine(site)
    member.host = "127.9.1.1"
    member.join((old / "member.token").read_text())
    shutil.copytree(old / "data", member.home / "data", dirs_exist_ok=True)
    shutil.copy(old / "node.members", member.home)
    member.start()
    eventually(lambda: member.info().get("leader_port_ready") == 1, 30, "the member leads")
    url = app.run("join", token=(old / "gateway.token").read_text()).stdout
    shutil.copy(old / "gateway.members", app.home)
    app.start()
    eventually(lambda: counts(url) > 1, 20, "the URL works")
    assert ".members" not in member.log.read_text() + app.log.read_text()


def test_neither_a_member_nor_a_node_with_data_becomes_a_gateway(kv: Any, site: Site) -> None:
    first, second, third = machines = site.machines()
    begin(machines)
    token = first.token("--gateway")
    assert "is for a member" in second.refusal("join", token=token)
    app = application_machine(site)
    assert kv.node(data_dir=app.home / "data", fsync="always").cmd("SET a 1") == "OK"
    assert "its own writes" in app.refusal("join", token=token)

    third.kill()
    app = application_machine(site)
    with socket.create_server(("127.0.0.1", int(app.setting("port")))):
        assert "another program listens" in app.refusal("join", token=token)
    assert f"{third.host}:6379" in app.join(token, "--try").partition("Would")[0]
    first.kill()
    second.kill()
    assert "open these TCP ports" in app.refusal("join", token=token)


def test_join_leads_to_the_right_token_a_free_port_and_a_url_for_containers(site: Site) -> None:
    machines = site.machines()
    for_members = begin(machines)
    token = machines[0].token("--gateway")
    app = site.machine(9)
    assert "--gateway" in app.refusal("join", token=token[:-20], status=2)
    assert "--gateway" in app.refusal("join", token=for_members, status=2)
    assert "--containers needs" in app.refusal("join", "--containers", token=for_members, status=2)

    # The members have 6379 on some of this machine's addresses.
    joined = app.run("join", "--containers", "--nearest", token=token)
    port = app.setting("port")
    assert port != "6379" and f"the gateway gets port {port}" in joined.stderr
    local, bridged = joined.stdout.split()
    assert local.endswith(f"@127.0.0.1:{port}") and bridged.endswith(f":{port}") and "@127." not in bridged
    repeated = app.run("join", token=token)
    assert "needs no change" in repeated.stderr and len(repeated.stdout.split()) == 2
    assert app.setting("gateway-way") == "nearest"


def test_the_token_of_another_cluster_replaces_a_gateway_only_on_request(site: Site) -> None:
    queue, cache = site.machines(2)
    for member in queue, cache:
        begin([member])
    app, token = application_machine(site), cache.token("--gateway")
    app.join(queue.token("--gateway"))
    port = app.setting("port")
    said = app.refusal("join", token=token)
    assert "of another cluster" in said and "--dir a new directory" in said and f"--replace {queue.host}:6379" in said
    assert "No gateway of this machine" in app.refusal("join", "--replace", cache.host, token=token, status=2)
    assert "Set in" in app.join(token, "--replace", queue.host)
    assert "needs no change" in app.join(token, "--replace", queue.host)
    assert (app.setting("gateway"), app.setting("port")) == (f"{cache.host}:6379", port)
