"""The leader port of real nodes is linearizable under kills, freezes and cuts.

KV_HISTORY_FAULTS   the number of random faults in each long run (default: 100)
"""

import os
import random
from contextlib import closing
from types import SimpleNamespace

import pytest

import netns
from disktest import TINY
from histories import Histories, set_deadlines
from kvtest import SLOWNESS
from leadertest import LONG, faults_of, start_cluster, wait_leader
from linearizable import Request, violation
from seeds import one_seed

FAULTS = int(os.environ.get("KV_HISTORY_FAULTS", 100))
# With TINY, nodes make snapshots and delete journal files all the time.
OPTIONS = {**TINY, "leader_timeout": "500ms" if SLOWNESS == 1 else "800ms", "max_clock_drift": "200ms"}


# --- the checker ------------------------------------------------------------------------------------

def request(text, sent_s, end_s, *replies):
    return Request([part.split() for part in text.split(";")], sent_s, end_s, list(replies) or None)


@pytest.mark.parametrize("is_linearizable, history", [
    (True, [("SET a 1", 0, 5, "OK"), ("GET a", 1, 2, None), ("GET a", 3, 4, "1")]),
    (False, [("SET a 1", 0, 5, "OK"), ("GET a", 1, 2, "1"), ("GET a", 3, 4, None)]),
    (False, [("SET a 1", 0, 1, "OK"), ("GET a", 2, 3, None)]),
    (True, [("RPUSH a x", 0, 3, 2), ("RPUSH a y", 1, 2, 1), ("LRANGE a", 4, 5, ["y", "x"])]),
    (False, [("INCRBY a 1", 0, 3, 1), ("INCRBY a 1", 1, 2, 1)]),
    (True, [("SET a 1; SET b 1", 0, 1), ("MGET a b", 2, 3, ["1", "1"])]),
    (True, [("SET a 1; SET b 1", 0, 1), ("MGET a b", 2, 3, [None, None])]),
    (False, [("SET a 1; SET b 1", 0, 1), ("MGET a b", 2, 3, [None, "1"])]),
    (True, [("SET a 1", 0, 4), ("GET a", 2, 3, None), ("GET a", 5, 6, "1")]),
    (False, [("SET a 1", 0, 1), ("GET a", 2, 3, None), ("GET a", 5, 6, "1")]),
    (False, [("INCRBY a 1", 0, 9), ("GET a", 2, 3, "1"), ("GET a", 5, 6, "2")]),
])
def test_the_checker_tells_right_from_wrong(is_linearizable, history):
    assert (violation([request(*words) for words in history]) is None) == is_linearizable


def test_a_request_of_a_closed_connection_is_over_at_the_first_reply_of_the_next_leader():
    unanswered = request("SET a 1", 1, float("inf"))
    set_deadlines([SimpleNamespace(end_s=5, requests=[unanswered])],
                  [(0, "own"), (3, "resumed"), (6, "own"), (7, "resumed"), (9, "next"), (8, "next")])
    assert unanswered.end_s == 8


# --- real nodes -------------------------------------------------------------------------------------

@pytest.fixture
def hosts(count):
    """Like `net`, with `count` hosts."""
    if reason := netns.why_not():
        pytest.skip(reason)
    with closing(netns.Network("abcde"[:count])) as network:
        yield network


class Trouble:
    """Keeps the faults of a cluster. A fault lasts at least until the healthy nodes have answered requests."""

    def __init__(self, net, cluster, histories):
        self.cluster, self.histories, self.faults = cluster, histories, faults_of(net, cluster)
        self.failed = {}  # the fault of each node, oldest first

    def healthy(self):
        return [node for node in self.cluster if node not in self.failed]

    def leader(self):
        return wait_leader(self.healthy(), 30)

    def begin(self, fault, *nodes):
        """If the majority needs them, the nodes that have failed first return at the same moment."""
        print(fault, *(node.name for node in nodes))
        for node in nodes:
            self.faults[fault][0](node)
            self.failed[node] = fault
        while len(self.failed) > len(self.cluster) // 2:
            self._end(next(iter(self.failed)))
        self.histories.wait_progress(self.healthy())

    def _end(self, node):
        print("back:", node.name)
        self.faults[self.failed.pop(node)][1](node)

    def end_all(self):
        for node in list(self.failed):
            self._end(node)
        self.histories.wait_progress(self.cluster)


def record_and_check(net, kv, make_trouble, **options):
    seed = one_seed()
    print("KV_SEED", seed)
    cluster = start_cluster(kv, len(net.hosts), list(net.hosts.values()), **OPTIONS, **options)
    with Histories(cluster, seed) as histories:
        trouble = Trouble(net, cluster, histories)
        trouble.end_all()
        make_trouble(trouble, random.Random(seed))
        trouble.end_all()
        cluster.wait_linked(60)
    histories.check()
    cluster.wait_equal()
    assert [node.number("divergence_repaired") for node in cluster] == [0] * len(cluster)


@pytest.mark.parametrize("count, faults", [(3, ["mute", "kill", "cut"]), (5, ["cut", "mute", "freeze"])])
def test_one_leader_after_the_other_fails(hosts, kv, faults):
    def make_trouble(trouble, _):
        for fault in faults:
            trouble.begin(fault, trouble.leader())
    record_and_check(hosts, kv, make_trouble)


@LONG
@pytest.mark.parametrize("count, fsync", [(3, "everysec"), (5, "everysec"), (3, "always")])
def test_random_faults(hosts, kv, fsync):
    def make_trouble(trouble, source):
        for _ in range(FAULTS):
            healthy = trouble.healthy()
            nodes = source.choices([[trouble.leader()], source.sample(healthy, source.randint(1, len(healthy)))],
                                   [3, 1])[0]
            trouble.begin(source.choice(list(trouble.faults)), *nodes)
            if source.random() < 0.3:
                trouble.end_all()
    record_and_check(hosts, kv, make_trouble, fsync=fsync)
