"""Machines for `init` and `join` with --dir: a directory and an address each."""

import re
import signal
import socket
import ssl
import subprocess
from collections.abc import Iterator
from contextlib import nullcontext, suppress
from pathlib import Path
from typing import Any

import pytest
import redis

from kvtest import BINARY, SANITIZED, WORKER, clean_environment, eventually, known_keys


def address(number: int) -> str:
    """The machines use the default ports, so each process of pytest has addresses of its own."""
    return f"127.8.{WORKER}.{number}"


def environment(**variables: str) -> dict[str, str]:
    return clean_environment({**({} if SANITIZED else known_keys()), "KV_TIMEOUT": "60", **variables})


class Machine:
    def __init__(self, home: Path, host: str) -> None:
        self.home, self.host, self.config = home, host, home / "simple-kv.conf"
        self.log = home.with_suffix(".log")
        self.program: Any = BINARY  # of init and join
        self.node_program: Any = BINARY
        self.node_flags: list[str] = []
        self.entered: Any = nullcontext
        self.process: subprocess.Popen | None = None

    def run(self, *words: str, token: str = "", status: int = 0) -> subprocess.CompletedProcess:
        with self.entered():
            done = subprocess.run([self.program, *words, "--dir", self.home, "--address", self.host], input=token,
                                  env=environment(), capture_output=True, text=True, timeout=120)
        assert done.returncode == status, done
        return done

    def token(self, *words: str) -> str:
        return self.run("init", "--token", *words).stdout

    def join(self, token: str, *words: str) -> str:
        return self.run("join", *words, token=token).stderr

    def refusal(self, *words: str, token: str = "", status: int = 1) -> str:
        before = self.files()
        message = self.run(*words, token=token, status=status).stderr
        assert self.files() == before
        return message

    def files(self) -> dict[str, str]:
        """Without the one that a running node or gateway writes."""
        return {path.name: path.read_text() for path in self.home.glob("*")
                if path.is_file() and ".members" not in path.name}

    def add(self, text: str, name: str = "simple-kv.conf") -> None:
        self.home.mkdir(exist_ok=True)
        with open(self.home / name, "a") as file:
            file.write(text + "\n")

    def drop(self, setting: str) -> None:
        self.config.write_text(re.sub(rf"^{setting} = .*\n", "", self.config.read_text(), flags=re.M))

    def setting(self, name: str) -> str | None:
        found = re.search(rf"^{name} = (.*(\n .*)*)", self.config.read_text(), re.M)
        return "".join(found[1].split()) if found else None

    def start(self) -> None:
        with open(self.log, "a") as log, self.entered():
            self.process = subprocess.Popen([self.node_program, "--config", self.config, *self.node_flags],
                                            stderr=log, env=environment())
            where = self.setting("bind"), self.setting("port")
            eventually(lambda: socket.create_connection(where).close() is None, 20, f"{self.host} listens")

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()

    def client(self, port: int = 6379, **login: str) -> redis.Redis:
        return redis.Redis(self.host, port, ssl=bool(self.setting("tls-cert")), ssl_ca_certs=self.home / "cluster.crt",
                           **(login or {"password": self.files()["kv.secret"].strip()}))

    def info(self) -> dict[str, Any]:
        """Empty while the node does not answer."""
        with suppress(redis.RedisError), self.client(8080) as client:
            return client.info("everything")
        return {}

    def tool_environment(self) -> dict[str, str]:
        tls = {"KV_CA": f"{self.home}/cluster.crt"} if self.setting("tls-cert") else {}
        return environment(KV_NODES=f"{self.host}:8080", KV_PASSWORD_FILE=f"{self.home}/kv.secret", **tls)

    def tool(self, *words: str, within: tuple[str, ...] = ()) -> str:
        return subprocess.run([*within, BINARY, *words], env=self.tool_environment(), stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, timeout=120).stdout

    def wait_whole(self, count: int) -> None:
        def is_whole() -> bool:
            info = self.info()
            voters = [info.get(field) for field in ("voters_count", "voters_may_fail", "leader_port_ready")]
            is_up = re.search(r"^(\d+) of \1 up$", self.tool("status"), re.M)  # in all shards
            return voters == [count, (count - 1) // 2, 1] and bool(is_up)

        eventually(is_whole, 30, f"{self.host} has {count} healthy voters")

    def is_trusted_by(self, certificates: Path, host: str = "") -> bool:
        context = ssl.create_default_context(cafile=certificates)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        try:
            with socket.create_connection((self.host, 8080), 60) as plain:
                context.wrap_socket(plain, server_hostname=host or self.host).close()
        except ssl.SSLCertVerificationError:
            return False
        return True


class Site:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.made: list[Machine] = []

    def machine(self, number: int) -> Machine:
        self.made.append(Machine(self.directory / f"m{len(self.made)}", address(number)))
        return self.made[-1]

    def machines(self, count: int = 3) -> list[Machine]:
        return [self.machine(number + 1) for number in range(count)]


def set_up_and_start(machines: list[Machine], *words: str) -> str:
    """Returns the token. All these clusters have one password, so that its key is derived only once.
    Without words, the cluster has no TLS."""
    words = words or ("--no-tls",)
    machines[0].add("a-made-up-cluster-password", "kv.secret")
    token = machines[0].run("init", *words, *(machine.host for machine in machines)).stdout
    machines[0].start()
    for machine in machines[1:]:
        machine.join(token)
        machine.start()
    return token


def begin(machines: list[Machine], *words: str) -> str:
    token = set_up_and_start(machines, *words)
    machines[0].wait_whole(len(machines))
    return token


def add_first_shard(members: list[Machine], new: list[Machine]) -> str:
    """Runs `init --shard` on these members, and restarts them. Returns the token."""
    for member in members:
        voters = member.info()["voters_count"]
        done = member.run("init", "--shard", "--yes", *(machine.host for machine in new))
        assert "Restart the node" in done.stderr and member.process
        member.process.terminate()
        member.process.wait()
        member.start()
        eventually(lambda: [member.info().get(field) for field in ("voters_may_fail", "leader_port_ready")]
                   == [(voters - 1) // 2, 1], 30, f"{member.host} is back")
    return done.stdout


def join_shard(machines: list[Machine], token: str) -> None:
    for machine in machines:
        machine.join(token)
        machine.start()


def write_map(machine: Machine, text: str) -> None:
    (machine.home / "shards.conf").write_text(text)
    assert machine.process
    machine.process.send_signal(signal.SIGHUP)


def wait_shards_green(machines: list[Machine]) -> None:
    def is_green(machine: Machine) -> bool:
        print(said := machine.tool("status"))
        warns = re.search("map|slots|TRYAGAIN|no leader|init --update", said)
        return f"{len(machines)} of {len(machines)} up" in said and not warns

    eventually(lambda: all(map(is_green, machines)), 30, "all shards are up, and agree")


@pytest.fixture(name="site")
def site_fixture(tmp_path: Path) -> Iterator[Site]:
    site = Site(tmp_path)
    yield site
    for machine in site.made:
        machine.kill()
        if machine.process:
            print(machine.host, machine.log.read_text()[-3000:])
