"""What clients see behind HAProxy with docker/haproxy/haproxy.cfg while nodes stop, crash or refuse writes."""

import re
import signal
import socket
import threading

import pytest

from clientprograms import HAProxy
from disktest import fill
from kvtest import REPOSITORY, Closed, Cluster, eventually, free_ports
from leadertest import leader_port, wait_leader
from securitytest import Client

CONFIGURATION = (REPOSITORY / "docker/haproxy/haproxy.cfg").read_text()
CLIENTS = 8
KEYS_EACH = 20
MUCH = 1_000  # keys, for a node to take a while


class Balancer(HAProxy):
    """HAProxy with the addresses of these nodes."""

    def __init__(self, cluster, directory):
        self.cluster, (self.port, self.leader_port) = cluster, free_ports(2)
        text = re.sub(r"(bind \S*):8080", rf"\1:{self.port}", CONFIGURATION)
        text = re.sub(r"(bind \S*):6379", rf"\1:{self.leader_port}", text)
        for node in cluster:
            text = text.replace(f"simple-kv-{node.name}:6379",
                                f"{node.host}:{leader_port(node)} port {node.options['http_port']}")
            text = text.replace(f"simple-kv-{node.name}:8080", f"{node.address} port {node.options['http_port']}")
        assert "simple-kv-" not in text
        super().__init__(directory, text)
        self.wait(self.port)

    def connect(self, source=None):
        return Client("127.0.0.1", self.port, source=source)

    def wait_states(self, **wanted):
        """Until HAProxy has these states of nodes: UP, NOLB (existing connections stay) or DOWN."""
        eventually(lambda: {name: self.states()["ready", name][0] for name in wanted} == wanted, 15,
                   f"the states {wanted}")

    def node_of(self, conn):
        """The node that serves this connection."""
        port = conn.value("CLIENT", "INFO").decode().split(" laddr=127.0.0.1:")[1].split(" ")[0]
        return next(node for node in self.cluster if node.port == int(port))


def start(kv, directory, **options):
    ports = free_ports(9)
    peers = ",".join(f"127.0.0.1:{port}" for port in ports[:3])
    nodes = [kv.prepare(f"node{i + 1}", port=ports[i], http_port=ports[i + 3], leader_port=ports[i + 6], peers=peers,
                        data_dir=directory / f"data{i + 1}", **options) for i in range(3)]
    for node in nodes:
        node.start()
    return Cluster(nodes).wait_linked()


class Visitor(threading.Thread):
    """A client with an address of its own. It writes on one connection and reads on another one, and connects
    again whenever one of them ends or the node is joining."""

    def __init__(self, number, balancer, ended):
        super().__init__(daemon=True)
        self.name, self.source = f"visitor{number}", f"127.0.0.{number + 2}"
        self.balancer, self.ended = balancer, ended
        self.acknowledged, self.attempted = {}, {}
        self.faults, self.steps, self.visits = [], 0, 0
        self.start()

    def check(self, key, found):
        least, most = self.acknowledged.get(key, 0), self.attempted.get(key, 0)
        if not least <= int(found or 0) <= most:
            self.faults.append(f"{key} was {found}, expected {least} to {most}")

    def ask(self, conn, *words):
        reply = conn.ask(*words)
        if reply.raw.startswith(b"-LOADING"):
            raise Closed(reply)
        return reply

    def write(self, conn):
        """Returns the key."""
        self.steps += 1
        key = f"{self.name}-{self.steps % KEYS_EACH}"
        self.attempted[key] = self.steps
        reply = self.ask(conn, "SET", key, self.steps)
        if reply.raw == b"+OK\r\n":
            self.acknowledged[key] = self.steps
        elif b"peers confirmed within" not in reply.raw:
            self.faults.append(repr(reply))
        return key

    def read(self, conn, keys):
        for key in keys:
            self.check(key, self.ask(conn, "GET", key).plain())

    def run(self):
        while not self.ended.is_set():
            try:
                with self.balancer.connect(self.source) as writer, self.balancer.connect(self.source) as reader:
                    self.visits += 1
                    self.read(reader, self.acknowledged)
                    while not self.ended.wait(0.005):
                        self.read(reader, [self.write(writer)])
            except OSError:
                self.ended.wait(0.01)


@pytest.mark.parametrize("ending,options", [
    ("stop", {}), ("kill", {"min_acks": 2, "ack_timeout": "200ms"})], ids=["restart", "crash with --min-acks 2"])
def test_clients_read_what_they_have_written_though_every_node_ends(kv, tmp_path, ending, options):
    cluster, ended = start(kv, tmp_path, **options), threading.Event()
    with Balancer(cluster, tmp_path) as balancer:
        visitors = [Visitor(i, balancer, ended) for i in range(CLIENTS)]
        for i, node in enumerate(cluster):
            other = cluster[i - 1]
            if ending == "stop":
                node.write_many(((f"before{i}-{k}", "x" * 1000) for k in range(MUCH)), MUCH)  # peers are behind
            getattr(node, ending)()
            steps = [visitor.steps for visitor in visitors]
            eventually(lambda: all(v.steps > was + 3 for v, was in zip(visitors, steps)), 20, "all go on")
            if ending == "stop":
                other.write_many(((f"meanwhile{i}-{k}", "x" * 1000) for k in range(MUCH)), MUCH)
            node.start()
            cluster.wait_linked(30)
        ended.set()
        for visitor in visitors:
            visitor.join(30)
    assert min(visitor.visits for visitor in visitors) >= 2  # each has lost its node
    cluster.wait_equal()
    for visitor in visitors:
        for key in visitor.acknowledged:
            visitor.check(key, cluster[0].cmd("GET", key))
    assert [fault for visitor in visitors for fault in visitor.faults] == []


def test_a_node_that_stops_keeps_its_clients_until_its_peers_have_their_writes(kv, tmp_path):
    cluster = start(kv, tmp_path)
    with Balancer(cluster, tmp_path) as balancer, balancer.connect() as conn:
        node = balancer.node_of(conn)
        slow = cluster[cluster.nodes.index(node) - 1]
        slow.pause()
        assert conn.value("SET", "key", "new") == b"OK"
        node.send_signal(signal.SIGTERM)
        balancer.wait_states(**{node.name: "NOLB"})
        conn.sock.settimeout(1)  # HAProxy takes less to close the connections of a node that is down
        with pytest.raises(TimeoutError):
            conn.sock.recv(1)
        slow.resume()
        conn.sock.settimeout(15)
        assert conn.rest() == b""
        assert slow.cmd("GET", "key") == "new"
    assert node.wait() == 0


def test_the_balancer_opens_the_nodes_of_its_machine_to_no_other_address(kv, tmp_path):
    with Balancer(start(kv, tmp_path), tmp_path) as balancer:
        for port in balancer.port, balancer.leader_port:
            socket.create_connection(("127.0.0.1", port)).close()
            with pytest.raises(ConnectionRefusedError):
                socket.create_connection(("127.0.0.2", port)).close()


def test_a_client_stays_on_its_new_node_when_the_old_one_returns(kv, tmp_path):
    cluster = start(kv, tmp_path)
    with Balancer(cluster, tmp_path) as balancer:
        with balancer.connect() as conn:
            old = balancer.node_of(conn)
            old.stop()
            assert conn.rest() == b""
        balancer.wait_states(**{old.name: "DOWN"})
        with balancer.connect() as conn:
            new = balancer.node_of(conn)
            old.start()
            balancer.wait_states(**{old.name: "UP"})
            with balancer.connect() as another:
                assert balancer.node_of(another) is new


def test_if_no_node_is_ready_clients_can_still_read(small_disk, kv, tmp_path):
    cluster = start(kv, small_disk, segment_size="64KiB")
    names = [node.name for node in cluster]
    with Balancer(cluster, tmp_path) as balancer:
        with balancer.connect() as conn:
            assert conn.value("SET", "key", "value") == b"OK"
            cluster.wait_everywhere("key", "value")
            fill(small_disk / "ballast")
            for node in cluster:
                eventually(lambda node=node: node.cmd("SET", "big", "x" * 10_000) != "OK", 15, "the disk is full")
            balancer.wait_states(**dict.fromkeys(names, "DOWN"))
            assert conn.rest() == b""
        with balancer.connect() as conn:
            assert conn.value("GET", "key") == b"value"
            assert conn.ask("SET", "key", "other").is_error
        (small_disk / "ballast").unlink()
        balancer.wait_states(**dict.fromkeys(names, "UP"))
        with balancer.connect() as conn:
            assert conn.value("SET", "key", "other") == b"OK"


def test_the_leader_answers_at_one_address_while_most_nodes_run(kv, tmp_path):
    cluster, ids = start(kv, tmp_path), []

    def take_id():
        with Client("127.0.0.1", balancer.leader_port) as conn:
            reply = conn.ask("INCR", "ids")
            return reply.raw if reply.is_error else ids.append(reply.plain())

    with Balancer(cluster, tmp_path) as balancer:
        for _ in range(2):
            leader = wait_leader(cluster)
            eventually(lambda: all(balancer.states()["leader", node.name][0] == "UP" for node in cluster), 15, "all up")
            assert [take_id() for _ in range(CLIENTS)] == [None] * CLIENTS
            leader.kill()
            eventually(lambda: take_id() is None, 15, "the next leader answers")
            leader.start()
        assert ids == sorted(set(ids))
        cluster[0].kill()
        cluster[1].kill()
        eventually(lambda: (take_id() or b"").startswith(b"-LOADING no leader"), 15, "clients get the reason")
