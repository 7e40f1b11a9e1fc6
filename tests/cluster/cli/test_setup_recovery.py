"""A lost cluster is deployed again, with a new gateway token or the old one, and then gets its keys and users back."""

import base64
import pty
import re
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest
import redis

from kvtest import BINARY, eventually, free_ports
from setuptest import Machine, Site, begin, environment, site_fixture  # noqa: F401

AGAIN = "init", "--token", "--gateway", "--again"


def answers(client: redis.Redis) -> bool:
    try:
        return client.exists("key") >= 0
    except redis.RedisError:
        return False


def deploy(site: Site) -> tuple[list[Machine], redis.Redis]:
    """Returns the members, and a client of a gateway."""
    machines, app = site.machines(), site.machine(9)
    begin(machines)
    app.add(f"data-dir = {app.home}/data\nport = {free_ports(1)[0]}")
    client = redis.from_url(app.run("join", token=machines[0].token("--gateway")).stdout.strip())
    app.start()
    eventually(lambda: answers(client), 20, "the gateway serves")
    return machines, client


@pytest.mark.parametrize("way", ["restore", "rewind"])
def test_saved_users_and_the_old_and_the_new_gateway_work(site: Site, tmp_path: Path, way: str) -> None:
    lost, old_client = deploy(site)
    lost[0].client().execute_command("ACL", "SETUSER", "shop", "on", ">apples", "~*", "+get")
    old_client.set("key", "value")
    lost[0].tool("backup", backup := f"{tmp_path}/all.backup")
    for machine in lost:
        machine.kill()

    (first, *_), new_client = deploy(site)
    revoked = re.findall(r"token-\w+-\w+", first.run("init", "--token", "--gateway").stderr)
    assert first.client().acl_deluser(*revoked) == 2
    words = [backup] if way == "restore" else ["latest", "--from", f"{lost[0].home}/data", "--save", f"{tmp_path}/undo"]
    said = first.tool(way, "--yes", "--with-users", *words)
    assert "undo: shop token-" in said and "If you have since revoked one" in said, said
    eventually(lambda: answers(old_client), 30, "the old gateway serves again")
    for client in old_client, new_client, first.client(username="shop", password="apples"):
        assert client.get("key") == b"value"


def begin_alone(machine: Machine, *words: str) -> str:
    token = machine.run("init", *words, machine.host).stdout
    machine.start()
    return token


@pytest.mark.parametrize("way", ["backup", "history", "new addresses", "no backup"])
def test_the_url_outlives_all_members(site: Site, tmp_path: Path, way: str) -> None:
    lost, app = site.machine(1), site.machine(9)
    members_token = begin_alone(lost, "--tls")
    app.add(f"port = {free_ports(1)[0]}")
    url = app.run("join", token=(token := lost.token("--gateway"))).stdout
    app.start()
    client = redis.from_url(url.strip())
    eventually(lambda: answers(client), 20, "the gateway serves")
    lost.client().execute_command("ACL", "SETUSER", "metrics", "on", ">figures", "+info")
    client.set("key", "value")
    lost.tool("backup", backup := f"{tmp_path}/all.backup")
    lost.kill()

    if way == "new addresses":
        assert "`join HOST…`" in (new := site.machine(2)).refusal("join", token=members_token, status=2)
        begin_alone(new, "--tls")
    else:
        assert "the token brings back the passwords" in (new := site.machine(1)).join(members_token)
        new.start()
    eventually(lambda: answers(new.client()), 30, "the new member leads")
    assert ("present members" if way == "new addresses" else "--again") in app.refusal("join", token=token)
    assert "restore first" in new.refusal(*AGAIN, token=token, status=2) and not answers(client)
    if way == "history":
        new.tool("rewind", "--yes", "latest", "--from", f"{lost.home}/data", "--save", f"{tmp_path}/undo")
        assert new.client(username="metrics", password="figures").info()
    elif way == "no backup":
        new.run(*AGAIN, "--yes", token=token)
    elif way == "new addresses":
        assert "--with-users" in new.tool("restore", "--yes", backup)
    else:
        new.tool("restore", "--yes", backup)
        eventually(lambda: answers(client), 30, "the gateway serves without another step")
    reprinted = new.run(*AGAIN, token=token).stdout
    if way == "new addresses":
        assert app.run("join", token=reprinted).stdout == url
        app.kill()
        app.start()
    else:
        assert reprinted == token
    eventually(lambda: answers(client), 30, "the gateway serves again")
    assert client.get("key") == (None if way == "no backup" else b"value")
    assert "only if `ACL USERS` lists" in app.join(new.token("--gateway"))


def test_only_the_first_token_of_another_cluster_needs_no_consent(site: Site) -> None:
    other, member = site.machines(2)
    for machine in other, member:
        begin_alone(machine)
    first, second = other.token("--gateway"), other.token("--gateway")
    member.wait_whole(1)
    member.client(db="1", password=member.files()["kv.secret"].strip()).set("key", "value")
    member.run(*AGAIN, token=first)
    assert "belongs to another cluster" in member.refusal(*AGAIN, token=second, status=2)
    assert len(member.client().acl_users()) == 3
    member.run(*AGAIN, "--yes", token=second)
    assert len(member.client().acl_users()) == 5
    member.client().flushall()
    member.run(*AGAIN, token=second)


def test_a_cluster_without_a_backup_takes_the_old_logins_on_request(site: Site) -> None:
    begin_alone(lost := site.machine(1), "--no-tls")
    token = lost.token("--gateway")
    lost.kill()
    begin_alone(new := site.machine(1), "--no-tls")
    assert new.run(*AGAIN, "--yes", token=token).stdout == token and len(new.client().acl_users()) == 3


def test_machines_get_their_old_names_after_one_has_moved(site: Site) -> None:
    dead, *others = machines = site.machines()
    begin(machines)
    dead.kill()
    eventually(lambda: "1 down" in others[0].tool("status"), 20, "the loss is noticed")
    (moved := site.machine(4)).join(others[0].token(), "--replace", dead.host)
    moved.start()
    moved.wait_whole(3)
    tokens = others[0].token(), moved.token()
    for machine in *others, moved:
        machine.kill()
    for token in tokens:
        for number, name in (4, "node1"), (2, "node2"), (3, "node3"):
            (new := site.machine(number)).join(token)
            assert new.setting("name") == name


def answer_again(member: Machine, token: str, answer: bytes) -> int:
    ours, theirs = pty.openpty()
    with open(ours, "wb", 0) as keyboard, open(theirs) as terminal:
        tool = subprocess.Popen([BINARY, *AGAIN, "--force", "--dir", member.home], stdin=terminal,
                                stderr=subprocess.PIPE, env=environment())
        keyboard.write(token.encode())
        assert any(b"cannot know" in line for line in tool.stderr)
        keyboard.write(answer + b"\n")
        tool.communicate(timeout=120)
    return tool.returncode


def test_a_revoked_token_is_refused_or_needs_consent(site: Site) -> None:
    members_token = begin_alone(member := site.machine(1))
    token, admin = member.token("--gateway"), member.client()
    _, app, gateway = sorted(admin.acl_users())
    assert "needs the gateway token" in member.refusal(*AGAIN, token=members_token, status=2)
    assert "has no token" in member.refusal(*AGAIN, status=2)
    assert "--again needs" in member.refusal("init", "--token", "--again", status=2)
    assert "--yes needs" in member.refusal("init", "--token", "--yes", status=2)

    for change, status in ((f"SETUSER {app} -flushall", 0), (f"SETUSER {app} off", 1),
                           (f"SETUSER {app} on", 0), (f"DELUSER {app}", 1), (f"DELUSER {gateway}", 1)):
        admin.execute_command("ACL", *change.split())
        before = admin.acl_list()
        said = member.run(*AGAIN, "--yes", token=token, status=status).stderr
        assert ("has revoked" in said) == bool(status) and admin.acl_list() == before

    admin.execute_command("ACL", "SETUSER", "metrics")
    assert "may have revoked" in member.refusal(*AGAIN, "--yes", token=token)
    assert "cannot know" in member.refusal(*AGAIN, "--force", token=token, status=2)
    assert member.run(*AGAIN, "--force", "--try", token=token).stdout == ""
    assert answer_again(member, token, b"n") == 1 and admin.acl_deluser(app, gateway) == 0
    assert answer_again(member, token, b"y") == 0 and admin.acl_deluser(app, gateway) == 2
    assert member.run(*AGAIN, "--force", "--yes", token=token).stdout != token
    assert admin.acl_getuser(gateway)["passwords"] and not admin.acl_getuser(app)["passwords"]


def test_a_token_that_is_newer_than_the_backup_returns(site: Site, tmp_path: Path) -> None:
    members_token = begin_alone(lost := site.machine(1), "--no-tls")
    eventually(lambda: answers(lost.client()), 30, "the member leads")
    lost.client().execute_command("ACL", "SETUSER", "metrics")
    lost.client().set("key", "value")
    lost.tool("backup", backup := f"{tmp_path}/all.backup")
    token = lost.token("--gateway")
    lost.kill()
    (new := site.machine(1)).join(members_token)
    new.start()
    eventually(lambda: answers(new.client()), 30, "the new member leads")
    assert "undo: metrics" in new.tool("restore", "--yes", backup)
    assert new.run(*AGAIN, "--yes", token=token).stdout == token and len(new.client().acl_users()) == 4


def test_a_token_outlives_the_password_of_its_application(site: Site) -> None:
    member, app = site.machine(1), site.machine(9)
    begin([member])
    app.add(f"port = {free_ports(1)[0]}")
    token, admin = member.token("--gateway"), member.client()
    url = app.run("join", token=token).stdout
    user, old = re.split("[:@]", url.removeprefix("redis://"))[:2]
    gateway = user.replace("-app", "-gateway")
    admin.execute_command("ACL", "SETUSER", user, ">second", f"<{old}")
    users = admin.acl_list()
    renewed = member.run(*AGAIN, token=token).stdout
    assert admin.acl_list() == users and old.encode() not in base64.b64decode(renewed.strip()[4:-4])
    for one in token, renewed:
        joined = app.run("join", token=one)
        assert joined.stdout == url.replace(old, "PASSWORD") and "Write the present one" in joined.stderr

    admin.execute_command("ACL", "SETUSER", "metrics")  # from now on, no deletion is recorded
    admin.acl_deluser(gateway)
    assert "has revoked" in member.refusal(*AGAIN, "--yes", token=token)
    assert "no member accepts" in app.refusal("join", token=renewed)
    admin.acl_deluser(user)
    assert f"ACL SETUSER {user} '>PASSWORD'" in member.run(*AGAIN, "--force", "--yes", token=renewed).stderr
    [line] = [line for line in admin.acl_list() if user in line]
    assert "#" not in line and "nopass" not in line
    admin.acl_deluser(user)
    assert "has revoked" in member.refusal(*AGAIN, "--yes", token=token)


def test_join_waits_for_all_dead_machines_at_once(site: Site) -> None:
    lost = site.machines()
    token = lost[0].run("init", "--no-tls", *(machine.host for machine in lost)).stdout
    new = [site.machine(number) for number in (4, 5, 6)]

    def count_dialled() -> int:
        table = Path("/proc/net/tcp").read_text()
        return sum(f" {socket.inet_aton(machine.host)[::-1].hex().upper()}:1F90 02 " in table for machine in lost)

    with ThreadPoolExecutor() as pool, ExitStack() as silence:
        for machine in lost:  # a full backlog drops packets, as a dead machine does
            silence.enter_context(socket.create_server((machine.host, 8080), backlog=0))
            silence.enter_context(socket.create_connection((machine.host, 8080)))
        joined = pool.submit(new[0].join, token, *(machine.host for machine in new))
        eventually(lambda: count_dialled() == len(lost), 50, "join dials all lost machines")
    assert "no member answers" in joined.result()
