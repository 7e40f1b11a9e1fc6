"""What sites in Laravel rely on: a cache and sessions in databases of their own, and a limit of attempts to log in."""

import json
import shutil
import subprocess
from pathlib import Path

import pytest

from kvtest import SLOWNESS

pytestmark = pytest.mark.skipif(not shutil.which("php"),
                                reason="needs PHP (packages php-cli, php-redis and php-laravel-framework)")
SITE = Path(__file__).with_name("laravel.php")


def visit(node, *steps):
    """What each of these steps of laravel.php gives, with this node as the site's Redis."""
    done = subprocess.run(["php", "-d", "display_errors=stderr", SITE, f"redis://{node.address}", *steps],
                          capture_output=True, text=True, timeout=30 * SLOWNESS, check=False)
    assert (done.returncode, done.stderr) == (0, "")
    return [json.loads(line) for line in done.stdout.splitlines()]


def test_clearing_the_cache_leaves_the_sessions(kv):
    node = kv.node()
    visit(node, "log in", "cache a page")
    assert visit(node, "user", "page") == ["ann", "text"]
    visit(node, "clear the cache")
    assert visit(node, "user", "page") == ["ann", None]


def test_clearing_the_cache_on_a_node_that_has_its_data_from_two_others_leaves_the_sessions(kv):
    cluster = kv.cluster(3)
    visit(cluster[0], "log in")
    visit(cluster[1], "cache a page")
    cluster.wait_equal()
    assert visit(cluster[2], "user", "page") == ["ann", "text"]
    visit(cluster[2], "clear the cache")
    cluster.wait_equal()
    for node in cluster:
        assert visit(node, "user", "page") == ["ann", None]


def test_the_sixth_attempt_to_log_in_is_refused(kv):
    assert visit(kv.node(), *["try a password"] * 6) == [True] * 5 + [False]


def test_a_node_that_has_its_data_from_two_others_refuses_the_sixth_attempt_to_log_in(kv):
    cluster = kv.cluster(3)
    assert visit(cluster[0], *["try a password"] * 2) == [True] * 2
    cluster.wait_equal()
    assert visit(cluster[1], *["try a password"] * 3) == [True] * 3
    cluster.wait_equal()
    assert visit(cluster[2], "try a password") == [False]
