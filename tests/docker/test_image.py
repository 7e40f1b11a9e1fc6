"""What the image and the containers are like: process 1, user, signals, health, log noise."""

import json
import re
from datetime import datetime

import pytest

import compose_cluster as kv

pytestmark = pytest.mark.usefixtures("cluster")

USER = 10001
USER_OF_REDIS = 999
STOP_TIMEOUT_S = 5


def inside(*command):
    return kv.docker("exec", kv.container("node1"), *command)


def state(name):
    return json.loads(kv.docker("inspect", name))[0]["State"]


def log(name):
    return kv.run("sh", "-c", f"docker logs {name} 2>&1")


def stop_took_s(name):
    """From the signal to the end, by the times that the node and Docker have noted. So the time that a busy machine
    needs for Docker's commands does not count."""
    signalled = re.findall(r"^(\S+) INFO  SIG", log(name), re.M)[-1]
    return (datetime.fromisoformat(state(name)["FinishedAt"]) - datetime.fromisoformat(signalled)).total_seconds()


@pytest.fixture
def lone_node():
    """A node of its own, probed every second; its container's name."""
    name = "simple-kv-test-lone"
    kv.run("docker", "rm", "-f", name, expect=None)
    kv.docker("run", "-d", "--name", name, "--health-interval=1s", "--health-timeout=1s",
              "--health-retries=1", "-e", "KV_PUBLISH=127.0.0.1", "simple-kv")
    kv.until("the node to be healthy", lambda: state(name)["Health"]["Status"] == "healthy")
    yield name
    kv.docker("rm", "-f", "-v", name)


def test_process_1_is_the_server():
    assert inside("cat", "/proc/1/comm").strip() == "simple-kv"


def test_the_server_is_not_root_and_cannot_become_it():
    status = dict(line.split(":", 1) for line in inside("cat", "/proc/1/status").splitlines())
    assert status["Uid"].split() == [str(USER)] * 4
    assert status["Gid"].split() == [str(USER)] * 4
    assert int(status["CapBnd"], 16) == 0
    assert int(status["CapEff"], 16) == 0
    assert status["NoNewPrivs"].strip() == "1"


def test_the_program_has_the_usual_protections_of_debian(tmp_path):
    program = tmp_path / "simple-kv"
    kv.docker("cp", f"{kv.container('node1')}:/usr/local/bin/simple-kv", str(program))
    headers = kv.run("readelf", "--wide", "--program-headers", "--dynamic", "--dyn-syms", program)
    assert all(word in headers for word in ("GNU_RELRO", "BIND_NOW", " PIE", "__vsnprintf_chk", "__memcpy_chk"))
    assert re.search(r"GNU_STACK.* RW ", headers)
    assert not re.search("RPATH|RUNPATH", headers), "it must load the libraries that Debian updates"
    canaries = kv.run("objdump", "-d", "--no-show-raw-insn", program).count("<__stack_chk_fail")
    assert canaries > 300  # Debian's Lua brings about 100


def test_the_protections_let_a_script_switch_stacks():
    assert inside("redis-cli", "-p", "8080", "EVAL", "pcall(error) return 42", "0") == "42\n"


def test_the_user_is_a_number():
    # an orchestrator's "not as root" check cannot look names up
    config = json.loads(kv.docker("image", "inspect", "simple-kv"))[0]["Config"]
    assert config["User"] == f"{USER}:{USER}"


def test_data_belongs_to_the_server_and_all_else_is_read_only():
    assert inside("stat", "-c", "%u:%g %a", "/data").strip() == f"{USER}:{USER_OF_REDIS} 770"
    inside("sh", "-c", "echo x > /data/probe && rm /data/probe")
    for place in ("/probe", "/tmp/probe", "/usr/local/bin/probe"):
        kv.run("docker", "exec", kv.container("node1"), "touch", place, expect=1)


def test_labels_and_metadata():
    config = json.loads(kv.docker("image", "inspect", "simple-kv"))[0]["Config"]
    for label in ("title", "description", "licenses", "revision"):
        assert config["Labels"][f"org.opencontainers.image.{label}"]
    version = kv.docker("run", "--rm", "simple-kv", "--version").split()[1]
    assert config["Labels"]["org.opencontainers.image.version"] == version
    assert "/data" in config["Volumes"]
    assert "8080/tcp" in config["ExposedPorts"]
    assert config["StopSignal"] == "SIGTERM"
    assert config["Entrypoint"] == ["docker-entrypoint.sh"]


def test_the_image_holds_a_shell_and_nc_but_no_compiler():
    script = "for tool in nc sh gcc cc cmake ninja; do command -v $tool; done; true"
    assert inside("sh", "-c", script).split() == ["/usr/bin/nc", "/usr/bin/sh"]


def test_kv_cli_works_in_the_read_only_container_and_has_its_programs():
    assert "1 of 1 up" in inside("kv-cli", "status")
    inside("sh", "-c", "kv-cli set probe 1 && kv-cli del probe")
    assert "history" in inside("kv-cli", "rewind", "--from", "/data")
    inside("sh", "-c", "kv-cli backup /dev/shm/all.zst && rm /dev/shm/all.zst && openssl version")


def test_options_can_be_given_to_docker_run():
    assert kv.docker("run", "--rm", "simple-kv", "--version").startswith("simple-kv ")
    assert "--peers" in kv.docker("run", "--rm", "simple-kv", "--help")


@pytest.mark.parametrize("script, warns", [
    ("KV_PORT=6379 exec simple-kv", False),
    ("nc -lk 6379 & until nc -z localhost 6379; do :; done; exec simple-kv", True)], ids=["its own", "taken"])
def test_the_default_leader_port_keeps_no_node_from_starting(script, warns):
    """On the host's network, another program or node can have port 6379."""
    name = "simple-kv-test-beside"
    kv.docker("run", "-d", "--name", name, "-e", "KV_PUBLISH=127.0.0.1", "--entrypoint", "sh", "simple-kv", "-c",
              script)
    try:
        kv.until("the node to be ready", lambda: "ready: " in log(name))
        assert ("this node has no leader port" in log(name)) == warns
    finally:
        kv.docker("rm", "-f", "-v", name)


@pytest.mark.parametrize("start", ["simple-kv redis-server", "--entrypoint redis-server simple-kv", "simple-kv"])
def test_the_command_line_of_redis_works(start):
    name = "simple-kv-test-redis"

    def ask(*lines):
        text = "\t \t \t" + "\n".join(lines) + "\n"  # the blanks ask for the line protocol
        return kv.run("docker", "exec", "-i", name, "nc", "-N", "localhost", "6379", stdin=text)

    kv.docker("run", "-d", "--name", name, "--health-interval=1s", *start.split(),
              *"--requirepass secret --maxmemory 256mb --maxmemory-policy allkeys-lru --save 60 1".split())
    try:
        kv.until("the node to be healthy", lambda: state(name)["Health"]["Status"] == "healthy")
        assert "password" in ask("GET k")
        assert ask("AUTH secret", "SET k v", "CONFIG GET maxmemory").split()[-1] == str(256 << 20)
        kv.docker("restart", name)
        kv.until("the node to be ready again", lambda: log(name).count("ready: ") == 2)
        assert ask("AUTH secret", "GET k") == "OK\nv\n"
    finally:
        kv.docker("rm", "-f", "-v", name)


def test_the_health_check_is_the_documented_one():
    config = json.loads(kv.docker("inspect", kv.container("node1")))[0]["Config"]["Healthcheck"]
    second = 1_000_000_000
    assert config["Interval"] == 10 * second
    assert config["Timeout"] == 5 * second
    assert config["Retries"] == 3
    assert config["Test"] == ["CMD", "simple-kv", "healthcheck"]


def test_the_health_check_fails_where_no_server_runs():
    kv.run("docker", "run", "--rm", "simple-kv", "--healthcheck", expect=1)


def test_a_server_that_hangs_becomes_unhealthy(lone_node):
    kv.docker("kill", "-s", "STOP", lone_node)
    kv.until("unhealthy", lambda: state(lone_node)["Health"]["Status"] == "unhealthy")
    kv.docker("kill", "-s", "CONT", lone_node)
    kv.until("healthy again", lambda: state(lone_node)["Health"]["Status"] == "healthy")


@pytest.mark.parametrize("signal", ["TERM", "INT"])
def test_a_signal_stops_the_server_soon_and_with_exit_code_0(lone_node, signal):
    kv.docker("kill", "-s", signal, lone_node)
    kv.docker("wait", lone_node)
    assert stop_took_s(lone_node) < STOP_TIMEOUT_S
    assert state(lone_node)["ExitCode"] == 0


def test_stop_is_soon_with_clients_connected():
    with kv.Client("node3") as idle, kv.Client("node3") as asking:
        assert asking.ask("PING") == "+PONG"
        kv.compose("stop", "kv-node3")
        assert idle.socket.recv(1) == b""
    assert stop_took_s(kv.container("node3")) < STOP_TIMEOUT_S
    assert state(kv.container("node3"))["ExitCode"] == 0
    kv.compose("start", "kv-node3")
    kv.wait_linked()


def test_port_probes_and_health_checks_are_not_logged():
    kv.wait_linked()
    kv.wait_leader()
    before = logs()
    probed = last_probe()
    for port in kv.PORTS.values():
        for _ in range(10):
            kv.run("nc", "-z", "localhost", str(port))
    for peer in ("simple-kv-node2", "simple-kv-node3"):
        kv.docker("exec", kv.container("node1"), "nc", "-z", peer, "8080")
    kv.until("another health check", lambda: last_probe() != probed, kv.HEALTHY_TIMEOUT_S)
    assert logs() == before


def logs():
    """Without the events that repeat a line "linked to" at the next tick."""
    return {node: re.sub(r".* event: node\d (connected|returned).*\n", "", log(kv.container(node)))
            for node in kv.NODES}


def last_probe():
    return state(kv.container("node1"))["Health"]["Log"][-1:]
