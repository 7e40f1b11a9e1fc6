"""Members that stay away are forgotten, by time or by hand; and when they return, nothing comes back.

A node that was cut off still runs and has all its data: deleted keys, and writes that nobody else has
seen. Needs root for network namespaces."""

from kvtest import Cluster, always, eventually, free_ports

FORGET_AFTER_S = 7  # a link is given up after 5 s, the count begins then
FORGOTTEN_WITHIN_S = 25
DROPPED_WITHIN_S = 30


def cluster_of(kv, net, **options):
    cluster = kv.cluster(3, nets=[net["a"], net["b"], net["c"]], **options)
    cluster[0].write_many((f"k{i}", "v") for i in range(300))
    cluster.wait_equal()
    return cluster


def delete(node, numbers):
    with node.connect() as conn:
        assert set(conn.pipeline(b"DEL k%d" % i for i in numbers)) == {b"1"}


def is_forgotten(node, name):
    return lambda: node.peer(name=name)["state"] == "forgotten" and \
        node.number("members_forgotten") >= 1


def test_a_node_away_past_forget_after_keeps_its_new_writes_and_loses_what_was_deleted(net, kv):
    cluster = cluster_of(kv, net, forget_after=f"{FORGET_AFTER_S}s")
    a, b, c = cluster
    net.unplug("c")
    for node in (a, b, c):
        eventually(lambda node=node: node.number("peers_linked") == (0 if node is c else 1), 12,
                   "c is cut off")
    delete(a, range(100))  # gone on a and b, c still has them
    delete(c, range(100, 200))  # the other way round
    a.cmd("SET", "k250", "from a"), c.cmd("SET", "k251", "from c")
    c.write_many((f"new{i}", "from c") for i in range(50))
    for node, others in ((a, ["node3"]), (b, ["node3"]), (c, ["node1", "node2"])):
        for other in others:
            eventually(is_forgotten(node, other), FORGOTTEN_WITHIN_S, f"{node.name} forgets {other}")
        eventually(lambda node=node: node.number("tombstones") == 0, DROPPED_WITHIN_S,
                   f"{node.name} drops its tombstones")
        assert node.number("tombstones_dropped") == 100
    assert c.cmd("COUNT") == "250" and a.cmd("COUNT") == "200"
    net.plug("c")
    assert cluster.wait_equal(deadline_s=25) == 100 + 50
    cluster.wait_linked()
    for node in cluster:
        assert node.cmd("EXISTS", "k7", "k107") == "0", node.name
        assert (node.cmd("GET", "k250"), node.cmd("GET", "k251")) == ("from a", "from c")
        assert node.cmd("GET", "new49") == "from c"
        assert node.number("members_forgotten") == 0
        assert node.number("divergence_repaired") == 0
    eventually(lambda: any(node.number("comparisons_received") for node in cluster), 10, "a comparison ends")
    a.cmd("SET", "k7", "new life")
    cluster.wait_everywhere("k7", "new life")


def test_forget_by_hand_spreads_frees_the_tombstones_and_bars_nobody_from_returning(net, kv):
    cluster = cluster_of(kv, net)
    a, b, c = cluster
    assert a.cmd("FORGET", "node3").startswith("ERROR member 'node3' is linked")
    assert a.cmd("FORGET", "nobody").startswith("ERROR no member 'nobody'")
    assert a.cmd("FORGET").startswith("ERROR wrong number of words")
    assert a.number("members_forgotten") == 0
    net.unplug("c")
    for node in (a, b):
        eventually(lambda node=node: node.number("peers_linked") == 1, 12, "c is cut off")
    delete(a, range(100))
    eventually(lambda: b.number("tombstones") == 100, 5, "b has heard of the deletes")
    always(lambda: [node.number("tombstones") for node in (a, b)] == [100, 100], 7,
           "c has not confirmed them")
    assert b.cmd("FORGET", "node3") == "OK"
    assert b.cmd("FORGET", "node3") == "OK"
    for node in (a, b):
        eventually(is_forgotten(node, "node3"), 5, f"{node.name} hears that node3 is forgotten")
        eventually(lambda node=node: node.number("tombstones") == 0, DROPPED_WITHIN_S,
                   f"{node.name} drops its tombstones")
        assert node.info()["peers_expected"] == "1"
    c.cmd("SET", "own", "of c")
    net.plug("c")
    cluster.wait_linked()
    assert cluster.wait_equal(deadline_s=25) == 201
    for node in cluster:
        assert node.cmd("GET", "own") == "of c" and node.cmd("EXISTS", "k7") == "0"
        assert node.number("members_forgotten") == 0


def test_nodes_that_have_forgotten_each_other_link_again_after_both_have_restarted(kv):
    ports = free_ports(2)
    peers = ",".join(f"127.0.0.1:{port}" for port in ports)
    a, b = cluster = Cluster([kv.prepare(name, port=port, peers=peers, data_dir=kv.directory / name).start()
                              for name, port in zip("ab", ports)]).wait_linked()
    eventually(lambda: all((node.options["data_dir"] / "members").exists() and
                           " 127.0.0.1 " in (node.options["data_dir"] / "members").read_text() for node in cluster),
               10, "the addresses are on disk")
    for node, other in (a, b), (b, a):
        other.stop()
        if not node.running:
            node.start()
        eventually(lambda node=node, other=other: node.cmd("FORGET", other.name) == "OK", 10, "it forgets its peer")
        assert node.wait_ready().cmd("SET", node.name, "v") == "OK"
        members = node.options["data_dir"] / "members"
        eventually(lambda members=members, other=other: members.exists() and
                   f"{other.name} 127.0.0.1" not in members.read_text(), 10, "the disk lacks the peer")
    b.stop()
    a.start(), b.start()
    assert cluster.wait_linked().wait_equal() == 2


def test_the_status_names_a_timed_out_member_until_any_node_forgets_it(kv):
    a, b, c = kv.cluster(3, forget_after="1s")
    c.stop()

    def is_named():
        return any(f"timed out, but not removed: {c.name}." in value for value in b.info().values())
    eventually(is_named, 10, "the status names the node")
    assert a.cmd("FORGET", c.name) == "OK"
    eventually(lambda: not is_named(), 5, "the other node has removed it, too")
