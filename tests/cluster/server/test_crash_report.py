"""What the log says after a fatal signal or a failed CHECK, and how the process ends."""

import json
import os
import re
import resource
import signal
import socket
import subprocess
from contextlib import suppress
from pathlib import Path

import pytest

from disktest import FAULTY, Faults
from gateway import start_gateway
from kvtest import BINARY, PLAIN_BINARY, SLOWNESS, clean_environment, eventually, free_ports
from resp import Resp, encode

FATAL = [signal.SIGSEGV, signal.SIGBUS, signal.SIGILL, signal.SIGFPE, signal.SIGABRT, signal.SIGTRAP, signal.SIGSYS]
SECRET = "hush"  # is in all keys, values and scripts
SORT = ["SORT", f"{SECRET}-key", "ALPHA"]


@pytest.fixture(autouse=True)
def no_core_dumps():
    before = resource.getrlimit(resource.RLIMIT_CORE)
    resource.setrlimit(resource.RLIMIT_CORE, (0, before[1]))
    yield
    resource.setrlimit(resource.RLIMIT_CORE, before)


class Report:
    """The one whole report in a log."""

    def __init__(self, log):
        assert SECRET not in log.lower()
        first, cause, command, *frames, last = re.findall(r"^\S+Z ERROR crash: (.*)$", log, re.M)
        self.version, self.role, self.build_id = re.fullmatch(r"simple-kv (\S+) \((\w+)\), build id (\w+)",
                                                              first).groups()
        self.cause, self.command = cause.removeprefix("cause: "), command.removeprefix("command: ")
        assert frames and [frame.split()[0] for frame in frames] == [f"#{n}" for n in range(len(frames))]
        self.frames = [frame.split()[1] for frame in frames]
        self.offsets = [frame.split("+")[1] for frame in self.frames if frame.startswith("simple-kv+")]
        assert last.startswith("please report this") and "addr2line" in last


def as_text(log):
    """A log in JSON, of which each line must be valid."""
    return "".join("{time} {} {message}\n".format(event["level"].upper(), **event)
                   for event in map(json.loads, log.splitlines()))


def report_of(node, number=signal.SIGSEGV):
    assert node.wait() == -number
    return Report(as_text(node.log()) if node.options.get("log_format") == "json" else node.log())


def doomed(kv, *rules, **options):
    """A node with a list. From now on, it follows these rules of crashing.c."""
    faults = Faults(kv.directory / "rules")
    env = {"LD_PRELOAD": str(FAULTY.with_name("crashing.so")), "CRASH_RULES": str(faults.path)}
    node = kv.node(**{"binary": PLAIN_BINARY, "env": env, **options})
    with Resp(node.host, node.port) as client:
        assert client.ask("RPUSH", SORT[1], f"{SECRET}-b", f"{SECRET}-a").plain() == 2
    faults.set(*rules)
    return node


def send(node, *commands):
    """Returns after the node has closed the connection, or has sent something."""
    with suppress(ConnectionError), node.connect() as conn:
        conn.send(b"".join(map(encode, commands)))
        conn.sock.recv(1)


def output_of(*command):
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout


@pytest.mark.parametrize("number", FATAL, ids=lambda number: number.name)
def test_a_fatal_signal_is_reported_and_ends_the_node(kv, number):
    node = kv.node(binary=PLAIN_BINARY)
    assert node.cmd("SET", SECRET, SECRET) == "OK"
    with node.connect() as conn:
        assert conn.cmd(SECRET, SECRET).startswith("ERROR")
    node.send_signal(number)
    report = report_of(node, number)
    assert (report.role, report.command) == ("node", "none")
    assert report.cause == f"{number.name}, sent by process {os.getpid()}"
    assert output_of(PLAIN_BINARY, "--version") == f"simple-kv {report.version}\n"


def test_separate_symbols_resolve_the_backtrace_of_a_stripped_program(kv, tmp_path):
    stripped, symbols = tmp_path / "stripped", tmp_path / "symbols"
    output_of("objcopy", "--only-keep-debug", PLAIN_BINARY, symbols)
    output_of("strip", "-o", stripped, PLAIN_BINARY)
    node = doomed(kv, "qsort null", binary=str(stripped))
    send(node, SORT)
    report = report_of(node)
    assert (report.cause, report.command) == ("SIGSEGV, code 1, address 0x18", "SORT")
    assert report.frames[0].startswith("crashing.so+")
    assert f"Build ID: {report.build_id}\n" in output_of("readelf", "--notes", symbols)
    resolved = output_of("addr2line", "-fipe", symbols, *report.offsets)
    assert re.search(r"sort.*\bsession_run\b.*\bmain\b", resolved, re.S), resolved


SCRIPT = f"return redis.call('sort', '{SORT[1]}', 'alpha')"
CAUSES = {
    "in MULTI": ("null", [["MULTI"], ["GET", SECRET], SORT, ["EXEC"]]),
    "in a script": ("null", [["EVAL", SCRIPT, 0]]),
    "overflow": ("overflow", [SORT]),
    "overflow of a script's stack": ("overflow", [["EVAL", SCRIPT, 0]]),
    "broken stack": ("smash", [SORT]),
    "broken heap": ("heap", [SORT]),
    "mapped file": ("bus", [SORT]),
}


@pytest.mark.parametrize("fault, commands", CAUSES.values(), ids=CAUSES)
def test_the_report_names_the_innermost_command(kv, fault, commands):
    node = doomed(kv, f"qsort {fault}")
    send(node, *commands)
    number = {"heap": signal.SIGABRT, "bus": signal.SIGBUS}.get(fault, signal.SIGSEGV)
    assert report_of(node, number).command == "SORT"


def test_the_report_names_a_subcommand(kv):
    node = doomed(kv, "qsort null")
    send(node, ["ACL", "USERS"])
    assert report_of(node).command == "ACL USERS"


def test_a_script_that_has_paused_is_named_again(kv):
    node = doomed(kv, script_timeout="10ms")
    with Resp(node.host, node.port) as client:
        script = f"while true do redis.call('get', '{SECRET}') for i = 1, 1e6 do end math.log10(2) end"
        client.sock.sendall(encode(["EVAL", script, 0]))
        node.wait_log("other clients get BUSY")
        Faults(kv.directory / "rules").set("log10 null")
        assert report_of(node).command == "EVAL"


@pytest.mark.parametrize("fault", ["null", "overflow"])
@pytest.mark.parametrize("call", ["fdatasync", "epoll_wait"])
def test_disk_and_io_threads_report_too(kv, call, fault):
    node = doomed(kv, f"{call} {fault}", io_threads=2, data_dir=kv.directory / "data", fsync="always")
    send(node, ["SET", SECRET, SECRET])
    assert report_of(node).command == "none"


def test_two_threads_that_crash_at_once_write_one_report(kv):
    node = doomed(kv, "qsort race")
    send(node, SORT)
    report_of(node)


@pytest.mark.parametrize("log_format", ["text", "json"])
def test_a_failed_check_is_reported(kv, log_format):
    node = doomed(kv, "uv_queue_work fails", data_dir=kv.directory / "data", fsync="always", log_format=log_format)
    send(node, ["SET", SECRET, SECRET])
    report = report_of(node, signal.SIGABRT)
    assert re.fullmatch(r"\S*file_disk\.c:\d+: check failed: uv_queue_work\(.*", report.cause) and report.offsets


@pytest.mark.parametrize("fault", ["bus", "hang"])
def test_a_report_that_crashes_or_hangs_ends_by_the_first_signal(kv, fault):
    node = doomed(kv, "qsort null", f"dladdr1 {fault}")
    send(node, SORT)
    assert node.wait() == -signal.SIGSEGV
    assert node.log().endswith("crash: command: SORT\n")


@pytest.mark.parametrize("reader", ["stuck", "late", "gone"])
def test_a_full_or_closed_pipe_does_not_keep_the_node_alive(kv, reader):
    pipe = kv.directory / "pipe"
    os.mkfifo(pipe)
    with open(os.open(pipe, os.O_RDONLY | os.O_NONBLOCK), "rb") as out, pipe.open("wb", buffering=0) as into:
        with subprocess.Popen([PLAIN_BINARY, "--port", str(free_ports(1)[0])], stderr=into,
                              env=clean_environment()) as node:
            try:
                eventually(lambda: b"listening on" in (out.read() or b""), 15, "the node listens")
                with open(os.open(pipe, os.O_WRONLY | os.O_NONBLOCK), "wb", buffering=0) as filler:
                    while filler.write(b"\n" * 4096):
                        pass
                into.close()
                if reader == "gone":
                    out.close()
                node.send_signal(signal.SIGSEGV)
                if reader == "late":
                    eventually(lambda: catches(node.pid, signal.SIGALRM), 10, "the report has begun")
                    os.set_blocking(out.fileno(), True)
                    Report(out.read().decode())
                assert node.wait(10 * SLOWNESS) == -signal.SIGSEGV
            finally:
                node.kill()


def catches(pid, number):
    mask = re.search(r"SigCgt:\s*(\w+)", Path(f"/proc/{pid}/status").read_text()).group(1)
    return int(mask, 16) >> (number - 1) & 1


def test_a_node_in_the_background_reports_to_its_log_file(kv, tmp_path):
    log, pid, conf = tmp_path / "log", tmp_path / "pid", tmp_path / "redis.conf"
    conf.write_text(f"port {free_ports(1)[0]}\nbind 127.0.0.1\ndaemonize yes\ndir {tmp_path}\n"
                    f"logfile {log}\npidfile {pid}\n")
    subprocess.run([PLAIN_BINARY, conf], check=True, env=clean_environment(), timeout=15 * SLOWNESS)
    os.kill(int(pid.read_text()), signal.SIGILL)
    eventually(lambda: "please report" in log.read_text(), 10, "the report is complete")
    assert Report(log.read_text()).role == "node"


@pytest.mark.parametrize("rule, status", [("qsort null", -signal.SIGSEGV), ("qsort heap", 128 + signal.SIGABRT)])
def test_process_1_ends_too(kv, rule, status):
    prefix = ["unshare", "--pid", "--kill-child"]
    if subprocess.run([*prefix, "true"], capture_output=True, check=False).returncode != 0:
        pytest.skip("needs a namespace of processes")
    node = doomed(kv, rule, prefix=prefix)
    send(node, SORT)
    assert node.wait() == status  # unshare ends like its child
    assert Report(node.log()).command == "SORT"


def test_a_child_reports_in_the_format_of_its_node(kv):
    node = doomed(kv, "fread null", log_format="json")
    with node.connect() as conn:
        conn.send(encode(["SYNC"]))
        node.wait_log("please report")
    assert Report(as_text(node.log())).role == "converter"
    assert node.cmd("PING") == "+PONG"


def test_a_gateway_reports(kv):
    gateway = start_gateway(kv, [kv.node(leader_port=free_ports(1)[0])], binary=PLAIN_BINARY, log_format="json")
    with gateway.client() as client:
        assert client.ask("SET", SECRET, SECRET).plain() == b"OK"
    gateway.send_signal(signal.SIGSEGV)
    assert report_of(gateway).role == "gateway"


def test_a_subcommand_reports(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        silent.settimeout(15 * SLOWNESS)
        env = clean_environment({"KV_NODES": f"127.0.0.1:{silent.getsockname()[1]}"})
        with subprocess.Popen([PLAIN_BINARY, "backup", tmp_path / "backup"], env=env, stderr=subprocess.PIPE,
                              text=True) as tool, silent.accept()[0]:
            tool.send_signal(signal.SIGFPE)
            assert Report(tool.communicate()[1]).role == "backup"
    assert tool.returncode == -signal.SIGFPE


def test_address_sanitizer_keeps_its_own_report(kv):
    has_sanitizer = b"__asan_init" in Path(BINARY).read_bytes()
    node = kv.node(binary=BINARY if has_sanitizer else PLAIN_BINARY)
    kv.nodes.remove(node)  # the report would fail the test
    node.send_signal(signal.SIGSEGV)
    assert node.wait() != 0
    assert ("AddressSanitizer" in node.log(), "crash: " in node.log()) == (has_sanitizer, not has_sanitizer)
