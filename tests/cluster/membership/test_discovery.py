"""Nodes that find each other in etcd or in DNS."""

import os
import re
import shutil
import signal
import threading
import time

import pytest

from discoverytest import PASSWORD, USER, Consul, Dns, EmptyDns, Etcd
from kvtest import eventually, free_ports, pause
from load import Impatient
from securitytest import Authority


@pytest.fixture(scope="module")
def etcd(tmp_path_factory):
    if not shutil.which("etcd"):
        pytest.skip("needs etcd (packages etcd-server and etcd-client)")
    directory = tmp_path_factory.mktemp("etcd")
    with Etcd(directory, Authority(directory, "authority")) as server:
        yield server


@pytest.fixture
def dns(tmp_path):
    if os.geteuid() != 0 or not shutil.which("dnsmasq"):
        pytest.skip("needs root and dnsmasq (package dnsmasq-base)")
    with Dns(tmp_path) as server:
        yield server


@pytest.fixture
def consul(tmp_path):
    program = shutil.which("consul", path=os.environ.get("KV_TEST_PROGRAMS"))
    if os.geteuid() != 0 or not program:
        pytest.skip("needs root and consul (from conda-forge), in the PATH or in KV_TEST_PROGRAMS")
    with Consul(tmp_path, program) as server:
        yield server


def addresses(node):
    return sorted(peer["address"] for peer in node.peers())


def leases_of(etcd, key):
    entry = etcd.ctl("get", key, "--write-out=fields")
    return [f"{int(line.split(':')[1]):x}" for line in entry.splitlines() if line.startswith('"Lease"')]


def test_nodes_find_each_other_in_etcd_and_go_on_without_it(kv, etcd):
    gone = f"127.0.0.1:{free_ports(1)[0]}"
    lease = etcd.ctl("lease", "grant", "600").split()[1]
    etcd.ctl("put", f"/kv/one/{gone}", "gone", f"--lease={lease}")
    one = kv.node(**etcd.options("one"))
    assert addresses(one) == [gone]
    one.cmd("SET", "k", "v")
    two = kv.node(**etcd.options("one"))
    assert two.cmd("GET", "k") == "v"
    assert etcd.ctl("get", f"/kv/one/{two.address}") == f"/kv/one/{two.address}\n{two.name}\n"

    # An address goes if no node was met there. A member stays one.
    two.kill()
    for ended in [lease, *leases_of(etcd, f"/kv/one/{two.address}")]:
        etcd.ctl("lease", "revoke", ended)
    eventually(lambda: gone not in addresses(one), 10, "the address is dropped")
    assert one.peer(name=two.name) and one.number("peers_expected") == 1

    etcd.kill()
    three = kv.prepare(join_timeout="1s", **etcd.options("one")).start()
    three.wait_log("joining: DNS or etcd does not say where the other nodes are")
    assert three.cmd("GET", "k").startswith("ERROR LOADING")
    assert sum("cannot look up peers" in line for line in three.log_lines()) == 1
    etcd.start()
    eventually(lambda: three.cmd("GET", "k") == "v", 10, "it finds the first one")


def test_a_node_does_not_start_alone_before_etcd_has_answered(kv, etcd):
    first = kv.node(**etcd.options("two"))
    first.cmd("SET", "k", "v")
    ready_ms = int(re.search(r"(\d+) ms after the start", first.log()).group(1))
    assert ready_ms >= 1000, "it has not waited for nodes that start at the same time"
    pause(etcd.process)
    node = kv.prepare(**etcd.options("two"))
    client = Impatient(node, "GET", "k")
    node.start()
    eventually(lambda: client.refusals > 100, 10, "it is joining")
    etcd.process.send_signal(signal.SIGCONT)
    assert client.wait() == "v"


def test_a_login_from_a_pipe_is_read_once(kv, etcd, tmp_path):
    options, pipe = etcd.options("three"), tmp_path / "login"
    os.mkfifo(pipe)
    threading.Thread(target=pipe.write_text, args=(f"{USER}:{PASSWORD}\n",), daemon=True).start()
    gone = f"127.0.0.1:{free_ports(1)[0]}"  # so it looks every 2 s
    node = kv.node(**{**options, "discover_login": pipe, "peers": gone})
    etcd.kill()
    node.wait_log("cannot look up peers")
    etcd.start()
    assert node.cmd("SET", "k", "v") == "OK"


def test_a_name_with_several_addresses_stands_for_several_nodes(kv, dns):
    port = free_ports(1)[0]
    first, second, third, gone = (f"127.0.0.{i}" for i in range(2, 6))
    others = [kv.node(host=host, port=port, advertise=f"{host}:{port}") for host in (first, second, third)]
    dns.answer({"kv.test": [first, second, gone]})
    node = kv.node(port=port, prefix=dns.prefix, peers=f"kv.test:{port}")
    eventually(lambda: node.number("peers_linked") == 2, 10, "it links to both")
    assert addresses(node) == sorted(f"{host}:{port}" for host in (first, second, gone))

    dns.answer({"kv.test": ["127.0.0.1", second, third]})
    eventually(lambda: node.number("peers_linked") == 3, 10, "it links to the new one")
    assert addresses(node) == sorted(other.address for other in others)


def test_a_node_that_first_finds_only_itself_goes_on_looking(kv, dns):
    """Kubernetes lists a pod a moment after it has started."""
    port = free_ports(1)[0]
    other = kv.node(host="127.0.0.2", port=port)
    other.cmd("SET", "k", "v")
    dns.answer({"kv.test": ["127.0.0.1"]})
    node = kv.node(port=port, prefix=dns.prefix, peers=f"kv.test:{port}")
    assert node.number("peers_expected") == 0
    dns.answer({"kv.test": ["127.0.0.1", "127.0.0.2"]})
    eventually(lambda: node.number("peers_linked") == 1, 10, "it links to the other one")


def test_srv_records_name_hosts_and_ports(kv, dns):
    others = [kv.node() for _ in range(2)]
    others[0].cmd("SET", "k", "v")
    dns.answer({"host.test": ["127.0.0.1"]},
               [("_kv._tcp.test", "host.test", other.port) for other in others])
    pause(dns.process)
    node = kv.prepare(prefix=dns.prefix, peers="srv:_kv._tcp.test")
    client = Impatient(node, "GET", "k")
    node.start()
    eventually(lambda: client.refusals > 100, 10, "it is joining")
    dns.process.send_signal(signal.SIGCONT)
    assert client.wait() == "v"
    eventually(lambda: node.number("peers_linked") == 2, 10, "it links to both")


@pytest.mark.parametrize("silent", [False, True], ids=["an error", "silence"])
def test_a_new_node_does_not_start_alone_while_dns_gives_no_answer(kv, dns, silent):
    """Its clients would begin to count at 1, and all nodes would take that over."""
    other = kv.node()
    other.cmd("SET", "visits", "1000")
    dns.answer({})
    if silent:
        pause(dns.process)
    name = f"kv.elsewhere:{other.port}"  # to names that do not end in test, dnsmasq answers with an error
    node = kv.prepare(prefix=dns.prefix, peers=name, join_timeout="1s")
    client = Impatient(node, "INCR", "visits")
    node.start()
    node.wait_log(f"joining: looking for {name}")
    dns.answer({"kv.elsewhere": ["127.0.0.1"]})
    assert client.wait() == "1001"


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
@pytest.mark.parametrize("ipv4_error", [0, 2], ids=["no address", "an error for one kind of address"])
def test_a_new_node_does_not_start_alone_if_a_name_exists(kv, tmp_path, ipv4_error):
    with EmptyDns(tmp_path, ipv4_error) as dns:
        node = kv.prepare(prefix=dns.prefix, peers="kv.test:8080", join_timeout="1s").start()
        node.wait_log("joining: looking for kv.test")
        assert node.cmd("GET", "k").startswith("ERROR LOADING")


def test_nodes_find_each_other_in_consul(kv, consul):
    others = [kv.node() for _ in range(2)]
    for other in others:
        consul.register("kv", other)
    others[0].cmd("SET", "k", "v")
    node = kv.node(prefix=consul.prefix, peers="srv:kv.service.consul")
    assert node.cmd("GET", "k") == "v"
    eventually(lambda: node.number("peers_linked") == 2, 10, "it links to both")


def test_a_dns_server_that_is_silent_holds_up_nothing_else(kv, dns):
    other = kv.node()
    other.cmd("SET", "k", "v")
    dns.answer({})
    pause(dns.process)
    node = kv.node(prefix=dns.prefix, join_timeout="1s", discover="etcd://etcd.test:1/kv",
                   peers=f"a.test:1,b.test:1,{other.address}")
    assert node.cmd("GET", "k") == "v"
    begin = time.monotonic()
    node.stop()
    assert time.monotonic() - begin < 9  # the C library waits 10 s for DNS
