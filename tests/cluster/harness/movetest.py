"""For tests of `kv-cli.sh move`: the running command, a proxy that stops it at a step, and applications."""

import itertools
import os
import re
import signal
import socket
import subprocess
import threading
from contextlib import closing, suppress

import redis

from clitest import Cli, heed_interrupts
from kvtest import BINARY, SLOWNESS, eventually, free_ports
from resp import RedisServer, Resp, encode
from securitytest import shut

AT_ONCE = "--switch", "--watch", "0"


class Move:
    """A running `kv-cli.sh move`."""

    def __init__(self, cli, path, *arguments):
        self.path = path
        with open(path, "wb") as log:
            self.process = subprocess.Popen([cli.script, "move", *arguments], env=cli.environment(), bufsize=0,
                                            stdin=subprocess.PIPE, stdout=log, stderr=log, start_new_session=True,
                                            preexec_fn=heed_interrupts)

    def says(self, pattern, times=1):
        def found():
            return len(re.findall(pattern, self.path.read_text())) >= times
        eventually(lambda: found() or self.process.poll() is not None, 60, f"the move says {pattern}")
        assert found(), self.path.read_text()
        return self

    def follows(self):
        return self.says("To switch over")

    def switch(self):
        self.process.stdin.write(b"switch\n")
        return self

    def ends(self, status=0):
        assert self.process.wait(60 * SLOWNESS) == status, self.path.read_text()
        return self

    def kill(self, number=signal.SIGKILL):
        if self.process.poll() is None:
            os.killpg(self.process.pid, number)
        self.process.wait(30)
        self.process.stdin.close()


class World:
    """Starts things, and stops them at the end of the test."""

    def __init__(self, directory, stack):
        self.stack, self.paths = stack, (directory / str(number) for number in itertools.count())

    def own(self, thing):
        return self.stack.enter_context(closing(thing))

    def redis(self, *options, **more):
        (directory := next(self.paths)).mkdir()
        return self.own(RedisServer(directory, "--repl-diskless-sync-delay", "0", *map(str, options), **more))

    def move(self, source, target, *options, **variables):
        """The side with a name is the node."""
        sides = [getattr(side, "name", None) or url(side) for side in (source, target)]
        cli = Cli([source if getattr(source, "name", None) else target], KV_BINARY=BINARY, **variables)
        move = Move(cli, next(self.paths), *sides, *options)
        self.stack.callback(move.kill)
        return move

    def tripwire(self, server, words):
        wire = self.own(Tripwire(server.port, words))
        wire.name = getattr(server, "name", None)
        return wire


def url(server):
    return server if isinstance(server, str) else f"redis://127.0.0.1:{server.port}"


def tell(server, *requests):
    """Returns the last reply, which can be an error."""
    with Resp("127.0.0.1", server.port) as conn:
        return [conn.ask(*request.split()).raw for request in requests][-1].decode().rstrip()


class Tripwire:
    """A proxy that holds back the first request with these words, until release()."""

    def __init__(self, port, words):
        self.name, self.host, self.port = "node1", "127.0.0.1", free_ports(1)[0]
        self.wanted = encode(words.split()).split(b"\r\n", 1)[1]
        self.tripped, self.released, self.drops = threading.Event(), threading.Event(), False
        self.sockets = [socket.create_server((self.host, self.port))]
        threading.Thread(target=self._accept, args=(port,), daemon=True).start()

    def _accept(self, port):
        with suppress(OSError):
            while True:
                pair = self.sockets[0].accept()[0], socket.create_connection((self.host, port))
                self.sockets += pair
                for ends in pair, pair[::-1]:
                    ends[0].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    threading.Thread(target=self._pass_on, args=ends, daemon=True).start()

    def _pass_on(self, source, target):
        with suppress(OSError):
            while data := source.recv(1 << 20):
                if not self.tripped.is_set() and self.wanted in data:
                    self.tripped.set()
                    if self.released.wait() and self.drops:
                        break
                target.sendall(data)
        shut(target)

    def wait(self):
        assert self.tripped.wait(60 * SLOWNESS)

    def release(self, drops=False):
        self.drops = drops
        self.released.set()

    def close(self):
        self.release(drops=True)
        for sock in self.sockets:
            shut(sock)
            sock.close()


class Application:
    """Calls step(client, number) with redis-py, again and again, and keeps the results of the acknowledged calls."""

    def __init__(self, port, step):
        self.results, self.errors, self.stops = [], [], threading.Event()
        self.thread = threading.Thread(target=self._run, args=(redis.Redis("127.0.0.1", port), step), daemon=True)
        self.thread.start()

    def _run(self, client, step):
        while not self.stops.wait(0.005):
            try:
                self.results.append(step(client, len(self.results) + len(self.errors)))
            except redis.RedisError as error:
                self.errors.append(str(error))

    def goes_on(self):
        goal = len(self.results) + 10
        eventually(lambda: len(self.results) >= goal, 30, "the application makes progress")

    def close(self):
        self.stops.set()
        self.thread.join(30)


HAPROXY = """
global
    stats socket {directory}/admin level admin
    maxconn 100
    nbthread 1
listen redis
    mode tcp
    bind 127.0.0.1:{port}
    timeout connect 5s
    timeout client 5m
    timeout server 5m
    server store 127.0.0.1:{first}
"""


class Balancer:
    def __init__(self, directory, first):
        self.directory, self.port = directory, free_ports(1)[0]
        (directory / "haproxy.cfg").write_text(HAPROXY.format(directory=directory, port=self.port, first=first))
        self.process = subprocess.Popen(["haproxy", "-q", "-db", "-f", directory / "haproxy.cfg"])
        eventually((directory / "admin").exists, 15, "HAProxy listens")

    def command_for(self, port):
        """Sends only new connections to this port."""
        return f"echo set server redis/store addr 127.0.0.1 port {port} | nc -NU {self.directory}/admin"

    def close(self):
        self.process.terminate()
        self.process.wait(30)
