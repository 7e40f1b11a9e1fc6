"""The CPU time and memory of a gateway, beside HAProxy in TCP mode. Prints the table for README.md.

    /usr/bin/python3 tests/bench/gateway_cost.py PROGRAM [ROUNDS]
"""

from __future__ import annotations

import contextlib
import os
import re
import socket
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from rounds import in_turn, ratio

os.environ["KV_BINARY"] = sys.argv[1]
sys.path.append(str(Path(__file__).parents[1] / "cluster" / "harness"))

from gateway import start_gateway  # noqa: E402
from kvtest import Lab, eventually, free_ports, raise_open_files  # noqa: E402
from leadertest import leader_port, start_cluster, wait_leader  # noqa: E402

CLIENTS, IDLE_CLIENTS = 32, 1000
REQUESTS = {1: 5_000, 16: 48_000}  # in a round, by the depth of the pipeline
HAPROXY = """global
    nbthread 1
    maxconn 2000
listen kv
    mode tcp
    timeout connect 5s
    timeout client 1h
    timeout server 1h
    bind 127.0.0.1:{port}
    server leader 127.0.0.1:{leader_port}
"""

Proxy = tuple[int, int]  # its process ID and its port


def cpu_us(pid: int) -> float:
    return sum(int(path.read_text().split()[0]) for path in Path(f"/proc/{pid}/task").glob("*/schedstat")) / 1000


def connect(port: int) -> socket.socket:
    conn = socket.create_connection(("127.0.0.1", port), timeout=30)
    conn.sendall(b"*1\r\n$4\r\nPING\r\n")
    assert conn.recv(7) == b"+PONG\r\n"
    return conn


@contextlib.contextmanager
def haproxy(directory: Path, target_port: int) -> Iterator[Proxy]:
    port, config = free_ports(1)[0], directory / "haproxy.cfg"
    config.write_text(HAPROXY.format(port=port, leader_port=target_port))
    with subprocess.Popen(["/usr/sbin/haproxy", "-db", "-f", config]) as process:
        try:
            eventually(lambda: connect(port), 10, "HAProxy answers").close()
            yield process.pid, port
        finally:
            process.kill()


def idle_mib(proxy: Proxy) -> float:
    with contextlib.ExitStack() as conns:
        for _ in range(IDLE_CLIENTS):
            conns.enter_context(connect(proxy[1]))
        status = Path(f"/proc/{proxy[0]}/status").read_text()
    return int(re.findall(r"VmRSS:\s+(\d+)", status)[0]) / 1024


def request_us(proxy: Proxy, command: str, depth: int) -> float:
    pid, port = proxy
    before = cpu_us(pid)
    subprocess.run(f"redis-benchmark -p {port} -c {CLIENTS} -P {depth} -n {REQUESTS[depth]} -r 10000 -d 16 "
                   f"-t {command}".split(), check=True, capture_output=True)
    return (cpu_us(pid) - before) / REQUESTS[depth]


def print_row(proxies: list[Proxy], command: str, depth: int, count: int) -> None:
    rounds = []
    for number in range(count):
        figures = {proxy: request_us(proxy, command, depth) for proxy in in_turn(proxies, number)}
        rounds.append([figures[proxy] for proxy in proxies])
    times, spread = ratio(rounds, 1)
    print(f"| `{command}`, P={depth} | {statistics.fmean(figures[0] for figures in rounds):.3g} µs | "
          f"× {times:.2f} ({times / spread:.2f}–{times * spread:.2f}) |", flush=True)


def main() -> None:
    raise_open_files(5 * IDLE_CLIENTS)
    with tempfile.TemporaryDirectory() as name, contextlib.closing(Lab(Path(name))) as lab:
        cluster = start_cluster(lab)
        gateway = start_gateway(lab, cluster)
        with haproxy(Path(name), leader_port(wait_leader(cluster))) as other:
            proxies = [(gateway.pid, gateway.port), other]
            ours, theirs = map(idle_mib, proxies)
            print("|  | gateway | HAProxy |\n| --- | --: | --: |")
            for depth in REQUESTS:
                for command in ("SET", "GET"):
                    print_row(proxies, command, depth, int(sys.argv[2]) if len(sys.argv) > 2 else 10)
            print(f"| memory with {IDLE_CLIENTS:,} idle clients | {ours:.1f} MiB | × {theirs / ours:.2f} |")


if __name__ == "__main__":
    main()
