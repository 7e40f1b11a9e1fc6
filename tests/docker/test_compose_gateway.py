"""The profile `gateway` of docker-compose.yml: a connection to localhost:8079 outlives the leader."""

import re

import pytest

import compose_cluster as kv

PORT = 8079


@pytest.fixture(scope="module", autouse=True)
def gateway(image):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("COMPOSE_PROFILES", "gateway")
        kv.compose("up", "-d")
        kv.wait_linked()
        yield
        kv.compose("down", "-v")


@pytest.fixture(autouse=True)
def ready(gateway):
    kv.until("a healthy gateway", lambda: kv.health("gateway") == "healthy", kv.HEALTHY_TIMEOUT_S)
    kv.wait_linked()
    kv.until("all nodes vote", lambda: all(kv.info(node)["voters_may_fail"] == "1" for node in kv.NODES))


def test_the_quick_start_kills_the_leader():
    readme = (kv.REPOSITORY / "README.md").read_text().replace(kv.container("node1"), kv.container(kv.wait_leader()))
    write = re.search(r"^\$ redis-cli .* SET .*\n.*\n", readme, re.M)[0]
    kill = re.search(r"^\$ docker kill [^`]*", readme, re.M)[0]
    for command, shown in re.findall(r"^\$ (.*)\n(.*\n)", write + kill, re.M):
        assert kv.run("env", "FAKETTY=1", *command.split()) == shown


def test_a_connection_outlives_a_killed_leader():
    with kv.Client(PORT) as client:
        assert client.ask("INCR visits") == "1"
        kv.docker("kill", kv.container(kv.wait_leader()))
        assert client.ask("INCR visits") == "2"
    kv.docker("exec", kv.container("gateway"), "simple-kv", "--healthcheck")
    kv.compose("stop", kv.service("gateway"))
    assert kv.docker("inspect", "-f", "{{.State.ExitCode}}", kv.container("gateway")).strip() == "0"
