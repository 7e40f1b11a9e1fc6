"""kv-cli.sh rewind with histories that have stopped, and with nodes that are paused, crowded, busy or new."""

import shutil
from contextlib import ExitStack

import pytest

from kvtest import Cluster, eventually
from leadertest import connect, start_cluster, wait_leader
from resp import Resp
from rewindcli import Rewinder, moment
from shardbackuptest import HALVES, OF_B, Installation


@pytest.mark.parametrize("accident", [["SET", "other", "v"], ["SET", "k", "wrong"], ["DEL", "k"], ["FLUSHALL"]],
                         ids=["kept", "replaced", "deleted", "flushed"])
def test_a_history_that_has_stopped_serves_only_while_the_cluster_is_idle(kv, tmp_path, accident):
    far = kv.node("far", data_dir=tmp_path / "far")
    far.cmd("SET", "k", "older")
    far.cmd("FLUSHALL")
    far.cmd("SET", "k", "stale")
    with far.paused():
        image = shutil.copytree(tmp_path / "far", tmp_path / "image", ignore=shutil.ignore_patterns("*.tmp"))
    cli, source = Rewinder([far], tmp_path), ("--from", image)
    assert "OK 0 keys" in cli.rewind(moment(), *source, "--yes")
    far.cmd("SET", "k", "good")
    when = "before-flush" if accident == ["FLUSHALL"] else moment()
    far.cmd(*accident)
    for option in "--yes", "--try", "--output=then.backup":
        assert "on the machine of far" in cli.rewind(when, *source, option, status=1)
    cli.rewind(when, *source, "--from", tmp_path / "far", "--yes")
    assert far.cmd("GET", "k") == "good"


def test_an_idle_cluster_rewinds_with_the_history_of_one_node(kv, tmp_path):
    here = kv.node("here", data_dir=tmp_path / "here")
    both = Cluster([kv.node("far", peers=here.address), here]).wait_linked()
    both[0].cmd("SET", "k", "good")
    both.wait_equal()
    for when in moment(), "latest":
        assert "OK 0 keys" in Rewinder(both, tmp_path).rewind(when, "--yes")


def test_a_pause_allows_a_preview_and_a_rewind_says_that_it_waits(kv, tmp_path):
    node = kv.node("node", data_dir=tmp_path / "data")
    node.cmd("SET", "k", "good")
    when, cli = moment(), Rewinder([node], tmp_path)
    node.cmd("SET", "k", "wrong")
    assert node.cmd("CLIENT", "PAUSE", "600000", "WRITE") == "OK"
    cli.rewind(when, "--try")
    (tmp_path / "keys.jsonl").write_text('{"key":"other","value":"v"}\n')
    script = cli.start("import", tmp_path / "keys.jsonl")
    eventually(lambda: node.number("blocked_clients") == 1, 30, "the import waits")
    with cli.terminal(when, "--yes") as terminal:
        terminal.wait("Waiting for node: it has not answered RESTORE yet; if writes are paused")
        assert node.cmd("GET", "k") == "wrong"
        node.cmd("CLIENT", "UNPAUSE")
        assert terminal.end() == 0
    assert b"Waiting" not in script.communicate()[1] and script.returncode == 0
    assert node.cmd("GET", "k") == "good"


def test_a_restore_that_is_given_up_during_a_pause_writes_nothing(kv, tmp_path):
    node = kv.node("node")
    node.cmd("SET", "k", "old")
    assert Rewinder([node], tmp_path)("backup", tmp_path / "old.backup").returncode == 0
    node.cmd("SET", "k", "new")
    node.cmd("CLIENT", "PAUSE", "600000", "WRITE")
    with Resp(node.host, node.port) as client:
        client.send(b"*1\r\n$7\r\nRESTORE\r\n" + (tmp_path / "old.backup").read_bytes())
        eventually(lambda: node.number("blocked_clients") == 1, 30, "the restore waits")
    eventually(lambda: node.number("blocked_clients") == 0, 30, "the node has dropped the restore")
    node.cmd("CLIENT", "UNPAUSE")
    assert node.cmd("GET", "k") == "new"


@pytest.mark.parametrize("trouble", ["crowded", "busy"])
def test_a_node_that_serves_no_client_counts_as_down(kv, tmp_path, trouble):
    cluster = start_cluster(kv, max_clients=20)
    cluster[1].cmd("SET", "k", "good")
    cluster.wait_equal()
    cluster[1].cmd("FLUSHALL")
    cluster.wait_equal()
    with ExitStack() as stack:
        first, *_, last = (stack.enter_context(Resp(cluster[0].host, cluster[0].port))
                           for _ in range(30 if trouble == "crowded" else 2))
        if trouble == "busy":
            first.value("CONFIG", "SET", "busy-reply-threshold", "10")
            first.send(b'*3\r\n$4\r\nEVAL\r\n$17\r\nwhile true do end\r\n$1\r\n0\r\n')
            eventually(lambda: last.ask("GET", "k").is_error, 30, "the script runs")
            stack.callback(last.ask, "SCRIPT", "KILL")
        Rewinder(cluster, tmp_path).rewind("before-flush", "--yes")
    assert cluster[1].cmd("GET", "k") == "good"


def test_a_flush_before_the_shard_has_stored_its_map_is_undone(kv, tmp_path):
    shards = Installation(kv, HALVES)
    for node in shards.nodes:
        shutil.rmtree(node.kill().options["data_dir"])
    a, b = shards.nodes
    wait_leader([b.start().wait_ready()], 30)
    with connect(b) as tool:  # while one is connected, the shard does not store its map
        tool.ask("RESHARD")
        a.start().wait_ready()
        shards.wait_ready()
        assert b.cmd("SET", OF_B[0], "good") == b.cmd("FLUSHALL") == "OK"
        assert b.number("shards_epoch") == 0
    shards.wait_stored()
    Rewinder([b], tmp_path).rewind("before-flush", "-n", b.name, "--yes")
    assert shards.ask("GET", OF_B[0]) == b"good"
