"""`simple-kv top` names the culprit, and spares the innocent. The waits also show in LATENCY and the metrics."""

import re

from clitest import USAGE, Cli, fails
from disktest import Faults
from kvtest import BINARY, eventually, free_ports
from leadertest import connect, followers, leader_port, start_cluster, wait_leader
from resp import Resp, encode
from shardtest import Shards
from webtest import Web

PASSWORD = "a-long-password-of-a-user"
SPIN = "local t = os.clock() repeat until os.clock() - t > tonumber(ARGV[1]) return redis.call('INCR', KEYS[1])"


def top(node, *words, **env):
    """{heading: its lines}"""
    lists, lines = {}, None
    for line in Cli(node.address, BINARY, **env).out("top", *words).decode().splitlines():
        if re.fullmatch(r"[A-Z ]+|NODE .*", line):
            lines = lists[line.split("  ")[0]] = []
        elif line and not line.startswith("The last minute"):
            lines.append(line.strip())
    return lists


def pump(conn, name, requests):
    conn.value("CLIENT", "SETNAME", name)
    for at in range(0, len(requests), 1000):
        batch = requests[at:at + 1000]
        conn.send(b"".join(map(encode, batch)))
        assert not any([conn.reply().is_error for _ in batch])


def waited_ms(lists, node, cause):
    found = re.search(rf"{node.name} waited for {cause}: (\d+) ms", "\n".join(lists["LONG WAITS"]))
    return int(found[1]) if found else 0


def worst_latencies(node):
    with Resp(node.host, node.port) as conn:
        return {event.decode(): worst for event, _, _, worst in conn.value("LATENCY", "LATEST")}


def long_waits(node, cause):
    """How many took more than a quarter of a second."""
    found = Web(node).metrics()
    return (found[f'simplekv_wait_duration_seconds_count{{cause="{cause}"}}'] -
            found[f'simplekv_wait_duration_seconds_bucket{{cause="{cause}",le="0.262144"}}'])


def test_a_hot_key_is_named_as_text_and_only_to_those_who_may_read_every_key(kv, tmp_path):
    node = kv.node(http_port=free_ports(1)[0])
    with Resp(node.host, node.port) as conn:
        conn.value("ACL", "SETUSER", "watcher", "on", f">{PASSWORD}", "+@all", "~public:*")
        conn.value("ACL", "SETUSER", "metrics", "on", f">{PASSWORD}", "+info")
        conn.value("ACL", "SETUSER", "sh\x1bop", "on", f">{PASSWORD}", "+@all", "~*")
        conn.value("AUTH", "sh\x1bop", PASSWORD)
        pump(conn, "shop", [("SET", f"secret:{i}", "v" * 100) for i in range(10)] +
             [("GET", f"item:{i}" if i % 3 else "secret\x1b[2J\n\u202e") for i in range(30000)])
    lists = top(node)
    assert lists["HOT KEYS"][0].endswith(r" secret\x1b[2J\n\xe2\x80\xae  by user=sh\x1bop name=shop addr=127.0.0.1")
    assert "item:" not in str(lists) and lists["COSTLY COMMANDS"][0].split()[6] == "get"

    (tmp_path / "password").write_text(PASSWORD)
    watched = top(node, KV_USER="watcher", KV_PASSWORD_FILE=str(tmp_path / "password"))
    assert "secret" not in str(watched) and "name=shop" in watched["BUSY CLIENTS"][0]
    assert watched["HOT KEYS"] == ["hidden: only users who may read every key see keys"]
    with Resp(node.host, node.port) as conn:
        conn.value("AUTH", "watcher", PASSWORD)
        assert b"secret" not in conn.ask("HOTKEYS", "SAMPLES").raw
    assert "secret" not in Web(node).ask("/")[1] + Web(node).ask("/metrics")[1]

    row, trouble = top(node, KV_USER="metrics", KV_PASSWORD_FILE=str(tmp_path / "password"))["NODE"]
    assert row.split()[:2] == ["node1", "up"] and "+hotkeys" in trouble


def test_an_even_load_names_no_key_and_few_samples_say_so(kv):
    node = kv.node()
    assert top(node)["HOT KEYS"] == ["none"]
    with Resp(node.host, node.port) as conn:
        pump(conn, "shop", [("GET", f"item:{i % 5}") for i in range(5000)])
        [line] = top(node)["HOT KEYS"]
        assert line.startswith("too few samples")
        pump(conn, "shop", [("GET", f"item:{i % 127}") for i in range(40000)])
        assert not re.search(r"item:\d\d", str(top(node)))


def test_all_shards_count_unless_a_node_is_named(kv):
    shards = Shards(kv, {"a": "0-8000", "b": "8001-16383"}, size={"b": 2}, namesakes=True)
    with connect(followers(shards["b"])[0]) as conn:  # {a} is in shard b
        pump(conn, "crawler", [("GET", "{a}hot")] * 5000 + [("SET", f"thumb:{{a}}{i}", "v" * 9000) for i in range(50)])
    lists = top(shards["a"][0])
    assert [row.split()[0] for row in lists["NODE"]] == ["a/node1", "b/node1", "node2"]
    assert "{a}hot  by user=default name=crawler" in lists["HOT KEYS"][0]
    assert lists["MEMORY"][0].endswith(" 50 keys  thumb:*")
    for words in ("-n", shards["a"][0].address), (shards["a"][0].address,), ("a/node1",):
        named = top(shards["a"][0], *words)
        assert len(named["NODE"]) == 1 and not re.search("crawler|thumb", str(named))
    fails(Cli(shards["a"][0].address, BINARY)("top", "node9"), USAGE, "node1 node1 node2")


def test_the_memory_is_explained_by_prefixes_and_giants(kv):
    node = kv.node()
    with Resp(node.host, node.port) as conn:
        pump(conn, "shop", [("SET", f"app:label:{i}", "x") for i in range(10000)] +
             [("SET", f"app:thumb:{i}:small", "v" * 5000) for i in range(2000)] +
             [("SELECT", 3), ("SETRANGE", "giant", 0, "v" * 15_000_000)])
    giant, thumbs, *_ = top(node)["MEMORY"]
    assert giant.endswith(" 1 key   db3 giant") and thumbs.endswith(" keys  app:thumb:*")
    assert 1400 < int(thumbs.split()[2]) < 2600
    assert not re.search("scan|memory", str(top(node)["COSTLY COMMANDS"]))  # those of the first run


def test_a_script_counts_with_its_whole_time(kv):
    node = kv.node(script_timeout="60s")
    with Resp(node.host, node.port) as conn:
        conn.value("CLIENT", "SETNAME", "reporter")
        conn.value("CONFIG", "SET", "latency-monitor-threshold", 100)
        assert conn.value("EVAL", SPIN, 1, "report", 0.9) == 1
        [entry] = [entry for entry in conn.value("SLOWLOG", "GET", -1) if entry[3][0] == b"EVAL"]
        assert entry[2] >= 900_000 and entry[3][3] == b"report" and entry[5] == b"reporter"
        name, (_, calls, _, buckets) = conn.value("LATENCY", "HISTOGRAM", "eval", "nosuch")
        assert (name, calls, buckets[1]) == (b"eval", 1, 1) and buckets[0] >= 2 ** 20
        own = dict(word.split("=") for word in conn.value("CLIENT", "INFO").decode().split())
        assert own["tot-cmds"] == "6" and int(own["tot-net-in"]) > len(SPIN) and int(own["tot-net-out"]) > len(SPIN)
    assert worst_latencies(node)["command"] >= 900
    lists = top(node)
    assert "eval  by user=default name=reporter" in lists["COSTLY COMMANDS"][0] and "report  by" in lists["HOT KEYS"][0]
    assert waited_ms(lists, node, "the CPU") >= 800 and not re.search("disk|peers", str(lists["LONG WAITS"]))


def test_a_client_with_quick_reads_and_a_long_script_is_not_blamed_for_only_the_reads(kv):
    node = kv.node(script_timeout="60s")
    with Resp(node.host, node.port) as conn:
        pump(conn, "shop", [("GET", f"item:{i}") for i in range(12000)] + [("EVAL", SPIN, 1, "report", 1)])
    assert not top(node)["BUSY CLIENTS"][0].endswith("with get")


def test_the_lists_say_that_they_lack_a_leader_that_does_not_answer(kv, monkeypatch):
    monkeypatch.delenv("SIMPLE_KV_WAITS_SILENTLY", raising=False)
    cluster = start_cluster(kv, leader_timeout="60s")
    leader, follower = wait_leader(cluster), followers(cluster)[0]
    leader.cmd("CLIENT", "PAUSE", 600_000, "ALL")
    done = kv.run("top", env={"KV_NODES": follower.address}, deadline_s=60)
    assert re.search(rf"^The last minute.*; without {leader.name} \(the leader\)$", done.stdout, re.M), done.stdout
    assert f"Waiting for {leader.address}: " in done.stderr


def test_a_slow_disk_is_named(kv, tmp_path):
    faults = Faults(tmp_path / "faults")
    node = kv.node(data_dir=tmp_path / "data", http_port=free_ports(1)[0], env=faults.environment())
    node.cmd("CONFIG", "SET", "latency-monitor-threshold", 100)
    faults.set("fdatasync hang", "fsync hang")
    with Resp(node.host, node.port) as conn:
        conn.send(encode(("SET", "k", "v")))
        eventually(lambda: waited_ms(top(node), node, "the disk") >= 400, 30, "top shows the wait before its end")
        faults.set()
        assert conn.reply().plain() == b"OK"
    eventually(lambda: long_waits(node, "disk") >= 1, 10, "the metrics have the wait")
    assert worst_latencies(node)["disk-wait"] >= 400 and long_waits(node, "peers") == 0


def write_while_stalled(leader, port, stalled):
    with Resp(leader.host, port) as conn:
        conn.value("SET", "k", "before")
        for node in stalled:
            node.pause()
        conn.send(encode(("SET", "k", "v")))
        with Resp(leader.host, leader.port) as local:
            def running_us():
                return {name: us for name, _, us, _ in local.value("HOTKEYS", "SAMPLES")[1]}[b"peers"]
            before_us = running_us()
            eventually(lambda: running_us() >= before_us + 400_000, 10, "the write has waited")
        for node in stalled:
            node.resume()
        assert conn.reply().plain() == b"OK"


def test_stalled_peers_are_named(kv):
    cluster = start_cluster(kv, leader_timeout="30s")
    leader = wait_leader(cluster)
    leader.cmd("CONFIG", "SET", "latency-monitor-threshold", 100)
    write_while_stalled(leader, leader_port(leader), followers(cluster))
    eventually(lambda: worst_latencies(leader).get("peers-wait", 0) >= 400, 10, "LATENCY has the wait")
    assert waited_ms(top(followers(cluster)[0]), leader, "peers") >= 400


def test_a_wait_for_min_acks_counts(kv):
    first, second = kv.cluster(2, min_acks=1, ack_timeout="60s")
    write_while_stalled(first, first.port, [second])
    assert waited_ms(top(first), first, "peers") >= 400
