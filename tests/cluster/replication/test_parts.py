"""Counters and hashes on several nodes."""

import os
import threading

import pytest

from disktest import ready
from kvtest import PLAIN_BINARY, eventually

LONG = bool(os.environ.get("KV_LONG"))  # set by tests/run.sh --long
RESTARTS = 12 if LONG else 2  # a node keeps up to 8 sums of its own earlier runs apart
EACH = 10_000  # increments of a client
BATCH = 10
COMMANDS = b"INCR n\nHINCRBY h n 1\nINCR e\nEXPIRE e 1000\n"


class Counter(threading.Thread):
    """A client that increments EACH times at least, and until `over` is set. If its node ends, it goes on when
    `back` is set."""

    def __init__(self, node, over):
        super().__init__(name=f"counter of {node.name}", daemon=True)
        self.node, self.over = node, over
        self.sent = self.acknowledged = 0
        self.back = threading.Event()
        self.failure = None

    def goes_on(self):
        return self.acknowledged < EACH or not self.over.is_set()

    def run(self):
        try:
            while self.goes_on():
                try:
                    self.count()
                except ConnectionError:
                    assert self.back.wait(60), "the node does not come back"
                    self.back.clear()
        except Exception as error:
            self.failure = error
            raise

    def count(self):
        with self.node.connect(timeout_s=60) as conn:
            while self.goes_on():
                self.sent += BATCH
                conn.send(COMMANDS * BATCH)
                for _ in range(BATCH):
                    assert all(conn.line().isdigit() for _ in COMMANDS.splitlines())
                    self.acknowledged += 1


@pytest.mark.parametrize("how", ["kill", "stop"])
def test_increments_on_all_nodes_add_up_while_one_restarts(kv, tmp_path, how):
    cluster = kv.cluster(3, binary=PLAIN_BINARY)
    restarted = cluster[2].stop()
    restarted.options.update(data_dir=tmp_path / "data", fsync="always")
    restarted.start()
    cluster.wait_linked()
    over = threading.Event()  # the last restart; all count until then
    counters = [Counter(node, over) for node in cluster]
    for counter in counters:
        counter.start()
    for number in range(RESTARTS):
        enough = counters[2].acknowledged + EACH // (RESTARTS + 1)
        eventually(lambda: counters[2].acknowledged >= enough or not counters[2].is_alive(), 60, "increments")
        getattr(restarted, how)()
        ready(restarted.start())
        counters[2].back.set()
    over.set()
    for counter in counters:
        counter.join()
        assert counter.failure is None
    cluster.wait_equal()
    sent, acknowledged = (sum(getattr(counter, name) for counter in counters) for name in ("sent", "acknowledged"))
    for read in "GET n", "HGET h n", "GET e":
        sums = {int(node.cmd(read)) for node in cluster}
        print(f"{read}: {sums}, {sent} sent")
        assert len(sums) == 1 and 3 * EACH <= acknowledged <= min(sums) <= sent


def test_a_key_that_was_written_again_after_its_expiry_is_there_after_a_restart(kv, tmp_path):
    node = kv.node(data_dir=tmp_path / "data", max_clock_drift="100ms")
    assert [node.cmd("HSET h old 1"), node.cmd("PEXPIRE h 1")] == ["1", "1"]
    eventually(lambda: node.number("tombstones_dropped") == 1, 20, "the tombstone is dropped")
    assert node.cmd("HSET h new 2") == "1"
    assert node.kill().start().wait_ready().lines("HGETALL h") == ["new", "2"]


def test_keys_are_counted_at_once_after_a_restart_from_a_snapshot_with_a_flushall(kv, tmp_path):
    node = kv.node(data_dir=tmp_path / "data", binary=PLAIN_BINARY)
    node.cmd("FLUSHALL")
    with node.connect() as conn:
        conn.pipeline(b"MSET" + b"".join(b" %d-%d v" % (i, k) for k in range(100)) for i in range(2000))
    node.cmd("SNAPSHOT")
    eventually(lambda: node.info()["snapshot_running"] == "no", 20, "the snapshot is complete")
    assert node.stop().start().wait_ready().cmd("COUNT") == "200000"
