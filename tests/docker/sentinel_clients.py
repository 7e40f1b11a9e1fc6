"""The programs tests/clients/sentinel*, on the host or in the network of the containers."""

import contextlib
import json
import os
import select
import subprocess

import compose_cluster as kv
import nodepackages

PROGRAMS = {"sentinel.py": "/usr/bin/python3", "sentinel.rb": "ruby", "sentinel-ioredis.js": "node",
            "sentinel-redis.js": "node"}
BYSTANDER = "simple-kv-test-bystander"


@contextlib.contextmanager
def in_network():
    """Yields the words that run a program of the host with the address and the DNS of a container."""
    kv.docker("run", "-d", "--name", BYSTANDER, "--network", kv.NETWORK, "--entrypoint", "sleep", "simple-kv", "600")
    try:
        [shown] = json.loads(kv.docker("inspect", BYSTANDER))
        yield ["nsenter", "--target", str(shown["State"]["Pid"]), "--net", "unshare", "--mount", "sh", "-c",
               'mount --bind "$0" /etc/resolv.conf && exec "$@"', shown["ResolvConfPath"]]
    finally:
        kv.docker("rm", "-f", "-v", BYSTANDER)


class Counter:
    """One of the programs. It increments a key of its own."""

    def __init__(self, stack, name, prefix, sentinels):
        self.key, self.last = f"{name}@{sentinels[0]}", 0
        self.process = stack.enter_context(subprocess.Popen(
            [*prefix, PROGRAMS[name], kv.REPOSITORY / "tests" / "clients" / name, *sentinels], bufsize=0,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE,
            env={**os.environ, "NODE_PATH": str(nodepackages.install())}))
        stack.callback(self.process.kill)

    def ask(self):
        self.process.stdin.write(f"{self.key}\n".encode())

    def check(self):
        assert select.select([self.process.stdout], [], [], kv.COMMAND_TIMEOUT_S)[0], f"{self.key}: no reply"
        line = self.process.stdout.readline()
        assert line, f"{self.key}: the program has exited"
        before, self.last = self.last, int(line.split()[0])
        assert self.last > before, f"{self.key}: an increment was lost"


def count(counters):
    """All increment their keys at once."""
    for counter in counters:
        counter.ask()
    for counter in counters:
        counter.check()
