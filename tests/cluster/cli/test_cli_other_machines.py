"""kv-cli.sh on a Mac, on systems that cannot build or lack IPv6, and with only `docker compose`.

Docker is imitated here. tests/docker/test_cli_mac.py has a real one.
"""

import os
import re
import shutil
import subprocess
import time

import pytest

import netns
from clitest import CLI, CONNECT, MISSING, USAGE, Cli, answering, fails, nodes_list, ports_for_up, rows
from kvtest import BINARY, REPOSITORY
from oldshell import like_a_mac

# Runs the container's command on this machine, with the routes changed to the nodes of the test.
DOCKER = """case $1 in
ps) printf 'simple-kv-node%s\\n' 1 2 3 ;;
run)
    until [ "$1" = --entrypoint ]; do
        case $1 in SIMPLE_KV_*) export "$1" ;; esac
        shift
    done
    shift 3
    SIMPLE_KV_ROUTES=$(echo "$SIMPLE_KV_ROUTES" | sed "$TO_NODES") PATH=$WHOLE_PATH
    unset OSTYPE
    exec bash "$@" ;;
esac"""


def tool(directory, name, body):
    (directory / name).unlink(missing_ok=True)
    (directory / name).write_text(f"#!/bin/sh\n{body}\n")
    (directory / name).chmod(0o755)


@pytest.fixture
def script(tmp_path):
    root = tmp_path / "a tree"
    for part in "src/cli", "docker":
        shutil.copytree(REPOSITORY / part, root / part)
    shutil.copy(REPOSITORY / "CMakeLists.txt", root)
    return shutil.copy(CLI, root)


@pytest.fixture
def mac(script, tmp_path):
    return Cli("", script=script, **like_a_mac(tmp_path / "bin"))


def test_a_mac_shows_help_and_version_without_docker(mac):
    for word in "help", "--help", "--version":
        assert mac.out(word) == Cli("").out(word)
    fails(mac(), USAGE, "Usage:")


def test_without_the_program_the_help_comes_from_its_image_or_from_the_script(script, tmp_path):
    (tmp_path / "bin").mkdir()
    for name in "bash env readlink cat sed".split():
        (tmp_path / "bin" / name).symlink_to(shutil.which(name))
    cli = Cli("", script=script, PATH=str(tmp_path / "bin"), KV_BINARY="")
    assert b"backup FILE|-" in cli.out("help")
    done = cli("backup", "--help")
    assert (done.returncode, done.stdout) == (0, cli.out("help")) and b"only the program" in done.stderr
    tool(tmp_path / "bin", "docker", f'[ "$1" = run ] || exit 0; shift 7; exec {os.path.abspath(BINARY)} "$@"')
    assert b"--all-shards" in cli.out("backup", "--help")


def test_a_mac_runs_the_script_in_a_container(kv, mac, tmp_path):
    cluster = kv.cluster(3)
    tool(tmp_path / "bin", "docker", DOCKER)
    mac.env["WHOLE_PATH"] = os.environ["PATH"]
    mac.env["TO_NODES"] = ";".join(f"s/simple-kv-{node.name}:8080/{node.address}/" for node in cluster)
    cluster[0].cmd("SET", "routed", "yes")
    assert mac.out("get", "routed") == b"yes\n"  # so nothing is written to a cluster at the usual ports
    assert mac.out("-n", "node2", "set", "up", b"two  words \xff") == b"OK\n"
    assert mac.out("get", "up", "-n", "node2") == b"two  words \xff\n"
    assert mac.out("set", "", "-", stdin=b"piped") == b"OK\n"
    assert mac.out("get", "") == b"piped\n"
    assert mac.out("del", "") == b"1\n"
    fails(mac("get", ""), MISSING, "not found")
    table, summary = rows(mac.out("status"))
    assert table["node3"][:2] == ["localhost:8083", "up"] and summary.startswith("3 of 3 up")


def test_a_mac_says_what_it_needs(mac, tmp_path):
    fails(mac("get", "key"), 1, "bash 4.4", "or else Docker")
    fails(mac("-n", "node2", "BACKUP", "file"), 1, "backup needs bash 4.4")
    fails(mac("rewind"), 1, "rewind needs bash 4.4", "run: docker run ")
    fails(mac("up"), 1, "run: docker compose up -d\n")
    fails(mac("down", "--docker", "node3"), 1, "run: docker compose stop kv-node3\n")
    fails(mac("get", "key", env={"KV_NODES": "localhost:1"}), 1, "KV_NODES needs bash 4.4")
    tool(tmp_path / "bin", "docker", "exit 1")
    fails(mac("get", "key"), CONNECT, "Docker does not answer")
    tool(tmp_path / "bin", "docker", '[ "$1" = ps ]')
    fails(mac("get", "key"), CONNECT, "no image simple-kv yet (docker compose up -d")
    (tmp_path / "a tree/.env").write_text("KV_CA=./ca.crt\n")
    fails(mac("get", "key"), 1, "KV_CA needs bash 4.4")


def test_a_new_bash_does_not_replace_the_tools_of_gnu(mac, tmp_path):
    tool(tmp_path / "bin", "bash", f'exec {shutil.which("bash")} "$@"')
    fails(mac("get", "key"), 1, "GNU's coreutils")


@pytest.fixture
def linux(script, tmp_path):
    """A machine without a compiler, apt-get and Docker."""
    (tmp_path / "bin").mkdir()
    for name in "bash cat env grep head id mktemp readlink rm tail timeout tr".split():
        (tmp_path / "bin" / name).symlink_to(shutil.which(name))
    return Cli(f"localhost:{ports_for_up(1)[0]}", script=script, PATH=str(tmp_path / "bin"))


def test_up_names_docker_and_installs_nothing_where_it_cannot_build(linux, tmp_path):
    tools = tmp_path / "bin"
    least = re.search(r"cmake_minimum_required\(VERSION (.*)\)", (REPOSITORY / "CMakeLists.txt").read_text())[1]
    tool(tools, "id", "echo 0")
    tool(tools, "apt-get", '[ "$1" = update ] || { echo "apt-get $1" >&2; exit 1; }')
    fails(linux("up"), 1, "the build needs cmake", "install.md", "./kv-cli.sh up --docker")
    tool(tools, "cmake", "echo cmake version 3.25.1")
    fails(linux("up"), 1, "the build needs cc", "install.md")
    tool(tools, "cc", "")
    done = fails(linux("up"), 1, f"CMake {least}, and this system has 3.25", "up --docker")
    assert b"Installing" not in done.stderr
    tool(tools, "cmake", f"echo cmake version {least}.0")
    fails(linux("up"), 1, "apt-get install", "up --docker")


def test_messages_name_the_compose_that_the_machine_has(linux, tmp_path):
    fails(linux("get", "key"), CONNECT, "docker compose up -d")
    tool(tmp_path / "bin", "docker-compose", "")
    fails(linux("get", "key"), CONNECT, "docker-compose up -d")


def test_the_build_of_the_image_is_shown_only_if_it_fails(kv, linux, tmp_path):
    (tmp_path / "bin/sleep").symlink_to(shutil.which("sleep"))
    tool(tmp_path / "bin", "docker", '[ "$*" != "compose build" ] || { echo Step 1; exit $BUILT; }')
    linux.env["KV_NODES"] = nodes_list(kv.cluster(1))
    fails(linux("up", "--docker", env={"BUILT": "1"}), 1, "Step 1", "docker compose could not build")
    done = linux("up", "--docker", env={"BUILT": "0"})
    assert done.returncode == 0 and b"Step 1" not in done.stdout + done.stderr


def test_only_a_long_wait_for_a_node_is_explained():
    with answering(b"ERROR LOADING a reason\n+OK\n") as nodes:
        began = time.monotonic()
        with Cli(nodes).start("get", "key") as waiting:
            try:
                assert waiting.stderr.readline() == b"Waiting for node1: a reason\n"
                assert time.monotonic() - began >= 2
            finally:
                waiting.terminate()


def test_a_closed_port_of_localhost_is_refused_in_a_container_without_ipv6(tmp_path):
    if reason := netns.why_not():
        pytest.skip(reason)
    (tmp_path / "hosts").write_text("127.0.0.1 localhost\n::1 localhost\n")
    script = 'ip link set lo up && ip -6 address flush lo && mount --bind "$1" /etc/hosts && exec "$2" get key'
    done = subprocess.run(["unshare", "--net", "--mount", "sh", "-c", script, "sh", tmp_path / "hosts", CLI],
                          env=Cli([], KV_NODES="localhost:8081").environment(), capture_output=True, timeout=120)
    fails(done, CONNECT, "Connection refused", "no node runs there")
