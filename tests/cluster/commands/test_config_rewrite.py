"""CONFIG REWRITE: after OK, a restart changes no setting. Otherwise the error says what to do."""

import os
import struct

import pytest

from kvtest import free_ports
from leadertest import ask, connect, followers, start_cluster, wait_leader
from likeredis import like_redis
from resp import Resp, encode

CHANGES = {"appendfsync": "no", "busy-reply-threshold": "9000", "client-query-buffer-limit": "3000000",
           "latency-monitor-threshold": "7", "loglevel": "debug", "maxclients": "500", "maxmemory": "104857600",
           "maxmemory-policy": "allkeys-lru", "notify-keyspace-events": "xE", "proto-max-bulk-len": "2000000",
           "save": "900 5 60 7", "slowlog-log-slower-than": "-1", "slowlog-max-len": "64", "tcp-keepalive": "60",
           "timeout": "300", "tracking-table-max-keys": "9", "rdbcompression": "no", "min-replicas-max-lag": "7",
           "cache-keys": "db1 Cache:* !Cache:\"it's\":* #x*",
           "client-output-buffer-limit": "normal 0 0 0 slave 0 0 0 pubsub 0 5000 6"}


def shown(node, *names):
    with Resp(node.host, node.port) as conn:
        return {name: conn.value("CONFIG", "GET", name)[1].decode() for name in names}


def set_and_rewrite(conn, changes):
    conn.send(encode(["CONFIG", "SET", *(word for pair in changes.items() for word in pair)]) +
              encode(["CONFIG", "REWRITE"]))
    assert conn.reply().raw == b"+OK\r\n"
    return conn.reply().raw.decode().strip()


def conf_with(tmp_path, text):
    (tmp_path / "etc").mkdir()
    conf = tmp_path / "etc/redis.conf"
    conf.write_bytes(f"dir {tmp_path}/data\n{text}".encode())
    return conf


@pytest.mark.parametrize("includes", [False, True])
def test_all_settings_survive_a_restart(kv, tmp_path, includes):
    (tmp_path / "more.conf").write_text("maxmemory 9mb\nsave 5 5\n")
    last = f"include {tmp_path}/more.conf" if includes else "hz 20"
    conf = conf_with(tmp_path, f"# maxmemory 1\r\n  MaxMemory 8mb\nsave 1 1\rsave 2 2\nlua-time-limit 7\n{last}")
    conf.chmod(0o640)
    link = tmp_path / "link.conf"
    link.symlink_to(conf)
    node = like_redis(kv, link)
    with Resp(node.host, node.port) as conn:
        assert set_and_rewrite(conn, CHANGES) == "+OK"
    assert shown(node, *CHANGES) == CHANGES and node.info()["config_file"] == str(conf.resolve())
    text = conf.read_bytes().decode()
    assert text.startswith(f"dir {tmp_path}/data\n# maxmemory 1\r\n" + ("" if includes else "maxmemory 100mb\n"))
    assert f"\n{last}\n" in text and "8mb" not in text and "lua" not in text
    assert conf.stat().st_mode & 0o777 == 0o640 and link.is_symlink() and list(conf.parent.iterdir()) == [conf]
    node.kill()
    assert shown(node.start().wait_ready(), *CHANGES) == CHANGES and node.info()["ignored_settings"] == "-"


@pytest.mark.parametrize("memory_only", [False, True])
def test_a_single_node_writes_the_settings_of_its_leader_port(kv, tmp_path, memory_only):
    conf = conf_with(tmp_path, "timeout 100\n" + ('save ""\n' if memory_only else ""))
    port, = free_ports(1)
    node = like_redis(kv, conf, "--leader-port", port, "--name", "node1")
    wait_leader([node])
    with Resp(node.host, port) as conn:
        for timeout in "200", "100", "300":
            assert set_and_rewrite(conn, {"timeout": timeout}) == "+OK" and f"timeout {timeout}\n" in conf.read_text()
        conn.value("CONFIG", "SET", "timeout", "400")
    node.stop().start().wait_ready()
    assert shown(node, "timeout") == {"timeout": "300" if memory_only else "400"}


@pytest.mark.parametrize("words, changes, advice", [
    (["--maxmemory", "8mb"], {"maxmemory": "100mb"}, "the command line overrides maxmemory"),
    (["--max-memory", "8mb"], {"maxmemory": "100mb"}, "the command line overrides maxmemory"),
    ([], {"maxmemory": "2000gb"}, "would not start"),
    ([], {"save": ""}, "appendonly yes")])
def test_a_value_that_the_next_start_would_not_get_is_refused(kv, tmp_path, words, changes, advice):
    conf = conf_with(tmp_path, "")
    before = conf.read_text()
    node = like_redis(kv, conf, *words)
    with Resp(node.host, node.port) as conn:
        error = set_and_rewrite(conn, {"appendfsync": "no", "timeout": "900", **changes})
        assert advice in error and "appendfsync" not in error
    assert conf.read_text() == before and list(conf.parent.iterdir()) == [conf]


@pytest.mark.parametrize("kind", ["access", "default"])
def test_the_same_users_may_read_the_new_file(kv, tmp_path, kind):
    conf = conf_with(tmp_path, "masterauth tiger\n")
    conf.chmod(0o640)
    # As `setfacl -m u:77:r,g::-` writes it: tag, rights and id of the owner, a user, the group, the mask and others.
    entries = (1, 6, -1), (2, 4, 77), (4, 0, -1), (16, 4, -1), (32, 0, -1)
    acl = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)
    os.setxattr(conf if kind == "access" else conf.parent, "system.posix_acl_" + kind, acl)

    def rights():
        return conf.stat().st_mode, [os.getxattr(conf, name) for name in os.listxattr(conf) if "posix_acl" in name]
    before, node = rights(), like_redis(kv, conf)
    with Resp(node.host, node.port) as conn:
        assert set_and_rewrite(conn, {"timeout": "900"}) == "+OK"
    assert "timeout 900" in conf.read_text() and rights() == before


def test_a_file_that_cannot_be_written_is_named(kv, tmp_path):
    conf = conf_with(tmp_path, "")
    ini = tmp_path / "kv.ini"
    ini.write_text("")
    nodes = {"change it by hand": like_redis(kv, conf), "--config": kv.node(config=ini),
             "without a config file": kv.node()}
    conf.unlink()
    for advice, node in nodes.items():
        with Resp(node.host, node.port) as conn:
            assert advice in set_and_rewrite(conn, {"timeout": "900"})


def test_a_cluster_needs_no_file_for_the_settings_of_its_leader_port(kv):
    nodes = start_cluster(kv)
    leader, follower = wait_leader(nodes), followers(nodes)[0]
    with connect(follower) as conn:
        assert set_and_rewrite(conn, {"timeout": "900"}) == "+OK"
    for node in leader, *(node for node in nodes if node is not leader):
        node.kill()
    for node in nodes:
        node.start()
    leader = wait_leader(nodes.wait_linked())
    assert ask(leader, "CONFIG", "GET", "timeout")[1] == b"900"
    with Resp(leader.host, leader.port) as conn:
        assert "set the new value on the leader port" in set_and_rewrite(conn, {"timeout": "0"})
