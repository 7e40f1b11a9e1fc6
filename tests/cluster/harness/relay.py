"""Two nodes whose link a test can hold or cut. Needs no network namespaces.

    with Pair(kv) as pair:
        with pair.held():       bytes wait until the end of the block, so writes on both nodes are concurrent
        with pair.cut():        connections end, and bytes are lost
"""

import select
import socket
import threading
from contextlib import ExitStack, contextmanager, suppress

from kvtest import Cluster, eventually, free_ports
from resp import Resp


class Relay:
    """Passes the connections of one port on to another port."""

    def __init__(self, target_port):
        self.target = ("127.0.0.1", target_port)
        self.listener = socket.create_server(("127.0.0.1", free_ports(1)[0]))
        self.address = "{}:{}".format(*self.listener.getsockname())
        self.is_cut = False
        self.turn = threading.Lock()  # no byte passes while a test holds it
        self._others = {}  # of each socket: the one to which its bytes go
        self._ended = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._ended.set()
        self._thread.join()
        for sock in (self.listener, *self._others):
            sock.close()

    def _run(self):
        while not self._ended.is_set():
            for sock in select.select([self.listener, *self._others], [], [], 0.05)[0]:
                with self.turn:
                    if sock is self.listener:
                        self._accept()
                    elif sock in self._others:
                        self._pass_on(sock)

    def _accept(self):
        source = self.listener.accept()[0]
        try:
            onward = socket.create_connection(self.target)
        except OSError:
            source.close()
            return
        for sock, other in (source, onward), (onward, source):
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._others[sock] = other

    def _pass_on(self, sock):
        other = self._others[sock]
        with suppress(OSError):
            data = sock.recv(1 << 16)
            if data and not self.is_cut:
                other.sendall(data)
                return
        for end in sock, other:
            del self._others[end]
            end.close()


class Pair:
    """.nodes have data directories, and reach each other only through relays. .a and .b send a command to them."""

    def __init__(self, kv, **options):
        ports = free_ports(2)
        self._relays = [Relay(port) for port in ports]
        self.nodes = Cluster([
            kv.prepare(name, port=port, advertise=own.address, peers=other.address, data_dir=kv.directory / name,
                       **options)
            for name, port, own, other in zip("ab", ports, self._relays, reversed(self._relays))])
        self._stack = ExitStack()

    def __enter__(self):
        with ExitStack() as stack:
            for relay, node in zip(self._relays, self.nodes):
                stack.enter_context(relay)
                node.start()
            self.settle()
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_):
        self._stack.close()

    def a(self, *lines):
        return run(self.nodes[0], *lines)

    def b(self, *lines):
        return run(self.nodes[1], *lines)

    def both(self, line):
        """Returns the reply, which must be the same on both nodes."""
        reply = self.a(line)
        assert self.b(line) == reply, line
        return reply

    def settle(self):
        """Waits until each node has all writes of the other one."""
        self.nodes.wait_linked()
        for node in self.nodes:
            with Resp(node.host, node.port) as conn:
                conn.value("SET", "settled", node.name)
                assert conn.value("WAIT", 1, 0) == 1
        self.nodes.wait_equal()

    @contextmanager
    def held(self):
        self.settle()
        with self._relays[0].turn, self._relays[1].turn:
            yield
        self.settle()

    @contextmanager
    def cut(self):
        self.settle()
        for relay in self._relays:
            relay.is_cut = True
        self.a("SET settled cut")  # a relay ends a connection at its next byte
        self.b("SET settled cut")
        eventually(lambda: all(node.number("peers_linked") == 0 for node in self.nodes), 10, "the link is cut")
        self.nodes[0].wait_let_go("b")
        self.nodes[1].wait_let_go("a")
        yield
        for relay in self._relays:
            relay.is_cut = False
        self.settle()


def run(node, *lines):
    """Sends commands whose words have no spaces, and returns the last reply."""
    with Resp(node.host, node.port) as conn:
        return [conn.value(*line.split()) for line in lines][-1]
