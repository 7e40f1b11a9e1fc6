"""A cluster across regions: what clients see if a region is cut off, what the links carry, and the warnings."""

import os
import re
from contextlib import closing

import pytest
import redis

import wan
from clitest import Cli
from kvtest import Cluster, eventually, free_ports
from leadertest import (changes, connect, followers, leader_port, prepare_nodes, queue_slow, start_cluster, wait_leader,
                        wait_voters)
from securitytest import SafeLab
from webtest import Web, page_of, shows

DEFAULT_COMPRESSION = {"KV_LINK_COMPRESSION": ""}
SESSION = '{"user": 7, "roles": ["customer"], "cart": []}' * 10


@pytest.fixture
def world():
    if reason := wan.why_not():
        pytest.skip(reason)
    with closing(wan.Wan(["eu", "us", "asia"])) as net:
        yield net


def start_in(kv, regions, **options):
    nodes = prepare_nodes(kv, len(regions), env=DEFAULT_COMPRESSION, **options)
    for node, region in zip(nodes, regions):
        node.options.update(region=region, http_port=free_ports(1)[0])
        node.start()
    wait_voters(Cluster(nodes).wait_linked())
    return Cluster(nodes)


def client(node, port):
    with node.inside():
        return redis.Redis(node.host, port, socket_timeout=30, decode_responses=True, single_connection_client=True)


def problems(node):
    return "\n".join(text for field, text in node.info().items() if re.fullmatch(r"problem\d+", field))


def visit(node, session):
    with client(node, node.port) as local:
        local.set(session, SESSION, ex=3600)
        local.incr("visits")
        assert local.get(session) == SESSION


def test_each_region_is_cut_off_in_turn(world, kv):
    cluster = start_in(kv, world.hosts, nets=list(world.hosts.values()))
    sessions, waiting = [], "first job"
    with client(cluster[0], leader_port(cluster[0])) as producer:
        producer.lpush("jobs", waiting)
    for region, lost in zip(world.hosts, cluster):
        others = [node for node in cluster if node is not lost]
        world.unplug(region)
        for node in cluster:
            sessions.append(f"session:{region}:{node.name}")
            visit(node, sessions[-1])
        with pytest.raises((redis.ResponseError, redis.ConnectionError)), lost.inside():
            redis.Redis(lost.host, leader_port(lost), socket_timeout=30).llen("jobs")
        wait_leader(others)
        producer, worker = (client(node, leader_port(node)) for node in others)
        with producer, worker:
            assert producer.lpush("jobs", f"job without {region}") == 2
            assert worker.brpop("jobs") == ("jobs", waiting)
        waiting = f"job without {region}"
        world.plug(region)
        cluster.wait_equal()
        wait_voters(cluster.wait_linked())
    for node in cluster:
        with client(node, node.port) as local:
            assert local.mget("visits", *sessions) == ["9", *[SESSION] * 9]
            assert local.lrange("jobs", 0, -1) == [waiting]
        assert not re.search("region|round trip", problems(node))


def test_far_links_are_measured_and_compressed_and_a_short_timeout_is_named(world, kv):
    first, second = cluster = start_in(kv, ["eu", "us"], nets=[world["eu"], world["us"]], join_timeout="500ms")
    count = first.write_many((f"session:{i}", SESSION) for i in range(2000))
    cluster.wait_equal()
    for counted in second.peer()["received_bytes"], first.peer()["sent_bytes"]:
        assert count < int(counted) < world.carried_bytes("eu") < count * len(SESSION) / 4
    eventually(lambda: re.search(r"takes 1[01]\d ms: raise --join-timeout", problems(first)), 15, "the warning")
    with first.inside():
        assert re.search(r"in us; round trip 1\d\d ms, sent \S+ KiB compressed", page_of(first))
        metrics, status = Web(first).metrics(), Cli(cluster)("status", first.name).stdout.decode()
    assert 0.099 <= metrics['simplekv_link_round_trip_seconds{peer="node2"}'] < 0.2
    assert metrics['simplekv_region_info{region="eu"}'] == metrics["simplekv_short_timeouts"] == 1
    assert re.search(r"node1 is in region eu\n  to node2 \(us\): round trip \d+ ms, sent \d+ KiB compressed", status)
    assert "the loss of region eu would stop the leader port: it has 1 of 2 voters" in status


def test_the_warning_ends_with_a_third_region_and_near_links_stay_plain(kv):
    first, second, _ = cluster = start_in(kv, ["eu", "us", "us"])
    shows(first, "The loss of region us would stop the leader port")
    assert Web(first).metrics()["simplekv_depends_on_region"] == 1
    eventually(lambda: not first.peer(compressed="1"), 15, "no link is compressed")
    for node, region in (first, "us"), (first, "eu"), (second, "asia"):
        node.stop().options["region"] = region
        node.start()
        wait_voters(cluster.wait_linked())
        assert ("the loss of region" in problems(first)) == (region == "eu")


def test_one_end_can_turn_compression_off(kv):
    on = kv.node(link_compression="on")
    off, auto = (kv.node(peers=on.address, link_compression=wish) for wish in ("off", "auto"))
    cluster = Cluster([on, off, auto]).wait_linked()
    on.write_many([("large", "x" * 1_000_000)])
    cluster.wait_equal()
    assert int(on.peer(name=auto.name)["sent_bytes"]) * 5 < 1_000_000 < int(on.peer(name=off.name)["sent_bytes"])


def test_compression_works_with_tls_threads_and_a_busy_leader(tmp_path):
    with SafeLab(tmp_path) as lab:
        cluster = start_cluster(lab, link_compression="on", io_threads=2)
        leader, before, value = wait_leader(cluster), changes(cluster), os.urandom(1 << 20) + bytes(1 << 20)
        with connect(followers(cluster)[0], timeout_s=30) as conn:
            conn.value("AUTH", leader.password)
            conn.value("SET", "large", value)
            queue_slow(conn, 3)
            assert conn.value("EXEC") == [1]
            assert conn.value("GET", "large") == value
        cluster.wait_equal()
        assert changes(cluster) == before
        assert all(int(peer["sent_bytes"]) < 3 << 20 for peer in leader.peers())
