"""What the Python applications share. See README.md."""

import itertools
import logging
import os
import time
from collections.abc import Callable
from pathlib import Path

import redis

PORT = int(os.environ["REDIS_PORT"])
SENTINEL_PORTS = [int(port) for port in os.environ["SENTINEL_PORTS"].split()]
SIGNALS = Path(os.environ["SIGNALS"])
PAUSE_S = 0.1


def connect() -> redis.Redis:
    if SENTINEL_PORTS:
        return redis.Sentinel([("127.0.0.1", port) for port in SENTINEL_PORTS]).master_for("main")
    return redis.Redis("127.0.0.1", PORT)


def report(event: str, flow: str, text: object = "") -> None:
    os.write(1, f"{time.time():.3f} {event} {flow} {' '.join(str(text).split())}\n".encode())


class Reporter(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        report("error", "log", f"{record.getMessage()[:300]} {record.exc_info[1] if record.exc_info else ''}")


def report_warnings() -> None:
    logging.getLogger().addHandler(Reporter(logging.WARNING))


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
