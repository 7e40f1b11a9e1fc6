"""One table of an operator's tasks, typed beside a node with no variable set: in Compose, in the image for Redis, and
with sudo on a machine with the package. Each node needs a password. Also the status page's advice that names `join`."""

import html
import os
import re
import shlex
import subprocess

import pytest

import compose_cluster as kv
from machines import Machine, build_image, build_package

TIMEOUT_S = 120
CONTAINER = "simple-kv-test-operator"
ALL, CLUSTER, ALONE = {1, 3}, {3}, {1}

# (numbers of nodes, command, exit status, pattern in its output). The operator is beside node2.
TASKS = [
    (ALL, "simple-kv healthcheck", 0, ""),
    (ALL, "simple-kv status", 0, r"(?m)^node2 .*\bup\b"),
    (CLUSTER, "simple-kv status", 0, "3 of 3 up"),
    (ALL, "simple-kv status --json", 0, '"node2"'),
    (ALL, "kv-cli status", 0, r"(?m)^node2 .*\bup\b"),
    (ALL, "kv-cli set fruit apple", 0, "OK"),
    (ALL, "simple-kv backup /dev/shm/all.backup", 0, ""),
    (ALL, "simple-kv check /dev/shm/all.backup", 0, ""),
    (CLUSTER, "simple-kv backup -n node3 /dev/shm/other.backup", 0, ""),
    (ALL, "simple-kv call GETRANGE fruit 0 -1", 0, "apple"),
    (ALL, "kv-cli del fruit", 0, "1"),
    (ALL, "simple-kv restore --yes /dev/shm/all.backup", 0, ""),
    (ALL, "simple-kv export", 0, "apple"),
    (ALL, "kv-cli call FLUSHALL", 0, "OK"),
    (ALL, "simple-kv rewind before-flush --yes", 0, "undo the rewind"),
    (ALL, "kv-cli get fruit", 0, "apple"),
    (CLUSTER, "simple-kv failover node1", 0, "node1"),
    (CLUSTER, "simple-kv safe-to-stop node3", 0, "node3"),
    (CLUSTER, "simple-kv forget node3", 0, "node3"),
    (ALONE, "simple-kv failover node2", 0, "node2"),
    (ALONE, "simple-kv safe-to-stop", 1, "node2"),
    (ALONE, "simple-kv forget node3", 4, "node3"),
]

# The two other nodes are plain processes. The tools connect from 127.0.0.1, so these two demand TLS.
PACKAGE = """set -e
dpkg -i /root/simple-kv_*.deb
systemctl stop simple-kv
rm -rf /var/lib/simple-kv/*
cd /etc/simple-kv
kv-cli secret kv.secret
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=kv -keyout node.key -out node.crt
rm /usr/bin/openssl
chgrp simple-kv kv.secret node.key && chmod 640 node.key
printf '%s = %s\\n' name node2 bind 127.0.0.1 advertise 127.0.0.1:7000 port 7000 leader-port 7001 \\
    peers 127.0.0.11:7000,127.0.0.1:7000,127.0.0.13:7000 bootstrap-expect 3 \\
    password-file $PWD/kv.secret tls-cert $PWD/node.crt tls-key $PWD/node.key >>simple-kv.conf
for n in 1 3; do
    systemd-run simple-kv --config $PWD/simple-kv.conf --name node$n --data-dir /root/node$n \\
        --bind 127.0.0.1$n --advertise 127.0.0.1$n:7000
done
systemctl start simple-kv
useradd -m ann
echo 'ann ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/ann
"""


def do_tasks(nodes, *prefix):
    def is_settled():
        info = kv.run(*prefix, "kv-cli", "call", "INFO", "all", expect=None).split()
        return {"leader_port_ready:1", f"peers_linked:{nodes - 1}", f"voters_may_fail:{nodes // 2}"} <= set(info)

    kv.until("the nodes to have a leader", is_settled, TIMEOUT_S)
    kv.until("all nodes to be up",
             lambda: f"{nodes} of {nodes} up" in kv.run(*prefix, "simple-kv", "status", expect=None), TIMEOUT_S)
    for sizes, command, status, pattern in TASKS:
        if nodes in sizes:
            done = subprocess.run([*prefix, *command.split()], input="", text=True, capture_output=True,
                                  timeout=TIMEOUT_S)
            assert done.returncode == status and re.search(pattern, done.stdout + done.stderr), done


@pytest.mark.xdist_group("cluster")
def test_compose(image, tmp_path, monkeypatch):
    secret = tmp_path / "kv.secret"
    kv.cli("secret", str(secret))
    os.chown(secret, -1, 10001)
    monkeypatch.setenv("KV_PASSWORD_FILE", str(secret))  # for docker-compose.yml
    kv.compose("down", "-v")
    try:
        kv.compose("up", "-d")
        do_tasks(3, "docker", "exec", kv.container("node2"))
    finally:
        kv.compose("down", "-v", "-t", "0")


@pytest.mark.xdist_group("cluster")
def test_the_image_for_redis(redis_image):
    try:
        kv.docker("run", "-d", "--name", CONTAINER, "--network=none", kv.REDIS_IMAGE,
                  "redis-server", "--requirepass", "tiger", "--port", "7000", "--name", "node2")
        do_tasks(1, "docker", "exec", CONTAINER)
    finally:
        kv.run("docker", "rm", "-f", "-v", CONTAINER, expect=None)


def test_the_package(image):
    machine = Machine(f"{CONTAINER}-machine")
    build_image()
    try:
        machine.start()
        machine.copy(build_package("1.0"), "/root")
        machine.wait_up()
        machine.run(PACKAGE, timeout_s=TIMEOUT_S)
        do_tasks(3, "docker", "exec", "-u", "ann", "-w", "/home/ann", machine.name, "sudo")
        machine.run("systemctl stop simple-kv && simple-kv rewind latest --output /root/stopped.backup")
    finally:
        machine.remove()


def follow_advice(member, title, new):
    """Types the advice's two commands: one on the member, and one on the new machine."""
    def read_advice():
        page = member.run("curl -s -u viewer:tiger http://127.0.0.1:8090/", expect=None)
        return re.search(f"<h3>{title}</h3>(.*?)</li>", page)

    init, join = map(html.unescape, re.findall("<code>(sudo .*?)</code>", kv.until(title, read_advice, TIMEOUT_S)[1]))
    token = member.run(init, timeout_s=TIMEOUT_S)
    assert "This machine has joined" in new.run(f"{join} 2>&1 <<<{shlex.quote(token)}", timeout_s=TIMEOUT_S)
    kv.until("three voters", lambda: re.search("1 more may fail.*3 of 3 up", new.run("simple-kv status", None), re.S),
             TIMEOUT_S)


def test_the_advice_of_the_status_page_adds_and_replaces_a_machine(image):
    first, second, third, successor = machines = [Machine(f"{CONTAINER}-{number}") for number in range(4)]
    build_image()
    package = build_package("1.0")
    try:
        for machine in machines:
            machine.start()
        for machine in machines:
            machine.copy(package, "/root")
            machine.wait_up()
            machine.run("dpkg -i /root/simple-kv_*.deb", timeout_s=TIMEOUT_S)
        hosts = " ".join(machine.run("hostname -I").split()[0] for machine in (first, second))
        token = first.run(f"simple-kv init {hosts}", timeout_s=TIMEOUT_S)
        second.run(f"simple-kv join <<<{shlex.quote(token)}", timeout_s=TIMEOUT_S)
        add_viewer = "simple-kv call ACL SETUSER viewer on '>tiger' +info"
        kv.until("a login for the page", lambda: "OK" in first.run(add_viewer, None), TIMEOUT_S)
        follow_advice(second, "Only two nodes vote", third)
        first.remove()
        follow_advice(third, "node1 is not reachable", successor)
        successor.run("grep -x 'name = node1' /etc/simple-kv/simple-kv.conf")
    finally:
        for machine in machines:
            machine.remove()
