"""What a node has held, it gets back in the same container. The tools run beside the node, the container has the
memory that guide/deploy.md asks for, and the kernel enforces it."""

import hashlib
import json
import os
import re
import socket
import subprocess
from collections.abc import Callable, Iterator

import pytest

import compose_cluster as kv
from resp import Resp
from writing_commands import FILLS, KEY

pytestmark = pytest.mark.xdist_group("machines")

NAME, HOST, PORT = "simple-kv-test-recovery", "10.213.48.2", 8080
LARGE_MIB, ELEMENT_BYTES = 48, 16000
REMOVALS = {"list": ("LPOP", KEY), "hash": ("HDEL", KEY, 1), "set": ("SPOP", KEY), "zset": ("ZPOPMIN", KEY),
            "pending": ("XACK", KEY, "g", 1)}
READS = {"list": "'LRANGE', K, i, i", "hash": "'HGET', K, i", "set": "'SISMEMBER', K, i .. same",
         "zset": "'ZRANGE', K, i, i, 'WITHSCORES'", "pending": "'XRANGE', K, i, i"}
SMALL_FILLS = {**{kind: FILLS[kind] for kind in ("string", "list", "hash", "set", "zset", "pending")},
               "stream": "redis.call('XADD', KEYS[1], '*', 'job', text)",
               "counters": "redis.call('HINCRBY', KEYS[1], text, i)",
               "hyperloglog": "redis.call('PFADD', KEYS[1], text)"}

Start = Callable[..., Resp]


def remove_node() -> None:
    kv.run("docker", "rm", "-f", "-v", NAME, expect=None)


def serves() -> bool:
    with Resp(HOST, PORT) as conn:
        return not conn.ask("DBSIZE").is_error


@pytest.fixture(scope="module")
def network(image: None) -> Iterator[None]:
    remove_node()
    kv.run("docker", "network", "rm", NAME, expect=None)
    kv.docker("network", "create", "--subnet", "10.213.48.0/24", NAME)  # Docker could choose that of Compose
    yield
    kv.docker("network", "rm", NAME)


@pytest.fixture
def start(network: None) -> Iterator[Start]:
    """Replaces the node by an empty one."""
    def start_node(max_mib: int, **settings: str) -> Resp:
        remove_node()
        settings = {"PUBLISH": "127.0.0.1", "MAX_MEMORY": f"{max_mib}MiB", **settings}
        kv.docker("run", "-d", "--name", NAME, "--network", NAME, "--ip", HOST, "--no-healthcheck",
                  *(f"--{option}={max_mib * 5 // 4 + 25}m" for option in ("memory", "memory-swap")),
                  *(f"--env=KV_{option}={value}" for option, value in settings.items()), kv.PROGRAM_IMAGE)
        kv.until("the node to serve", serves)
        return Resp(HOST, PORT, timeout_s=120)
    yield start_node
    state = json.loads(kv.docker("inspect", NAME))[0]["State"]
    remove_node()
    assert state["Running"] and not state["OOMKilled"]


def tool(*words: str, stdin: bytes = b"", expect: int = 0) -> subprocess.CompletedProcess[bytes]:
    done = subprocess.run(["docker", "exec", "-i", NAME, "simple-kv", *words], input=stdin, capture_output=True,
                          timeout=120, check=False)
    assert done.returncode == expect, done.stderr.decode()
    return done


def info(conn: Resp, name: str) -> int:
    return int(re.findall(rf"\n{name}:(\d+)".encode(), conn.value("INFO"))[0])


def contents() -> str:
    return hashlib.sha256(b"".join(sorted(tool("export").stdout.splitlines()))).hexdigest()


def large_contents(conn: Resp, kind: str, count: int) -> list[object]:
    """Much faster than an export."""
    digest = conn.value("EVAL", f"local K, same, sum = KEYS[1], ('0'):rep({ELEMENT_BYTES}), '' for i = 0, {count} do "
                                f"sum = redis.sha1hex(sum .. cjson.encode(redis.call({READS[kind]}))) end "
                                "return sum", 1, KEY)
    return [digest, conn.value("PEXPIRETIME", KEY), kind == "pending" and conn.value("XPENDING", KEY, "g")]


def grow(conn: Resp, kind: str, first: int) -> None:
    conn.value("EVAL", f"local same = ('0'):rep({ELEMENT_BYTES}) for i = ARGV[1] + 1, ARGV[1] + 50 do "
                       f"local text = i .. same local same = text {FILLS[kind]} end", 1, KEY, first)


def fill(conn: Resp, kind: str) -> int:
    first = 0
    while info(conn, "used_memory_dataset") < 0.9 * (LARGE_MIB << 20):
        grow(conn, kind, first)
        first += 50
    return first


def backup_during(write: Callable[[], object]) -> bytes:
    """The backup must be larger than the buffers of the connection."""
    with socket.socket() as sock, sock.makefile("rb") as stream:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 64 << 10)
        sock.settimeout(120)
        sock.connect((HOST, PORT))
        sock.sendall(b"BACKUP\n")
        beginning = stream.read(1 << 20)
        write()
        return beginning + stream.read()


def flush_and_rewind(conn: Resp) -> None:
    emptied = info(conn, "used_memory_rss") - info(conn, "used_memory_dataset") * 2 // 3
    conn.value("FLUSHALL")
    kv.until("the node to free the keys", lambda: info(conn, "used_memory_rss") < emptied)
    tool("rewind", "before-flush", "--yes")


@pytest.mark.parametrize("kind", REMOVALS if os.environ.get("KV_LONG") else ["list", "hash"])
def test_a_large_key_that_changes_during_the_backup_comes_back(start: Start, kind: str) -> None:
    with start(LARGE_MIB) as conn:
        count = fill(conn, kind)
        backup = backup_during(lambda: (grow(conn, kind, count), conn.value(*REMOVALS[kind]),
                                        conn.value("EXPIRE", KEY, 10000)))
        before = large_contents(conn, kind, count + 50)
    with start(LARGE_MIB) as conn:
        tool("restore", "--yes", "-", stdin=backup)
        assert large_contents(conn, kind, count + 50) == before


def test_a_full_cache_gets_its_keys_back(start: Start) -> None:
    def write(first: int) -> None:
        for kind, add in SMALL_FILLS.items():
            conn.value("EVAL", "local same = ('0'):rep(240) for n = ARGV[1], ARGV[1] + 50 do "
                               f"local KEYS = {{'{kind}' .. n}} for i = 1, 3 do local text = i .. same {add} end "
                               "if n % 2 == 0 then redis.call('EXPIRE', KEYS[1], 10000) end end", 0, first)

    with start(16, MAX_MEMORY_POLICY="allkeys-lru") as conn:
        first = 100
        while info(conn, "evicted_keys") == 0:
            write(first)
            first += 100
        backup = backup_during(lambda: write(0))
        before = contents()
        for _ in range(2):
            flush_and_rewind(conn)
            assert contents() == before
    with start(16, MAX_MEMORY_POLICY="allkeys-lru"):
        tool("restore", "--yes", "-", stdin=backup)
        assert contents() == before


def test_the_tools_refuse_before_they_would_kill_the_node(start: Start) -> None:
    with start(LARGE_MIB) as conn:
        fill(conn, "keys")
        backup, keys = tool("backup", "-").stdout, conn.value("DBSIZE")
        refusal = tool("rewind", "latest", "--yes", expect=1).stderr
        assert b"MiB of memory left" in refusal and b"The cluster is unchanged" in refusal
        assert b"MiB of memory left" in tool("check", "/data", expect=2).stderr
        flush_and_rewind(conn)
        assert conn.value("DBSIZE") == keys
    with start(LARGE_MIB // 4, MAX_MEMORY="0") as conn:
        assert b"raise the container's memory limit" in tool("restore", "--yes", "-", stdin=backup, expect=1).stderr
        assert conn.value("DBSIZE") == 0
