"""Counts events of the kernel for a process, with perf_event_open(2)."""

from __future__ import annotations

import contextlib
import ctypes
import fcntl
import functools
import os
import platform
import struct
import subprocess
from dataclasses import dataclass

from store import Failed

PERF_EVENT_OPEN = {"x86_64": 298, "aarch64": 241}
PERF_TYPE_TRACEPOINT, PERF_FLAG_FD_CLOEXEC, PERF_EVENT_IOC_SET_FILTER = 2, 8, 0x40082406
ATTRIBUTES = struct.Struct("IIQ112x")  # of struct perf_event_attr: type, size, config
ANY_CPU = NO_GROUP = -1
LIBC = ctypes.CDLL(None, use_errno=True)


@dataclass(frozen=True)
class Event:
    tracepoint: str
    condition: str = ""


@functools.cache
def number_of(tracepoint: str) -> int:
    """If tracefs is not mounted, only a child process mounts it."""
    script = '[ -d "$0/events" ] || mount -t tracefs none "$0"; cat "$0/events/$1/id"'
    done = subprocess.run(["unshare", "--mount", "sh", "-c", script, "/sys/kernel/tracing", tracepoint],
                          capture_output=True, text=True, check=False)
    if done.returncode:
        raise Failed(f"the tracepoint {tracepoint} needs root and Linux 6.3 or later: {done.stderr.strip()}")
    return int(done.stdout)


class Counter:
    """Counts an event in the threads that the process has now, until the stack closes."""

    def __init__(self, stack: contextlib.ExitStack, pid: int, event: Event) -> None:
        if platform.machine() not in PERF_EVENT_OPEN:
            raise Failed(f"tracepoints are counted only on {' and '.join(PERF_EVENT_OPEN)}")
        attributes = ATTRIBUTES.pack(PERF_TYPE_TRACEPOINT, ATTRIBUTES.size, number_of(event.tracepoint))
        self.descriptors: list[int] = []
        for thread in os.listdir(f"/proc/{pid}/task"):
            descriptor = LIBC.syscall(PERF_EVENT_OPEN[platform.machine()], attributes, int(thread), ANY_CPU, NO_GROUP,
                                      PERF_FLAG_FD_CLOEXEC)
            if descriptor < 0:
                raise Failed(f"{event.tracepoint} cannot be counted: {os.strerror(ctypes.get_errno())}")
            stack.callback(os.close, descriptor)
            self.descriptors.append(descriptor)
            if event.condition:
                fcntl.ioctl(descriptor, PERF_EVENT_IOC_SET_FILTER, event.condition.encode() + b"\0")

    def read(self) -> int:
        return sum(struct.unpack("Q", os.read(descriptor, 8))[0] for descriptor in self.descriptors)
