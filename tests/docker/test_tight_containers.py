"""Full caches in the containers that Redis had, and the tools beside a full node. The kernel enforces the limits.
No node may die, and no transaction whose words show its size may be partial."""

import itertools
import json
import os
import re
import subprocess
import threading
from collections.abc import Callable, Iterator, Sequence

import pytest

import compose_cluster as kv
from resp import Resp, encode

pytestmark = pytest.mark.xdist_group("machines")

LONG = bool(os.environ.get("KV_LONG"))
NAME, SUBNET, MIB = "simple-kv-test-tight", "10.213.52", 1 << 20
LOCAL_PORT, LEADER_PORT = 8080, 6379
SIZES = [(48, 64), (100, 128), (110, 128), (230, 256)] if LONG else [(48, 64)]  # maxmemory and container, in MiB
SERIAL = itertools.count()

Commands = Sequence[Sequence[object]]
Start = Callable[..., None]

SHAPES: dict[str, tuple[int, Callable[[str], Commands]]] = {  # with the count that always fits
    "strings": (4000, lambda key: [("SET", key, "x" * 60)]),
    "pages": (400, lambda key: [("SET", key, "x" * 900), ("EXPIRE", key, 1000)]),
    "hashes": (2000, lambda key: [("HSET", key, "a", 1)]),
    "streams": (2000, lambda key: [("XADD", key, "*", "a", 1)]),
}


def remove() -> None:
    kv.run("docker", "rm", "-f", "-v", *(f"{NAME}-{number}" for number in range(3)), expect=None)
    kv.run("docker", "network", "rm", NAME, expect=None)


@pytest.fixture
def start(redis_image: None) -> Iterator[Start]:
    names: list[str] = []

    def start_node(limit_mib: int, *words: str) -> None:
        names.append(f"{NAME}-{len(names)}")
        kv.docker("run", "-d", "--name", names[-1], "--network", NAME, "--ip", f"{SUBNET}.{9 + len(names)}",
                  f"--memory={limit_mib}m", f"--memory-swap={limit_mib}m", *words)

    remove()
    kv.docker("network", "create", "--subnet", f"{SUBNET}.0/24", NAME)  # Docker could choose that of Compose
    yield start_node
    states = [each["State"] for each in json.loads(kv.docker("inspect", *names))]
    remove()
    assert all(state["Running"] and not state["OOMKilled"] for state in states)


def start_redis(start: Start, max_mib: int, limit_mib: int, *options: str) -> None:
    start(limit_mib, kv.REDIS_IMAGE, "redis-server", "--protected-mode", "no", "--maxmemory", f"{max_mib}mb",
          "--maxmemory-policy", "allkeys-lru", *options)


def start_cluster(start: Start, max_mib: int, limit_mib: int) -> None:
    settings = {"PUBLISH": "127.0.0.1", "MAX_MEMORY": f"{max_mib}MiB", "MAX_MEMORY_POLICY": "allkeys-lru",
                "PEERS": ",".join(f"{SUBNET}.{10 + number}:{LOCAL_PORT}" for number in range(3)),
                "BOOTSTRAP_EXPECT": 3, "LEADER_TIMEOUT": "10s"}
    for number in range(3):
        start(limit_mib, f"--env=KV_NAME=node{number}",
              *(f"--env=KV_{option}={value}" for option, value in settings.items()), kv.PROGRAM_IMAGE)


def connect(port: int = LEADER_PORT) -> Resp:
    def serves() -> bool:
        with Resp(f"{SUBNET}.10", LEADER_PORT, timeout_s=60) as conn:
            return not conn.ask("DBSIZE").is_error
    kv.until("the node to serve", serves, 90)
    return Resp(f"{SUBNET}.10", port, timeout_s=120)


def inside(command: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(["docker", "exec", "-w", "/tmp", "-e", "KV_TIMEOUT=60", f"{NAME}-0", "sh", "-c", command],
                          capture_output=True, text=True, timeout=300, check=False)


def succeeds(command: str) -> None:
    done = inside(command)
    assert done.returncode == 0, (command, done.stderr)


def info(conn: Resp, name: str) -> str:
    return re.findall(rf"\n{name}:(\S+)", conn.value("INFO").decode())[0]


def write(conn: Resp, mib: int) -> None:
    for _ in range(mib * 10):
        conn.value("MSET", *(word for _ in range(100) for word in (f"key{next(SERIAL)}", os.urandom(1000))))


def transaction(conn: Resp, shape: str, count: int) -> bool:
    """False if it is refused."""
    commands = [command for _ in range(count) for command in SHAPES[shape][1](f"new{next(SERIAL)}")]
    conn.value("MULTI")
    sender = threading.Thread(target=conn.send, args=[b"".join(map(encode, commands))])
    sender.start()
    for _ in commands:
        conn.reply()
    sender.join()
    reply = conn.ask("EXEC")
    assert reply.raw.count(b"\n-") == 0, "the transaction is partial"
    assert not reply.is_error or (b"OOM" in reply.raw and conn.value("EXISTS", commands[0][1]) == 0)
    return not reply.is_error


def grow_transactions(conn: Resp) -> None:
    for shape in SHAPES if LONG else ["strings", "hashes"]:
        count = SHAPES[shape][0]
        while transaction(conn, shape, count):
            count = count * 3 // 2
        print(shape, "refused at", count)


def save(conn: Resp, command: str, written_mib: int) -> None:
    def is_idle() -> bool:
        return info(conn, "rdb_bgsave_in_progress") == info(conn, "aof_rewrite_in_progress") == "0"
    kv.until("the save to begin", lambda: not conn.ask(command).is_error, 120)
    write(conn, written_mib)
    kv.until("the save to finish", is_idle, 120)
    assert info(conn, "rdb_last_bgsave_status") == info(conn, "aof_last_bgrewrite_status") == "ok"


def flush(conn: Resp) -> None:
    conn.value("FLUSHALL")
    kv.until("the node to free the keys", lambda: int(info(conn, "used_memory_rss")) < 30 * MIB, 60)


@pytest.mark.parametrize("appendonly", ["no", "yes"] if LONG else ["yes"])
@pytest.mark.parametrize("max_mib, limit_mib", SIZES)
def test_a_full_cache_saves_restores_and_restarts(start: Start, max_mib: int, limit_mib: int, appendonly: str) -> None:
    start_redis(start, max_mib, limit_mib, "--appendonly", appendonly)
    with connect() as conn:
        write(conn, limit_mib)
        assert all(transaction(conn, "strings", 4000) for _ in range(3))
        save(conn, "BGREWRITEAOF" if appendonly == "yes" else "BGSAVE", max_mib // 4)
        keys = conn.value("DBSIZE")
        succeeds("simple-kv backup all.backup.zst")
        flush(conn)
        succeeds("simple-kv restore --yes all.backup.zst")
        assert conn.value("DBSIZE") == keys
        grow_transactions(conn)
    kv.docker("restart", "-t", "60", f"{NAME}-0")
    with connect() as conn:
        assert conn.value("DBSIZE") > keys // 2


@pytest.mark.parametrize("port", [LEADER_PORT, LOCAL_PORT] if LONG else [LEADER_PORT])
@pytest.mark.parametrize("max_mib, limit_mib", SIZES)
def test_three_tight_nodes_take_whole_transactions(start: Start, max_mib: int, limit_mib: int, port: int) -> None:
    start_cluster(start, max_mib, limit_mib)
    with connect(port) as conn:
        write(conn, limit_mib)
        grow_transactions(conn)
        write(conn, 1)
        assert conn.value("WAIT", 2, 60000) == 2


@pytest.mark.parametrize("max_mib, nodes", [(64, 1), (16, 1), (64, 3), (184, 1)] if LONG else [(16, 1)])
def test_the_commands_of_the_backup_guide_spare_a_full_node(start: Start, max_mib: int, nodes: int) -> None:
    (start_redis if nodes == 1 else start_cluster)(start, max_mib, max_mib * 5 // 4 + 25)
    with connect() as conn:
        write(conn, max_mib + 2)
        for words in ("backup all.backup.zst", "backup --strict --with-users - >all.backup", "check all.backup.zst",
                      "export all.jsonl.zst", "rewind", "status", "restore --try - <all.backup",
                      "restore --yes all.backup.zst"):
            succeeds("simple-kv " + words)
        succeeds("redis-cli --rdb dump.rdb && simple-kv restore --yes dump.rdb")
        save(conn, "BGSAVE", 0)
        for words in ("latest --try", "latest --yes --match 'user:*'", "latest --yes --keep-new",
                      "all.backup.zst --yes", "all.backup.zst --yes --match 'key1*' --keep-new"):
            done = inside("simple-kv rewind " + words)  # needs a second copy of the data
            assert done.returncode == 0 or (done.returncode == 1 and "MiB of memory left" in done.stderr), done.stderr
        keys = conn.value("DBSIZE")
        flush(conn)
        succeeds("simple-kv rewind before-flush --yes")
        assert conn.value("DBSIZE") == keys
        conn.ask("PUBLISH", "channel", os.urandom(15 * MIB))
