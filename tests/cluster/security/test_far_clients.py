"""Whom nodes and gateways serve without a password. All addresses belong to the test's own network namespaces."""

import http.client
import os
import signal
import socket
import subprocess
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path

import pytest

from kvtest import BINARY, clean_environment, eventually
from netns import Network, why_not
from resp import encode

CONTAINER, HOST, ROUTED, PUBLIC = "10.213.7.2", "10.213.7.1", "192.168.1.9", "203.0.113.9"
DESKTOPS = "192.168.65.1", "192.168.127.1"  # the hosts of Docker Desktop and Podman Desktop
REDIS_IMAGE = {"SIMPLE_KV_REDIS_IMAGE": "yes", "KV_LEADER_PORT": "auto"}
PUBLISHED = {"KV_PUBLISH": "127.0.0.1", "KV_HTTP_PORT": "8090", "KV_HTTP_BIND": "0.0.0.0"}
PASSWORD = "a-made-up-cluster-password"


class Scene:
    """A container, and a host that routes to it."""

    def __init__(self, net: Network, directory: Path) -> None:
        self.net, self.directory, self.log = net, directory, directory / "log"
        self.processes: list[subprocess.Popen] = []
        self.ip("host", "addr add fd00:7::1/64 dev eth0 nodad")
        self.ip("box", "addr add fd00:7::2/64 dev eth0 nodad")
        self.ip("box", f"route add default via {HOST}")
        self.ip("box", "route add default via fd00:7::1")

    def ip(self, name: str, command: str) -> None:
        subprocess.run(["ip", "-n", self.net[name].name, *command.split()], check=True)

    def file(self, name: str, text: str) -> str:
        (self.directory / name).write_text(text + "\n")
        return str(self.directory / name)

    def start(self, port: int, *words: str, **variables: str) -> None:
        """The program takes process 1 for a container."""
        with self.net["box"].entered(), open(self.log, "a") as log:
            self.processes.append(subprocess.Popen(
                ["unshare", "--pid", "--fork", BINARY, *words], stderr=log, cwd=self.directory, start_new_session=True,
                env=clean_environment({"KV_BIND": "0.0.0.0", "KV_DATA_DIR": "", **variables})))
        eventually(lambda: self.ask("127.0.0.1", port, "EXISTS k", "box").startswith((":0", "-NOAUTH")), 60, "a reply")

    def connect(self, source: str, port: int, name: str = "host") -> socket.socket:
        if name == "host" and source != HOST:
            self.ip(name, f"addr replace {source} dev lo" + (" nodad" if ":" in source else ""))
        target = source if name == "box" else "fd00:7::2" if ":" in source else CONTAINER
        with self.net[name].entered():
            return socket.create_connection((target, port), 60, (source, 0))

    def ask(self, source: str, port: int, command: str = "EXISTS k", name: str = "host") -> str:
        with self.connect(source, port, name) as connection, connection.makefile() as replies:
            with suppress(ConnectionError):  # a refusal may come first
                connection.sendall(encode(command.split()))
            return replies.readline().strip()

    def served(self, port: int, *sources: str) -> list[str]:
        replies = {source: self.ask(source, port) for source in sources}
        for source, reply in replies.items():
            assert reply == ":0" or (reply.startswith("-DENIED") and source in reply), replies
        return [source for source in sources if replies[source] == ":0"]

    def http_status(self, source: str, path: str) -> int:
        with closing(http.client.HTTPConnection(CONTAINER, 8090)) as connection:
            connection.sock = self.connect(source, 8090)
            connection.request("GET", path)
            return connection.getresponse().status


@pytest.fixture
def scene(tmp_path: Path) -> Iterator[Scene]:
    if reason := why_not():
        pytest.skip(reason)
    with closing(Network(["host", "box"])) as net:
        made = Scene(net, tmp_path)
        yield made
        for process in made.processes:
            os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        print(made.log.read_text())


@pytest.mark.parametrize("bind", ["0.0.0.0", "::"])
def test_the_redis_image_serves_only_private_addresses(scene: Scene, bind: str) -> None:
    scene.start(6379, "redis-server", **REDIS_IMAGE, KV_BIND=bind)
    private = [HOST, ROUTED, "172.16.0.1", "172.31.255.1", "100.64.0.1", "100.127.0.1", "169.254.7.7", "198.19.0.1",
               "240.0.0.1", "fd00:8::1"]
    public = [PUBLIC, "172.15.255.1", "172.32.0.1", "100.128.0.1", "198.20.0.1", "2001:db8::9"]
    assert scene.served(6379, *private, *public) == private
    assert scene.ask("::1", 6379, name="box") == ":0"
    assert "--protected-mode no" in scene.ask(PUBLIC, 6379)
    eventually(lambda: f"{PUBLIC}. Set a password" in scene.log.read_text(), 30, "the log names the client")
    assert scene.ask(HOST, 6379, "CONFIG SET protected-mode no").startswith("-ERR")
    assert scene.ask(HOST, 6379, "CONFIG SET requirepass tiger") == "+OK"
    assert scene.ask(PUBLIC, 6379, "AUTH tiger") == "+OK"


def test_public_neighbours_are_served_only_in_the_network_of_a_container(scene: Scene) -> None:
    scene.start(6379, "redis-server", **REDIS_IMAGE)
    scene.ip("box", "addr add 203.0.113.2/24 dev eth0")
    scene.ip("host", f"addr add {PUBLIC}/24 dev eth0")
    assert scene.served(6379, PUBLIC) == [PUBLIC]
    for command in ("addr flush dev eth0", "link add card type bridge", "link set eth0 master card", "link set card up",
                    f"addr add {CONTAINER}/24 dev card", "addr add 203.0.113.2/24 dev card"):
        scene.ip("box", command)
    scene.ip("host", "neigh flush all")
    assert scene.served(6379, HOST, PUBLIC) == [HOST]
    eventually(lambda: scene.ask("203.0.113.2", 6379, name="box") == ":0", 30, "its own address is served")


@pytest.mark.parametrize("words, reply", [("--protected-mode no", ":0"), ("--requirepass tiger", "-NOAUTH")])
def test_the_redis_image_serves_everyone_after_a_choice(scene: Scene, words: str, reply: str) -> None:
    scene.start(6379, "redis-server", *words.split(), **REDIS_IMAGE)
    assert scene.ask(PUBLIC, 6379).startswith(reply)
    assert scene.ask(HOST, 6379, "CONFIG SET protected-mode no").startswith(("+OK", "-NOAUTH"))


def test_a_node_that_is_published_locally_refuses_routed_clients(scene: Scene) -> None:
    scene.start(8080, "--leader-port", "6379", **PUBLISHED, KV_PASSWORD_FILE="/dev/null")
    for port in 8080, 6379:
        assert scene.served(port, HOST, *DESKTOPS, "192.168.127.2", ROUTED, PUBLIC) == [HOST, *DESKTOPS]
    assert 'the password "none"' in scene.ask(ROUTED, 8080)
    assert [scene.http_status(ROUTED, path) for path in ("/", "/metrics", "/livez")] == [403, 403, 200]
    assert scene.http_status(HOST, "/metrics") == 200


@pytest.mark.parametrize("choice", ["option", "file", "protected-mode", "password"])
def test_a_choice_opens_a_node_that_is_published_locally(scene: Scene, choice: str) -> None:
    words = {"option": ["--password-file", "none"], "file": ["--password-file", scene.file("open", "none")],
             "protected-mode": ["--protected-mode", "no"],
             "password": ["--password-file", scene.file("secret", PASSWORD)]}
    scene.start(8080, "--port", "8080", *words[choice], **PUBLISHED)
    for source in ROUTED, PUBLIC:
        assert scene.ask(source, 8080).startswith("-NOAUTH" if choice == "password" else ":0")
    assert scene.http_status(PUBLIC, "/metrics") == (401 if choice == "password" else 200)


def test_a_gateway_refuses_routed_clients_of_nodes_without_a_password(scene: Scene) -> None:
    scene.start(6379, "--leader-port", "6379", KV_BIND="127.0.0.1")
    scene.start(7000, "--gateway", "127.0.0.1:6379", "--port", "7000", KV_PUBLISH="127.0.0.1")
    scene.start(7001, "--gateway", "127.0.0.1:6379", "--port", "7001", KV_PUBLISH="127.0.0.1", KV_PASSWORD_FILE="none")
    assert scene.served(7000, HOST, *DESKTOPS, ROUTED, PUBLIC) == [HOST, *DESKTOPS]
    assert "KV_PASSWORD_FILE=none" in scene.ask(ROUTED, 7000)
    assert scene.served(7001, HOST, ROUTED, PUBLIC) == [HOST, ROUTED, PUBLIC]


@pytest.mark.parametrize("publish", ["127.0.0.1", ""])
def test_a_gateway_whose_nodes_demand_a_login_refuses_nobody(scene: Scene, publish: str) -> None:
    secret = scene.file("secret", PASSWORD)
    scene.start(6379, "--leader-port", "6379", "--password-file", secret, KV_BIND="127.0.0.1")
    scene.start(7000, "--gateway", "127.0.0.1:6379", "--port", "7000", "--gateway-password-file", secret,
                KV_PUBLISH=publish)
    assert [scene.ask(source, 7000, f"AUTH {PASSWORD}") for source in (ROUTED, PUBLIC)] == ["+OK", "+OK"]
