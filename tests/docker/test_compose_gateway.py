"""The profile `gateway` of docker-compose.yml: a connection to localhost:8079 outlives the leader."""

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


def test_a_connection_outlives_a_killed_leader():
    kv.until("a healthy gateway", lambda: kv.health("gateway") == "healthy", kv.HEALTHY_TIMEOUT_S)
    kv.until("all nodes vote", lambda: all(kv.info(node)["voters_may_fail"] == "1" for node in kv.NODES))
    with kv.Client(PORT) as client:
        assert client.ask("INCR visits") == "1"
        kv.docker("kill", kv.container(kv.wait_leader()))
        assert client.ask("INCR visits") == "2"
    kv.docker("exec", kv.container("gateway"), "simple-kv", "--healthcheck")
    kv.compose("stop", kv.service("gateway"))
    assert kv.docker("inspect", "-f", "{{.State.ExitCode}}", kv.container("gateway")).strip() == "0"
