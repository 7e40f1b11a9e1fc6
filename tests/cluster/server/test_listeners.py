"""Redis' unix socket, and several addresses in `bind`."""

import os
import socket
import stat
import subprocess
import tempfile
from pathlib import Path

import pytest

from kvtest import BINARY, clean_environment, eventually, free_ports
from resp import Resp


class UnixResp(Resp):
    def __init__(self, path):
        super().__init__(str(path), 0)

    def open(self):
        self.sock, self.buffer = socket.socket(socket.AF_UNIX), bytearray()
        self.sock.settimeout(60)
        self.sock.connect(self.address[0])


@pytest.fixture
def path():
    """A short one: a socket's path has at most 107 bytes."""
    with tempfile.TemporaryDirectory(dir="/tmp") as directory:
        yield Path(directory) / "s"


@pytest.mark.parametrize("threads", [0, 2])
def test_a_client_of_the_socket_sends_and_gets_long_values(kv, path, threads):
    node = kv.node(unixsocket=path, unixsocketperm=660, io_threads=threads)
    assert stat.S_IMODE(path.stat().st_mode) == 0o660
    value = os.urandom(1 << 20)
    with UnixResp(path) as client:
        client.value("SET", "k", value)
        assert client.value("GET", "k") == value
        assert b" addr=127.0.0.1:0 " in client.value("CLIENT", "INFO")
        node.stop()
    assert not path.exists()


def test_only_an_abandoned_socket_is_replaced(kv, path):
    def refused():
        done = kv.run("--port", 0, "--unixsocket", path, deadline_s=60)
        return done.returncode == 1 and "another server or file is there" in done.stderr

    path.write_text("mine")
    assert refused() and path.read_text() == "mine"
    path.unlink()
    node = kv.node(unixsocket=path)
    assert refused()
    node.kill()
    assert path.exists()
    node.start().wait_ready()
    with UnixResp(path) as client:
        client.value("SET", "k", "v")


def test_the_leader_answers_on_the_sockets_of_all_nodes(kv, path):
    ports = free_ports(4)
    peers = f"127.0.0.1:{ports[0]},127.0.0.1:{ports[1]}"
    for i in 0, 1:
        kv.prepare(port=ports[i], leader_port=ports[2 + i], peers=peers, unixsocket=f"{path}{i}").start()

    def answerer(i):
        with UnixResp(f"{path}{i}") as client:
            return [line for line in client.ask("INFO", "server").raw.split() if line.startswith(b"process_id:")]

    def same():
        first = answerer(0)
        return first and first == answerer(1)

    eventually(same, 60, "one node answers on both sockets")


def tcp_sockets(pid):
    """The inodes of the TCP sockets of a process."""
    own = {os.readlink(link) for link in Path(f"/proc/{pid}/fd").iterdir()}
    lines = Path(f"/proc/{pid}/net/tcp").read_text().splitlines()[1:]
    return own & {f"socket:[{line.split()[9]}]" for line in lines}


def test_port_0_leaves_only_the_socket(path):
    words = ["redis-server", "--port", "0", "--unixsocket", path, "--bind", "0.0.0.0", "--save", ""]
    with subprocess.Popen([BINARY, *words], cwd=path.parent, env=clean_environment()) as node:
        def writes():
            with UnixResp(path) as client:
                return not client.ask("SET", "k", "v").is_error
        try:
            eventually(writes, 60, "the node answers")
            eventually(lambda: not tcp_sockets(node.pid), 10, "no TCP port is open")
        finally:
            node.terminate()
    assert node.returncode == 0


def test_the_health_check_of_the_image_finds_a_node_whose_port_has_moved(kv):
    closed, web = free_ports(2)
    check = ["--healthcheck", "--port", closed, "--http-port", web]
    assert kv.run(*check, "--leader-port", "auto", deadline_s=60).returncode == 1
    kv.node(http_port=web)
    eventually(lambda: kv.run(*check, "--leader-port", "auto", deadline_s=60).returncode == 0, 60, "it is healthy")
    assert kv.run(*check, deadline_s=60).returncode == 1


def test_a_node_listens_on_each_address_of_bind(kv):
    node = kv.prepare()
    node.arguments = lambda: ["redis-server", "--save", "", "--bind", "127.0.0.1", "127.0.0.2", "-203.0.113.7",
                              "--requirepass", "x", "--port", str(free_ports(1)[0])]
    node.start().wait_ready()
    for host in "127.0.0.1", "127.0.0.2":
        with Resp(host, node.port) as client:
            assert client.ask("GET", "k").raw.startswith(b"-NOAUTH")
