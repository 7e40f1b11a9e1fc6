"""CONFIG SET: a setting has its effect, on the leader port also after a failover, or is refused with advice."""

import contextlib
import re
import shutil
import socket

import pytest

from clitest import Cli
from kvtest import MIB, Cluster, eventually
from leadertest import ask, connect, followers, start_cluster, wait_leader
from processes import accepted_socket
from resp import Resp

SETTINGS = {"appendfsync": "always", "lua-time-limit": "9000", "client-query-buffer-limit": "3000000",
            "latency-monitor-threshold": "7", "loglevel": "verbose", "maxclients": "500", "maxmemory": "90000000",
            "proto-max-bulk-len": "2000000", "save": "900 5", "slowlog-log-slower-than": "500", "slowlog-max-len": "64",
            "tcp-keepalive": "60", "timeout": "300", "tracking-table-max-keys": "9", "rdbcompression": "no"}


def shown(node, *names):
    with Resp(node.host, node.port) as conn:
        return {name: conn.value("CONFIG", "GET", name)[1].decode() for name in names}


def test_settings_of_the_leader_port_hold_after_all_nodes_have_stopped(kv):
    nodes = start_cluster(kv, max_memory="80000000", save="3600 1", fsync="everysec")
    leader, others = wait_leader(nodes), followers(nodes)
    with connect(others[0]) as conn:
        conn.value("CONFIG", "SET", *(word for pair in SETTINGS.items() for word in pair))
    leader.kill()
    assert shown(wait_leader(others), *SETTINGS) == SETTINGS
    syncs = [node.number("disk_syncs") for node in others]
    assert [ask(others[0], "INCR", "n") for _ in range(10)][-1] == 10
    assert all(node.number("disk_syncs") >= count + 10 for node, count in zip(others, syncs))

    assert others[0].cmd("CONFIG SET timeout 77") == "OK"
    assert shown(leader.start().wait_ready(), *SETTINGS) == SETTINGS
    assert [shown(node, "timeout")["timeout"] for node in others] == ["77", "300"]
    status = Cli(list(nodes)).out("status").decode()
    assert re.findall(r"the option for (\S+) has no effect", status) == ["appendfsync", "maxmemory"], status

    for node in nodes:
        node.stop()
    assert shown(others[0].start().wait_ready(), *SETTINGS) == SETTINGS


def start_raised_cache(kv, **options):
    """Three caches that hold more than their --max-memory, because CONFIG SET has raised it."""
    nodes = start_cluster(kv, max_memory="1MiB", max_memory_policy="allkeys-lru", **options)
    assert ask(nodes[0], "CONFIG", "SET", "maxmemory", "50mb") == b"OK"
    wait_limits(nodes, 50, 50, 50)
    nodes[0].write_many((f"page:{i}", "x" * 1000) for i in range(3000))
    assert nodes.wait_equal() == 3000
    return nodes


def wait_limits(nodes, *mib):
    eventually(lambda: tuple(node.number("maxmemory") / MIB for node in nodes) == mib, 10, f"the limits are {mib}")


def test_no_restart_evicts_by_a_limit_that_the_cluster_has_replaced(kv):
    nodes = start_raised_cache(kv)
    for node in nodes:
        node.stop()
    Cluster([node.start() for node in nodes]).wait_linked()
    assert nodes.wait_equal() == 3000

    for node in nodes:
        node.stop()
    (nodes[0].options["data_dir"] / "members").unlink()  # like that of 0.4.0, it then lacks the setting
    nodes[0].start().wait_log("the cluster may have raised that limit", 30)
    shutil.rmtree(nodes[1].options["data_dir"])
    Cluster([nodes[0], nodes[1].start(), nodes[2].start()]).wait_linked()
    wait_limits(nodes, 50, 50, 50)
    assert nodes.wait_equal() == 3000


def wait_limit_judged(node):
    eventually(lambda: node.number("evicted_keys") or "may have raised that limit" in node.log(), 20,
               "the node has judged its limit")


def test_a_lower_option_evicts_only_when_no_node_has_a_higher_limit(kv):
    def restart(node, limit):
        node.stop().options["max_memory"] = limit
        node.start()
        nodes.wait_linked()

    nodes = start_raised_cache(kv)
    restart(nodes[0], "64MiB")
    restart(nodes[0], "2MiB")
    wait_limits(nodes, 2, 50, 50)
    wait_limit_judged(nodes[0])
    assert nodes.wait_equal() == 3000
    restart(nodes[1], "2MiB")
    restart(nodes[2], "2MiB")
    eventually(lambda: nodes[0].number("keys") < 2000, 20, "all nodes have the lower limit, and evict")


def test_a_restart_does_not_evict_the_keys_of_peers_that_have_raised_their_own_limits(kv):
    nodes = kv.cluster(3, max_memory="1MiB", max_memory_policy="allkeys-lru")
    for node in nodes:
        with Resp(node.host, node.port) as conn:
            conn.value("CONFIG", "SET", "maxmemory", "50mb")
    nodes[0].write_many((f"page:{i}", "x" * 1000) for i in range(3000))
    assert nodes.wait_equal() == 3000
    restarted = nodes[2].stop().start()
    nodes.wait_linked()
    wait_limit_judged(restarted)
    assert nodes.wait_equal() == 3000

    with Resp(restarted.host, restarted.port) as conn:
        conn.value("CONFIG", "SET", "maxmemory", "1mb")
    eventually(lambda: nodes[0].number("keys") < 1000, 20, "it evicts once its limit is confirmed")


@pytest.mark.parametrize("options", [{}, {"data_dir": None}], ids=["disks", "no disks"])
def test_a_changed_option_replaces_config_set(kv, options):
    def restart(node, **changes):
        node.stop().options.update(changes)
        node.start()
        nodes.wait_linked()

    def limit_of_new_node(option):
        node = kv.node(peers=nodes[0].address, max_memory=option)
        limit = node.number("maxmemory") / MIB
        node.stop()
        return limit

    nodes = start_raised_cache(kv, **options)
    assert ask(nodes[0], "CONFIG", "SET", "maxmemory-policy", "allkeys-lfu", "notify-keyspace-events", "Eg") == b"OK"
    restart(nodes[0])
    wait_limits(nodes, 50, 50, 50)
    changes = {"max_memory": "20MiB", "max_memory_policy": "noeviction", "notify_keyspace_events": "Kg"}
    restart(nodes[0], **changes)
    wait_limits(nodes, 20, 50, 50)
    restart(nodes[1], **changes)
    restart(nodes[2], **changes)
    restart(nodes[0])
    wait_limits(nodes, 20, 20, 20)
    assert list(shown(nodes[0], "maxmemory-policy", "notify-keyspace-events").values()) == ["noeviction", "gK"]
    assert nodes.wait_equal() == 3000 and "no effect" not in Cli(list(nodes)).out("status").decode()

    assert limit_of_new_node("70MiB") == 70
    eventually(lambda: ask(nodes[0], "CONFIG", "SET", "maxmemory", "60mb") == b"OK", 20, "there is a leader")
    wait_limits(nodes, 60, 60, 60)
    assert limit_of_new_node("1MiB") == 60


def test_timeout_closes_only_idle_clients(kv):
    node = followers(start_cluster(kv))[0]
    with connect(node, protocol=3) as subscriber, connect(node) as blocked, connect(node) as idle, \
            node.connect() as local:
        subscriber.ask("SUBSCRIBE", "news")
        blocked.value("PING")
        blocked.send(b"BLPOP jobs 0\r\n")
        idle.value("CONFIG", "SET", "timeout", 1)
        assert not idle.rest() and not local.rest()
        subscriber.value("CONFIG", "SET", "timeout", 0)  # the next clients may be slow
        ask(node, "PUBLISH", "news", "a")
        ask(node, "RPUSH", "jobs", "b")
        assert (subscriber.reply().plain()[-1], blocked.reply().plain()[-1]) == (b"a", b"b")


def test_a_lower_maxclients_refuses_new_clients_but_no_peer(kv):
    node = kv.node()
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(Resp(node.host, node.port)) for _ in range(70)]
        clients[-1].value("CONFIG", "SET", "maxclients", 1)
        clients[0].value("SET", "k", "v")
        with Resp(node.host, node.port) as conn:
            assert b"max number of clients" in conn.ask("PING").raw
        peer = kv.node(peers=node.address)
        eventually(lambda: peer.cmd("GET k") == "v", 10, "the peer has linked")


def test_the_settings_of_the_process_have_their_effect(kv):
    node = kv.node(tcp_keepalive=90, timeout=500, slowlog_max_len=99999)
    assert shown(node, "timeout", "slowlog-max-len") == {"timeout": "500", "slowlog-max-len": "10000"}
    for seconds in 90, 60:
        with Resp(node.host, node.port) as conn:
            conn.value("CONFIG", "SET", "tcp-keepalive", 60, "loglevel", "warning", "busy-reply-threshold", 10)
            with accepted_socket(node, conn) as end:
                assert end.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE) == seconds
    with node.connect() as conn:
        conn.send(b'EVAL "while true do end" 0\n')
        node.wait_log("runs for longer than 10 ms")
        assert node.cmd("SCRIPT KILL") == "OK"
    node.stop()
    assert not any("SIGTERM" in line for line in node.log_lines())


def test_a_setting_that_cannot_have_its_effect_is_refused_with_advice(kv):
    node = kv.node(max_clients=10, prefix=("prlimit", "--nofile=600:2000"))
    for setting, advice in [("appendfsync always", "--data-dir"), ("appendonly yes", "--data-dir"),
                            ("maxclients 5000", "try with 1"), ("loglevel loud", "notice, warning"),
                            ("io-threads 4", "restart the node"), ("nosuch 1", "Unknown option")]:
        assert advice in node.cmd("CONFIG SET timeout 9 " + setting)
    assert shown(node, "timeout") == {"timeout": "0"}
    assert node.cmd("CONFIG SET maxclients 1000") == "OK"


def test_a_setting_without_effect_is_accepted_as_at_the_start(kv):
    harmless = {"stop-writes-on-bgsave-error": "no", "hz": "20", "activedefrag": "no", "masterauth": "tiger",
                "hash-max-ziplist-entries": "64", "replica-priority": "100", "protected-mode": "no", "appendonly": "no",
                "io-threads": "2", "slowlog-log-slower-than": "0"}
    node = kv.node_with_data(**harmless)
    with Resp(node.host, node.port) as conn:
        conn.value("CONFIG", "SET", *(word for pair in harmless.items() for word in pair), "timeout", 900)
        node.wait_log("CONFIG SET appendonly has no effect")
        assert b"tiger" not in conn.ask("SLOWLOG", "GET").raw and "tiger" not in node.log()
        assert conn.value("CONFIG", "GET", "hz", "masterauth") == [b"hz", b"10"]
        conn.value("CONFIG", "SET", *conn.value("CONFIG", "GET", "*-max-*list*", "lazyfree-*", "*hz", "stop-*"))
    for refused, advice in [("replica-priority 0", "--leader-priority"), ("hz 1 HZ 2", "duplicate"),
                            ("hz abc", "parsed into an integer"), ("activedefrag 1", "'yes' or 'no'"),
                            ("io-threads 3", "restart"), ("hz 1 nosuch 1", "Unknown option")]:
        assert advice in node.cmd("CONFIG SET timeout 9 " + refused)
    expected = {"timeout": "900", "appendonly": "yes", "io-threads": "2", "bind": "127.0.0.1"}
    assert shown(node, *expected) == expected


def test_the_limit_of_subscribers_changes_on_all_nodes(kv):
    name = "client-output-buffer-limit"
    nodes = start_cluster(kv)
    node = followers(nodes)[0]
    with connect(node) as conn, Resp(node.host, node.port) as subscriber, Resp(node.host, node.port) as writer:
        conn.value("CONFIG", "SET", name, "pubsub 1mb 512kb 600")
        conn.value("CONFIG", "SET", name, "normal 0 0 0 replica 1gb 1gb 0")
        for value, advice in [("", b"expected"), ("pubsub 1 2", b"expected"), ("pubsub 1 2 3 other 0 0 0", b"expected"),
                              ("normal 1mb 0 0", b"--output-timeout"), ("pubsub 1gb 0 0", b"raise --max-output-total")]:
            assert advice in conn.ask("CONFIG", "SET", name, value).raw
        expected = {name: "normal 0 0 0 slave 0 0 0 pubsub 1048576 524288 600"}
        eventually(lambda: all(shown(one, name) == expected for one in nodes), 10, "all nodes have the limit")
        subscriber.value("SUBSCRIBE", "news")
        for _ in range(96):  # less than the default allows
            writer.value("PUBLISH", "news", "x" * (MIB // 4))
        node.wait_log("client-output-buffer-limit pubsub")
