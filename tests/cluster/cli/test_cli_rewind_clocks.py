"""kv-cli.sh rewind goes by today's clock, and asks if it cannot reach the wanted moment."""

import os
import re
import shutil

from kvtest import Clock, Cluster, eventually
from rewindcli import Rewinder, moment

HOUR_S = 3600


def test_after_a_clock_was_corrected_while_its_node_was_down(kv, tmp_path):
    clock = Clock(tmp_path / "clock", HOUR_S)
    node = kv.node(data_dir=tmp_path / "data", clock=clock)
    node.cmd("SET", "early", "v")
    moment()
    node.cmd("SET", "late", "v")
    node.stop()
    clock.set(0)
    node.start().wait_ready().cmd("SET", "good", "v")
    by_right_clock = moment()
    node.cmd("DEL", "good")
    cli = Rewinder([node], tmp_path)
    oldest = re.search(r"history +(.*) to now", cli.rewind())[1]
    assert "cannot tell which moment" in cli.rewind(oldest, "--yes", status=1)
    assert "warning" not in cli.rewind(by_right_clock, "--yes")
    assert (node.cmd("GET", "good"), node.number("keys")) == ("v", 3)


def test_after_a_clock_that_was_behind_was_corrected_while_its_node_was_down(kv, tmp_path):
    clock = Clock(tmp_path / "clock")
    node = kv.node(data_dir=tmp_path / "data", clock=clock)
    clock.set(-HOUR_S)
    node.wait_log("the clock was set back")
    node.cmd("SET", "early", "v")
    node.stop()
    clock.set(0)
    node.start().wait_ready()
    cli = Rewinder([node], tmp_path)

    def has_sure_time():
        node.cmd("SET", "good", "v")
        then = moment()
        node.cmd("DEL", "good")
        return cli("rewind", then, "--output", tmp_path / "then.backup").returncode == 0 and then

    cli.rewind(eventually(has_sure_time, 30, "the node has given up its lead"), "--yes")
    assert (node.cmd("GET", "good"), node.number("keys")) == ("v", 2)


def test_after_the_skew_of_a_peer_was_adopted(kv, tmp_path):
    clock = Clock(tmp_path / "clock")
    node = kv.node("node", data_dir=tmp_path / "data")
    Cluster([node, kv.node("other", peers=node.address, clock=clock)]).wait_linked()
    times = {}
    for hours in (1, 2, 3):
        node.cmd("SET", "k", hours)
        times[hours] = moment(1)  # an adopted skew is too small by the delay of the message that has brought it
        clock.set(hours * HOUR_S)
        eventually(lambda: "clock" in node.peer(name="other")["reason"], 20, "the peer is refused")
        clock.set(0)
        eventually(lambda hours=hours: node.log().count("stamps follow them") == hours
                   and node.peer(name="other")["state"] == "live", 30, "the skew is adopted")
    for hours, then in times.items():
        assert "warning" not in Rewinder([node], tmp_path).rewind(then, "--yes")
        assert node.cmd("GET", "k") == str(hours)


def test_a_state_that_lacks_writes_from_long_before_needs_consent(kv, tmp_path):
    """The journal is cut in the middle of a catch-up with writes that are a minute old."""
    clock = Clock(tmp_path / "clock", -60)
    sender = kv.node("sender", data_dir=tmp_path / "sender", clock=clock)
    sender.cmd("SET", "first", "v")
    node = kv.node("node", data_dir=tmp_path / "node", peers=sender.address, clock=clock)
    eventually(lambda: node.number("keys") == 1, 60, "the first catch-up")
    node.stop()
    sender.write_many((f"k{i}", "x" * 1000) for i in range(8000))
    sender.stop()
    clock.set(0)
    sender.start().wait_ready()  # only its disk has the records now
    node.start()
    eventually(lambda: node.number("keys") == 8001, 60, "the catch-up")
    node.kill()
    sender.kill()
    journals = sorted((tmp_path / "node").glob("journal-*"))
    journal = max(journals, key=lambda path: path.read_bytes().count(b"x"))
    os.truncate(journal, journal.read_bytes().rindex(b"x" * 1000) // 2)
    for later in journals[journals.index(journal) + 1:]:
        later.unlink()
    shutil.rmtree(tmp_path / "node/history")  # it has links to the rest
    cli = Rewinder([node], tmp_path)
    words = "latest", "--from", str(tmp_path / "node"), "--output", "then.backup"
    assert "add --inexact" in cli.rewind(*words, status=1)
    cli.rewind(*words, "--inexact")
