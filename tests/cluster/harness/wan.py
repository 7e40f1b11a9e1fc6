"""Hosts as in netns.py, but far apart: each packet is delayed, and the bandwidth between two hosts is limited.

Many kernels lack netem. So each host has a TUN device, and this file, run as a program, carries the packets. Unlike
a proxy, it lets TCP see the distance."""

import fcntl
import heapq
import os
import select
import struct
import subprocess
import sys
import time
from collections import defaultdict
from contextlib import suppress
from pathlib import Path

import netns

TUN = "/dev/net/tun"
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000
QUEUE_S = 0.2  # a packet that would wait longer for its line is dropped
LINE = struct.Struct("iidd")  # changes a line: the numbers of its source and target, its delay and its bandwidth


def why_not():
    return netns.why_not() or (None if os.access(TUN, os.W_OK) else f"delays need {TUN}")


class Wan(netns.Network):
    """Has all faults of a Network but part()."""

    def __init__(self, names, round_trip_s=0.1, bits_per_s=50e6):
        self._devices, self._carrier = [], None
        self._bits_per_s, self._limits = bits_per_s, {}
        self._delays_s = defaultdict(lambda: round_trip_s / 2)
        super().__init__(names)
        arguments = map(str, [round_trip_s / 2, bits_per_s, *self._devices])
        self._carrier = subprocess.Popen([sys.executable, "-B", __file__, *arguments], stdin=subprocess.PIPE,
                                         pass_fds=self._devices)

    def _make_hub(self):
        pass

    def _make_device(self, name):
        with self[name].entered():
            self._devices.append(os.open(TUN, os.O_RDWR | os.O_NONBLOCK))
        fcntl.ioctl(self._devices[-1], TUNSETIFF, struct.pack("16sH22x", b"eth0", IFF_TUN | IFF_NO_PI))

    def _both_ways(self, change, name):
        for other in set(self.hosts) - {name}:
            change(name, other)
            change(other, name)

    def unplug(self, name):
        self._both_ways(self.deafen, name)

    def plug(self, name):
        self._both_ways(self.undo_deafen, name)

    def lengthen(self, a, b, round_trip_s):
        """Adds to the round trip between two hosts."""
        for line in (a, b), (b, a):
            self._delays_s[line] += round_trip_s / 2
            self._update(*line)

    def throttle(self, name, bits_per_s):
        """Limits what a host sends, and what it receives from each other host."""
        netns.limit_device(self[name].name, "eth0", bits_per_s)
        self._limits[name] = bits_per_s
        for other in self.hosts:
            self._update(other, name)

    def _update(self, source, target):
        numbers = map(list(self.hosts).index, (source, target))
        os.write(self._carrier.stdin.fileno(),
                 LINE.pack(*numbers, self._delays_s[source, target], self._limits.get(target) or self._bits_per_s))

    def carried_bytes(self, name):
        """To and from a host, with the headers of IP and TCP."""
        with self[name].entered():
            counters = Path("/proc/thread-self/net/dev").read_text().split("eth0:")[1].split()
        return int(counters[0]) + int(counters[8])

    def close(self):
        if self._carrier:
            self._carrier.communicate()
        while self._devices:
            os.close(self._devices.pop())
        super().close()


def packets_of(device):
    """Yields the packets of IPv4 that wait."""
    with suppress(BlockingIOError):
        while packet := os.read(device, 1 << 16):
            if packet[0] >> 4 == 4:
                yield packet


def carry(delay_s, bits_per_s, devices):
    """Runs until the standard input, which has LINEs, ends. The address of the n-th host ends with n."""
    under_way, free_at = [], defaultdict(float)
    lines = defaultdict(lambda: (delay_s, bits_per_s))
    while True:
        wait_s = max(under_way[0][0] - time.monotonic(), 0.0005) if under_way else None
        readable = select.select([sys.stdin, *devices], [], [], wait_s)[0]
        if sys.stdin in readable:
            if not (change := os.read(sys.stdin.fileno(), LINE.size)):
                return
            source, target, *line = LINE.unpack(change)
            lines[devices[source], target] = line
            continue
        now = time.monotonic()
        for source, packet in ((device, packet) for device in readable for packet in packets_of(device)):
            target = packet[19] - 1
            if 0 <= target < len(devices) and free_at[source, target] < now + QUEUE_S:
                line_s, line_bits_per_s = lines[source, target]
                free_at[source, target] = max(free_at[source, target], now) + len(packet) * 8 / line_bits_per_s
                heapq.heappush(under_way, (free_at[source, target] + line_s, devices[target], packet))
        while under_way and under_way[0][0] <= time.monotonic():
            os.write(*heapq.heappop(under_way)[1:])


if __name__ == "__main__":
    carry(float(sys.argv[1]), float(sys.argv[2]), list(map(int, sys.argv[3:])))
