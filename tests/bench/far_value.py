"""How many round trips a large value takes to a distant client. That of simple-kv has a gateway beside it."""

from __future__ import annotations

import contextlib
import statistics
import subprocess
import sys
import time
from pathlib import Path

import redis

from programs import noise
from store import DEADLINE_S, until

sys.path.append(str(Path(__file__).parents[1] / "cluster" / "harness"))

import wan  # noqa: E402

ROUND_TRIP_S, BITS_PER_S = 0.1, 10e9
VALUE_BYTES = 1_000_000
EARLY_READS, READS = 4, 5  # TCP opens its window during the early ones
PORT, LEADER_PORT = 10001, 10002


def round_trips(program: str, directory: Path, scale: int) -> float:
    with contextlib.ExitStack() as stack:
        round_trip_s = ROUND_TRIP_S / scale
        net = stack.enter_context(contextlib.closing(wan.Wan(["server", "client"], round_trip_s, BITS_PER_S)))

        def start(host: str, *options: object) -> None:
            with net[host].entered():
                process = stack.enter_context(subprocess.Popen(
                    [program, "--port", str(PORT), *map(str, options)],
                    stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
            stack.callback(process.kill)

        address = net["server"].address
        if "simple-kv" in Path(program).name:
            start("server", "--bind", address, "--leader-port", LEADER_PORT, "--password-file", "none")
            start("client", "--bind", "127.0.0.1", "--gateway", f"{address}:{LEADER_PORT}")
            address = "127.0.0.1"
        else:
            start("server", "--bind", address, "--protected-mode", "no", "--dir", directory, "--save", "")
        stack.enter_context(net["client"].entered())
        client = stack.enter_context(redis.Redis(address, PORT, socket_timeout=DEADLINE_S))

        def is_stored() -> bool:
            with contextlib.suppress(redis.ConnectionError, redis.ResponseError):
                return bool(client.set("page", noise(VALUE_BYTES // scale)))
            return False

        def read_s() -> float:
            begin = time.monotonic()
            client.get("page")
            return time.monotonic() - begin

        until(is_stored, "the server takes writes", 0.1)
        times_s = [read_s() for _ in range(EARLY_READS + READS)]
    return statistics.median(times_s[EARLY_READS:]) / round_trip_s
