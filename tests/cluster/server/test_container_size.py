"""A node follows the size of its container. tests/docker/test_tight_containers.py has limits that are enforced."""

import re
from contextlib import closing
from pathlib import Path

import pytest

from cgroupfiles import container, resize
from clitest import Cli
from kvtest import MIB, PLAIN_BINARY, Cluster, Lab, Node, eventually, free_ports
from resp import RedisServer, Resp, encode


def info(conn: Resp, name: str) -> int:
    return int(re.findall(rf"\n{name}:(\d+)".encode(), conn.value("INFO"))[0])


def fill(conn: Resp, mib: int) -> None:
    for number in range(mib * 16):
        conn.value("SET", number, "x" * 65000, "EX", 1000)


def status(node: Node) -> str:
    done = Cli([node], script=PLAIN_BINARY)("status")
    assert done.returncode == 0
    return " ".join((done.stdout + done.stderr).decode().split())


def start_pair(kv: Lab, mib: int, **options: str) -> Cluster:
    """Only the second node is in a container."""
    ports = free_ports(2)
    peers = ",".join(f"127.0.0.1:{port}" for port in ports)
    return Cluster([kv.prepare(port=port, peers=peers, **options, **place).start()
                    for port, place in zip(ports, [{"binary": PLAIN_BINARY}, container(mib)])]).wait_linked()


@pytest.mark.parametrize("policy, limit_mib, warning", [("allkeys-lfu", 40, "evicts above 40 MiB"),
                                                        ("volatile-lru", 48, "may be killed above 40 MiB"),
                                                        ("noeviction", 48, "may be killed above 40 MiB")])
def test_only_a_cache_of_all_keys_evicts_early(kv: Lab, policy: str, limit_mib: int, warning: str) -> None:
    node = kv.node(max_memory="48MiB", max_memory_policy=policy, **container(64))
    with Resp(node.host, node.port) as conn:
        fill(conn, 45)
        assert (info(conn, "evicted_keys") > 0) == (limit_mib < 48)
        assert (info(conn, "maxmemory"), info(conn, "maxmemory_effective")) == (48 * MIB, limit_mib * MIB)
        assert re.search(warning + ".* needs 85 MiB", status(node))
        eventually(lambda: warning in node.log(), 10, "the node warns")
        resize(node.pid, 85)
        eventually(lambda: "too small" not in status(node), 10, "the warning goes")
        assert info(conn, "maxmemory_effective") == 48 * MIB and node.log().count(warning) == 1


@pytest.mark.parametrize("command", ["SET", "PUBLISH"])
def test_a_node_and_its_peer_notice_added_memory(kv: Lab, command: str) -> None:
    nodes = start_pair(kv, 32)

    def is_refused(node: Node) -> bool:
        with Resp(node.host, node.port) as conn:
            return conn.ask(command, "name", "x" * 10 * MIB).raw.startswith(b"-OOM")

    eventually(lambda: all(map(is_refused, nodes)), 10, "both nodes know the limit")
    resize(nodes[1].pid, 1024)
    eventually(lambda: not any(map(is_refused, nodes)), 10, "both nodes know the new limit")


def test_a_restore_refuses_keys_that_a_tight_peer_would_evict(kv: Lab, tmp_path: Path) -> None:
    source = kv.node()
    with Resp(source.host, source.port) as conn:
        fill(conn, 20)
    assert Cli([source], script=PLAIN_BINARY)("backup", tmp_path / "all").returncode == 0
    roomy, _ = start_pair(kv, 32, max_memory="24MiB", max_memory_policy="allkeys-lru")
    done = Cli([roomy], script=PLAIN_BINARY)("restore", "--yes", tmp_path / "all")
    assert done.returncode != 0 and b"container" in done.stderr and roomy.cmd("COUNT") == "0"


def test_a_move_yields_to_the_node_but_the_command_of_the_user_does_not(kv: Lab, tmp_path: Path) -> None:
    program, *words = container(64)["prefix"]
    words += ["sh", "-c", 'touch /sys/fs/cgroup/memory.stat /sys/fs/cgroup/memory/memory.stat && exec "$@"', "sh"]
    then = ("echo own $(ulimit -d) $(cat /proc/self/oom_score_adj); "
            "until grep -q '^Max data size *[0-9]' /proc/$PPID/limits; do sleep 0.1; done")
    with closing(RedisServer(tmp_path)) as source:
        done = Cli([kv.node()], script=program)(*words, PLAIN_BINARY, "move", f"redis://127.0.0.1:{source.port}",
                                                "node1", "--switch", "--watch=0", "--then", then)
    assert done.returncode == 0, done
    assert b"own unlimited " + Path("/proc/self/oom_score_adj").read_bytes() in done.stdout


def test_a_short_transaction_is_refused_if_its_elements_repeat_a_long_key(kv: Lab) -> None:
    node = kv.node_with_data(**container(16))
    with Resp(node.host, node.port) as conn:
        conn.value("MULTI")
        for number in range(8):
            conn.value("SADD", str(number) * 3000, *range(300))
        assert conn.ask("EXEC").raw.startswith(b"-EXECABORT") and conn.value("DBSIZE") == 0


SHAPES = {"strings": ["SET key# " + "v" * 60], "pages": ["SET key# " + "v" * 900, "EXPIRE key# 1000"],
          "values": ["SET key# " + "v" * 1100000], "hashes": ["HSET key# a 1 b 2", "EXPIRE key# 1000"],
          "members": ["SADD key# " + " ".join(map(str, range(20000)))], "counters": ["INCR key#"],
          "scores": ["ZADD key # member#"], "entries": ["XADD key# * job #"]}


@pytest.mark.parametrize("shape", SHAPES)
def test_a_transaction_whose_words_show_its_size_is_whole_or_refused(kv: Lab, shape: str) -> None:
    node = kv.node_with_data(**container(40))
    one = b"".join(encode(line.replace("#", "######").split()) for line in SHAPES[shape])
    count = max(2, 600000 // len(one))
    with Resp(node.host, node.port, timeout_s=60) as conn:
        fill(conn, 28 - node.rss_bytes() // MIB)
        for first in range(100000, 900000, count):
            conn.value("MULTI")
            conn.send(b"".join(one.replace(b"######", b"%d" % i) for i in range(first, first + count)))
            for _ in range(count * len(SHAPES[shape])):
                conn.reply()
            reply = conn.ask("EXEC").raw
            assert reply.count(b"\n-") == 0
            if reply.startswith(b"-EXECABORT") or node.rss_bytes() > 42 * MIB:
                break
        assert first > 100000
