"""Nodes, a gateway and the tools on machines whose names have only IPv6 addresses."""

import subprocess
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from clitest import clean_environment
from discoverytest import Dns, with_hosts
from gateway import start_gateway
from kvtest import BINARY, SLOWNESS, Cluster, Lab, eventually
from leadertest import wait_voters
from netns import Network, why_not

ADDRESSES = {name: f"fd00:7::{number}" for number, name in enumerate(("a", "b", "c", "app"), 1)}


def prepare_host(net: Network, name: str, source: str, directory: Path, stack: ExitStack) -> list[str]:
    """Gives the host its IPv6 address. Returns the prefix of commands that know the names."""
    directory.mkdir()
    with net[name].entered():
        subprocess.run(["ip", "addr", "add", f"{ADDRESSES[name]}/64", "dev", "eth0", "nodad"], check=True)
        if source == "hosts":
            return list(with_hosts(directory, *(f"{ip} {host}.test" for host, ip in ADDRESSES.items())))
        dns = stack.enter_context(Dns(directory))
        dns.answer({f"{host}.test": [ip] for host, ip in ADDRESSES.items()})
        return list(dns.prefix)


def listed(port: int, names: str = "abc") -> str:
    return ",".join(f"{name}.test:{port}" for name in names)


@pytest.mark.parametrize("source", ["hosts", "dns"])
def test_nodes_link_and_gateways_and_tools_reach_them(kv: Lab, tmp_path: Path, source: str) -> None:
    if reason := why_not():
        pytest.skip(reason)
    with closing(Network(ADDRESSES)) as net, ExitStack() as stack:
        prefixes = {name: prepare_host(net, name, source, tmp_path / name, stack) for name in ADDRESSES}
        with net["a"].entered():
            plan = subprocess.check_output([*prefixes["a"], BINARY, "init", "--try", "--dir", tmp_path, listed(8080)],
                                           stderr=subprocess.STDOUT, text=True)
        assert "\nbind = ::\n" in plan
        nodes = Cluster([kv.prepare(name, bind="::", port=8080, leader_port=6379, peers=listed(8080), net=net[name],
                                    data_dir=tmp_path / name / "data", prefix=prefixes[name]).start()
                         for name in "abc"]).wait_linked()
        leader = wait_voters([node.wait_ready() for node in nodes])
        # The gateway and the tools learn the other two addresses from the node.
        gateway = start_gateway(kv, [], gateway=listed(6379, leader.name), net=net["app"], prefix=prefixes["app"])

        def tool(*words: str) -> bytes:
            with net["app"].entered():
                done = subprocess.run([*prefixes["app"], BINARY, *words], capture_output=True, timeout=60 * SLOWNESS,
                                      env=clean_environment({"KV_NODES": listed(8080, leader.name)}))
            assert done.returncode == 0 or words == ("status",), (done.stdout + done.stderr).decode()
            return done.stdout

        with gateway.client() as conn:
            assert conn.value("INCR", "count") == 1
            eventually(lambda: b"3 of 3 up" in tool("status"), 20, "the node has the reports of its peers")
            assert b"count" in tool("backup", "-")
            tool("failover")
            leader.kill()
            assert conn.value("INCR", "count") == 2
