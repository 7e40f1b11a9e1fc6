"""The URL that `join` prints for a gateway token. Each program gets only that text, and logs in by itself."""

import re
import shutil
import subprocess
import sys
import urllib.request
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from urllib.parse import urlparse

import pytest
import redis

import netns
from clientprograms import run
from kvtest import BINARY, REPOSITORY, eventually, free_ports
from setuptest import Machine, Site, begin, environment, site_fixture  # noqa: F401

# Each takes a URL, and prints its user.
LIBRARIES = [
    [sys.executable, "-c", "import redis, sys; print(redis.from_url(sys.argv[1]).acl_whoami())"],
    ["ruby", "-rredis", "-e", "puts Redis.new(url: ARGV[0]).call(%w[ACL WHOAMI])"],
    ["node", "-e", "new (require('ioredis'))(process.argv[1]).acl('WHOAMI').then(console.log).then(process.exit)"],
    ["node", "-e", "require('redis').createClient({url: process.argv[1], RESP: 3}).connect()"
                   ".then((kv) => kv.aclWhoAmI()).then(console.log).then(process.exit)"],
]


@pytest.fixture(autouse=True)
def own_network() -> Iterator[None]:
    """`join` and the guide use the usual ports of 127.0.0.1."""
    if reason := netns.why_not():
        pytest.skip(reason)
    with closing(netns.Network(["app"])) as network, network["app"].entered():
        yield


def join_gateway(app: Machine, member: Machine) -> str:
    url = app.run("join", token=member.token("--gateway")).stdout.strip()
    app.start()
    eventually(lambda: answers(url), 60, "the URL works")
    return url


def answers(url: str) -> bool:
    try:
        return redis.from_url(url).ping()
    except redis.RedisError:
        return False


@contextmanager
def running(*command: str) -> Iterator[None]:
    with subprocess.Popen(command, stdin=subprocess.DEVNULL) as process:
        try:
            yield
        finally:
            process.kill()


def scrape(url: str) -> str:
    def metrics() -> str:
        with urllib.request.urlopen(f"http://{address}/metrics", timeout=60) as answer:
            return answer.read().decode()

    address = f"127.0.0.1:{free_ports(1)[0]}"
    with running("prometheus-redis-exporter", "-redis.addr", url, "-web.listen-address", address):
        return eventually(metrics, 60, "the exporter answers")


def test_libraries_and_the_exporter_log_in_with_and_without_the_name(site: Site, node_packages: Path) -> None:
    begin(members := site.machines())
    printed = join_gateway(site.machine(9), members[0])
    user = str(urlparse(printed).username)
    for url in printed, printed.replace(user, ""):
        assert run("php", Path(__file__).with_name("laravel.php"), url, "log in", "user").split() == ["null", '"ann"']
        for command in LIBRARIES:
            assert run(*command, url, env={"NODE_PATH": str(node_packages)}).strip() == user, command
    metrics = scrape(printed)
    for line in "redis_up 1", 'redis_exporter_last_scrape_error{err=""} 0', "redis_slowlog_length ":
        assert f"\n{line}" in metrics
    assert members[0].client().acl_log() == []


def test_the_guide_moves_from_a_machine_on_which_redis_has_the_usual_port(site: Site, tmp_path: Path) -> None:
    begin(members := site.machines(), "--tls")
    old = "redis://:swordfish@127.0.0.1:6379"
    with running("redis-server", "--bind", "127.0.0.1", "--requirepass", "swordfish", "--dir", str(tmp_path)):
        eventually(lambda: answers(old), 60, "Redis answers")
        redis.from_url(old).set("visits", 41)
        url = join_gateway(site.machine(9), members[0])
        shutil.copy(members[1].home / "kv.secret", tmp_path)
        [typed] = re.findall(r"```sh\n(KV_NODES=.*?)\n```", (REPOSITORY / "docs/guide/from-redis.md").read_text(), re.S)
        typed = typed.replace("simple-kv", '"$0"')
        done = subprocess.run(["sh", "-c", typed + " --watch 0", BINARY], input="switch\n", cwd=tmp_path,
                              env=environment(), capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done
    assert "of 3 nodes, at 127.0.0.1:6380." in done.stdout.partition("Keys copied")[0]
    assert ("Redirect the applications now, to redis://USER:PASSWORD@127.0.0.1:6380 (with a gateway, use the URL that "
            "`simple-kv join` has printed)\n") in done.stdout
    assert redis.from_url(url).incr("visits") == 42 and members[2].client().get("visits") == b"42"
