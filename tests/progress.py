"""Runs a command, and kills it if it makes no progress: progress.py SECONDS COMMAND…

Output is progress. The time for which the command waits for a processor does not count, so a busy machine only makes
it slower. The exit status is that of the command, or 124 if it was killed here."""

import os
import select
import subprocess
import sys
import time
from pathlib import Path


def own_clock_s(pid: int) -> float:
    return time.monotonic() - int(Path(f"/proc/{pid}/schedstat").read_text().split()[1]) / 1e9


def run(limit_s: float, command: list[str]) -> int:
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as process:
        assert process.stdout
        heard_s = own_clock_s(process.pid)
        while own_clock_s(process.pid) - heard_s < limit_s:
            if select.select([process.stdout], [], [], min(limit_s, 1))[0]:
                output = os.read(process.stdout.fileno(), 65536)
                if not output:
                    return process.wait()
                sys.stdout.buffer.write(output)
                sys.stdout.flush()
                heard_s = own_clock_s(process.pid)
        process.kill()
    print(f"\n{command[0]} has printed nothing for {limit_s:g} s, and was killed")
    return 124


if __name__ == "__main__":
    sys.exit(run(float(sys.argv[1]), sys.argv[2:]))
