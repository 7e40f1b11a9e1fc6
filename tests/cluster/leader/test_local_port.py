"""By default, the local ports of a cluster refuse locks and pops. test_local_port.c has the whole table of commands."""

from clitest import MISSING, SERVER, Cli, fails, overhearing
from kvtest import Cluster, Lab, eventually
from leadertest import ask, followers, leader_port, prepare_nodes, start_cluster, wait_voters
from relay import Relay
from resp import Resp
from securitytest import PASSWORD, SafeLab

DEFAULT = {"KV_RMW": ""}
REPORT = "the local port has refused commands that need the leader port"


def test_only_the_leader_port_grants_locks_and_jobs(kv: Lab) -> None:
    nodes = start_cluster(kv, env=DEFAULT)
    for node in nodes:
        with Resp(node.host, node.port) as conn:
            for words in ("SET", "lock", "a", "NX"), ("RPOP", "jobs"), ("EVAL", "redis.call('DEL', 'k')", 0):
                error = conn.ask(*words).raw.decode()
                assert error.startswith("-LEADERPORT ") and f"port {leader_port(node)}," in error, error
            assert b"errorstat_LEADERPORT:count=3" in conn.value("INFO", "errorstats")
            assert not conn.ask("INCR", "visits").is_error
    assert [ask(node, "SETNX", "lock", node.name) for node in nodes] == [1, 0, 0]

    cli = Cli(nodes)
    tool = kv.run("status", env=cli.env, deadline_s=30)
    assert tool.returncode == 0
    for status in tool.stdout, cli.out("status").decode():
        assert status.count(f"{REPORT} (3, the last: script that writes)") == 3, status


def test_rmw_local_allows_them(kv: Lab) -> None:
    node = kv.cluster(2, rmw="local", env=DEFAULT)[0]
    with Resp(node.host, node.port) as conn:
        assert conn.value("SETNX", "lock", "a") == 1


def test_kv_cli_repeats_a_refused_command_on_the_leader_port(kv: Lab) -> None:
    nodes = start_cluster(kv, env=DEFAULT)
    cli = Cli(nodes)
    cli.out("rpush", "jobs", "a", "b", "c")
    eventually(lambda: ask(nodes[0], "LLEN", "jobs") == 3, 10, "the leader has the jobs")
    assert [cli.out("lpop", "jobs"), cli.out("-n", "node2", "rpop", "jobs")] == [b"a\n", b"c\n"]
    assert cli.out("call", "EVAL", "return redis.call('LPOP', 'jobs')", "0") == b"b\n"
    assert cli("lpop", "jobs").returncode == MISSING
    assert cli.out("call", "SET", "lock", "a", "NX") == b"OK\n"
    assert b" 0 failed" in cli.out("test", deadline_s=120)
    assert REPORT not in cli.out("status").decode()


def test_kv_cli_reaches_its_own_leader_wherever_the_published_port_leads(tmp_path) -> None:
    """Another program answers there. Only `test` dials that port, and gives it no password."""
    with SafeLab(tmp_path) as kv, overhearing() as (address, heard):
        nodes = prepare_nodes(kv, 2, env=DEFAULT)
        for node in nodes:
            node.options["leader_publish"] = address
        wait_voters([node.start() for node in nodes], 60)
        with Relay(followers(nodes)[0].port) as local:
            cli = Cli(local.address, KV_PASSWORD_FILE=str(nodes[0].password_path))
            assert cli.out("rpush", "jobs", "a", "b") == b"2\n"
            assert [cli.out("lpop", "jobs"), cli.out("call", "LPOP", "jobs")] == [b"a\n", b"b\n"]
            assert not heard
            assert b"not tested: port" in cli("test", deadline_s=120).stdout
        assert b"INFO" in heard and PASSWORD.encode() not in heard


def test_kv_cli_takes_a_pop_through_another_node_if_the_first_has_no_leader_port(kv: Lab) -> None:
    plain, voter = nodes = prepare_nodes(kv, 2, env=DEFAULT)
    plain.options["leader_port"] = None
    Cluster([node.start() for node in nodes]).wait_linked()
    eventually(lambda: voter.info()["leader_port_ready"] == "1", 30, "there is a leader")
    ask(voter, "RPUSH", "jobs", "a")
    assert Cli(nodes).out("lpop", "jobs") == b"a\n"


def test_kv_cli_finds_the_leader_for_a_user_without_info(kv: Lab, tmp_path) -> None:
    node, _ = nodes = start_cluster(kv, 2, env=DEFAULT)
    (tmp_path / "worker").write_text(PASSWORD)
    login = {"KV_USER": "worker", "KV_PASSWORD_FILE": str(tmp_path / "worker")}
    ask(node, "RPUSH", "jobs", "a", "b")
    assert ask(node, "ACL", "SETUSER", "worker", "on", f">{PASSWORD}", "~jobs", "~id", "+@read", "+@write") == b"OK"
    follower, = followers(nodes)
    eventually(lambda: Cli([follower], **login)("-n", follower.name, "exists", "jobs").returncode == 0, 30, "the user")
    with Relay(leader_port(follower)) as forwarded:
        assert Cli(forwarded.address, **login).out("lpop", "jobs") == b"a\n"
    assert Cli([follower], **login).out("lpop", "jobs") == b"b\n"
    assert ask(node, "INCR", "id") == 1 and Cli([follower], **login).out("incr", "id") == b"2\n"
    assert Cli([follower], **login).out("-n", follower.name, "call", "INCR", "id") == b"3\n"
    assert [one.number("both_ports_writes") for one in nodes] == [0, 0]


def test_a_cluster_without_leader_ports_says_how_to_get_them(kv: Lab) -> None:
    cli = Cli(kv.cluster(2, env=DEFAULT))
    for words in ("lpop", "jobs"), ("call", "SETNX", "lock", "a"):
        fails(cli(*words), SERVER, "start all nodes with --leader-port", "--rmw local")


def test_the_tools_restore_import_and_rewind(kv: Lab, tmp_path) -> None:
    """Without leader ports, they must write through a local port."""
    source = kv.node("source")
    with Resp(source.host, source.port) as conn:
        for call in ("RPUSH l a b", "SETBIT b 99999 1", "XADD x 1 f v", "XGROUP CREATE x g 0",
                     "XREADGROUP GROUP g c STREAMS x >"):
            conn.value(*call.split())
    for words in ("backup", tmp_path / "all.backup"), ("export", tmp_path / "dump.rdb"):
        done = kv.run(*words, env=Cli([source]).env, deadline_s=30)
        assert done.returncode == 0, done
    nodes = Cluster([node.start() for node in prepare_nodes(kv, 2, leader_port=None, env=DEFAULT)]).wait_linked()
    cli = Cli(nodes)
    for words in (("import", tmp_path / "dump.rdb"), ("restore", "--yes", tmp_path / "all.backup"),
                  ("rewind", "before-flush", "--yes")):
        done = kv.run(*words, env=cli.env, deadline_s=60)
        assert done.returncode == 0 and nodes[0].number("keys") == 3, done
        assert nodes[0].cmd("FLUSHALL") == "OK"
    assert REPORT not in cli.out("status").decode()
