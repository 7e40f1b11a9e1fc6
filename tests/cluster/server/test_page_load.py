"""The figures of the status page: forwarded commands, clients, memory and shards; and how they fit a screen."""

import os
import re
import subprocess

from kvtest import REPOSITORY, SLOWNESS, Cluster, Lab, Node, eventually, free_ports
from leadertest import connect, leader_port, prepare_nodes, wait_voters
from shardtest import StoppedShards, leader_address
from webtest import Web, page_of, rows_of, shows, source_of

POD = "checkout-service-production-7d9f8b6c5d-x2k4p.payments.svc"
HOSTILE = "<img/src=x>,a=b&amp;"
SLOW_SCRIPT = "local n = 0 for i = 1, 3e6 do n = n + i end return 1"


def start_follower(kv: Lab) -> tuple[Node, Node]:
    """Returns the leader, and its follower."""
    def start(name: str, **options: object) -> Node:
        return kv.node(name, leader_port=free_ports(1)[0], http_port=free_ports(1)[0], leader_timeout="10s", **options)

    leader = start("one")
    follower = start("two", peers=leader.address, leader_priority=1)
    eventually(lambda: follower.info()["leader"] == "one", 60, "one leads")
    return leader, follower


def test_a_follower_shows_what_the_leader_has_run_for_it(kv: Lab) -> None:
    leader, follower = start_follower(kv)
    leader.cmd("CONFIG", "SET", "slowlog-log-slower-than", 1000)
    with connect(follower) as conn:
        conn.value("CLIENT", "SETNAME", HOSTILE)

        def shows_all() -> bool:
            conn.value("EVAL", SLOW_SCRIPT, 1, "secret-key", "secret-value")
            return (["EVAL", HOSTILE, "one"] in [row[1:2] + row[3:] for row in rows_of(follower, "slow")] and
                    rows_of(follower, "busy")[0][::4] == [f"{HOSTILE}  at 127.0.0.1", "one"] and
                    re.search(r"forwarded commands +[\d.]+ [µm]?s +typical", page_of(follower)) is not None)
        eventually(shows_all, 60, "the follower shows the script, its client, and the time per request")
    source = source_of(follower)
    assert '<path class="median forwarded" d="M' in source
    assert "secret" not in source and "<img" not in source


def test_the_busiest_clients_come_first_and_name_no_key(kv: Lab) -> None:
    node = kv.node(http_port=free_ports(1)[0], leader_port=free_ports(1)[0])
    with connect(node) as shop, connect(node) as other:
        shop.value("ACL", "SETUSER", HOSTILE, "on", ">password", "+@all", "~*")
        shop.value("CLIENT", "SETNAME", "shop")
        other.value("AUTH", HOSTILE, "password")

        def lists_both() -> bool:
            for _ in range(200):
                shop.value("SET", "secret-key", "secret-value" * 1000)
            for _ in range(20):
                other.value("GET", "secret-other")
            clients = [row[0] for row in rows_of(node, "busy")]
            return clients[0] == "shop  at 127.0.0.1" and f"a client  at 127.0.0.1, user {HOSTILE}" in clients
        eventually(lists_both, 30, "both clients show")
    assert "secret" not in source_of(node) and "<img" not in source_of(node)


def test_the_tile_and_the_table_agree_on_the_memory(kv: Lab) -> None:
    node = kv.node(http_port=free_ports(1)[0], max_memory="1MiB")
    with node.connect() as conn:
        for key in range(300):
            conn.cmd("SET", key, "v" * 1000)
    page = page_of(node)
    tile = re.search(r"Memory +([\d.]+ KiB) +(3\d % of 1 MiB)", page)
    assert tile and re.search(rf" {tile[1]}, {tile[2]} +0 ms", page), page


def test_each_shard_has_a_row(kv: Lab) -> None:
    slots = {"a": "0-9999", "b": "10000-16383"}
    shards = StoppedShards(kv, slots, leader_timeout="10s")
    (a,), (b,) = shards["a"], shards["b"]
    a.options["http_port"] = free_ports(1)[0]
    a.start()
    b.start()
    own = ["a", "ok", "10,000", "1 of 1", leader_address(a), "–"]
    eventually(lambda: rows_of(a, "shards") == [own, ["b", "ok", "6,384", "1 of 1", leader_address(b), "–"]], 30,
               "both shards are up")
    shows(a, "Nodes of shard a")
    b.cmd("CONFIG", "SET", "maxmemory", 10240)
    eventually(lambda: "memory is full" in b.cmd("APPEND", "{a}", "v" * 8000), 30, "b refuses writes")
    b.cmd("APPEND", "{a}", "v" * 8000)  # one refusal may be an oversized value
    full = ["critical", f"{leader_address(b)} refuses writes because its memory is full"]
    eventually(lambda: rows_of(a, "shards")[1][1::4] == full, 30, "b is critical")
    b.kill()
    dead = ["b", "down", "6,384", "0 of 1", "–", f"{leader_address(b)} does not answer"]
    eventually(lambda: rows_of(a, "shards")[1] == dead, 30, "b is down")
    assert "Shards" not in page_of(kv.node(http_port=free_ports(1)[0]))


def test_the_page_fits_both_screens_and_stops_at_a_changed_password(kv: Lab, node_packages: str) -> None:
    nodes = prepare_nodes(kv, leader_timeout="10s")
    for node in nodes:
        node.options["http_port"] = free_ports(1)[0]
    leader = wait_voters(Cluster([node.start() for node in nodes]).wait_linked(), 60)
    leader.cmd("CONFIG", "SET", "slowlog-log-slower-than", 1000)
    next(node for node in nodes if node is not leader).kill()
    shows(leader, "no more may fail")
    with connect(leader) as conn:
        conn.value("CLIENT", "SETNAME", POD)
        conn.value("ACL", "SETUSER", "viewer", "on", ">old", "+info", "+acl")
        conn.value("EVAL", SLOW_SCRIPT, 0)
        conn.value("ACL", "SETUSER", "default", "-info")
    assert Web(leader).ask("/")[0] == 401
    done = subprocess.run(["node", REPOSITORY / "tests" / "clients" / "page-operator.js",
                           str(leader.options["http_port"]), str(leader_port(leader))], capture_output=True, text=True,
                          env={**os.environ, "NODE_PATH": str(node_packages)}, timeout=120 * SLOWNESS)
    assert (done.returncode, done.stdout) == (0, "all right\n"), done.stderr
