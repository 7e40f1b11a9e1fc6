"""A hasty FORGET, a copied directory, or a SHUTDOWN at the wrong port costs no write and no leader."""

import subprocess
from typing import Any

import pytest

from clitest import CLI, Cli
from gateway import start_gateway
from kvtest import BINARY, Cluster, eventually
from leadertest import ask, connect, followers, prepare_nodes, start_cluster, wait_reason, wait_voters
from resp import Resp, encode

PATIENT = {"leader_timeout": "10s"}  # a busy machine must cause no election


def lose_two(cluster: Any) -> Any:
    wait_voters(cluster)
    assert ask(cluster[0], "SET", "k", "v") == b"OK"
    eventually(lambda: cluster[0].cmd("GET", "k") == "v", 20, "the survivor has the write")
    for node in cluster[1:]:
        node.kill()
    return cluster[0]


def test_without_a_quorum_forget_changes_nothing(kv: Any) -> None:
    last = lose_two(cluster := start_cluster(kv))
    with last.connect(timeout_s=60) as conn:
        for node in cluster[1:]:  # the first one comes before the node has noticed the loss
            assert "FORGET name FORCE" in conn.cmd("FORGET", node.name)
        assert "syntax" in conn.cmd("FORGET", "node2", "NOW")
    assert (last.number("members_forgotten"), last.info()["leader"]) == (0, "-")
    for node in cluster[1:]:
        node.start()
    eventually(lambda: ask(last, "GET", "k") == b"v", 30, "the cluster serves again")


@pytest.mark.parametrize("tool", [BINARY, CLI], ids=["program", "script"])
def test_the_tools_force_only_on_request(kv: Any, tool: Any) -> None:
    nodes = prepare_nodes(kv)
    last = lose_two(Cluster([node.start() for node in nodes]).wait_linked())
    wait_reason(last, "missing: ")
    cli = Cli(last.address, script=tool, KV_BINARY=BINARY)
    done = cli("forget", "node2")
    assert done.returncode != 0 and b"forget --force" in done.stderr, done
    done = cli("forget", "--force", "node2", "node3")
    assert done.returncode == 0, done
    assert ask(wait_voters([last]), "GET", "k") == b"v"


def shell(kv: Any, command: str) -> None:
    subprocess.run(command, shell=True, cwd=kv.directory, check=True)


@pytest.mark.parametrize("copy", ["cp -r node2.data image", "cp -a node2.data image",
                                  "mkdir image; cp -a node2.data/* image"])
def test_an_old_copy_does_not_help_to_elect_a_leader(kv: Any, copy: str) -> None:
    first, copied, absent = cluster = start_cluster(kv)
    wait_voters(cluster)
    copied.stop()
    shell(kv, copy)
    copied.start()
    wait_voters(cluster)
    absent.stop()
    eventually(lambda: ask(first, "SET", "k", "new") == b"OK", 30, "two nodes have the write")
    first.kill()
    copied.stop()
    shell(kv, "rm -r node2.data; cp -a image node2.data")  # the files can get their inodes again
    absent.start()
    copied.start().wait_log("the data directory was copied")
    wait_reason(absent, "copied")
    wait_reason(copied.kill().start(), "copied")
    first.start()
    assert ask(wait_voters(cluster), "GET", "k") == b"new"


@pytest.mark.parametrize("count", [1, 3])
def test_a_whole_cluster_can_be_copied(kv: Any, count: int) -> None:
    cluster = start_cluster(kv, count)
    assert ask(wait_voters(cluster), "SET", "k", "v") == b"OK"
    for node in [node.stop() for node in cluster]:
        shell(kv, f"cp -a {node.name}.data new; rm -r {node.name}.data; mv new {node.name}.data")
    for node in cluster:
        node.start()
    assert ask(wait_voters(cluster), "GET", "k") == b"v"


def test_a_rename_and_chmod_make_no_copy(kv: Any) -> None:
    first, moved, absent = cluster = start_cluster(kv)
    assert ask(wait_voters(cluster), "SET", "k", "v") == b"OK"
    absent.stop()
    moved.stop().options["data_dir"] = kv.directory / "new"
    shell(kv, "mv node2.data new; chmod -R g+w new")
    moved.start()
    eventually(lambda: ask(first, "GET", "k") == b"v", 30, "the two nodes serve")
    assert "copied" not in moved.log()


def test_shutdown_stops_no_other_node(kv: Any) -> None:
    cluster = start_cluster(kv, **PATIENT)
    leader, follower = wait_voters(cluster), followers(cluster)[0]
    for conn in connect(follower), start_gateway(kv, cluster).client():
        with conn:
            for words in [], ["SAVE"], ["NOSAVE"]:
                assert b"would stop the leader" in conn.ask("SHUTDOWN", *words).raw
            assert conn.value("PING") == b"PONG"
    with Resp(follower.host, follower.port) as conn:
        conn.send(encode(["SHUTDOWN"]))
        assert follower.wait() == 0
    assert ask(leader, "SET", "k", "v") == b"OK"


@pytest.mark.parametrize("way", ["follower", "gateway"])
def test_shutdown_nosave_ends_a_stuck_script_from_anywhere(kv: Any, way: str) -> None:
    cluster = start_cluster(kv, script_timeout="50ms", **PATIENT)
    leader, rest = wait_voters(cluster), followers(cluster)
    conn = connect(rest[0]) if way == "follower" else start_gateway(kv, cluster).client()
    with connect(leader) as stuck, conn:
        assert conn.value("PING") == b"PONG"
        stuck.send(encode(["EVAL", "redis.call('SET', 'half', 1) while true do end", 0]))
        eventually(lambda: conn.ask("PING").raw.startswith(b"-BUSY"), 20, "the script is late")
        assert conn.ask("SHUTDOWN").is_error
        conn.send(encode(["SHUTDOWN", "NOSAVE"]))
        assert leader.wait() == 0
    eventually(lambda: ask(rest[0], "EXISTS", "half") == 0, 60, "the others serve")
