"""Tombstones: kept as long as somebody needs the message, and not longer."""

import time

from kvtest import always, eventually

DROPPED_WITHIN_S = 30  # 5 s of allowed clock drift, confirmations, one rotation over the store


def write(node, count):
    """Half are strings, and half are fields with a deadline."""
    with node.connect() as conn:
        assert set(conn.pipeline((b"SET k%d v" if i % 2 else b"HSETEX k%d EX 1000 FIELDS 1 f v") % i
                                 for i in range(count))) == {b"OK", b"1"}


def delete(node, count):
    with node.connect() as conn:
        assert set(conn.pipeline((b"DEL k%d" if i % 2 else b"HDEL k%d f") % i for i in range(count))) == {b"1"}


def count_is(node, count):
    return lambda: node.number("tombstones") == count


def test_tombstones_are_dropped_once_all_members_have_confirmed_them(kv):
    cluster = kv.cluster(3)
    write(cluster[0], 1000)
    cluster.wait_equal()
    start = time.monotonic()
    delete(cluster[1], 1000)
    for node in cluster:
        eventually(count_is(node, 1000), 4, f"{node.name} keeps the tombstones")
        eventually(lambda node=node: node.cmd("COUNT") == "0", 5, "the keys are gone")
    for node in cluster:
        eventually(count_is(node, 0), DROPPED_WITHIN_S, f"{node.name} drops the tombstones")
    assert time.monotonic() - start >= 4.5
    assert {node.cmd("COUNT") for node in cluster} == {"0"}
    # The writes are still in the journal of their writer, and nobody has the deletes any more.
    late = kv.node("late", peers=",".join(node.address for node in cluster))
    for _ in range(3):
        eventually(lambda: late.number("peers_linked") == 3, 15, "the late node is linked")
        cluster.wait_equal(nodes=[*cluster, late])
        assert late.cmd("COUNT") == "0"
        late.kill().start()
    cluster[2].cmd("SET", "k1", "new life")
    cluster.wait_everywhere("k1", "new life")
    assert cluster.wait_equal() == 1


def test_tombstones_stay_while_a_member_is_down_and_go_when_it_is_back(kv):
    cluster = kv.cluster(3)
    write(cluster[0], 100)
    cluster.wait_equal()
    cluster[2].stop()
    delete(cluster[0], 100)
    up = cluster.nodes[:2]
    for node in up:
        eventually(count_is(node, 100), 5, f"{node.name} has the tombstones")
    always(lambda: [node.number("tombstones") for node in up] == [100, 100], 15,
           "a member that is down has not confirmed them")
    cluster[2].start()
    for node in cluster:
        eventually(count_is(node, 0), DROPPED_WITHIN_S, f"{node.name} drops the tombstones")
    assert cluster.wait_equal() == 0
