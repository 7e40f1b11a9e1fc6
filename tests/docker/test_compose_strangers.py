"""Whom the containers serve without a password. The far clients are addresses of a container in the same network."""

import os
from collections.abc import Iterator

import pytest

import compose_cluster as kv

NAME = "simple-kv-tests-strangers"
ROUTED, PUBLIC, DESKTOPS = "192.168.213.9", "203.0.113.9", ("192.168.65.1", "192.168.127.1")
SUBNET = "10.213.49.0/24"  # Docker could choose that of Compose


@pytest.fixture(scope="module", autouse=True)
def running(image: None) -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("COMPOSE_PROFILES", "gateway,balanced")
        kv.compose("build", "kv-balancer", timeout_s=kv.BUILD_TIMEOUT_S)
        kv.compose("up", "-d")
        kv.wait_linked()
        kv.until("the gateway to serve", lambda: kv.ask(8079, "SET fruit apple") == "OK")
        for node in kv.NODES:
            kv.wait_value(node, "fruit", "apple")
        for port in 8070, 8080:
            kv.until("the balancer to serve", lambda port=port: kv.ask(port, "GET fruit") == "apple")
        yield
        kv.compose("down", "-v")


@pytest.fixture
def neighbour() -> Iterator[None]:
    kv.docker("run", "-d", "--name", NAME, "--network", kv.NETWORK, "--entrypoint", "sleep", kv.PROGRAM_IMAGE, "600")
    yield
    kv.run("docker", "rm", "-f", "-v", NAME, f"{NAME}-redis", expect=None)


def address(container: str) -> str:
    return str(kv.docker("inspect", "-f", f'{{{{(index .NetworkSettings.Networks "{kv.NETWORK}").IPAddress}}}}',
                         container)).strip()


def ip(container: str, command: str) -> None:
    kv.run("nsenter", "--net", "--target", kv.docker("inspect", "-f", "{{.State.Pid}}", container).strip(),
           "ip", *command.split())


def ask_from(source: str, container: str, port: int = 6379) -> str:
    """The neighbour plays the router, so that the test does not depend on the firewall of Docker's version."""
    ip(NAME, f"addr replace {source} dev lo")
    ip(container, f"route replace {source} via {address(NAME)}")
    ip(NAME, f"route replace {address(container)} dev eth0 src {source}")
    try:
        return str(kv.docker("exec", NAME, "bash", "-c", f"trap '' PIPE; exec 3<>/dev/tcp/{address(container)}/{port}; "
                             r"printf '*2\r\n$6\r\nEXISTS\r\n$5\r\nfruit\r\n' >&3; head -n 1 <&3 || echo")).strip()
    finally:
        ip(NAME, f"route del {address(container)}")


def get_in(network: str, host: str) -> str:
    return str(kv.docker("run", "--rm", "--network", network, kv.PROGRAM_IMAGE,
                         "redis-cli", "-h", host, "GET", "fruit"))


def test_the_host_and_its_tools_are_served() -> None:
    for port in kv.PORTS["node1"], kv.LEADER_PORTS["node1"], 8079:
        assert kv.ask(port, "GET fruit") == "apple"
    assert kv.cli("get", "fruit") == "apple\n"
    assert "3 of 3 up" in kv.cli("status")
    assert get_in("host", address(kv.container("node1"))) == "apple\n"


@pytest.mark.parametrize("name", ["node1", "gateway", "balancer"])
def test_a_sidecar_a_neighbour_and_a_second_network_are_served(name: str) -> None:
    container, network = kv.container(name), f"{NAME}-{os.getpid()}"
    assert get_in(f"container:{container}", "localhost") == get_in(kv.NETWORK, container) == "apple\n"
    kv.docker("network", "create", "--subnet", SUBNET, network)
    try:
        kv.docker("network", "connect", network, container)
        assert get_in(network, container) == "apple\n"
        assert kv.ask({"gateway": 8079, "balancer": 8070}.get(name, name), "GET fruit") == "apple"
    finally:
        kv.run("docker", "network", "disconnect", network, container, expect=None)
        kv.docker("network", "rm", network)


def test_routed_clients_are_refused(neighbour: None) -> None:
    for name, port in ("node1", 8080), ("node1", 6379), ("gateway", 6379):
        for source in ROUTED, PUBLIC:
            assert ask_from(source, kv.container(name), port).startswith("-DENIED")


def test_the_balancer_lets_no_routed_client_through(neighbour: None) -> None:
    for port in 6379, 8080:
        for desktop in DESKTOPS:
            assert ask_from(desktop, kv.container("balancer"), port) == ":1"
        assert ask_from(ROUTED, kv.container("balancer"), port) == ""


@pytest.mark.parametrize("words, public", [([], "-DENIED"), (["--protected-mode", "no"], ":0")])
def test_the_redis_image_refuses_public_addresses(redis_image: None, neighbour: None, words: list[str],
                                                  public: str) -> None:
    kv.docker("run", "-d", "--name", f"{NAME}-redis", "--network", kv.NETWORK, kv.REDIS_IMAGE, *words)
    kv.until("the node to serve", lambda: kv.run("docker", "exec", NAME, "redis-cli", "-h", f"{NAME}-redis", "DBSIZE",
                                                 expect=None) == "0\n")
    assert ask_from(ROUTED, f"{NAME}-redis") == ":0"
    assert ask_from(PUBLIC, f"{NAME}-redis").startswith(public)
