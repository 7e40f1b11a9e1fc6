"""A setting that the node does not follow shows as a problem, in `kv-cli.sh status` and on the status page."""

import re

import pytest

from clitest import Cli
from kvtest import REPOSITORY, free_ports
from webtest import page_of


def assert_shown(node, text):
    status = Cli([node]).out("status").decode()
    assert text in status and "1 of 1 up, 1 with a setting that has no effect" in status, status
    page = page_of(node)
    assert text in page and "A setting has no effect" in page, page


@pytest.mark.parametrize("options, text", [
    ({"env": {"KV_MAX_MEMORY_POLICY": "allkeys_lru"}}, "KV_MAX_MEMORY_POLICY has no effect"),
    ({"env": {"KV_MAXMEMORY_POLICY": "allkeys-lru"}}, "did you mean KV_MAX_MEMORY_POLICY?"),
    ({"timeout": "5m"}, "Redis setting timeout has no effect"),
    ({"replica_priority": 0}, "replica-priority has no effect")], ids=["value", "name", "of Redis", "of Sentinel"])
def test_a_setting_without_effect_is_a_problem(kv, options, text):
    assert_shown(kv.node(http_port=free_ports(1)[0], **options), text)


def test_an_option_that_config_set_has_overridden_is_a_problem(kv):
    node = kv.node(http_port=free_ports(1)[0], max_memory_policy="noeviction", notify_keyspace_events="Ex", timeout=0)
    node.cmd("CONFIG SET notify-keyspace-events Egx")
    assert "no effect" not in Cli([node]).out("status").decode() + page_of(node)
    node.cmd("CONFIG SET maxmemory-policy allkeys-lru notify-keyspace-events Eg")
    assert_shown(node, "--max-memory-policy noeviction has no effect")
    assert_shown(node, "--notify-keyspace-events has no effect")


def test_the_manual_marks_the_options_whose_wrong_variable_stops_the_start(kv):
    rows = re.findall(r"^\| `--([a-z-]+) [^`]+`(.*)$", (REPOSITORY / "docs/reference/options.md").read_text(), re.M)
    stopping = [name for name, _ in rows if kv.run(
        "--healthcheck", "--port", free_ports(1)[0], env={"KV_" + name.upper().replace("-", "_"): '"'}).returncode == 2]
    assert stopping == [name for name, text in rows if "†" in text] != []
