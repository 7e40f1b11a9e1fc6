"""Runs the programs of the folder `apps`, which use real libraries.

A program connects to the server that the variables PORT, LOGIN and PASSWORD name. For each number on stdin, it runs
so many jobs or requests, and prints "completed". It exits at the first error."""

from __future__ import annotations

import contextlib
import os
import select
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from store import DEADLINE_S, Failed

sys.path.append(str(Path(__file__).parents[1] / "cluster" / "harness"))

import nodepackages  # noqa: E402


@contextlib.contextmanager
def started(command: Sequence[str], title: str, port: int, password: str | None = None,
            user: str | None = None) -> Iterator[Callable[[int], None]]:
    """Yields a function that runs a number of jobs. `title` names the server in errors."""
    env = {**os.environ, "NODE_PATH": str(nodepackages.install()), "PORT": str(port), "LOGIN": user or "",
           "PASSWORD": password or ""}
    with tempfile.TemporaryFile("w+") as log, \
            subprocess.Popen(command, cwd=Path(__file__).with_name("apps"), env=env, text=True, process_group=0,
                             stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log) as process:
        def run(count: int) -> None:
            assert process.stdin and process.stdout
            os.write(process.stdin.fileno(), b"%d\n" % count)
            answered = select.select([process.stdout], [], [], DEADLINE_S)[0]
            if (line := process.stdout.readline() if answered else "no answer\n") != "completed\n":
                log.seek(0)
                raise Failed(f"{' '.join(command)} has failed on {title}: {line}{log.read()[-1000:]}")

        try:
            yield run
        finally:
            os.killpg(process.pid, signal.SIGKILL)
