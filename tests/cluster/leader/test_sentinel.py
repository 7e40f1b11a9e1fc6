"""Clients that know Redis Sentinel find the leader, and follow it. The programs are tests/clients/sentinel*."""

import os
import subprocess
from contextlib import ExitStack, contextmanager

import pytest

from kvtest import REPOSITORY, eventually
from leadertest import connect, leader_port, start_cluster, wait_leader
from resp import Resp
from sentineltest import PATIENT, Counter, address

PROGRAMS = {"sentinel.py": "/usr/bin/python3", "sentinel.rb": "ruby", "sentinel-ioredis.js": "node",
            "sentinel-redis.js": "node"}
PASSWORD = "a-password-for-the-sentinels-0123456789"


@contextmanager
def counters(sentinels, node_packages, **env):
    with ExitStack() as stack:
        started = []
        for name, interpreter in PROGRAMS.items():
            process = stack.enter_context(subprocess.Popen(
                [interpreter, REPOSITORY / "tests" / "clients" / name, *sentinels], bufsize=0, stdin=subprocess.PIPE,
                stdout=subprocess.PIPE, env={**os.environ, "NODE_PATH": str(node_packages), **env}))
            stack.callback(process.kill)
            started.append(Counter(name, process))
        yield started


def use_password(cluster, path):
    """Restarts the nodes with a password. The test's own connections log in."""
    path.write_text(PASSWORD + "\n")
    path.chmod(0o600)
    for node in cluster:
        node.kill()
    for node in cluster:
        def logged_in(plain=node.connect, **options):
            conn = plain(**options)
            assert conn.cmd("AUTH", PASSWORD) == "OK"
            return conn
        node.options["password_file"], node.connect = path, logged_in
        node.start()
    cluster.wait_linked()


@pytest.mark.parametrize("port, password", [("leader port", False), ("local port", True)])
def test_libraries_survive_a_kill_and_a_stop_of_the_leader(kv, node_packages, tmp_path, port, password):
    cluster = start_cluster(kv, **PATIENT)
    if password:
        use_password(cluster, tmp_path / "secret")
    leader = wait_leader(cluster)
    # The first sentinel is the first node to fail.
    nodes = sorted(cluster, key=lambda node: node is not leader)
    sentinels = [address(node) if port == "leader port" else node.address for node in nodes]
    with counters(sentinels, node_packages, **({"REDISCLI_AUTH": PASSWORD} if password else {})) as programs:
        assert [program.count() for program in programs] == [address(leader)] * len(programs)
        for fail in "kill", "stop":
            failed = wait_leader(cluster)
            getattr(failed, fail)()
            for program in programs:
                assert program.count() in [address(node) for node in cluster if node is not failed]
            failed.start()
            cluster.wait_linked()
        for program in programs:
            program.count()


def described(reply):
    return {name.decode(): value.decode() for name, value in zip(reply[::2], reply[1::2])}


def test_both_ports_of_every_node_name_the_leader(kv):
    cluster = start_cluster(kv, cluster="shop", **PATIENT)
    leader = wait_leader(cluster)
    for node, port in ((node, port) for node in cluster for port in (node.port, leader_port(node))):
        with Resp(node.host, port) as conn:
            assert conn.value("SENTINEL", "get-master-addr-by-name", "shop") == address(leader).encode().split(b":")
            master = conn.value("SENTINEL", "master", "shop")
            assert conn.value("SENTINEL", "masters") == [master]
            assert described(master).items() >= {"name": "shop", "ip": leader.host, "port": str(leader_port(leader)),
                                                 "flags": "master", "num-other-sentinels": "2"}.items()
            others = [described(one) for one in conn.value("SENTINEL", "sentinels", "shop")]
            assert [list(one) for one in others] == [["name", "ip", "port", "runid", "flags"]] * 2
            assert {(one["name"], f"{one['ip']}:{one['port']}", one["flags"]) for one in others} == \
                {(other.name, address(other), "sentinel") for other in cluster if other is not node}
            assert conn.value("ROLE")[0] == b"master"
    with connect(leader, protocol=3) as conn:
        assert conn.ask("SENTINEL", "master", "shop").kind == "%"
        assert conn.value("SENTINEL", "get-master-addr-by-name", "mymaster") is None
        assert b"it is 'shop'" in conn.ask("SENTINEL", "master", "mymaster").raw
    leader.wait_log("unknown master.*'shop'")


def test_subscribers_hear_of_a_new_leader_and_a_minority_names_none(kv):
    cluster = start_cluster(kv, **PATIENT)
    old = wait_leader(cluster)
    rest = [node for node in cluster if node is not old]
    with Resp(rest[0].host, rest[0].port) as one, Resp(rest[1].host, rest[1].port) as other:
        for conn in one, other:
            conn.value("SUBSCRIBE", "+switch-master")
            conn.value("SUBSCRIBE", "+slave")
        old.kill()
        new = wait_leader(rest)
        was, now = (address(node).replace(":", " ") for node in (old, new))
        for conn in one, other:
            assert conn.reply().plain() == [b"message", b"+switch-master", f"simple-kv {was} {now}".encode()]
            assert conn.reply().plain() == [b"message", b"+slave",
                                            f"slave {address(old)} {was} @ simple-kv {now}".encode()]
    new.kill()
    last = next(node for node in rest if node is not new)
    with Resp(last.host, last.port) as conn:
        eventually(lambda: conn.value("SENTINEL", "masters") == [], 30, "the last node names no master")
        assert conn.value("SENTINEL", "replicas", "simple-kv") == []
        assert conn.value("SENTINEL", "get-master-addr-by-name", "simple-kv") is None
        assert conn.ask("SENTINEL", "master", "simple-kv").raw.startswith(b"-LOADING no leader")
