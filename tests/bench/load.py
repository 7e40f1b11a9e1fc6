"""Sends requests without pipelines, and times each one. The loop is load.c, because Python would be the bottleneck."""

from __future__ import annotations

import ctypes
import os
import socket
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from store import DEADLINE_S, Failed, compiled

Request = tuple[bytes, int]  # with the number of lines in its reply, or GRPC
GRPC = 0


class CRequest(ctypes.Structure):
    _fields_ = [("text", ctypes.c_char_p), ("bytes", ctypes.c_int), ("reply_lines", ctypes.c_int),
                ("wait_us", ctypes.c_double)]


class CConnection(ctypes.Structure):
    _fields_ = [("fd", ctypes.c_int), ("next", ctypes.c_int), ("end", ctypes.c_int), ("received", ctypes.c_int),
                ("sent_us", ctypes.c_double), ("reply", ctypes.c_uint8 * 4096)]


@dataclass(frozen=True)
class Timing:
    waits_us: list[float]  # of each request
    elapsed_s: float
    generator_s: float  # CPU time


def run(scripts: Mapping[socket.socket, Sequence[Request]], directory: Path) -> Timing:
    """Each connection sends its requests, one at a time. Fails at an error reply."""
    library = ctypes.CDLL(str(compiled("load.c", directory)))
    connections = (CConnection * len(scripts))()
    listed: list[CRequest] = []
    for index, (conn, script) in enumerate(scripts.items()):
        connections[index] = CConnection(conn.fileno(), len(listed), len(listed) + len(script))
        listed += [CRequest(text, len(text), lines) for text, lines in script]
    requests = (CRequest * len(listed))(*listed)
    begin_s, used_s = time.monotonic(), time.thread_time()
    outcome = library.load_run(connections, len(connections), requests, DEADLINE_S * 1000)
    elapsed_s, generator_s = time.monotonic() - begin_s, time.thread_time() - used_s
    if outcome < 0:
        replies = [bytes(its.reply[:its.received]) for its in connections if its.received]
        raise Failed(f"the load has failed: {os.strerror(-outcome)}; the last replies are {replies}")
    return Timing([request.wait_us for request in requests], elapsed_s, generator_s)
