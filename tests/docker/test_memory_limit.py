"""A recovery inside the node's container, under a memory limit that the kernel enforces."""

import json

import pytest

import compose_cluster as kv

NAME = "simple-kv-test-limited"
KEYS = 38000  # of 4000 bytes: 80 % of --max-memory
FILL = "for i = 1, 500 do redis.call('SET', 'key' .. redis.call('DBSIZE'), ('v'):rep(4000)) end"


def inside(*command):
    return kv.docker("exec", "-e", "KV_NODES=127.0.0.1:8080", NAME, *command).strip()


def call(*words):
    return inside("redis-cli", "-p", "8080", *words)


@pytest.fixture
def node(image):
    """Sized as the Helm chart sizes a pod of 256 MiB."""
    kv.run("docker", "rm", "-f", "-v", NAME, expect=None)
    kv.docker("run", "-d", "--name", NAME, "--network=none", "--memory=256m", "--memory-swap=256m",
              "-e", "KV_PUBLISH=127.0.0.1", "-e", "KV_MAX_MEMORY=184MiB", kv.PROGRAM_IMAGE)
    yield
    kv.docker("rm", "-f", "-v", NAME)


def test_a_node_restores_its_backup_under_the_same_limit(node):
    kv.until("the node to answer", lambda: inside("sh", "-c", "redis-cli -p 8080 PING || true") == "PONG")
    call("-r", str(KEYS // 500), "EVAL", FILL, "0")
    assert call("DBSIZE") == str(KEYS)
    inside("simple-kv", "backup", "/tmp/all.backup")
    assert call("FLUSHALL") == "OK"
    # The preview loads all keys, so it fits only after the node has freed them.
    kv.until("the node to free the keys", lambda: int(inside("grep", "VmRSS", "/proc/1/status").split()[1]) < 50 << 10)
    assert str(KEYS) in inside("sh", "-c", "simple-kv rewind before-flush --try 2>&1")
    assert call("DBSIZE") == "0"
    for _ in "into an empty node", "over the same keys":
        assert inside("simple-kv", "restore", "--yes", "/tmp/all.backup") == f"OK {KEYS} keys"
        assert call("DBSIZE") == str(KEYS)
    state = json.loads(kv.docker("inspect", NAME))[0]["State"]
    assert state["Running"] and not state["OOMKilled"]
