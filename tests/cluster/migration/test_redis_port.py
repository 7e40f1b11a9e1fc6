"""A node that is started like a Redis warns if the port of its applications merges."""

from kvtest import free_ports
from resp import Resp

WARNING = "is the local port"


def start(kv, name, *words):
    node = kv.prepare(name)
    conf = kv.directory / f"{name}.conf"
    conf.write_text(f'port {node.port}\nsave ""\n')
    node.arguments = lambda: [str(conf), "--name", name, *map(str, words)]
    return node.start().wait_ready()


def test_both_nodes_warn_once_they_are_a_cluster(kv):
    first = start(kv, "first")
    assert WARNING not in first.log()
    second = start(kv, "second", "--peers", first.address)
    for node in first, second:
        node.wait_log(f"WARN +port {node.port} {WARNING}.*--leader-port {node.port} ")


def test_the_advice_works_and_ends_the_warning(kv):
    port, leader_port = free_ports(2)
    node = start(kv, "node", "--leader-port", leader_port, "--port", port, "--peers", f"127.0.0.1:{port}")
    with Resp(node.host, leader_port) as conn:
        assert conn.value("INCR", "k") == 1
    assert node.port == port and WARNING not in node.log()
