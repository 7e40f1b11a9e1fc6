"""`join --containers` on the machine of the engine, with applications in real containers."""

import os
import socket
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlsplit

import pytest

import compose_cluster as kv
import setuptest
from setuptest import Site, site_fixture  # noqa: F401


@pytest.fixture
def program(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The machines run the image's program, unless KV_BINARY names another."""
    if "KV_BINARY" not in os.environ:
        request.getfixturevalue("image")
        container = kv.docker("create", kv.PROGRAM_IMAGE).strip()
        kv.docker("cp", f"{container}:/usr/local/bin/simple-kv", str(tmp_path))
        kv.docker("rm", "-v", container)
        monkeypatch.setattr(setuptest, "BINARY", str(tmp_path / "simple-kv"))
    monkeypatch.setattr(setuptest, "known_keys", dict)  # only the cluster tests build that library


@pytest.fixture
def network() -> Iterator[str]:
    """It has a bridge of its own, like a network of Compose."""
    made = kv.docker("network", "create", f"simple-kv-tests-app-{os.getpid()}").strip()
    yield made
    kv.docker("network", "rm", made)


@pytest.fixture
def swarm_bridge() -> Iterator[str]:
    """The network through which Swarm's containers leave, as Swarm creates it. An engine in a swarm has it."""
    name = "docker_gwbridge"
    is_ours = name not in kv.docker("network", "ls", "--format", "{{.Name}}").split()
    if is_ours:
        kv.docker("network", "create", "-o", f"com.docker.network.bridge.name={name}",
                  "-o", "com.docker.network.bridge.enable_icc=false", name)
    yield name
    if is_ours:
        kv.docker("network", "rm", name)


def ask(network: str, url: str, *commands: str) -> list[str]:
    where = urlsplit(url)
    request = "".join(f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words)
                      for words in map(str.split, commands))
    script = f'exec 3<>/dev/tcp/{where.hostname}/{where.port} && printf %s "$0" >&3 && head -n {len(commands)} <&3'
    return kv.docker("run", "--rm", "--network", network, os.environ["BASE_IMAGE"],
                     "bash", "-c", script, request).splitlines()


def test_containers_use_the_printed_url_also_after_a_restart(program: None, site: Site, network: str,
                                                             swarm_bridge: str) -> None:
    # The cluster tests run meanwhile, with other addresses and ports.
    *members, app = (site.machine(number) for number in range(241, 245))
    app.add("port = 8077")
    setuptest.begin(members, "--tls")
    urls = app.run("join", "--containers", token=members[0].token("--gateway")).stdout.split()
    [url] = [url for url in urls if urlsplit(url).hostname != "127.0.0.1"]
    login = f"AUTH {urlsplit(url).username} {urlsplit(url).password}"
    with socket.create_server((urlsplit(url).hostname, 8077)):
        assert "another program listens" in app.refusal("join", token=members[0].token("--gateway"))
    for start in 1, 2:
        app.start()
        kv.until("the gateway has a leader", lambda: "the leader is at" in app.log.read_text())
        for name in "bridge", network, swarm_bridge:
            refusal, *replies = ask(name, url, f"INCR {name}", login, f"INCR {name}")
            assert refusal.startswith("-NOAUTH") and replies == ["+OK", f":{start}"]
        app.kill()
        app.log.write_text("")
