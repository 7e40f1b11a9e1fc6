"""A real etcd and real DNS servers, for nodes that find each other by them.

    Etcd        one etcd with TLS and a user, which can be killed, stopped and started again
    Dns         dnsmasq, and the `prefix` for nodes that ask it instead of the machine's DNS server
    Consul      Consul, and its `prefix`
"""

import os
import random
import signal
import socket
import subprocess
import threading

import pytest

from kvtest import SLOWNESS, eventually, free_ports

USER, PASSWORD = "kv", "a:password"  # the first colon ends the name


class Service:
    """One process, which the test may end and start again."""

    process = None

    def launch(self, *command, log, ready):
        """Returns when it has logged `ready`."""
        # In a session of its own: if one process of a group stands still, the kernel wakes the whole group when
        # certain others end.
        with open(log, "wb") as output:
            self.process = subprocess.Popen([str(word) for word in command], stdout=output, stderr=output,
                                            stdin=subprocess.DEVNULL, start_new_session=True)
        eventually(lambda: ready in log.read_text(), 10, f"{command[0]} logs '{ready}'")

    def kill(self):
        if self.process:
            self.process.send_signal(signal.SIGCONT)
            self.process.kill()
            self.process.wait(10 * SLOWNESS)
        self.process = None

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()


class Etcd(Service):
    """Only `user` may read and write there, and only below /kv/. protected=False: anybody may, until protect()
    is called. flags: for the program etcd."""

    def __init__(self, directory, authority, *flags, protected=True):
        self.directory, self.authority, self.flags = directory, authority, flags
        self.certificate, self.key = authority.sign("etcd")
        self.port, self.peer_port = free_ports(2)
        self.login = directory / "etcd.login"
        self.login.write_text(f"{USER}:{PASSWORD}\n")
        self.start()
        if protected:
            self.protect()

    def protect(self):
        self.ctl("user", "add", "root:root")
        self.ctl("user", "add", f"{USER}:{PASSWORD}")
        self.ctl("role", "add", "nodes")
        self.ctl("role", "grant-permission", "nodes", "--prefix=true", "readwrite", "/kv/")
        self.ctl("user", "grant-role", USER, "nodes")
        self.ctl("auth", "enable")

    def start(self):
        here, peers = f"https://127.0.0.1:{self.port}", f"http://127.0.0.1:{self.peer_port}"
        self.launch("etcd", "--data-dir", self.directory / "etcd.data", "--cert-file", self.certificate,
                    "--key-file", self.key, "--listen-client-urls", here, "--advertise-client-urls", here,
                    "--listen-peer-urls", peers, "--initial-advertise-peer-urls", peers,
                    "--initial-cluster", f"default={peers}", *self.flags, log=self.directory / "etcd.log",
                    ready="ready to serve client requests")

    def options(self, prefix):
        return {"discover": f"etcds://127.0.0.1:{self.port}/kv/{prefix}", "discover_login": self.login,
                "discover_ca": self.authority.certificate}

    def ctl(self, *words):
        done = subprocess.run(["etcdctl", "--endpoints", f"https://127.0.0.1:{self.port}", "--cacert",
                               self.authority.certificate, "--cert", self.certificate, "--key", self.key,
                               "--user", "root:root", "--command-timeout", "60s", *words],
                              capture_output=True, text=True, check=False, timeout=70,
                              env={"ETCDCTL_API": "3"})
        assert done.returncode == 0, done
        return done.stdout


class DnsServer(Service):
    """Listens at the port of DNS; by default, at a random address of this machine."""

    def __init__(self, directory, address=None):
        self.directory = directory
        self.address = address or "127.%d.%d.%d" % tuple(random.SystemRandom().randrange(1, 255) for _ in range(3))
        (directory / "resolv.conf").write_text(f"nameserver {self.address}\n")
        (directory / "hosts").write_text("127.0.0.1 localhost\n")
        mounts = " && ".join(f"mount --bind {directory}/{name} /etc/{name}" for name in ("resolv.conf", "hosts"))
        self.prefix = ["unshare", "-m", "sh", "-c", f'{mounts} && exec "$@"', "sh"]


class Dns(DnsServer):
    """Answers for names below test."""

    def answer(self, hosts, services=()):
        """hosts: {name: [address]}. services: [(name of the SRV records, host, port)]"""
        self.kill()
        records = [f"--host-record={name},{address}" for name, addresses in hosts.items() for address in addresses]
        records += [f"--srv-host={name},{host},{port}" for name, host, port in services]
        self.launch("dnsmasq", "--keep-in-foreground", "--conf-file=/dev/null", "--no-resolv", "--no-hosts",
                    "--user=root", "--pid-file=", "--local=/test/", "--bind-interfaces",
                    f"--listen-address={self.address}", "--log-facility=-", *records,
                    log=self.directory / "dns.log", ready="started")


class EmptyDns(DnsServer):
    """Says that each name exists, but has no address; ipv4_error: or answers questions for IPv4 with this code."""

    socket = None

    def __init__(self, directory, ipv4_error=0):
        super().__init__(directory)
        self.ipv4_error = ipv4_error

    def __enter__(self):
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.socket.bind((self.address, 53))
        threading.Thread(target=self.answer, daemon=True).start()
        return self

    def answer(self):
        with self.socket:
            while True:
                query, client = self.socket.recvfrom(512)
                asks_for_ipv4 = query[12:].split(b"\0", 1)[1].startswith(b"\0\1")
                error = self.ipv4_error if asks_for_ipv4 else 0
                self.socket.sendto(query[:2] + bytes([0x81, 0x80 | error]) + query[4:], client)


class Consul(DnsServer):
    """One server without data, whose DNS answers for names below consul."""

    def __init__(self, directory, program):
        super().__init__(directory)
        self.program, (self.http_port, *ports) = program, free_ports(5)
        names = ("server-port", "serf-lan-port", "serf-wan-port", "grpc-port")
        self.launch(program, "agent", "-dev", "-client", self.address, "-bind", self.address, "-dns-port", 53,
                    "-http-port", self.http_port, *(f"-{name}={port}" for name, port in zip(names, ports)),
                    log=directory / "consul.log", ready="New leader elected")

    def register(self, service, node):
        done = subprocess.run([self.program, "services", "register", f"-http-addr={self.address}:{self.http_port}",
                               f"-name={service}", f"-id={node.name}", "-address=127.0.0.1", f"-port={node.port}"],
                              capture_output=True, text=True, check=False, timeout=10 * SLOWNESS)
        assert done.returncode == 0, done


def with_hosts(directory, *lines):
    """A command before a node's own, which gives it its own hosts file and no DNS server."""
    if os.geteuid() != 0:
        pytest.skip("needs root, to give the node a hosts file of its own")
    (directory / "hosts").write_text("".join(line + "\n" for line in ("127.0.0.1 localhost", *lines)))
    (directory / "resolv.conf").write_text("nameserver 127.0.0.1\noptions attempts:1 timeout:1\n")
    mounts = (f"mount --bind {directory}/hosts /etc/hosts && "
              f"mount --bind {directory}/resolv.conf /etc/resolv.conf && exec \"$@\"")
    return ["unshare", "-m", "sh", "-c", mounts, "sh"]
