"""pytest wiring of the harness in harness/kvtest.py. All tests import the modules of harness/ by their plain names."""

import os
import random
import shutil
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
GIB = 1 << 30
# Folders and files whose tests depend on a real file system: its page cache, inodes, birth times or reserved blocks.
ON_REAL_DISK = {"disk", "soak", "test_cluster_id", "test_config_rewrite", "test_killed_saves", "test_names",
                "test_random_operator", "test_restored_files"}


def pytest_configure(config):
    config.pluginmanager.register(Costs(config))


def pytest_sessionstart(session):
    if not os.access(BINARY, os.X_OK):
        pytest.exit(f"{BINARY} is not there: build it first, or name it in KV_BINARY", returncode=2)


@pytest.fixture(autouse=True)
def seeded_random():
    """Makes the functions of the module random follow KV_FIRST_SEED, too."""
    random.seed(one_seed())


def lacks_room(directory):
    """True if nodes there may shorten their history (history_reserve.h). The tests need up to 2 GiB at a time."""
    disk = shutil.disk_usage(directory)
    return disk.free < min(disk.total // 5, 10 * GIB) + 2 * GIB


def mount_tmpfs(directory, options):
    return subprocess.run(["mount", "-t", "tmpfs", "-o", options, "tmpfs", directory],
                          capture_output=True, text=True, check=False)


@pytest.fixture
def tmp_path(tmp_path, request):
    """A tmpfs, if one can be mounted: nodes sync each write. The files of a failed test are copied out."""
    stays = ON_REAL_DISK & {request.path.parent.name, request.path.stem} and not lacks_room(tmp_path)
    if stays or mount_tmpfs(tmp_path, "size=8g,mode=700").returncode != 0:
        yield tmp_path
        return
    failed_before = request.session.testsfailed
    yield tmp_path
    if request.session.testsfailed > failed_before:
        subprocess.run(["cp", "-a", "--one-file-system", tmp_path, f"{tmp_path}-kept"], check=False)
    subprocess.run(["umount", "-l", tmp_path], check=True)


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
    done = mount_tmpfs(mount, "size=1m")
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
    if lacks_room(lab.directory):
        report.sections.append(("the disk", f"{lab.directory} has little free space, so nodes shorten their history. "
                                "Make room, or name another disk in TMPDIR."))
    for node in (node for node in lab.nodes if node.log_path.exists()):  # a tmpfs ends with its test
        tail = "\n".join(node.log_lines()[-LOG_LINES_SHOWN:])
        report.sections.append((f"log of {node.name} ({node.log_path})", tail))


@pytest.fixture(autouse=True)
def silent_waits(request, monkeypatch):
    """On a busy machine, any tool can wait for two seconds. Only the tests of that message get it on stderr."""
    if request.path.stem not in ("test_cli_other_machines", "test_cli_released", "test_cli_rewind_trouble",
                                 "test_cli_rewind_room"):
        monkeypatch.setenv("SIMPLE_KV_WAITS_SILENTLY", "1")
