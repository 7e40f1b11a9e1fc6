"""Which node and which port kv-cli.sh chooses for a command on data."""

import socket
from pathlib import Path

from clitest import CONNECT, SERVER, Cli, answering, fails
from kvtest import Lab, eventually
from leadertest import ask, followers, leader_port, start_cluster, wait_leader
from relay import Relay
from securitytest import PASSWORD

LOCAL = b"using the local port"


def test_on_a_healthy_cluster_all_writes_take_a_leader_port(kv: Lab, tmp_path: Path) -> None:
    """With --inline redis, the leader does not learn that a follower's client has asked for the line protocol."""
    nodes = start_cluster(kv, env={"KV_RMW": ""}, inline="redis")
    first, second = followers(nodes)
    leader = wait_leader(nodes)
    cli = Cli([first, second, leader])
    assert ask(leader, "INCR", "order") == 1
    assert cli.out("incr", "order") == b"2\n"
    assert cli.out("-n", second.name, "incr", "order") == b"3\n"
    assert cli.out("call", "INCR", "order") == b"4\n"
    assert cli.out("-n", second.name, "call", "incr", "order") == b"5\n"
    for value in "'quoted'", "1 EX 5":
        assert cli.out("set", "'key'", value) == b"OK\n"
        assert ask(leader, "GET", "'key'") == value.encode()
    assert cli.out("-n", second.name, "del", "'key'") == b"1\n"
    assert Cli(f"{first.host}:{leader_port(first)}").out("incr", "order") == b"6\n"

    # This user may run neither PEERS nor COMMAND.
    ask(leader, "ACL", "SETUSER", "app", "on", f">{PASSWORD}", "~*", "+@read", "+@write", "+info")
    (tmp_path / "app").write_text(PASSWORD)
    app = Cli([first], KV_USER="app", KV_PASSWORD_FILE=str(tmp_path / "app"))
    eventually(lambda: app("-n", first.name, "exists", "order").returncode == 0, 30, "the node has the user")
    assert [app.out("incr", "order"), app.out("call", "INCR", "order")] == [b"7\n", b"8\n"]
    assert [node.number("both_ports_writes") for node in nodes] == [0, 0, 0]

    for caller in cli, app:
        shown = caller.out("call", "INFO").split()
        assert f"name:{first.name}".encode() in shown and b"entrance_port:local" in shown
    assert cli.out("call", "CONFIG", "GET", "port") == f"port\n{first.port}\n".encode()
    with Relay(first.port) as forwarded:
        done = Cli(forwarded.address)("set", "other", "value")
        assert done.stdout == b"OK\n" and LOCAL in done.stderr and b"set KV_NODES" in done.stderr
    with Relay(leader_port(first)) as forwarded:
        assert Cli(forwarded.address).out("incr", "order") == b"9\n"


def test_it_passes_dead_nodes_and_uses_the_local_port_without_a_leader(kv: Lab) -> None:
    nodes = start_cluster(kv)
    first, second = followers(nodes)
    last = wait_leader(nodes)
    cli = Cli([first, second, last])
    cli.out("set", "key", "before")
    first.kill()
    assert cli.out("get", "key") == b"before\n"
    fails(cli("call", "SHUTDOWN"), CONNECT, f"cannot reach {first.name}")

    second.kill()
    eventually(lambda: last.info()["leader_port_ready"] == "0", 30, "the leader has stepped down")
    assert cli.out("-n", last.name, "get", "key") == cli.out("-n", last.name, "call", "GET", "key") == b"before\n"
    done = cli("set", "key", "alone")
    assert (done.returncode, done.stdout) == (0, b"OK\n")
    assert LOCAL in done.stderr and b"no leader after 5 s" in done.stderr
    assert last.cmd("GET", "key") == "alone"

    last.kill()
    fails(cli("get", "key"), CONNECT, f"cannot reach {first.name}")


def test_a_busy_leader_does_not_lead_to_the_local_port(kv: Lab) -> None:
    nodes = start_cluster(kv, 2, script_timeout="100ms", leader_timeout="10s")
    leader, (follower,) = wait_leader(nodes), followers(nodes)
    with socket.create_connection((leader.host, leader_port(leader))) as looping:
        looping.sendall(b"*3\r\n$4\r\nEVAL\r\n$17\r\nwhile true do end\r\n$1\r\n0\r\n")
        eventually(lambda: b"a script runs" in Cli([leader])("get", "id").stderr, 30, "the leader is busy")
        fails(Cli([follower])("incr", "id"), SERVER, "a script runs", "was not sent")
        assert follower.cmd("EXISTS", "id") == "0"
        assert Cli([leader]).out("call", "SCRIPT", "KILL") == b"OK\n"


def test_a_lone_node_behind_a_forwarded_port_needs_no_leader_port(kv: Lab) -> None:
    with Relay(start_cluster(kv, 1, peers=None)[0].port) as forwarded:
        assert Cli(forwarded.address).out("incr", "order") == b"1\n"


def test_it_shows_why_a_node_denies_this_machine() -> None:
    with answering(b"-DENIED this node serves only its host, and not 192.168.1.9\r\n") as nodes:
        fails(Cli(nodes)("get", "key"), SERVER, "DENIED", "192.168.1.9")
