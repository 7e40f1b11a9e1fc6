"""kv-cli.sh rewind chooses among nodes and shards whose histories differ."""

import os
import re
import shutil
import time

from kvtest import Clock, eventually
from rewindcli import Rewinder, cluster_with_disks, moment
from shardbackuptest import HALVES, OF_A, OF_B, Installation


def wait_past(unix_s):
    eventually(lambda: time.time() > unix_s, 30, "the time has passed")


def test_after_a_partition_the_greater_side_counts_and_the_other_is_named(kv, tmp_path):
    """The sides take turns to run. The smaller one has the newest write from before the flush has reached it."""
    small, *great = cluster = cluster_with_disks(kv)
    small.cmd("SET", "common", "v")
    cluster.wait_equal()

    def switch(stopping, starting):
        for node in stopping:
            node.stop()
        for node in starting:
            node.start()
        for node in starting:
            node.wait_ready()

    switch(great, [])
    small.cmd("SET", "of-small", "v")
    switch([small], great)
    great[0].cmd("SET", "of-great", "v")
    cluster.wait_equal(nodes=great)
    wait_past(time.time() + 1.1)  # a shorter silence does not count as a partition
    great[0].cmd("FLUSHALL")
    cluster.wait_equal(nodes=great)
    switch(great, [small])
    small.cmd("SET", "later", "v")
    switch([], great)
    cluster.wait_linked().wait_equal()

    cli = Rewinder(cluster, tmp_path)
    shown = cli.rewind("before-flush", "--yes")
    cluster.wait_everywhere("of-great", "v")
    assert "node1 was cut off" in shown
    cli.paste(re.search(r"afterwards:\nwarning +(.*)PATTERN", shown)[1] + "of-small --yes")
    for key in "common", "of-small", "of-great":
        cluster.wait_everywhere(key, "v")


def test_a_node_that_died_in_a_catch_up_does_not_cost_the_later_writes(kv, tmp_path):
    """The journal is cut in the middle of the catch-up, and the sender never returns."""
    clock = Clock(tmp_path / "clock", -60)
    dead = kv.node("dead", data_dir=tmp_path / "dead", clock=clock)
    dead.write_many((f"k{i}", "x" * 1000) for i in range(8000))
    dead.stop().start().wait_ready()  # only its disk has the records now
    node = kv.node("node", data_dir=tmp_path / "node", peers=dead.address, clock=clock)
    eventually(lambda: node.number("keys") == 8000, 60, "the catch-up")
    node.kill()
    dead.kill()
    journals = sorted((tmp_path / "node").glob("journal-*"))
    journal = max(journals, key=lambda path: path.read_bytes().count(b"x"))
    os.truncate(journal, journal.read_bytes().rindex(b"x" * 1000) // 2)
    for later in journals[journals.index(journal) + 1:]:
        later.unlink()
    shutil.rmtree(tmp_path / "node/history")  # it has links to the rest
    clock.set(0)
    node.start().cmd("FORGET", dead.address)
    node.wait_ready().cmd("FORGET", "dead")
    node.cmd("SET", "later", "v")
    count = node.number("keys")
    assert 1 < count < 8000
    node.cmd("FLUSHALL")
    cli = Rewinder([node], tmp_path)
    assert "(before-flush)" in cli.rewind()
    assert "may have lacked a part" in cli.rewind("before-flush", "--try")
    assert "add --inexact" in cli.rewind("before-flush", "--yes", status=1) and node.number("keys") == 0
    assert "may have lacked a part" in cli.rewind("before-flush", "--yes", "--inexact")
    assert (node.cmd("GET", "later"), node.number("keys")) == ("v", count)


def test_a_node_that_has_fetched_a_dump_names_a_real_time(kv, tmp_path):
    source = kv.node("source")
    source.cmd("SET", "k", "v")
    (tmp_path / "first").mkdir()
    assert Rewinder([source], tmp_path)("export", tmp_path / "first/dump.rdb").returncode == 0
    begun = time.strftime("%F", time.gmtime())
    first = kv.node("first", data_dir=tmp_path / "first")
    second = kv.node("second", data_dir=tmp_path / "second", peers=first.address)
    eventually(lambda: second.number("keys") == 1, 60, "the catch-up")
    second.cmd("FLUSHALL")
    shown = Rewinder([second], tmp_path, TZ="UTC").rewind("before-flush", "--try")
    assert re.search(r"reached +(\S+)", shown)[1] >= begun


def test_a_shard_with_an_older_flush_keeps_its_writes(kv, tmp_path):
    clock = Clock(tmp_path / "clock", -60)
    shards = Installation(kv, HALVES, clock=clock)
    shards.fill("first")
    shards.run("a", "FLUSHALL")
    clock.set(0)
    for node in shards.nodes:
        node.wait_log("the clock was set ahead")
    shards.fill("second")
    shards.run("b", "FLUSHALL")
    cli = Rewinder(shards.nodes, tmp_path)
    shown = cli.rewind("before-flush", "--yes")
    assert shards.values() == {b"second"}
    cli.paste(re.search(r"To undo that flush, too, run:\n(.*)", shown)[1] + " --yes")
    assert (shards.values(OF_A), shards.values(OF_B)) == ({b"first"}, {b"second"})


def test_a_shard_that_is_left_out_keeps_its_keys(kv, tmp_path):
    shards = Installation(kv, {"a": "0-4999", "b": "5000-9999", "c": "10000-16383"})
    shards.fill("v")
    then = moment()
    for shard in "ab":
        shards.run(shard, "FLUSHALL")
    left = shards.stored()
    Rewinder([shards["a"][0], shards["b"][0]], tmp_path).rewind(then, "--yes", status=1)
    cli = Rewinder(shards.nodes, tmp_path)
    shown = cli.rewind("before-flush", "--yes", status=1)
    assert shards.stored() == left
    for command in re.findall(r"^  (.* -n .*)", shown, re.M):
        cli.paste(command + " --yes")
    assert shards.values() == {b"v"}
