"""What is written on one node is on all of them: values, deletes, meshes, and order."""

import random

from kvtest import MIB, eventually, free_ports


def test_a_write_on_any_node_is_visible_on_every_other(kv):
    cluster = kv.cluster(3)
    for writer in cluster:
        assert writer.cmd("SET", f"from-{writer.name}", f"by {writer.name}") == "OK"
    for writer in cluster:
        cluster.wait_everywhere(f"from-{writer.name}", f"by {writer.name}")
    assert cluster.wait_equal() == 3


def test_bytes_and_empty_values_arrive_as_they_are(kv):
    cluster = kv.cluster(2)
    every_byte = bytes(byte for byte in range(256) if byte != 0x0a)
    with cluster[0].connect() as conn:
        assert conn.ask(b"SET bytes " + every_byte) == b"OK"
        assert conn.ask(b'SET "k \\x00\\x0a" v') == b"OK"
        assert conn.ask(b"SET empty ") == b"OK"
    eventually(lambda: cluster[1].cmd("EXISTS", "empty") == "1", 5, "the last write arrives")
    with cluster[1].connect() as conn:
        assert conn.ask(b"GET bytes") == every_byte
        assert conn.ask(b'GET "k \\x00\\x0a"') == b"v"
        assert conn.ask(b"GET empty") == b""
    cluster.wait_equal()


def test_values_of_1_mb_and_16_mib_arrive_whole(kv):
    cluster = kv.cluster(3)
    for writer, size in ((cluster[0], 1_000_000), (cluster[1], 16 * MIB)):
        value = random.Random(size).randbytes(size).replace(b"\n", b"n")
        with writer.connect(timeout_s=60) as conn:
            assert conn.ask(b"SET big " + value) == b"OK"
        digest = writer.info()["digest"]
        for reader in cluster:
            eventually(lambda reader=reader: reader.info()["digest"] == digest, 15, "it arrives")
            with reader.connect(timeout_s=60) as conn:
                same = conn.ask(b"GET big") == value
            assert same
    assert cluster[2].cmd("DEL", "big") == "1"
    cluster.wait_everywhere("big", "NOT_FOUND")


def test_more_data_than_the_journal_holds_arrives_whole(kv):
    cluster = kv.cluster(2, replication_backlog="1MiB")
    cluster[0].write_many((f"k{i}", "x" * 5000) for i in range(4000))
    assert cluster.wait_equal(deadline_s=30) == 4000
    cluster[0].write_many(((f"m{i}", "x" * MIB) for i in range(8)), window=8)
    assert cluster.wait_equal(deadline_s=30) == 4008
    cluster[1].cmd("SET", "back", "again")
    cluster.wait_everywhere("back", "again")


def test_a_burst_flows_to_an_idle_peer_without_pauses(kv):
    cluster = kv.cluster(2)
    cluster[0].write_many((f"k{i}", "x" * 1000) for i in range(20_000))
    eventually(lambda: cluster[1].cmd("COUNT") == "20000", 1.5, "20 MB are with the peer")


def test_nodes_without_a_common_list_form_a_mesh_from_one_address(kv):
    seed = kv.node("seed")
    others = [kv.node(peers=seed.address) for _ in range(8)]
    nodes = [seed, *others]
    for node in nodes:
        eventually(lambda node=node: node.number("peers_linked") == 8, 40, f"{node.name} links")
    for node in nodes:
        assert {peer["name"] for peer in node.peers()} == {n.name for n in nodes if n is not node}
        eventually(lambda node=node: {peer["state"] for peer in node.peers()} == {"live"}, 20, "all deltas have ended")
        assert node.number("members") == node.number("peers_expected") == 8
        node.cmd("SET", node.name, "was here")
    eventually(lambda: {node.cmd("COUNT") for node in nodes} == {"9"}, 10, "all have all writes")
    assert len({node.info()["digest"] for node in nodes}) == 1
    seed.stop()
    others[0].cmd("SET", "without", "the seed")
    for node in others:
        eventually(lambda node=node: node.cmd("GET", "without") == "the seed", 5, "no seed needed")


def test_peers_may_be_named_by_host_name(kv):
    ports = free_ports(2)
    nodes = [kv.node(port=ports[i], peers=f"localhost:{ports[1 - i]}") for i in range(2)]
    for node in nodes:
        eventually(lambda node=node: node.number("peers_linked") == 1, 15, "they link up")
        eventually(lambda node=node: len(node.peers()) == 1, 10, "both addresses are one member")


def test_the_advertised_address_is_where_others_dial(kv):
    seed = kv.node("seed")
    port = free_ports(1)[0]
    other = kv.node("other", bind="0.0.0.0", port=port, advertise=f"127.0.0.3:{port}",
                    peers=seed.address)
    eventually(lambda: other.number("peers_linked") == 1, 15, "both directions are live")
    assert seed.peer(name="other")["address"] == f"127.0.0.3:{port}"


def test_counters_of_bytes_tell_what_replication_costs(kv):
    cluster = kv.cluster(2)
    before = cluster[1].number("peer_bytes_received")
    cluster[0].write_many((f"k{i:06}", "x" * 100) for i in range(10_000))
    cluster.wait_equal()
    cost = cluster[1].number("peer_bytes_received") - before
    records = 10_000 * (28 + 7 + 100)
    assert records <= cost <= records * 1.2
    # A comparison of digests while records are on their way may bring some of them twice.
    assert 10_000 <= cluster[1].number("records_received") <= 12_000
