"""The latency of SET at a fixed rate.

The client is an open loop: it sends each request when it is due, whether or not earlier ones have a reply. So a
server that stalls delays all requests of that time, and not just one."""

from __future__ import annotations

import contextlib
import math
import socket
import time
from collections.abc import Callable, Iterator, Sequence

REQUESTS_A_SECOND = 10_000
REPLY = b"+OK\r\n"


def waits_s(conn: socket.socket, requests: Iterator[bytes], goes_on: Callable[[], bool], timeout_s: float,
            clock: Callable[[], float] = time.perf_counter) -> list[float]:
    """Returns the wait of each request. `conn` must not block. Raises OSError at any reply but REPLY.

    The client polls, and its own pauses do not count: a wait begins after the send, and ends before the last poll
    that did not bring the reply. After a pause, the client does not send the missed requests in a burst."""
    sent_at: list[float] = []
    waits: list[float] = []
    unsent = received = b""
    due = polled_at = clock()
    while (sends := not sent_at or goes_on()) or len(waits) < len(sent_at):
        is_due = sends and clock() >= due
        if is_due:
            unsent += next(requests)
        if unsent:
            with contextlib.suppress(BlockingIOError):
                unsent = unsent[conn.send(unsent):]
        now = clock()
        if is_due:
            sent_at.append(now)
            due = max(due + 1 / REQUESTS_A_SECOND, now)
        with contextlib.suppress(BlockingIOError):
            received += (more := conn.recv(1 << 20))
            count = len(received) // len(REPLY)
            if not more or not received.startswith(REPLY * count):
                raise OSError(f"SET at a fixed rate: the reply is {received[-200:]!r}")
            received = received[count * len(REPLY):]
            waits += [max(polled_at - begin, 0) for begin in sent_at[len(waits):len(waits) + count]]
        polled_at = now
        if len(waits) < len(sent_at) and now > sent_at[len(waits)] + timeout_s:
            raise OSError(f"SET at a fixed rate: no reply within {timeout_s} s")
    return waits


def percentile(values: Sequence[float], part: float) -> float:
    return sorted(values)[math.ceil(len(values) * part) - 1]
