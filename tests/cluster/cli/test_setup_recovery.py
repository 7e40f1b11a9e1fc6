"""A lost cluster is deployed again, with a new gateway token, and then gets its keys and users back."""

import re
from pathlib import Path

import pytest
import redis

from kvtest import eventually, free_ports
from setuptest import Machine, Site, begin, site_fixture  # noqa: F401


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
    lost[0].tool("backup", "--strict", "--with-users", backup := f"{tmp_path}/all.backup")
    for machine in lost:
        machine.kill()

    (first, *_), new_client = deploy(site)
    revoked = re.findall(r"token-\w+-\w+", first.run("init", "--token", "--gateway").stderr)
    assert first.client().acl_deluser(*revoked) == 2
    words = [backup] if way == "restore" else ["latest", "--from", f"{lost[0].home}/data", "--save", f"{tmp_path}/undo"]
    said = first.tool(way, "--yes", *words)
    assert "undo: shop token-" in said, said
    eventually(lambda: answers(old_client), 30, "the old gateway serves again")
    for client in old_client, new_client, first.client(username="shop", password="apples"):
        assert client.get("key") == b"value"
