"""A peer behind a line of 1 kB/s delays nobody, costs bounded memory, and catches up in the end.

Needs root for network namespaces; the line is a proxy (proxy.py) in a namespace of its own."""

import time

import pytest

import netns
from kvtest import MIB, PLAIN_BINARY, SLOWNESS, eventually, free_ports
from load import Load, Probe
from proxy import SlowLink

LOADED_S = 5


@pytest.fixture
def net():
    reason = netns.why_not()
    if reason:
        pytest.skip(reason)
    network = netns.Network(["a", "b", "slow", "line"])
    yield network
    network.close()


@pytest.fixture
def line(net):
    net.deafen("slow", "a", "b")
    net.deafen("a", "slow")
    net.deafen("b", "slow")
    with SlowLink(net["line"], rate=None) as link:
        yield link


@pytest.fixture
def cluster(net, line, kv):
    """a and b see each other; they and the slow one meet only through the line."""
    ports = dict(zip(["a", "b", "slow"], free_ports(3)))
    through = {name: f"{net['line'].address}:{port}" for name, port in ports.items()}
    for name, port in ports.items():
        line.listen(port, net[name].address, port)
    direct = ",".join(f"{net[name].address}:{ports[name]}" for name in "ab")
    nodes = {name: kv.prepare(name, host=net[name].address, port=ports[name], net=net[name],
                              binary=PLAIN_BINARY, replication_backlog="8MiB",
                              peers=f"{through['a']},{through['b']}" if name == "slow" else direct,
                              advertise=through["slow"] if name == "slow" else None)
             for name in ports}
    for node in nodes.values():
        node.start()
    for node in nodes.values():
        eventually(lambda node=node: node.number("peers_linked") == 2, 20, f"{node.name} is linked")
        node.wait_ready()
    return nodes


def loaded(a, b, prefix):
    """Load both for some seconds; writes a second, slowest answer, lag."""
    begin = time.monotonic()
    with Load([a, b], rate=20_000, prefix=prefix, strict=True) as load, Probe([a, b]) as probe:
        eventually(lambda: time.monotonic() - begin > LOADED_S, LOADED_S + 5, "the load has lasted")
        lag_ms = max(int(node.peer(name=other)["lag_ms"]) for node, other in ((a, "b"), (b, "a")))
    assert not load.failures + probe.failures
    return load.writes / (time.monotonic() - begin), probe.slowest_s, lag_ms


def test_a_peer_at_1_kb_a_second_delays_nobody_and_costs_bounded_memory(cluster, line):
    a, b, slow = cluster.values()
    fast_writes, fast_slowest_s, _ = loaded(a, b, "fast")
    eventually(lambda: a.info()["digest"] == slow.info()["digest"], 20, "the line is fast at first")
    line.slow_down(1000)
    passed, begin = sum(line.passed_bytes.values()), time.monotonic()
    writes, slowest_s, lag_ms = loaded(a, b, "slow")
    passed_a_second = (sum(line.passed_bytes.values()) - passed) / (time.monotonic() - begin)
    eventually(lambda: a.info()["digest"] == b.info()["digest"], 15, "the other two are equal")
    print(f"writes/s {fast_writes:.0f} before, {writes:.0f} with the slow line; slowest answer "
          f"{fast_slowest_s * 1000:.0f} and {slowest_s * 1000:.0f} ms; {passed_a_second:.0f} bytes/s "
          f"on the line; lag between the others {lag_ms} ms; the slow one: {a.peer(name='slow')}")
    assert slow.info()["digest"] != a.info()["digest"]
    assert passed_a_second < 2500  # both ways, and what was in its buffers
    # One that were delayed by the line would all but stand still; so wide are the bounds for the sake
    # of a machine that does other things meanwhile.
    assert writes > 0.3 * fast_writes and slowest_s < SLOWNESS and lag_ms < 5000
    for node in (a, b):  # far more than the ring holds, on keys that hold little
        node.write_many((f"big-{node.name}-{i % 100}", "x" * 10_000) for i in range(10_000))
    for node in (a, b):
        data, peak = node.number("memory_bytes"), node.rss_bytes(peak=True)
        print(f"{node.name}: {data / MIB:.0f} MiB of data, {peak / MIB:.0f} MiB at most")
        assert peak < 1.25 * data + 60 * MIB  # the ring, and what sockets and links buffer
    line.rate = None
    eventually(lambda: len({node.info()["digest"] for node in (a, b, slow)}) == 1, 60,
               "all are equal once the line is fast")


def test_peers_tells_who_serves_a_delta_and_who_waits_to_be_asked(cluster, line):
    a, b, slow = cluster.values()
    a.write_many((f"k{i:05}", "x" * 100) for i in range(5000))
    eventually(lambda: slow.number("keys") == b.number("keys") == 5000, 10, "all have the data")
    slow.kill()
    line.rate = 200_000
    slow.start()
    states = eventually(lambda: {node.peer(name="slow")["state"] for node in (a, b)} == {
        "delta", "hold"} and [node.peer(name="slow") for node in (a, b)], 10,
        "one serves the delta, the other holds")
    print(states)
    line.rate = None
    for node in (a, b):
        eventually(lambda node=node: node.peer(name="slow")["state"] == "live", 20,
                   "both stream live in the end")
    eventually(lambda: slow.info()["digest"] == a.info()["digest"], 10, "all are equal")
