"""Containers with a password, and what they do without one when other machines can reach them."""

import base64
import http.client
import json
import os
import re

import pytest

import compose_cluster as kv

USER = 10001
ALONE = "simple-kv-test-alone"
ADVICE = "set a password with KV_PASSWORD_FILE"


@pytest.fixture(scope="module", autouse=True)
def walk(image):
    kv.compose("down", "-v")
    yield
    kv.compose("down", "-v")


@pytest.fixture
def down(monkeypatch):
    """The cluster ends with the test, since others have other variables."""
    yield monkeypatch
    # Compose v2 leaves the services of profiles.
    kv.run("docker", "rm", "-f", "-v", "simple-kv-prometheus", "simple-kv-gateway", expect=None)
    kv.compose("down", "-v")


@pytest.fixture
def secret(down, tmp_path):
    """A new password, which compose and kv-cli.sh use."""
    path = tmp_path / "kv.secret"
    kv.cli("secret", str(path))
    os.chown(path, -1, USER)
    down.setenv("KV_PASSWORD_FILE", str(path))
    return path


def wait_up():
    """All nodes are up and linked, as kv-cli.sh sees them."""
    kv.until("3 of 3 up", lambda: kv.cli("status", expect=None).endswith("\n3 of 3 up\n"),
             kv.READY_TIMEOUT_S)


def wait_logged(name, text):
    kv.until(f"'{text}' in the log of {name}",
             lambda: text in kv.run("sh", "-c", f"docker logs {name} 2>&1"))


def test_a_password_protects_a_cluster_that_others_can_reach(down, secret):
    down.setenv("KV_PUBLISH", "0.0.0.0")
    kv.compose("up", "-d")
    wait_up()
    kv.cli("set", "key", "value")
    kv.until("the value on node3", lambda: kv.cli("-n", "node3", "get", "key", expect=None) == "value\n")
    assert kv.ask("node1", "GET key") == "ERROR log in first: AUTH [user] password"
    kv.wait_healthy()
    for node in kv.NODES:
        shown = kv.docker("inspect", kv.container(node))
        assert secret.read_text().strip() not in shown
        mount = next(m for m in json.loads(shown)[0]["Mounts"] if m["Source"] == str(secret))
        assert mount["RW"] is False
        assert kv.docker("port", kv.container(node), "8080/tcp").split() == [f"0.0.0.0:{kv.PORTS[node]}"]
        assert kv.docker("port", kv.container(node), "6379/tcp").split() == [f"0.0.0.0:{kv.LEADER_PORTS[node]}"]
    host, port = kv.cli("call", "SENTINEL", "get-master-addr-by-name", "simple-kv").split()
    assert host == "127.0.0.1" and kv.ask(int(port), "GET key") == "ERROR log in first: AUTH [user] password"


def test_containers_notice_a_new_password(down, secret, tmp_path):
    kv.compose("up", "-d")
    wait_up()
    kv.cli("secret", str(tmp_path / "new"))
    with open(secret, "a", encoding="ascii") as file:
        file.write((tmp_path / "new").read_text())
    down.setenv("KV_PASSWORD_FILE", str(tmp_path / "new"))
    wait_up()


def test_prometheus_watches_a_cluster_with_a_password(down, secret, tmp_path):
    """All of the profile `monitoring` but Grafana, whose image is in a registry."""
    digest = kv.cli("secret", str(tmp_path / "metrics.secret"))
    os.chown(tmp_path / "metrics.secret", -1, USER)
    (tmp_path / "kv.users").write_text(f"metrics monitor {digest}")
    down.setenv("KV_METRICS_PASSWORD_FILE", str(tmp_path / "metrics.secret"))
    down.setenv("KV_USERS_FILE", str(tmp_path / "kv.users"))
    kv.compose("up", "-d", "prometheus", *map(kv.service, kv.NODES), timeout_s=kv.BUILD_TIMEOUT_S)
    query = "docker exec simple-kv-prometheus promtool query instant http://localhost:9090 sum(simplekv_ready)"
    # It fails while Prometheus starts.
    kv.until("three nodes that are ready", lambda: "=> 3 @" in kv.run(*query.split(), expect=None), kv.SCRAPE_TIMEOUT_S)


@pytest.fixture
def env_file():
    """The file .env, which docker-compose reads by itself."""
    path = kv.REPOSITORY / ".env"
    before = path.read_text() if path.exists() else None
    yield path
    path.unlink()
    if before is not None:
        path.write_text(before)


def test_a_password_stays_in_force(down, secret, env_file):
    down.delenv("KV_PASSWORD_FILE")  # as in another terminal
    env_file.write_text(f"\ufeffexport KV_PASSWORD_FILE = \"{secret}\" # as an editor on Windows saves it\r\n")
    kv.compose("up", "-d")
    wait_up()
    assert kv.ask("node1", "GET key") == "ERROR log in first: AUTH [user] password"
    assert "3 of 3 up" in kv.cli("up", "--docker", timeout_s=kv.BUILD_TIMEOUT_S)

    env_file.write_text("")
    refusal = "cannot start: this node had a password, and has none now"
    assert refusal in kv.run("sh", "-c", "./kv-cli.sh up --docker 2>&1", expect=1, timeout_s=kv.BUILD_TIMEOUT_S)
    kv.compose("down")
    kv.compose("up", "-d")
    for node in kv.NODES:
        wait_logged(kv.container(node), refusal)
    secret.write_text("none\n")
    env_file.write_text(f"KV_PASSWORD_FILE={secret}\n")
    assert "3 of 3 up" in kv.cli("up", "--docker", timeout_s=kv.BUILD_TIMEOUT_S)


def test_a_secret_that_the_containers_cannot_read_is_named(secret):
    os.chown(secret, -1, 0)
    kv.compose("up", "-d")
    wait_logged("simple-kv-node1", f"user ID {USER}, as which the node runs, must be able to read it")


def test_nodes_that_others_could_reach_without_a_password_stop(down):
    down.setenv("KV_PUBLISH", "0.0.0.0")
    kv.compose("up", "-d")
    for node in kv.NODES:
        wait_logged(kv.container(node), ADVICE)


def test_the_word_none_leaves_a_cluster_open(down, tmp_path):
    (tmp_path / "open").write_text("none\n")
    down.setenv("KV_PASSWORD_FILE", str(tmp_path / "open"))
    down.setenv("KV_PUBLISH", "0.0.0.0")
    kv.compose("up", "-d")
    wait_up()
    assert kv.ask("node1", "SET key value") == "OK"


@pytest.fixture
def run_alone():
    """Starts one container with these options of `docker run`."""
    yield lambda *options: kv.docker("run", "-d", "--name", ALONE, *options, "simple-kv")
    kv.run("docker", "rm", "-f", "-v", ALONE, expect=None)


def test_docker_run_needs_a_password(run_alone):
    run_alone("-p", "8080")
    assert kv.docker("wait", ALONE).strip() == "1"
    wait_logged(ALONE, ADVICE)
    wait_logged(ALONE, "-p 127.0.0.1:8080:8080 -e KV_PUBLISH=127.0.0.1")
    wait_logged(ALONE, "command: redis-server --protected-mode no")


def test_a_node_with_peers_gets_the_advice_for_clusters(run_alone):
    run_alone("-e", "KV_PEERS=localhost:8080")
    wait_logged(ALONE, f"Do one of these: {ADVICE}")


@pytest.mark.parametrize("variable", ["KV_PUBLISH=127.0.0.1", "KV_PASSWORD_FILE=none"])
def test_docker_run_without_a_password_on_purpose(run_alone, variable):
    run_alone("-p", "127.0.0.1::8080", "-e", variable)
    wait_logged(ALONE, "ready: ")


def test_clients_of_a_published_port_need_tls(run_alone, tmp_path):
    """They come from the gateway of Docker's network, so to the node they are other machines."""
    certificate, key = tmp_path / "tls.crt", tmp_path / "tls.key"
    kv.run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
           "-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost", "-out", str(certificate),
           "-keyout", str(key))
    os.chown(key, USER, -1)
    run_alone("-p", "127.0.0.1::8080", "-e", "KV_PUBLISH=127.0.0.1",
              "-v", f"{certificate}:/tls.crt:ro", "-e", "KV_TLS_CERT=/tls.crt",
              "-v", f"{key}:/tls.key:ro", "-e", "KV_TLS_KEY=/tls.key")
    wait_logged(ALONE, "ready: ")
    port = kv.docker("port", ALONE, "8080/tcp").strip().rpartition(":")[2]
    redis = ["redis-cli", "-p", port]
    assert "needs TLS" in kv.run(*redis, "PING")
    assert kv.run(*redis, "--tls", "--cacert", str(certificate), "PING") == "PONG\n"
    assert "PONG" in kv.docker("exec", ALONE, "sh", "-c", "echo PING | nc -N localhost 8080")


def guide(pattern):
    return re.search(pattern, (kv.REPOSITORY / "docs/guide/security.md").read_text(), re.S).group(1)


@pytest.fixture
def certificate(tmp_path):
    """That of the guide, with node.key beside it."""
    names = guide(r"add `(DNS:.*?)`")
    make = guide(r"(openssl req.*?)```").replace("subjectAltName=", f"subjectAltName={names},")
    kv.run("env", "-C", tmp_path, "sh", "-ec", make + guide(r"(chmod 640 node.key.*?)\n").replace("sudo ", ""))
    return tmp_path / "node.crt"


def page_status(user: str, password: str) -> int:
    login = base64.b64encode(f"{user}:{password}".encode()).decode()
    browser = http.client.HTTPConnection("127.0.0.1", 8091, timeout=kv.ASK_TIMEOUT_S)
    try:
        browser.request("GET", "/", headers={"Authorization": f"Basic {login}"})
        return browser.getresponse().status
    finally:
        browser.close()


def test_the_steps_of_the_guide_end_with_a_page_and_the_nodes_get_the_options_of_env(down, tmp_path):
    steps = guide(r"```sh\n(.*?)echo KV_PUBLISH").replace("sudo ", "").replace("=./", f"={tmp_path}/")
    steps = steps.replace("./kv-cli.sh", str(kv.REPOSITORY / "kv-cli.sh"))
    kv.run("env", "-C", tmp_path, "sh", "-ec", f"umask 077\n{steps}echo KV_MAX_MEMORY=64MiB >>.env")
    kv.compose("--env-file", str(tmp_path / ".env"), "up", "-d")
    down.setenv("KV_PASSWORD_FILE", str(tmp_path / "kv.secret"))
    wait_up()
    viewer, cluster = ((tmp_path / f"{name}.secret").read_text().strip() for name in ("viewer", "kv"))
    assert [page_status("viewer", viewer), page_status("viewer", "x"), page_status("default", cluster)] == [
        200, 401, 401]
    assert "NOAUTH" in kv.run("redis-cli", "-p", "8081", "GET", "k")
    assert "NOPERM" in kv.run("redis-cli", "-p", "8081", "--user", "viewer", "--pass", viewer, "GET", "k")
    assert str(64 << 20) in kv.cli("call", "CONFIG", "GET", "maxmemory")


def test_the_override_file_of_the_guide_turns_tls_on(down, secret, certificate, tmp_path):
    (tmp_path / "override.yml").write_text(guide("(x-tls:.*?)```").replace("./", f"{tmp_path}/"))
    down.setenv("COMPOSE_FILE", f"docker-compose.yml:{tmp_path}/override.yml")
    down.setenv("KV_CA", str(certificate))
    down.setenv("KV_GATEWAY_PASSWORD_FILE", str(secret))
    kv.compose("--profile", "gateway", "up", "-d")
    wait_up()
    for node in kv.NODES:
        assert "needs TLS" in kv.run("redis-cli", "-p", str(kv.PORTS[node]), "PING")
    down.setenv("REDISCLI_AUTH", secret.read_text().strip())
    write = ["redis-cli", "--tls", "--cacert", certificate, "-p", "8079", "SET", "key", "value"]
    kv.until("a write through the gateway", lambda: kv.run(*write, expect=None) == "OK\n", kv.READY_TIMEOUT_S)


def test_every_command_of_the_document_works_with_a_password(down, secret):
    """test_compose_document.py has them one by one, on a cluster without a password."""
    password = secret.read_text().strip()

    def netcat(line, port):
        shell = f"(echo 'AUTH {password}'; echo '{line}') | nc -N localhost {port}"
        accepted, answer = kv.run("sh", "-c", shell, timeout_s=kv.ASK_TIMEOUT_S).splitlines()
        assert accepted in ("OK", "+OK")
        return answer

    def shows(node, value):
        return lambda: kv.cli("-n", node, "get", "test_key", expect=None) == f"{value}\n"

    kv.compose("up", "-d")
    wait_up()
    assert "passed" in kv.cli("test")
    kv.cli("set", "test_key", "one")
    kv.until("the value on node2", shows("node2", "one"))
    kv.compose("restart", "kv-node1")
    wait_up()
    kv.compose("stop", "kv-node2")
    kv.cli("-n", "node3", "set", "test_key", "two")
    kv.compose("start", "kv-node2")
    wait_up()
    assert kv.cli("-n", "node2", "get", "test_key") == "two\n"
    kv.docker("network", "disconnect", kv.NETWORK, "simple-kv-node3")
    kv.cli("set", "test_key", "three")
    kv.docker("network", "connect", kv.NETWORK, "simple-kv-node3")
    kv.until("the value on node3", shows("node3", "three"))
    assert netcat("SET manual_key manual_value", 8081) == "OK"
    kv.until("the value by nc", lambda: netcat("GET manual_key", 8082) == "manual_value")
    kv.cli("del", "test_key")
    kv.compose("down")
    kv.compose("up", "-d")
    wait_up()
    assert kv.cli("get", "manual_key") == "manual_value\n"
