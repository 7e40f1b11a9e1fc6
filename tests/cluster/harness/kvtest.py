"""Harness of the cluster tests: real simple-kv processes, real sockets, no fixed sleeps.

    Lab       what a test gets as `kv`: starts nodes, ends every one of them by its pid
    Node      one process: start, stop, kill, pause, its log, its INFO and PEERS
    Conn      one client connection of the line protocol
    Cluster   several nodes that know of each other
    Clock     a wall clock that is wrong, for a node

KV_BINARY        the program under test (default: build/simple-kv)
KV_TEST_IO_THREADS  run all nodes with this many I/O threads
KV_TEST_COMPRESSION  run all nodes with this --link-compression
KV_SANITIZED     1 where it is a sanitizer build: deadlines grow, memory bounds are not checked
KV_PLAIN_BINARY  beside a sanitizer build: one without (default: gcc/simple-kv in the next directory),
                 for what is about size or speed, and for wrong clocks: a library that is loaded
                 before the program and replaces its clock hangs in the sanitizer's own start
"""

import errno
import functools
import itertools
import os
import random
import re
import resource
import signal
import socket
import struct
import subprocess
import tempfile
import time
from contextlib import contextmanager, nullcontext
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[3]
BINARY = os.environ.get("KV_BINARY") or str(REPOSITORY / "build" / "simple-kv")
SANITIZED = os.environ.get("KV_SANITIZED") == "1"
PLAIN_BINARY = (os.environ.get("KV_PLAIN_BINARY") or
                (str(Path(BINARY).resolve().parents[1] / "gcc" / "simple-kv") if SANITIZED else BINARY))
IO_THREADS = int(os.environ.get("KV_TEST_IO_THREADS", 0))
# AddressSanitizer poisons the whole backlog when a node starts and ends. A smaller backlog saves time.
DEFAULTS = {"KV_IO_THREADS": str(IO_THREADS), **({"KV_REPLICATION_BACKLOG": "16MiB"} if SANITIZED else {})}
# Most tests send any command to the local ports. Those of the default unset the variable, or use `kv-cli.sh up`.
DEFAULTS["KV_RMW"] = "local"
# With "auto", a slow handshake on a busy machine would change the bytes that tests count, throttle and read.
OWN_DEFAULTS = {"KV_LINK_COMPRESSION": os.environ.get("KV_TEST_COMPRESSION", "off")}  # older versions lack these
# With these, most of --peers begin a cluster, also without disks, and a node without --peers accepts members.
# Tests of the beginning itself pass `begins_freely=False`.
FREE_BEGINNING = {"KV_BOOTSTRAP_EXPECT": "0", "KV_DATA_DIR": ""}
FAKETIME = Path("/usr/lib") / f"{os.uname().machine}-linux-gnu" / "faketime" / "libfaketime.so.1"
SLOWNESS = 4 if SANITIZED or "PYTEST_XDIST_WORKER" in os.environ else 1  # of this program, or beside other tests
SANITIZER_REPORT = re.compile(
    r"ERROR: (Address|Leak|Thread)Sanitizer|runtime error:|SUMMARY: \w+Sanitizer")
RECORD_HEADER_BYTES = 28  # of an encoded record without an expiry
MIB = 1024 * 1024
ASKS_FOR_LINES = b"\t \t \t"  # of a node with --inline redis


class KvError(AssertionError):
    """An ERROR line where the test had asked for something else."""


class Closed(ConnectionError):
    """The server ended the connection where a reply was due."""


def eventually(condition, deadline_s, what):
    """Poll until condition() is true and return its value; fail with `what` after the deadline.

    Connections refused or lost on the way count as "not yet".
    """
    end = time.monotonic() + deadline_s * SLOWNESS
    pause_s, last = 0.005, None
    while True:
        try:
            last = condition()
            if last:
                return last
        except (OSError, KvError) as error:
            last = error
        if time.monotonic() > end:
            raise AssertionError(f"not within {deadline_s * SLOWNESS} s: {what} (last: {last!r})")
        time.sleep(pause_s)
        pause_s = min(pause_s * 1.5, 0.1)


def always(condition, duration_s, what):
    """Fail as soon as condition() is false within the duration: for things that must not happen."""
    end = time.monotonic() + duration_s
    while time.monotonic() < end:
        value = condition()
        assert value, f"{what} (got {value!r})"
        time.sleep(0.05)


class Stopwatch:
    """Measures how long nodes take, without the time for which they and this thread wait for a processor: so a
    busy machine does not count."""

    def __init__(self, *nodes):
        self.pids = ["thread-self", *(node.pid for node in nodes)]
        self.begin_s = self._now_s()

    def _now_s(self):
        waited_ns = sum(int(Path(f"/proc/{pid}/schedstat").read_text().split()[1]) for pid in self.pids)
        return time.monotonic() - waited_ns / 1e9

    @property
    def elapsed_s(self):
        return self._now_s() - self.begin_s


# Below the further ports of gateways, and those that the kernel gives to outgoing connections. If tests run side by
# side (pytest -n), each process has 1,600 ports of its own.
WORKER = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
PORTS = itertools.cycle(random.SystemRandom().sample(range(10000 + WORKER * 1600, 11600 + WORKER * 1600), 1600))


def pause(process):
    """Returns when no thread runs any more: one may still complete a system call."""
    process.send_signal(signal.SIGSTOP)
    threads = Path(f"/proc/{process.pid}/task")
    eventually(lambda: all(stat.read_text().rpartition(") ")[2][0] == "T" for stat in threads.glob("*/stat")),
               10, f"process {process.pid} stands still")


def free_ports(count):
    """Ports free now. None is given again soon: its node may not listen yet."""
    ports = []
    while len(ports) < count:
        port = next(PORTS)
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind(("0.0.0.0", port))
            except OSError:
                continue
        ports.append(port)
    return ports


def raise_open_files(wanted):
    """Lift the soft limit of open files of this process and of the nodes it starts; the limit."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft < wanted:
        soft = wanted if hard == resource.RLIM_INFINITY else min(wanted, hard)
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
    return soft


def record_bytes(pairs):
    """What (key, value) pairs take as records on the wire."""
    return sum(RECORD_HEADER_BYTES + len(key) + len(value) for key, value in pairs)


def to_bytes(word):
    return word if isinstance(word, bytes) else str(word).encode("utf-8", "surrogateescape")


def to_text(data):
    return data.decode("utf-8", "surrogateescape")


class Conn:
    """One client connection. Replies are text (`cmd`, `lines`) or bytes (`line`, `rest`)."""

    def __init__(self, host, port, timeout_s=15, receive_bytes=None):
        self.sock = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET)
        if receive_bytes:
            self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_bytes)
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.sock.settimeout(timeout_s * SLOWNESS)
        self.buffer = bytearray()
        try:
            self.sock.connect((host, port))
        except OSError:
            self.sock.close()
            raise

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    @property
    def address(self):
        return "{}:{}".format(*self.sock.getsockname()[:2])

    def close(self):
        self.sock.close()

    def reset(self):
        """Vanish: the peer sees a reset, not an end of stream."""
        self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.sock.close()

    def half_close(self):
        try:
            self.sock.shutdown(socket.SHUT_WR)
        except OSError as error:
            if error.errno != errno.ENOTCONN:  # the other end has closed it already
                raise

    def send(self, data):
        self.sock.sendall(data)

    def _more(self):
        chunk = self.sock.recv(1 << 18)
        self.buffer += chunk
        return bool(chunk)

    def line(self):
        """The next reply line, without its newline."""
        searched = 0
        while (end := self.buffer.find(b"\n", searched)) < 0:
            searched = len(self.buffer)
            if not self._more():
                raise Closed(f"connection ended; unfinished reply: {bytes(self.buffer[:200])!r}")
        line = bytes(self.buffer[:end])
        del self.buffer[:end + 1]
        return line

    def rest(self):
        """Everything up to the end of the connection."""
        while self._more():
            pass
        data, self.buffer = bytes(self.buffer), bytearray()
        return data

    def ask(self, line):
        """Send one raw line; its one-line reply as bytes."""
        self.send(line + b"\n")
        return self.line()

    def cmd(self, *words):
        """One command with a one-line reply."""
        return to_text(self.ask(b" ".join(to_bytes(word) for word in words)))

    def lines(self, *words):
        """One command with a reply of several lines: the lines without the count."""
        count = self.cmd(*words)
        if not count.isdigit():
            raise KvError(count)
        return [to_text(self.line()) for _ in range(int(count))]

    def pipeline(self, requests, window=1000):
        """Send raw request lines, `window` at a time; the one-line replies as bytes."""
        replies, requests = [], list(requests)
        for start in range(0, len(requests), window):
            part = requests[start:start + window]
            self.send(b"\n".join(part) + b"\n")
            replies += [self.line() for _ in part]
        return replies


class Clock:
    """The wall clock of one node, wrong by an offset that may change while the node runs.

    Only the wall clock: timers go on as they are.
    """

    TAKEN_UP_S = 1.0  # how long a running node may not see a change

    def __init__(self, path, offset_s=0.0):
        self.path = Path(path)
        self.set(offset_s)

    def set(self, offset_s):
        self.offset_s = offset_s
        written = self.path.with_suffix(".new")
        written.write_text(f"{offset_s:+.3f}\n")
        written.replace(self.path)

    def environment(self):
        assert FAKETIME.exists(), f"{FAKETIME} is missing (Debian package libfaketime)"
        return {"LD_PRELOAD": str(FAKETIME), "FAKETIME_TIMESTAMP_FILE": str(self.path),
                "FAKETIME_CACHE_DURATION": "1", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}


class SetBack:
    """A clock that is set back by an hour right after each start of its node: set_back.c."""

    def __init__(self, suspended_path=""):
        self.suspended_path = suspended_path

    def note_suspended(self, seconds):
        """The process must have been stopped for this long."""
        self.suspended_path.write_bytes(bytes(seconds))

    def environment(self):
        library = Path(PLAIN_BINARY).resolve().parent / "tests" / "cluster" / "set_back.so"
        assert library.exists(), f"{library} is missing; build with -DBUILD_TESTS=ON"
        suspended = {"SET_BACK_SUSPENDED": str(self.suspended_path)} if self.suspended_path else {}
        return {"LD_PRELOAD": str(library), **suspended}


SET_BACK = SetBack()
KEYS_LIBRARY = Path(PLAIN_BINARY).resolve().parent / "tests" / "cluster" / "known_keys.so"


@functools.cache
def common_keys():
    return tempfile.TemporaryDirectory(prefix="kv-keys-")


def known_keys(directory=None):
    """The environment of nodes that derive the key of each password only once: known_keys.c."""
    return {"LD_PRELOAD": str(KEYS_LIBRARY), "KNOWN_KEYS": str(directory or common_keys().name)}


def fields(lines):
    """The lines name:value of INFO; the others are titles of sections, or empty."""
    return dict(line.split(":", 1) for line in lines if ":" in line)


class Node:
    """One simple-kv process. Keyword options become flags: min_acks=1 is --min-acks 1, and
    salvage=True is --salvage."""

    def __init__(self, directory, name, host="127.0.0.1", port=0, env=None, net=None, prefix=(),
                 binary=None, clock=None, begins_freely=True, **options):
        self.name, self.host, self.port = name, host, port
        self.options = {"bind": host, "name": name, **options}
        if not self.options["bind"].startswith("127.") and self.options["bind"] != "::1":
            self.options.setdefault("password_file", "none")  # reachable from outside on purpose
        self.env, self.net, self.prefix = env or {}, net, list(prefix)
        assert "FAKETIME_TIMESTAMP_FILE" not in self.env, "pass clock=: libfaketime can hang a sanitized program"
        self.clock, self.begins_freely = clock, begins_freely
        self.binary = binary or BINARY
        self.log_path = Path(directory) / f"{name}.log"
        self.log_path.touch()
        self.process = None
        self.awaited = False
        self._run_offset = 0
        self._control = None

    # -- the process

    def arguments(self):
        options = {**self.options, "port": self.port}
        words = []
        for option, value in options.items():
            if value is not None:
                words.append("--" + option.replace("_", "-"))
                words += [] if value is True else [str(value)]
        return words

    def inside(self):
        """Context in which sockets and processes belong to this node's network namespace."""
        return self.net.entered() if self.net else nullcontext()

    def shares_keys(self):
        """A prefix may change the user, and another program may be for another processor."""
        return self.options.get("password_file") not in (None, "none") and not self.prefix and self.binary == BINARY

    def start(self):
        assert not self.running, f"{self.name} runs already"
        self.awaited = False
        self._run_offset = self.log_path.stat().st_size
        clock = self.clock.environment() if self.clock else {}
        if os.environ.get("KV_TEST_SET_BACK") and not clock and "LD_PRELOAD" not in self.env:
            clock = SET_BACK.environment()
        binary = PLAIN_BINARY if clock and self.binary == BINARY else self.binary
        own = OWN_DEFAULTS if binary in (BINARY, PLAIN_BINARY) else {}
        if own and self.begins_freely and self.options.get("leader_port") and "gateway" not in self.options:
            own = {**own, **FREE_BEGINNING}
        keys = known_keys() if self.shares_keys() and not SANITIZED and KEYS_LIBRARY.exists() else {}
        with open(self.log_path, "ab") as log, self.inside():
            self.process = subprocess.Popen(
                [*self.prefix, binary, *self.arguments()], stdin=subprocess.DEVNULL,
                stdout=log, stderr=log, env=clean_environment({**DEFAULTS, **own, **keys, **self.env, **clock}),
                start_new_session=True)
        eventually(self._listening, 15, f"{self.name} listens; log: {self.log()[-2000:]}")
        return self

    def _listening(self):
        text = self.log()[self._run_offset:]
        found = re.search(r"listening on (\S+):(\d+)\b", text)
        if found:
            self.port = int(found.group(2))
            return True
        if self.process.poll() is not None:
            raise RuntimeError(f"{self.name} ended with {self.process.returncode}: {text}")
        return False

    def wait_ready(self, deadline_s=30):
        """Until it has joined, a node answers clients with LOADING. Its log tells without a connection."""
        said = re.compile("ready: caught up with|this node serves alone")
        eventually(lambda: said.search(self.log(), self._run_offset), deadline_s,
                   f"{self.name} has joined")
        return self

    def wait_stored(self):
        """A new node stores its cluster id while it serves. A test that touches the node's files must not race with that."""
        if self.options.get("data_dir") and "LD_PRELOAD" not in self.env:
            unfinished = os.path.join(self.options["data_dir"], "members.tmp")
            eventually(lambda: not os.path.exists(unfinished) or not self.running or "disk:" in self.log(), 15,
                       f"{self.name} has stored its id")
        return self

    @property
    def running(self):
        return self.process is not None and self.process.poll() is None

    @property
    def pid(self):
        return self.process.pid

    @property
    def address(self):
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    def send_signal(self, number):
        self.process.send_signal(number)

    def wait(self, deadline_s=10):
        """Exit status of the process, which must end by itself."""
        self._drop_control()
        status = self.process.wait(deadline_s * SLOWNESS)
        self.awaited = True
        return status

    def stop(self, number=signal.SIGTERM):
        """End it politely, which must give exit status 0."""
        self.send_signal(number)
        status = self.wait()
        assert status == 0, f"{self.name} ended with {status}: {self.log()[-3000:]}"
        return self

    def kill(self):
        assert self.running, f"{self.name} had ended by itself with {self.process.returncode}"
        self.send_signal(signal.SIGKILL)
        self.wait()
        return self

    def pause(self):
        pause(self.process)

    def resume(self):
        self.send_signal(signal.SIGCONT)

    @contextmanager
    def paused(self):
        """For deleting or copying the node's files: a running node creates and renames some at any time."""
        self.pause()
        try:
            yield
        finally:
            self.resume()

    def rss_bytes(self, peak=False):
        status = Path(f"/proc/{self.pid}/status").read_text()
        wanted = "VmHWM" if peak else "VmRSS"
        return int(re.search(wanted + r":\s+(\d+) kB", status).group(1)) * 1024

    def open_files(self):
        """Without /dev/null, which the event loop of an I/O thread opens for its first connection."""
        files = Path(f"/proc/{self.pid}/fd")
        return sum(os.path.realpath(files / name) != "/dev/null" for name in os.listdir(files))

    # -- the log

    def log(self):
        return self.log_path.read_text("utf-8", "replace")

    def log_lines(self):
        return self.log().splitlines()

    def wait_log(self, pattern, deadline_s=10):
        """The first log line in which the pattern (any case) occurs."""
        wanted = re.compile(pattern, re.IGNORECASE)
        return eventually(lambda: next((line for line in self.log_lines() if wanted.search(line)),
                                       None), deadline_s, f"{self.name} logs /{pattern}/")

    # -- talking to it

    def reads_text_as_redis(self):
        """Tests give a node arguments of its own to start it as redis-server, or with a redis.conf."""
        return self.options.get("inline") == "redis" or "arguments" in vars(self) or \
            any("redis-server" in str(word) for word in self.prefix or ())

    def connect(self, **options):
        with self.inside():
            conn = Conn(self.host, self.port, **options)
        if self.reads_text_as_redis():
            conn.send(ASKS_FOR_LINES)
        return conn

    def _drop_control(self):
        if self._control:
            self._control.close()
            self._control = None

    def _talk(self, talk):
        """On a connection kept for the test's own questions; a new one after a fault."""
        self._control = self._control or self.connect()
        try:
            return talk(self._control)
        except (OSError, KvError):
            self._drop_control()
            raise

    def cmd(self, *words):
        return self._talk(lambda conn: conn.cmd(*words))

    def lines(self, *words):
        return self._talk(lambda conn: conn.lines(*words))

    def info(self):
        return fields(self.lines("INFO"))

    def number(self, field):
        return int(self.info()[field])

    def peers(self):
        """PEERS as a list of dicts; `reason` is the last field and may hold spaces."""
        members = []
        for line in self.lines("PEERS"):
            head, _, reason = line.partition(" reason=")
            member = dict(word.split("=", 1) for word in head.split(" "))
            members.append({**member, "reason": reason})
        return members

    def peer(self, **wanted):
        """The first PEERS entry with these fields, or None."""
        return next((peer for peer in self.peers()
                     if all(peer.get(name) == value for name, value in wanted.items())), None)

    def wait_let_go(self, *names, deadline_s=15):
        """This node sends those members nothing any more. `peers_linked` alone does not say so: it
        falls when the first of a link's two directions ends."""
        for name in names:
            eventually(lambda name=name: self.peer(name=name)["state"] in ("down", "connecting"),
                       deadline_s, f"{self.name} lets go of {name}")

    def write_many(self, pairs, window=1000):
        """SET (key, value) pairs in pipelines; every reply must be OK."""
        with self.connect(timeout_s=60) as conn:
            replies = conn.pipeline((b"SET " + to_bytes(key) + b" " + to_bytes(value)
                                     for key, value in pairs), window)
        assert set(replies) <= {b"OK"}, {reply for reply in replies if reply != b"OK"}
        return len(replies)


class Cluster:
    """Nodes that know of each other."""

    def __init__(self, nodes):
        self.nodes = nodes

    def __getitem__(self, index):
        return self.nodes[index]

    def __iter__(self):
        return iter(self.nodes)

    def __len__(self):
        return len(self.nodes)

    def wait_linked(self, deadline_s=20):
        wanted = len(self.nodes) - 1
        for node in self.nodes:
            eventually(lambda node=node: node.number("peers_linked") == wanted, deadline_s,
                       f"{node.name} has {wanted} live links")
            node.wait_ready(deadline_s)
        return self

    def wait_equal(self, deadline_s=20, nodes=None):
        """All nodes hold the same live data; that data's number of keys."""
        def state():
            return {(node.info()["digest"], node.number("keys")) for node in nodes or self.nodes}
        eventually(lambda: len(state()) == 1, deadline_s, "all digests equal")
        return state().pop()[1]

    def wait_everywhere(self, key, value, deadline_s=10, nodes=None):
        for node in nodes or self.nodes:
            eventually(lambda node=node: node.cmd("GET", key) == value, deadline_s,
                       f"GET {key} gives {value[:60]!r} on {node.name}")


class Lab:
    """Starts nodes for one test and ends them all; a node that misbehaves on the way fails it."""

    def __init__(self, directory):
        self.directory = directory
        self.nodes = []

    def prepare(self, name=None, **options):
        """A node not yet started. Its port stays the same through restarts."""
        options.setdefault("port", free_ports(1)[0])
        node = Node(self.directory, name or f"node{len(self.nodes) + 1}", **options)
        if self.nodes:  # the first one shows what is lost; the search takes half of the time of a short run
            node.env = {"ASAN_OPTIONS": f"{os.environ.get('ASAN_OPTIONS', '')}:detect_leaks=0", **node.env}
        self.nodes.append(node)
        return node

    def node(self, name=None, **options):
        return self.prepare(name, **options).start().wait_ready().wait_stored()

    def node_with_data(self, name=None, **options):
        """A node that has served clients before. A new one would wait for its peers without a timeout."""
        name = name or f"node{len(self.nodes) + 1}"
        node = self.prepare(name, **{"data_dir": self.directory / f"{name}.data", **options})
        wanted, node.options = node.options, {**node.options, "peers": None, "min_acks": None}
        node.start().wait_ready()
        assert (node.cmd("SET", "earlier", "v"), node.cmd("DEL", "earlier")) == ("OK", "1")
        node.stop().options = wanted
        return node.start().wait_ready()

    def cluster(self, count, linked=True, nets=None, **options):
        """`count` nodes that share one list of peers, each other and itself included."""
        ports = free_ports(count)
        hosts = [net.address for net in nets] if nets else ["127.0.0.1"] * count
        peers = ",".join(f"{host}:{port}" for host, port in zip(hosts, ports))
        nodes = [self.prepare(f"node{i + 1}", host=hosts[i], port=ports[i], peers=peers,
                              net=nets[i] if nets else None, **options) for i in range(count)]
        cluster = Cluster([node.start() for node in nodes])
        return cluster.wait_linked() if linked else cluster

    def run(self, *arguments, env=None, deadline_s=10):
        """Run the program to its end with the given arguments."""
        done = subprocess.run([BINARY, *map(str, arguments)], stdin=subprocess.DEVNULL,
                              capture_output=True, text=True, errors="replace",
                              env=clean_environment(env), timeout=deadline_s * SLOWNESS)
        assert not SANITIZER_REPORT.search(done.stderr), done.stderr
        return done

    def close(self):
        faults = [f"{node.name} ended by itself with {node.process.returncode}: {node.log()[-3000:]}"
                  for node in self.nodes
                  if node.process and not node.running and not node.awaited]
        running = [node for node in self.nodes if node.running]
        for node in running:
            # Before SIGTERM: SIGCONT takes back the SIGSTOP by which the check for leaks, at the end of a
            # process, holds its threads; then that waits for ever.
            node.send_signal(signal.SIGCONT)
        # A gateway that stops together with its leader would wait a second for the next one.
        gateways = [node for node in running if node.options.get("gateway")]
        for group in gateways, [node for node in running if node not in gateways]:
            for node in group:
                node.send_signal(signal.SIGTERM)
            for node in group:
                try:
                    status = node.wait()
                    if status != 0:
                        faults.append(f"{node.name} ended with {status} on SIGTERM: {node.log()[-3000:]}")
                except subprocess.TimeoutExpired:
                    node.kill()
                    faults.append(f"{node.name} did not end on SIGTERM: {node.log()[-3000:]}")
        for node in self.nodes:
            report = SANITIZER_REPORT.search(node.log())
            if report:
                faults.append(f"{node.name}: {node.log()[report.start():][:4000]}")
        assert not faults, "\n".join(faults)


def clean_environment(extra=None):
    """This environment without the KV_ variables, which are options of the program."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith("KV_")}
    return {**kept, **(extra or {})}
