"""docs/sharding.md: nutcracker in front of several clusters, and how to add one."""

import re
import subprocess
import textwrap

import pytest
import redis

from kvtest import REPOSITORY, Closed, Lab, eventually, free_ports
from resp import Resp
from test_clients import DEADLINE_S, Proxy

PAGE = (REPOSITORY / "docs" / "sharding.md").read_text()
PORTS_ON_PAGE = [22121, 7001, 7002, 7003, *range(8081, 8087)]
PAIRS = {f"key:{i}": f"value {i}" for i in range(300)}


class Shards:
    """The page's clusters of two nodes each, and its two proxies, on free ports."""

    def __init__(self, directory):
        self.directory, self.labs, self.clusters, self.proxies = directory, [], [], []
        self.ports = dict(zip(PORTS_ON_PAGE, free_ports(len(PORTS_ON_PAGE))))

    def add_cluster(self, name):
        directory = self.directory / name
        directory.mkdir()
        self.labs.append(Lab(directory))
        nodes = self.labs[-1].cluster(2, cluster=name)
        first = 8081 + 2 * len(self.clusters)
        self.ports.update({first: nodes[0].port, first + 1: nodes[1].port})
        self.clusters.append(nodes)

    def blocks(self, kind):
        """The page's blocks of that kind, with these ports."""
        found = re.findall(rf"^( *)```{kind}\n(.*?)^\1```", PAGE, re.M | re.S)
        return [re.sub(r"\b(?:\d{4}|22121)\b", lambda port: str(self.ports.get(int(port[0]), port[0])),
                       textwrap.dedent(text)) for _, text in found]

    def start_proxies(self, *lines):
        """lines: those that the page adds to nutcracker.yml."""
        haproxy = "\n".join(self.blocks("haproxy")[:len(self.clusters) - 1])
        servers = "".join(f"    {line}\n" for line in lines)
        self.proxies = [
            Proxy(self.directory, "haproxy.cfg", haproxy, "haproxy", "-f"),
            Proxy(self.directory, "nutcracker.yml", self.blocks("yaml")[0] + servers, "nutcracker",
                  "--stats-addr=127.0.0.1", f"--stats-port={free_ports(1)[0]}", "-c")]
        for i in range(len(self.clusters)):
            self.proxies[0].wait(self.ports[7001 + i])
        self.proxies[1].wait(self.ports[22121])

    def stop_proxies(self):
        for proxy in self.proxies:
            proxy.__exit__()

    def client(self):
        return redis.Redis("127.0.0.1", self.ports[22121])

    def has_all(self):
        try:
            return self.client().mget(list(PAIRS)) == [value.encode() for value in PAIRS.values()]
        except redis.RedisError:
            return False

    def counts(self):
        return [cluster.wait_equal() for cluster in self.clusters]


@pytest.fixture(scope="module")
def shards(tmp_path_factory):
    made = Shards(tmp_path_factory.mktemp("shards"))
    try:
        made.add_cluster("a")
        made.add_cluster("b")
        made.start_proxies()
        for key, value in PAIRS.items():
            assert made.client().set(key, value)
        yield made
    finally:
        made.stop_proxies()
        for lab in made.labs:
            lab.close()


def test_each_key_is_in_one_cluster(shards):
    assert shards.has_all()
    counts = shards.counts()
    assert sum(counts) == len(PAIRS) and min(counts) > 50, counts


def test_the_second_node_helps_out_while_the_first_one_is_down(shards):
    def serves():
        """HAProxy's checks send only PING."""
        return shards.has_all() and any(" cmd=mget " in line for line in first.lines("CLIENT", "LIST"))
    first = shards.clusters[0][0]
    assert serves()
    first.stop()
    eventually(shards.has_all, 30, "all keys are there again")
    first.start()
    eventually(serves, 30, "the first node serves again")


def test_commands_do_what_the_page_says(shards):
    rows = re.findall(r"^\| (`.*?) \| (.*?) \|$", PAGE, re.M)
    unsupported = [name for names, text in rows if text.startswith("not supported")
                   for name in re.findall("`(.*?)`", names)]
    assert len(unsupported) > 10
    for name in unsupported:
        with Resp("127.0.0.1", shards.ports[22121]) as conn, pytest.raises((Closed, ConnectionResetError)):
            conn.ask(name, *{"HELLO": ["3"], "SELECT": ["0"], "CLIENT": ["INFO"], "KEYS": ["*"], "SCAN": ["0"],
                             "BITOP": ["AND", "x", "y"], "WATCH": ["x"]}.get(name, ["x", "y"]))


def write_all_types(client):
    """Returns the keys: so many of each type that some of them move. Every second one expires."""
    keys = []
    for i in range(20):
        names = [b"\xff%d" % n for n in range(2500 if i % 4 == 0 else 3)]
        client.set(f"{i}:string", b"\xff")
        client.incrby(f"{i}:counter", i)
        client.hset(f"{i}:hash", mapping={name: name * 2 for name in names})
        client.rpush(f"{i}:list", *names, *names)
        client.sadd(f"{i}:set", *names)
        client.zadd(f"{i}:zset", {"last": float("inf"), **{name: n / 7 for n, name in enumerate(names)}})
        keys += [f"{i}:{kind}" for kind in ("string", "counter", "hash", "list", "set", "zset")]
    for key in keys:
        if int(key.partition(":")[0]) % 2:
            client.expire(key, 1000)
    return keys


def contents(client, keys):
    readers = {b"none": lambda key: None, b"string": client.get, b"hash": client.hgetall, b"set": client.smembers,
               b"list": lambda key: client.lrange(key, 0, -1),
               b"zset": lambda key: client.zrange(key, 0, -1, withscores=True)}
    return {key: (readers[client.type(key)](key), 0 < client.ttl(key) <= 1000) for key in keys}


def direct(shards):
    """A client of each cluster. nutcracker knows no commands for streams."""
    return [redis.Redis("127.0.0.1", cluster[0].port) for cluster in shards.clusters]


def write_streams(shards):
    """Each in the cluster in which the proxy looks for it."""
    keys = [f"{i}:stream" for i in range(20)]
    for key in keys:
        shards.client().set(key, "here")
        home, = [client for client in direct(shards) if client.getdel(key)]
        home.xadd(key, {"of": key})
        home.xgroup_create(key, "group", 0)
        home.xreadgroup("group", "worker", {key: ">"})
    return keys


def streams(shards, keys):
    return [[(client.xrange(key), client.xpending(key, "group")) for client in direct(shards) if client.exists(key)]
            for key in keys]


def test_a_cluster_is_added_without_losing_a_key(shards):
    keys, logs = write_all_types(shards.client()), write_streams(shards)
    before = contents(shards.client(), keys), streams(shards, logs)
    shards.add_cluster("c")
    shards.stop_proxies()
    line = re.search(r"`(- [\d.]+:)7003(:1 c)`", PAGE)
    shards.start_proxies(f"{line[1]}{shards.ports[7003]}{line[2]}")
    assert not shards.has_all()
    moving = [key for key in keys + logs if not shards.client().exists(key)]
    assert len({key.partition(":")[2] for key in moving}) == 7
    shards.client().rpush(next(key for key in moving if key.endswith("list")), "of an interrupted run")
    program, = shards.blocks("python")
    for _ in range(2):
        subprocess.run(["/usr/bin/python3", "-c", program], check=True, timeout=DEADLINE_S)
        assert shards.has_all()
        assert (contents(shards.client(), keys), streams(shards, logs)) == before
        assert all(shards.client().exists(key) for key in logs)
    counts = shards.counts()
    assert sum(counts) == len(PAIRS) + len(keys + logs) and min(counts) > 20, counts
