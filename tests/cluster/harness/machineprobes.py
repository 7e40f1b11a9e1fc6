"""Skips for what a machine can lack. In a plain container, even root cannot mount, and IPv6 can be off."""

import socket
import subprocess

import pytest


def skip_without_ipv6() -> None:
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        pytest.skip("this machine has no IPv6")


def skip_without_mounts() -> None:
    probe = subprocess.run(["unshare", "--mount", "mount", "--bind", "/dev/null", "/dev/null"],
                           capture_output=True, text=True)
    if probe.returncode != 0:
        pytest.skip(f"needs root with CAP_SYS_ADMIN, to give a node its own mounts: {probe.stderr.strip()}")
