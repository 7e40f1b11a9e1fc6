"""A write that is under way outlives its leader also with --min-acks, and if it fills the leader's disk."""

import pytest

from disktest import Faults
from gateway import start_gateway
from kvtest import eventually
from leadertest import followers, prepare_nodes, start_cluster, wait_voters
from resp import encode
from sentineltest import PATIENT


def test_min_acks_closes_no_connection(kv):
    cluster = start_cluster(kv, min_acks=1, ack_timeout="60s", **PATIENT)
    old, rest = wait_voters(cluster), followers(cluster)
    gateway = start_gateway(kv, cluster)
    with gateway.client() as conn:
        assert conn.value("INCR", "n") == 1
        for node in rest:
            node.pause()
        before = old.number("total_net_input_bytes")
        conn.send(encode(["INCR", "n"]) + encode(["ECHO", "x" * 10000]))
        eventually(lambda: old.number("total_net_input_bytes") > before + 10000, 15, "the leader has the write")
        old.kill()
        for node in rest:
            node.resume()
        assert [conn.reply().plain(), len(conn.reply().plain()), conn.value("INCR", "n")] == [2, 10000, 3]
    assert gateway.not_resumed() == {}


def start_with_faults(kv, faults, count):
    """The first node leads, and has the faults."""
    sick, *_ = nodes = prepare_nodes(kv, count, **PATIENT)
    sick.env = {**sick.env, **faults.environment()}
    if wait_voters([node.start() for node in nodes]) is not sick:
        assert sick.cmd("FAILOVER", "TO", sick.name, sick.port) == "OK"
    assert wait_voters(nodes) is sick
    return start_gateway(kv, nodes)


def test_the_write_that_fills_the_disk_of_the_leader_gets_its_reply(kv, tmp_path):
    faults = Faults(tmp_path / "faults")
    gateway = start_with_faults(kv, faults, 3)
    with gateway.client() as conn:
        assert conn.value("INCR", "n") == 1
        faults.set("pwrite ENOSPC")
        assert [conn.value("INCR", "n"), conn.value("INCR", "n")] == [2, 3]
    faults.set()
    assert (gateway.resumed(), gateway.not_resumed()) == (1, {})


def test_it_is_in_doubt_if_no_other_node_can_lead(kv, tmp_path):
    faults = Faults(tmp_path / "faults")
    gateway = start_with_faults(kv, faults, 2)
    with gateway.client() as conn:
        assert conn.value("INCR", "n") == 1
        faults.set("pwrite ENOSPC")
        with pytest.raises(OSError):
            conn.value("INCR", "n")
    faults.set()
    assert gateway.not_resumed() == {"doubt": 1}
