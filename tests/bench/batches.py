"""Sends requests that were encoded in advance, for loads that valkey-benchmark cannot express.

A PING ends each batch. So the client finds the end of the replies without parsing them, and keeps a server busy."""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Iterable, Iterator, Sequence

from store import DEADLINE_S, Failed, Store

Commands = Iterable[Sequence[object]]


def encode(commands: Commands) -> bytes:
    return "".join([f"*{len(words)}\r\n" + "".join([f"${len(word)}\r\n{word}\r\n" for word in map(str, words)])
                    for words in commands]).encode()


def pack(operations: Sequence[Commands], each: int) -> list[bytes]:
    """Returns batches of `each` operations."""
    return [b"".join(map(encode, operations[first:first + each])) for first in range(0, len(operations), each)]


class Clients:
    """Connections to one server."""

    def __init__(self, store: Store, connections: list[socket.socket]) -> None:
        self.store, self.connections = store, connections
        self.end = encode([["WAIT", 1, 0], ["PING"]] if store.setup.waits else [["PING"]])

    def send(self, batches: Sequence[bytes]) -> None:
        """Sends one batch on each connection, awaits all replies, and repeats this. Fails at an error reply."""
        for first in range(0, len(batches), len(self.connections)):
            turn = list(zip(self.connections, batches[first:first + len(self.connections)]))
            for conn, batch in turn:
                conn.sendall(batch + self.end)
            for conn, _ in turn:
                self.await_replies(conn)

    def await_replies(self, conn: socket.socket) -> None:
        replies = b"\n"  # only their end is kept, because a reply can have megabytes
        while not replies.endswith(b"+PONG\r\n"):
            more = conn.recv(65536)
            replies = replies[-8:] + more
            if (error := replies.find(b"\n-")) >= 0:  # no load has a value that starts with a minus
                raise Failed(f"{self.store.setup.title}: {replies[error + 1:error + 200]!r}")
            if not more:
                self.store.fail_if_ended()
                raise Failed(f"{self.store.setup.title} has closed a connection")


def connect(port: int) -> socket.socket:
    conn = socket.create_connection(("127.0.0.1", port), DEADLINE_S)
    conn.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return conn


@contextlib.contextmanager
def connected(stores: list[Store], count: int) -> Iterator[dict[Store, Clients]]:
    """Opens `count` connections to each server."""
    with contextlib.ExitStack() as stack:
        yield {store: Clients(store, [stack.enter_context(connect(store.clients_port)) for _ in range(count)])
               for store in stores}
