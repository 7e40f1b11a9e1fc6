"""A copy of the source tree, in which tests type the commands of the documents as a reader would."""

import os
import shutil
import subprocess

from clitest import CLI, Cli, ports_for_up
from kvtest import BINARY, REPOSITORY, SLOWNESS, Conn, eventually

FAKE_TOOLS = {"cmake": "exit 0", "dpkg-query": "printf installed"}


class Tree(Cli):
    """The copy, with the program under test as its build, and three nodes on free ports."""

    def __init__(self, directory):
        self.root = directory / "tree"
        (self.root / "build").mkdir(parents=True)
        (self.root / "build" / "simple-kv").symlink_to(BINARY)
        (self.root / "build" / "build.ninja").touch()
        shutil.copy(CLI, self.root)
        for part in "src/cli", "docker":
            shutil.copytree(REPOSITORY / part, self.root / part)
        tools = directory / "tools"
        tools.mkdir()
        for name, body in FAKE_TOOLS.items():
            (tools / name).write_text(f"#!/bin/sh\n{body}\n")
            (tools / name).chmod(0o755)
        self.ports = dict(zip(("node1", "node2", "node3"), ports_for_up(3)))
        super().__init__(",".join(f"{name}=localhost:{port}" for name, port in self.ports.items()),
                         script=self.root / "kv-cli.sh", PATH=f"{tools}:{os.environ['PATH']}")

    def run(self, commands):
        done = subprocess.run(["bash", "-e", "-c", commands], cwd=self.root, capture_output=True,
                              env=self.environment(), timeout=180 * SLOWNESS, text=True)
        assert done.returncode == 0, (commands, done.stdout, done.stderr)
        return done.stdout

    def type(self, command):
        """What a terminal shows of it: stdout and stderr, whatever the exit status is. The nodes'
        documented ports stand for those of this tree."""
        ports = [(documented - below, port - below) for below in (0, 10)
                 for documented, port in zip((8081, 8082, 8083), self.ports.values())]
        for documented, port in ports:
            command = command.replace(str(documented), str(port))
        done = subprocess.run(["bash", "-c", command], cwd=self.root, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, timeout=180 * SLOWNESS,
                              env=self.environment({"FAKETTY": "1"}))  # for redis-cli
        for documented, port in ports:
            done.stdout = done.stdout.replace(str(port), str(documented))
        return done.stdout

    def ask(self, node, *words):
        with Conn("127.0.0.1", self.ports[node]) as conn:
            return conn.cmd(*words)

    def everywhere(self, key, value):
        for node in self.ports:
            eventually(lambda node=node: self.ask(node, "GET", key) == value, 30,
                       f"{key} is {value} on {node}")
