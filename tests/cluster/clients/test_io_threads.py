"""I/O threads: connections that end at any moment, with and without TLS. All other tests of clients run with
threads, too, if KV_TEST_IO_THREADS is set."""

import os
import random
import ssl
import threading
import time
from pathlib import Path

import pytest

from kvtest import Conn, eventually
from securitytest import Authority
from seeds import one_seed

THREADS = 2
STORM_S = 60 if os.environ.get("KV_LONG") else 3
CLIENTS = 8
BIG = b"b" * 3_000_000  # far more than the kernel takes at once


def io_threads(node):
    tasks = Path(f"/proc/{node.pid}/task").iterdir()
    return sum((task / "comm").read_text() == "io\n" for task in tasks)


def test_the_option_starts_threads_which_info_shows(kv):
    for count in (0, 1, 15):
        node = kv.node(io_threads=count)
        eventually(lambda node=node, count=count: io_threads(node) == count, 5, f"{count} threads have their name")
        assert node.info()["io_threads_active"] == str(int(count > 0))
        node.stop()


@pytest.mark.parametrize("threads, clients, used", [(4, 4, 1), (2, 80, 2)])
def test_busy_connections_are_spread_over_the_threads(kv, threads, clients, used):
    """Each reply is sent by the thread of its connection, which needs CPU time for that. used: every how many
    connections one is used."""
    node = kv.node(io_threads=threads)
    conns = [node.connect() for _ in range(clients)]
    for conn in conns:
        assert conn.pipeline([b"PING"]) == [b"+PONG"]
    for conn in conns[::used]:
        assert set(conn.pipeline([b"PING"] * 500, window=1)) == {b"+PONG"}
    times = [int((task / "schedstat").read_text().split()[0])
             for task in Path(f"/proc/{node.pid}/task").iterdir() if (task / "comm").read_text() == "io\n"]
    assert min(times) * 10 > max(times), times
    for conn in conns:
        conn.close()


# --- ends at any moment ----------------------------------------------------------------------------


def whole(conn, chance):
    """Many requests at once, then the end of the input: every reply arrives."""
    count = chance.randrange(1, 300)
    conn.send(b"GET small\n" * count + b"GET big\n")
    if not isinstance(conn.sock, ssl.SSLSocket):  # Python cannot read after it has ended TLS
        conn.half_close()
    assert [conn.line() for _ in range(count)] == [b"value"] * count
    assert conn.line() == BIG


def vanish_in_a_reply(conn, chance):
    conn.send(b"GET big\n" * chance.randrange(1, 4))
    conn.sock.recv(chance.randrange(1, len(BIG)))
    conn.reset()


def vanish_in_a_request(conn, chance):
    conn.send(b"GET small\n" * chance.randrange(50) + b"SET never " + BIG[:chance.randrange(len(BIG))])
    conn.reset()


def close_at_once(conn, _chance):
    conn.send(b"GET small\n")


def leave(conn, _chance):
    """The node closes the connection."""
    conn.send(b"GET small\nQUIT\nGET big\n")
    assert conn.rest() == b"value\n+OK\n"


def storm(node, trust, seed, end_s):
    chance = random.Random(seed)
    while time.monotonic() < end_s:
        with Conn(node.host, node.port) as conn:
            if trust and chance.random() < 0.1:
                conn.send(b"\x16\x03\x01\x02")  # the beginning of a handshake
                continue
            if trust:
                conn.sock = trust.wrap_socket(conn.sock, server_hostname=node.host)
            action = chance.choice([whole, vanish_in_a_reply, vanish_in_a_request, close_at_once, leave])
            try:
                action(conn, chance)
            except ssl.SSLError as error:  # Python's word for an end without a farewell
                assert "EOF" in str(error), error


def survive(node, trust=None):
    node.cmd("SET", "small", "value")
    node.cmd("SET", "big", BIG)
    seed, failures = one_seed(), []
    print("seed", seed)

    def guarded(number):
        try:
            storm(node, trust, seed + number, time.monotonic() + STORM_S)
        except BaseException as error:  # pylint: disable=broad-except
            failures.append(repr(error)[:1000])

    files = node.open_files()
    threads = [threading.Thread(target=guarded, args=(number,)) for number in range(CLIENTS)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert not failures, failures
    eventually(lambda: node.number("clients") == 1, 10, "all connections are forgotten")
    eventually(lambda: node.open_files() <= files, 10, "their descriptors are closed")
    assert node.cmd("EXISTS", "never") == "0"


def test_connections_may_end_at_any_moment(kv):
    survive(kv.node(io_threads=THREADS))


def test_tls_connections_may_end_at_any_moment(kv, tmp_path):
    authority = Authority(tmp_path, "authority")
    certificate, key = authority.sign("node")
    survive(kv.node(io_threads=THREADS, tls_cert=certificate, tls_key=key), authority.trust())


def state(node, conn):
    """The line of this connection in CLIENT LIST; "" if the node has closed it."""
    return next((line for line in node.lines("CLIENT", "LIST") if f" addr={conn.address} " in line), "")


def test_the_last_reply_arrives_though_the_kernel_had_no_room_for_it(kv):
    """The I/O thread still has a copy of that reply when the core wants to close the connection."""
    node, value = kv.node(io_threads=1), b"v" * 4000
    node.cmd("SET", "k", value)
    count = 0
    with node.connect(receive_bytes=4096) as conn:
        # Some replies only wait for a moment; the first one for which the kernel has no room stays.
        while not count or any(" omem=0 " in state(node, conn) for _ in range(20)):
            conn.send(b"GET k\n")
            count += 1
    for asked in (count - 2, count - 1, count):
        with node.connect(receive_bytes=4096) as conn:
            for _ in range(asked):
                conn.send(b"GET k\n")
                node.cmd("PING")  # each request arrives by itself
            conn.half_close()
            eventually(lambda conn=conn: " events=r" not in state(node, conn), 5, "the node knows of the end")
            assert conn.rest() == (value + b"\n") * asked


def test_the_node_may_end_at_any_moment(kv):
    """Connections end with the node, while their threads send long replies."""
    node = kv.node(io_threads=THREADS, shutdown_timeout="0s")
    node.cmd("SET", "big", BIG)
    conns = [node.connect() for _ in range(20)]
    for conn in conns:
        conn.send(b"GET big\n" * 3)
        assert conn.sock.recv(1)
    node.stop()
    for conn in conns:
        conn.close()
