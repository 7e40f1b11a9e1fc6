"""Real frameworks keep their jobs, locks and sessions beside a cache that turns over, as docs/guide/cache.md says.

The programs in sites/ get the page's settings in RECIPE, and the gateway in REDIS_URL. A worker prints "ran NUMBER" for
each job. A site reads one step from each line, as a JSON array, and prints its result:

    begin               logs ann in, counts one attempt of hers, and takes the locks
    cache NUMBER BYTES  caches a page
    cached NUMBER       whether the cache has that page
    enqueue NUMBER      adds a job
    clear               clears the cache in the framework's way
    state               what is left of `begin`
"""

import json
import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from clientprograms import CLIENTS, run
from gateway import Gateway, start_gateway
from kvtest import REPOSITORY, Cluster, Lab, Node, eventually
from leadertest import leader_port, start_cluster, wait_leader
from resp import Resp, encode

PAGE = (REPOSITORY / "docs/guide/cache.md").read_text()
SITES = Path(__file__).with_name("sites")
DJANGO = REPOSITORY / "build-test/celery/bin"
LIMIT_BYTES, PAGE_BYTES = 4 << 20, 32 << 10
PAGES_OF_A_TURN = LIMIT_BYTES // PAGE_BYTES

# The heading of the recipe: (a program that it needs, the site, the worker)
FRAMEWORKS = {
    "Laravel": ("php", ["php", "-d", "display_errors=stderr", SITES / "laravel.php", "serve"],
                ["php", "-d", "display_errors=stderr", SITES / "laravel.php", "work"]),
    "Rails with Sidekiq": ("sidekiq", ["ruby", SITES / "rails.rb"],
                           ["sidekiq", "--concurrency", "2", "--require", SITES / "rails.rb"]),
    "Django with Celery": (DJANGO / "django-admin", [DJANGO / "python", SITES / "django_site.py", "serve"],
                           [DJANGO / "python", SITES / "django_site.py", "work"]),
}


def recipes() -> dict[str, tuple[str, str]]:
    """{heading: (the value of cache-keys, the framework's settings)}"""
    found = re.findall(r"^### ([^\n]*)\n\nSet `cache-keys` to `(.*?)`.*?^```\w+\n(.*?)^```", PAGE, re.M | re.S)
    return {heading: (keys, settings) for heading, keys, settings in found}


def start(kv: Lab) -> tuple[Cluster, Gateway]:
    cluster = start_cluster(kv)
    return cluster, start_gateway(kv, cluster)


@contextmanager
def running(command: list[str | Path], log: Path, env: dict[str, str]) -> Iterator[subprocess.Popen[bytes]]:
    """The program writes its output to `log`, and its errors to the same name with the suffix .err."""
    with open(log, "wb") as out, open(errors := log.with_suffix(".err"), "wb") as err:
        process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=out, stderr=err, bufsize=0, cwd=log.parent,
                                   env={**os.environ, **env})
    with process:
        try:
            yield process
        finally:
            process.kill()
            print(errors.read_text())


def wait_lines(process: subprocess.Popen[bytes], log: Path, count: int) -> list[str]:
    eventually(lambda: process.poll() is not None or log.read_text().count("\n") >= count, 60,
               f"{log.name} has {count} lines")
    return log.read_text().splitlines()


def test_every_recipe_of_the_page_is_run() -> None:
    assert list(recipes()) == list(FRAMEWORKS) == re.findall(r"^### (.*)", PAGE.split("\n## ")[1], re.M)


@pytest.mark.parametrize("framework", FRAMEWORKS)
def test_a_recipe_keeps_jobs_locks_and_sessions_when_the_cache_turns_over_or_is_cleared(
        kv: Lab, framework: str) -> None:
    program, site_command, worker_command = FRAMEWORKS[framework]
    if not shutil.which(program):
        pytest.skip(f"needs {program}: tests/run.sh cluster")
    keys, settings = recipes()[framework]
    _, gateway = start(kv)
    with gateway.client() as conn:
        conn.value("CONFIG", "SET", "maxmemory", LIMIT_BYTES, "cache-keys", keys)
    env = {"RECIPE": settings, "REDIS_URL": f"redis://{gateway.address}", "RAILS_ENV": "production"}

    pages = range(4 * PAGES_OF_A_TURN)
    jobs = pages[::16]
    state = {"user": "ann", "locked": True, "attempts": 1}
    story = [(["begin"], True)]
    for number in pages:
        story += [(["cache", number, PAGE_BYTES], True)] + [(["enqueue", number], True)] * (number in jobs)
    story += [(["cached", pages[0]], False), (["cached", pages[-1]], True), (["state"], state),
              (["clear"], True), (["cached", pages[-1]], False), (["state"], state)]
    with running(site_command, log := kv.directory / "site.out", env) as site:
        site.stdin.write("".join(json.dumps(step) + "\n" for step, _ in story).encode())
        results = map(json.loads, wait_lines(site, log, len(story)))
        assert [(step, result) for (step, _), result in zip(story, results)] == story

    with running(worker_command, log := kv.directory / "worker.out", env) as worker:
        assert sorted(wait_lines(worker, log, len(jobs))) == sorted(f"ran {number}" for number in jobs)
    assert "evict" not in log.with_suffix(".err").read_text()  # Sidekiq warns of any policy but noeviction


def type_first_command(port: int) -> None:
    command, shown = re.findall(r"^```console\n\$ (.*?)\n(.*?)^```", PAGE, re.M | re.S)[0]
    assert run("sh", "-c", command.replace("8071", str(port))) == shown


def turn_over(conn: Resp, name: str, victim: Node | None = None) -> None:
    """Writes as much as the whole memory to the cache. Kills the victim while the first writes are under way."""
    for first in range(0, PAGES_OF_A_TURN, 8):
        conn.send(b"".join(encode(["SET", f"cache:{name}:{number}", os.urandom(PAGE_BYTES)])
                           for number in range(first, first + 8)))
        if victim and first == 0:
            victim.kill()
        assert [conn.reply().raw for _ in range(8)] == [b"+OK\r\n"] * 8


def test_bullmq_loses_nothing_beside_a_full_cache_when_the_leader_is_killed(kv: Lab, node_packages: Path) -> None:
    cluster, gateway = start(kv)
    type_first_command(leader_port(cluster[0]))
    kept = {f"{kind}:{number}": os.urandom(100) for kind in ("lock", "session") for number in range(100)}
    env = {"NODE_PATH": str(node_packages), "REDIS_URL": f"redis://{gateway.address}", "PRODUCER": "0", "JOBS": "300"}
    log = kv.directory / "bullmq.out"

    def jobs(event: str) -> list[str]:
        return sorted(re.findall(rf"^{event} (\S+)\n", log.read_text(), re.M))

    def wait_for_more_jobs() -> None:
        goal = len(jobs("accepted")) + 20
        eventually(lambda: len(jobs("accepted")) >= goal, 60, "BullMQ adds jobs")

    with gateway.client() as conn, running(["node", CLIENTS / "jobs-bullmq.js"], log, env) as bullmq:
        conn.value("CONFIG", "SET", "maxmemory", LIMIT_BYTES)
        for key, value in kept.items():
            conn.value("SET", key, value, "NX", "EX", 600)
        turn_over(conn, "first")
        turn_over(conn, "second")
        leader = wait_leader(cluster)
        assert wait_lines(bullmq, log, 1) == ["ready"]
        bullmq.stdin.write(b"begin\n")
        wait_for_more_jobs()
        turn_over(conn, "third", victim=leader)
        turn_over(conn, "fourth")
        wait_for_more_jobs()
        bullmq.stdin.close()
        eventually(lambda: "finished\n" in log.read_text() and jobs("completed") == jobs("accepted"), 60,
                   "all jobs are completed")

        assert log.with_suffix(".err").read_text() == ""  # BullMQ reports a refused job or a wrong policy there
        assert jobs("ran") == jobs("accepted")
        assert conn.value("EXISTS", *(f"bull:mq:{job}" for job in jobs("accepted"))) == len(jobs("accepted"))
        assert conn.value("MGET", *kept) == list(kept.values())
        assert conn.value("KEYS", "cache:first:*") == []
