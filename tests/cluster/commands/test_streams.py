"""Streams on real nodes: reads that wait, ids, and what several nodes do at once."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from kvtest import Conn, eventually
from leadertest import connect, start_cluster, wait_leader
from relay import Pair
from resp import Resp, encode, words_of


def ask(conn, text):
    return conn.value(*words_of(text))


def ids_of(entries):
    return [tuple(map(int, entry[0].split(b"-"))) for entry in entries]


def wait_in(stack, node, text):
    """Returns a new connection once its command waits."""
    before = node.number("blocked_clients")
    conn = stack.enter_context(Resp(node.host, node.port))
    conn.send(encode(words_of(text)))
    eventually(lambda: node.number("blocked_clients") > before, 15, f"{text} waits")
    return conn


def test_an_entry_serves_every_reader_and_one_consumer_of_each_group(kv):
    node = kv.node()
    with ExitStack() as stack, Resp(node.host, node.port) as conn:
        for text in "XADD x 1 f old", "XGROUP CREATE x g $", "XGROUP CREATE x h $":
            ask(conn, text)
        ahead, first, second, *others = [wait_in(stack, node, text) for text in (
            "XREAD BLOCK 0 STREAMS x 2", "XREADGROUP GROUP g a BLOCK 0 STREAMS x >",
            "XREADGROUP GROUP g b BLOCK 0 STREAMS x >", "XREADGROUP GROUP h a BLOCK 0 STREAMS x >",
            "XREAD BLOCK 0 STREAMS x $", "XREAD BLOCK 0 STREAMS y x + $")]
        for number, readers in (b"2-0", [first, *others]), (b"3-0", [ahead, second]):
            conn.value("XADD", "x", number, "f", "v")
            for reader in readers:
                assert reader.reply().plain() == [[b"x", [[number, [b"f", b"v"]]]]]


def test_a_reader_of_the_last_entry_waits_while_there_is_none(kv):
    node = kv.node()
    with ExitStack() as stack, Resp(node.host, node.port) as conn:
        reader = wait_in(stack, node, "XREAD BLOCK 0 STREAMS x +")
        ask(conn, "XADD x 1 f v")
        assert ids_of(reader.reply().plain()[0][1]) == [(1, 0)]


@pytest.mark.parametrize("text, error", [
    ("DEL x", b"-NOGROUP No such key"), ("SET x v", b"-WRONGTYPE"), ("FLUSHALL", b"-NOGROUP No such key"),
    ("PEXPIRE x 1", b"-NOGROUP No such key"), ("XGROUP DESTROY x g", b"-NOGROUP No such key")])
def test_a_consumer_stops_waiting_without_its_group_and_a_reader_goes_on(kv, text, error):
    node = kv.node()
    with ExitStack() as stack, Resp(node.host, node.port) as conn:
        ask(conn, "XGROUP CREATE x g $ MKSTREAM")
        reader = wait_in(stack, node, "XREAD BLOCK 0 STREAMS x $")
        consumer = wait_in(stack, node, "XREADGROUP GROUP g c BLOCK 0 STREAMS x >")
        ask(conn, text)
        assert consumer.reply().raw.startswith(error)
        ask(conn, "DEL x")
        ask(conn, "XADD x 1 f v")
        assert ids_of(reader.reply().plain()[0][1]) == [(1, 0)]


def test_a_single_node_counts_ids_like_redis_and_trims_in_steps(kv):
    node = kv.node()
    with Resp(node.host, node.port) as conn, Conn(node.host, node.port) as line:
        ids = ids_of([ask(conn, "XADD x MAXLEN ~ 120 * f v")] for _ in range(250))
        assert all(new == (old[0], old[1] + 1) or (new > old and new[1] == 0) for old, new in zip(ids, ids[1:]))
        assert ids_of(ask(conn, "XRANGE x - +")) == ids[100:]
        assert line.ask(b"XADD y 1-1 name value") == b"1-1"
        assert line.ask(b"XREAD STREAMS y 0") == b"4"  # lines follow: the key, the id, the field and its value


def test_entries_of_two_nodes_stay_and_a_group_that_misses_one_says_so(kv):
    with Pair(kv) as pair:
        a, b = pair.nodes
        with Resp(a.host, a.port) as on_a, Resp(b.host, b.port) as on_b:
            ask(on_a, "XADD x 9000000000000 f v")  # so both nodes use the same millisecond
            ask(on_a, "XGROUP CREATE x g $")
            with pair.held():
                added = [ask(conn, "XADD x * f v") for conn in (on_a, on_b, on_a) for _ in range(5)]
                ask(on_a, "XREADGROUP GROUP g c STREAMS x >")
            for conn in on_a, on_b:
                assert ids_of(ask(conn, "XRANGE x (9000000000000-0 +")) == sorted(ids_of(zip(added)))
            assert max(sequence for _, sequence in ids_of(zip(added))) < 2 ** 53
            assert (a.number("wrong_port_uses"), b.number("wrong_port_uses")) == (5, 0)
            a.wait_log('a group has missed a late entry of the stream "x"')
            lag = ask(on_a, "XINFO GROUPS x")[0][-1]
            assert sum(len(batch[1]) for batch in ask(on_a, "XREADGROUP GROUP g c STREAMS x >") or []) == lag


def test_a_group_that_is_created_again_has_nothing_of_the_old_one(kv):
    with Pair(kv) as pair:
        a, b = pair.nodes
        with Resp(a.host, a.port) as on_a, Resp(b.host, b.port) as on_b:
            ask(on_a, "XADD x 1 f v")
            ask(on_a, "XGROUP CREATE x g 0")
            with pair.held():
                ask(on_b, "XREADGROUP GROUP g c STREAMS x >")
                ask(on_a, "XGROUP DESTROY x g")
            ask(on_a, "XGROUP CREATE x g $")
            assert ask(on_a, "XPENDING x g")[0] == 0 and ask(on_a, "XINFO CONSUMERS x g") == []


def test_on_leader_ports_no_reader_misses_an_entry_and_a_group_gives_each_out_once(kv):
    cluster, each = start_cluster(kv, leader_timeout="1m"), 60

    def produce(node):
        with connect(node) as conn:
            return [ask(conn, "XADD x * f v") for _ in range(each)]

    def read(node):
        seen = [b"0"]
        with connect(node) as conn:
            while len(seen) <= 3 * each:
                seen += [entry[0] for entry in conn.value("XREAD", "BLOCK", 0, "STREAMS", "x", seen[-1])[0][1]]
        return seen[1:]

    def consume(node):
        taken = []
        with connect(node) as conn:
            while len(taken) < each:
                taken.append(ask(conn, "XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS x >")[0][1][0][0])
                assert conn.value("XACK", "x", "g", taken[-1]) == 1
        return taken

    with connect(cluster[0]) as first, ThreadPoolExecutor(9) as pool:
        ask(first, "XGROUP CREATE x g $ MKSTREAM")
        seen, taken, added = map(list, [pool.map(work, cluster) for work in (read, consume, produce)])
    added = sorted(sum(added, []))
    assert [sorted(ids) for ids in (*seen, sum(taken, []))] == [added] * 4
    assert all(sequence < 3 * each for _, sequence in ids_of(zip(added)))
    assert [node.number("wrong_port_uses") for node in cluster] == [0] * 3


def test_an_unanswered_entry_of_the_last_leader_never_arrives(net, kv):
    cluster = start_cluster(kv, nets=list(net.hosts.values()), leader_timeout="4s")
    old = wait_leader(cluster)
    cable = list(net.hosts)[list(cluster).index(old)]
    rest = [node for node in cluster if node is not old]
    with old.inside(), Resp(old.host, old.port) as local, connect(old) as conn:
        first = ask(conn, "XADD x * n first")
        ask(conn, "XGROUP CREATE x g $")
        net.unplug(cable)
        conn.send(encode(words_of("XADD x * n late")) + encode(words_of("XREADGROUP GROUP g gone STREAMS x >")))
        with connect(wait_leader(rest, 30)) as new:
            second = ask(new, "XADD x * n next")
            assert ask(local, "XLEN x") == 1
            net.plug(cable)
            eventually(lambda: ask(local, "XRANGE x - +")[-1][0] == second, 30, "the old leader catches up")
        assert [entry[0] for entry in ask(local, "XRANGE x - +")] == [first, second]
        assert ask(local, "XPENDING x g")[0] == 0
