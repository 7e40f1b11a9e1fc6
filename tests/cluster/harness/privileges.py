"""Being root is not enough for some tests: in a plain container, root lacks CAP_SYS_ADMIN."""

import subprocess

import pytest


def skip_without_mounts() -> None:
    probe = subprocess.run(["unshare", "--mount", "mount", "--bind", "/dev/null", "/dev/null"],
                           capture_output=True, text=True)
    if probe.returncode != 0:
        pytest.skip(f"needs root with CAP_SYS_ADMIN, to give a node its own mounts: {probe.stderr.strip()}")
