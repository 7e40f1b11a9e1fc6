"""The cluster clients of redis-py, ioredis and node-redis, and BullMQ, on two shards of three nodes that get killed."""

import os
import random
import subprocess
import sys
from contextlib import ExitStack

from clitest import CONNECT, SERVER, Cli
from kvtest import BINARY, REPOSITORY, eventually
from leadertest import connect, followers, wait_leader
from shardtest import Shards, give_map, leader_address

TAGS = {"a": "{bar}", "b": "{foo}"}
MORE_ROUNDS = 12 if os.environ.get("KV_LONG") else 0


class Writer:
    """A program of tests/clients."""

    def __init__(self, directory, library, addresses, node_packages):
        self.library, self.out, self.errors = library, directory / f"{library}.out", directory / f"{library}.errors"
        self.is_closed = False
        clients = REPOSITORY / "tests" / "clients"
        program = ([sys.executable, clients / "shards.py"] if library == "python" else
                   ["node", clients / "shards.js", library])
        with open(self.out, "wb") as out, open(self.errors, "wb") as errors:
            self.process = subprocess.Popen([*program, *addresses], stdin=subprocess.PIPE, stdout=out, stderr=errors,
                                            env={**os.environ, "NODE_PATH": str(node_packages)})

    def close(self):
        self.is_closed = True
        self.process.kill()
        self.process.wait()
        self.process.stdin.close()

    def said(self, word, tag=""):
        assert self.process.poll() in (None, 0) or self.is_closed, self.errors.read_text()[-3000:]
        lines = self.out.read_text().split("\n")[:-1]
        return {line.removeprefix(f"{word} ") for line in lines if line.startswith(f"{word} {tag}")}

    def wait_writes(self):
        """Until the program has made further writes on each shard."""
        before = {tag: len(self.said("wrote", tag)) for tag in TAGS.values()}
        try:
            eventually(lambda: all(len(self.said("wrote", tag)) > count + 1 for tag, count in before.items()), 60,
                       f"{self.library} writes")
        except AssertionError as error:
            raise AssertionError(self.errors.read_text()[-3000:]) from error


def values_of(nodes, keys):
    def read():
        with connect(next(node for node in nodes if node.running)) as client:
            reply = client.ask("MGET", *keys)
            return not reply.is_error and reply.plain()
    return eventually(read, 30, "a leader answers")


def move_to_third_shard(kv, shards):
    """It gets the slots of both tags."""
    path = kv.directory / "new.shards"
    path.write_text(shards.text({"a": "0-4999", "b": "12500-16383", "c": "5000-12499"}))

    def run(step):  # a stall can change a leader, and the command then must run again
        done = Cli(shards.nodes, KV_BINARY=str(BINARY), KV_TIMEOUT="60")("reshard", step, path)
        assert done.returncode in (0, CONNECT, SERVER), done
        return done.returncode == 0

    eventually(lambda: run("copy"), 60, "the check passes while two nodes are down")
    for node in shards.nodes:
        if not node.running:
            node.start().wait_ready()
        give_map(node, path.read_text())
    eventually(lambda: run("finish"), 60, "the keys have moved")


def test_no_answered_write_is_lost_while_nodes_are_killed_and_a_shard_is_added(kv, node_packages):
    shards = Shards(kv, {"a": "0-8191", "b": "8192-16383", "c": "-"}, size={"a": 3, "b": 3})
    source = random.Random(1)
    addresses = [leader_address(node) for name in TAGS for node in shards[name]]

    def kill_and_write(victims):
        for node in victims:
            node.kill()
        for writer in writers:
            writer.wait_writes()

    with ExitStack() as stack:
        writers = []
        for library in ("python", "ioredis", "redis", "bullmq"):
            writers.append(Writer(kv.directory, library, addresses, node_packages))
            stack.callback(writers[-1].close)
        kill_and_write([])
        for _ in range(MORE_ROUNDS):
            victims = [source.choice([wait_leader(shards[name]), followers(shards[name])[0]]) for name in TAGS]
            kill_and_write(victims)
            for node in victims:
                node.start().wait_ready()
            shards.wait_ready()
        kill_and_write([wait_leader(shards[name]) for name in TAGS])
        for writer in writers:
            writer.process.stdin.close()
        *plain, jobs = writers
        for writer in writers:
            eventually(lambda writer=writer: "finished" in writer.out.read_text(), 60, f"{writer.library} finishes")
        eventually(lambda: jobs.said("wrote") <= jobs.said("ran"), 60, "each accepted job has run")

    move_to_third_shard(kv, shards)
    for tag in TAGS.values():
        keys = sorted(key for writer in plain for key in writer.said("wrote", tag))
        assert values_of(shards["c"], keys) == [key.removeprefix(tag).encode() for key in keys]
