"""pytest wiring of the harness in harness/kvtest.py. All tests import the modules of harness/ by their plain names."""

import os
import random
import subprocess
import sys
from pathlib import Path

import pytest

sys.path.insert(0, str(Path(__file__).resolve().with_name("harness")))

import netns  # noqa: E402
import nodepackages  # noqa: E402
from costs import Costs  # noqa: E402
from kvtest import BINARY, Lab  # noqa: E402
from seeds import one_seed  # noqa: E402
from shortrun import skip_in_short_run  # noqa: E402
from sourcetree import Tree  # noqa: E402

LOG_LINES_SHOWN = 80


def pytest_configure(config):
    config.pluginmanager.register(Costs(config))


def pytest_sessionstart(session):
    if not os.access(BINARY, os.X_OK):
        pytest.exit(f"{BINARY} is not there: build it first, or name it in KV_BINARY", returncode=2)


@pytest.fixture(autouse=True)
def seeded_random():
    """Makes the functions of the module random follow KV_FIRST_SEED, too."""
    random.seed(one_seed())


@pytest.fixture
def kv(tmp_path):
    """Starts nodes; see Lab. They all end with the test, and cleanly."""
    lab = Lab(tmp_path)
    try:
        yield lab
    finally:
        lab.close()


@pytest.fixture
def net():
    """The hosts a, b and c in a network of their own. A test names it before kv, whose nodes end first."""
    skip_in_short_run("root")
    reason = netns.why_not()
    if reason:
        pytest.skip(reason)
    network = netns.Network(["a", "b", "c"])
    yield network
    network.close()


@pytest.fixture
def tree(tmp_path):
    """A copy of the source tree; see Tree. The nodes that `kv-cli.sh up` starts there end with the test."""
    made = Tree(tmp_path)
    yield made
    made.run("./kv-cli.sh down")


@pytest.fixture(scope="session")
def node_packages():
    skip_in_short_run("npm")
    return nodepackages.install()


@pytest.fixture
def small_disk(tmp_path):
    """A directory with a file system of 1 MiB of its own: one that a test can fill. It must come before `kv` in the
    test's arguments, so that it stays until the nodes have ended."""
    if os.geteuid() != 0:
        pytest.skip("mounts a file system")
    mount = tmp_path / "mount"
    mount.mkdir()
    done = subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1m", "tmpfs", mount],
                          capture_output=True, text=True, check=False)
    if done.returncode != 0:
        pytest.skip(f"no file system can be mounted: {done.stderr}")
    yield mount
    subprocess.run(["umount", "-l", mount], check=True)


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item, call):
    """Show the end of every node's log below a failure."""
    outcome = yield
    report = outcome.get_result()
    lab = getattr(item, "funcargs", {}).get("kv")
    if not report.failed or lab is None:
        return
    for node in lab.nodes:
        tail = "\n".join(node.log_lines()[-LOG_LINES_SHOWN:])
        report.sections.append((f"log of {node.name} ({node.log_path})", tail))


@pytest.fixture(autouse=True)
def silent_waits(request, monkeypatch):
    """On a busy machine, any tool can wait for two seconds. Only the tests of that message get it on stderr."""
    if request.path.stem not in ("test_cli_other_machines", "test_cli_released", "test_cli_rewind_trouble",
                                 "test_cli_rewind_room"):
        monkeypatch.setenv("SIMPLE_KV_WAITS_SILENTLY", "1")
