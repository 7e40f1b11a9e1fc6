"""Runs real clients and proxies."""

import os
import socket
import subprocess
import sys
from pathlib import Path

from kvtest import REPOSITORY, SLOWNESS, eventually
from resp import Resp
from shortrun import skip_in_short_run

CLIENTS = REPOSITORY / "tests" / "clients"
DEADLINE_S = 60 * SLOWNESS
SYSTEM_PATH = os.pathsep.join((os.environ["PATH"], "/usr/sbin", "/sbin"))
# A check may take as long as `inter`; the others are the intervals while a state changes.
HAPROXY_DEFAULTS = """
defaults
    mode tcp
    timeout connect 10s
    timeout check 10s
    timeout client 30s
    timeout server 30s
    default-server check inter 3s fastinter 100ms downinter 100ms fall 2 rise 2 on-marked-down shutdown-sessions
"""


def python_with(library):
    """The interpreter with the latest "redis-py" or "celery". If tests/run.sh has not installed it, Debian's."""
    latest = REPOSITORY / "build-test" / library / "bin" / "python"
    return latest if latest.exists() else sys.executable


def run(*command, data=None, status=0, env=None):
    """The output of a program that ends by itself."""
    done = subprocess.run([str(word) for word in command], input=data, capture_output=True,
                          timeout=DEADLINE_S, env={**os.environ, **(env or {})},
                          **({} if data is not None else {"stdin": subprocess.DEVNULL}))
    out = done.stdout.decode("utf-8", "surrogateescape")
    assert done.returncode == status, (command, done.returncode, out[-3000:], done.stderr[-3000:])
    return out


class Proxy:
    """A process with a configuration file, ended with the test."""

    def __init__(self, directory, name, text, *command):
        self.path = directory / name
        self.path.write_text(text)
        self.log_path = directory / f"{name}.log"
        with open(self.log_path, "wb") as log:
            self.process = subprocess.Popen([*command, str(self.path)], stdin=subprocess.DEVNULL,
                                            stdout=log, stderr=log, env={**os.environ, "PATH": SYSTEM_PATH})

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.terminate()
        self.process.wait(DEADLINE_S)

    def answers(self, port):
        assert self.process.poll() is None, self.log_path.read_text()
        with Resp("127.0.0.1", port, timeout_s=2) as conn:
            return conn.ask("GET", "whether-it-answers").raw == b"$-1\r\n"

    def wait(self, port):
        eventually(lambda: self.answers(port), 30, f"it answers; {self.log_path.read_text()}")


class HAProxy(Proxy):
    """HAProxy, which also tells the states of its servers."""

    def __init__(self, directory, text):
        skip_in_short_run("HAProxy")
        self.socket_path = Path(f"/tmp/simple-kv-haproxy.{os.getpid()}")  # pytest's directories are too long for one
        super().__init__(directory, "haproxy.cfg", f"{text}\nglobal\n    stats socket {self.socket_path} level admin\n",
                         "haproxy", "-f")

    def __exit__(self, *_):
        super().__exit__()
        self.socket_path.unlink(missing_ok=True)

    def states(self):
        """{(proxy, server): (status, its last check)}"""
        with socket.socket(socket.AF_UNIX) as conn:
            conn.connect(str(self.socket_path))
            conn.sendall(b"show stat\n")
            text = b"".join(iter(lambda: conn.recv(65536), b"")).decode()
        head, *rows = [line.split(",") for line in text.splitlines() if line]
        return {(row[0], row[1]): (row[head.index("status")], row[head.index("check_status")]) for row in rows}
