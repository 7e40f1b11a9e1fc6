"""What the Python applications share. See README.md."""

import itertools
import os
import time
from collections.abc import Callable
from pathlib import Path

PORT = int(os.environ["REDIS_PORT"])
SENTINEL_PORTS = [int(port) for port in os.environ["SENTINEL_PORTS"].split()]
SIGNALS = Path(os.environ["SIGNALS"])
PAUSE_S = 0.1


def report(event: str, flow: str, text: object = "") -> None:
    os.write(1, f"{time.time():.3f} {event} {flow} {' '.join(str(text).split())}\n".encode())


def attempt(flow: str, step: Callable[[], object]) -> None:
    try:
        step()
    except Exception as error:
        report("error", flow, repr(error))
        time.sleep(PAUSE_S)


def produce(flow: str, step: Callable[[str], object]) -> None:
    """Calls step() with one new name after the other."""
    numbers = itertools.count(1)
    while not (SIGNALS / "stop").exists():
        attempt(flow, lambda: step(f"n{os.getpid()}-{next(numbers)}"))
        if not (SIGNALS / "busy").exists():
            time.sleep(PAUSE_S)
    report("finished", flow)
