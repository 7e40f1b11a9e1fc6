"""Which node and which port kv-cli.sh chooses for a command on data."""

import socket
import subprocess
from pathlib import Path

from clitest import CONNECT, SERVER, Cli, answering, fails
from kvtest import REPOSITORY, Lab, Node, clean_environment, eventually
from leadertest import ask, followers, leader_port, prepare_nodes, start_cluster, wait_leader, wait_voters
from relay import Relay
from released import LAST, released_program
from securitytest import PASSWORD, Authority, SafeLab, password_of, user_line

LOCAL = b"using the local port"


def test_on_a_healthy_cluster_all_writes_take_a_leader_port(kv: Lab, tmp_path: Path) -> None:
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

    # This user may not run COMMAND, and is no admin.
    ask(leader, "ACL", "SETUSER", "app", "on", f">{PASSWORD}", "~*", "+@read", "+@write", "+info")
    (tmp_path / "app").write_text(PASSWORD)
    app = Cli([first], KV_USER="app", KV_PASSWORD_FILE=str(tmp_path / "app"))
    eventually(lambda: app("-n", first.name, "exists", "order").returncode == 0, 30, "the node has the user")
    assert [app.out("incr", "order"), app.out("call", "INCR", "order")] == [b"7\n", b"8\n"]
    for number, port in enumerate([first.port, leader.port, leader_port(first)], 9):
        with Relay(port) as forwarded:
            assert Cli(forwarded.address).out("incr", "order") == b"%d\n" % number
    assert [node.number("both_ports_writes") for node in nodes] == [0, 0, 0]

    for caller in cli, app:
        assert f"name:{first.name}".encode() in caller.out("call", "INFO").split()
    assert cli.out("call", "CONFIG", "GET", "port") == f"port\n{first.port}\n".encode()


def test_with_tls_each_class_of_users_reaches_the_leader(tmp_path: Path) -> None:
    authority = Authority(tmp_path, "ca")
    users = user_line("writer", "write", "app:") + user_line("reader", "read", "app:")
    with SafeLab(tmp_path) as kv:
        nodes = prepare_nodes(kv, 2, env={"KV_RMW": ""}, users=users, **authority.sign_machine("127.0.0.1"))
        leader = wait_voters([node.start() for node in nodes], 60)

        def cli(user: str, node: Node) -> Cli:
            (tmp_path / user).write_text(password_of(user))
            return Cli([node], KV_USER=user, KV_PASSWORD_FILE=str(tmp_path / user), KV_CA=str(authority.certificate))
        follower, = followers(nodes)
        for node in follower, leader:
            assert cli("writer", node).out("rpush", "app:jobs", "a") == b"1\n"
            assert cli("writer", node).out("lpop", "app:jobs") == b"a\n"
        assert cli("reader", follower).out("keys") == b""
        fails(cli("reader", follower)("set", "app:key", "value"), SERVER, "needs write")


def test_a_node_of_the_last_release_passes_only_admins_on(kv: Lab, tmp_path: Path) -> None:
    nodes = start_cluster(kv, 2, env={"KV_RMW": ""}, binary=released_program(LAST))
    follower, = followers(nodes)
    assert Cli([follower]).out("call", "SET", "lock", "a", "NX") == b"OK\n"
    assert Cli(f"{follower.host}:{leader_port(follower)}").out("get", "lock") == b"a\n"
    ask(follower, "ACL", "SETUSER", "app", "on", f">{PASSWORD}", "~app:*", "+@all")
    (tmp_path / "app").write_text(PASSWORD)
    done = Cli([follower], KV_USER="app", KV_PASSWORD_FILE=str(tmp_path / "app"))("set", "app:key", "value")
    assert (done.returncode, done.stdout) == (0, b"OK\n") and b"until the node is upgraded" in done.stderr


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
        fails(Cli([follower])("incr", "id"), SERVER, "a script runs")
        assert follower.cmd("EXISTS", "id") == "0"
        assert Cli([leader]).out("-n", leader.name, "call", "SCRIPT", "KILL") == b"OK\n"


def test_a_lone_node_behind_a_forwarded_port_needs_no_leader_port(kv: Lab) -> None:
    with Relay(start_cluster(kv, 1, peers=None)[0].port) as forwarded:
        assert Cli(forwarded.address).out("incr", "order") == b"1\n"


def test_after_a_refusal_the_request_stays_unsent(kv: Lab) -> None:
    """A node can refuse TRANSFER LEADER although it has just accepted it for the script's PING."""
    node = kv.node()
    script = r""". src/cli/protocol.sh; mkfifo "$1"; printf 'SET key 1\nQUIT\n' | talk "$2" "$3" "$1" 4</dev/null"""
    done = subprocess.run(["bash", "-c", script, "talk", kv.directory / "pipe", node.host, str(node.port)],
                          cwd=REPOSITORY, env=clean_environment({}), capture_output=True, timeout=60)
    assert done.stdout == b"ERROR this node has no --leader-port\n" and node.cmd("EXISTS", "key") == "0"


def test_it_shows_why_a_node_denies_this_machine() -> None:
    with answering(b"-DENIED this node serves only its host, and not 192.168.1.9\r\n") as nodes:
        fails(Cli(nodes)("get", "key"), SERVER, "DENIED", "192.168.1.9")
