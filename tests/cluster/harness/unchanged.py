"""Runs the applications of tests/clients/failover through kills and rolling restarts, and counts what they notice."""

import os
import random
import re
import signal
import subprocess
import sys
import time
from collections import Counter, defaultdict
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from clientprograms import python_with
from kvtest import REPOSITORY, eventually
from leadertest import ask, wait_leader, wait_voters
from resp import Resp

SOURCES = REPOSITORY / "tests" / "clients" / "failover"
PLAIN_FLOWS = ("incr", "multi", "job", "message")
# The commands, the flows, and the number of producers.
APPLICATIONS = {
    "Sidekiq": ([["sidekiq", "--require", SOURCES / "with-sidekiq.rb"]], ("job",), 1),
    "Celery": ([[python_with("celery"), "-B", SOURCES / "with_celery.py", role] for role in ("worker", "producer")],
               ("job", "message"), 1),
    "RQ": ([[sys.executable, "-B", SOURCES / "with_rq.py", role] for role in ("worker", "producer")], ("job",), 1),
    "BullMQ": ([["node", SOURCES / "with-bullmq.js"]], ("job", "message"), 1),
    "node-redis": ([["node", SOURCES / "with-node-redis.js"]], PLAIN_FLOWS, 4),
    "redis-py": ([[python_with("redis-py"), "-B", SOURCES / "with_redis_py.py"]], PLAIN_FLOWS, 4),
    "check-and-set": ([[sys.executable, "-B", SOURCES / "with_watch.py"]], ("watch",), 1),
}
REPORT = re.compile(r"(\d+(?:\.\d+)?) (accepted|done|counted|error|finished) (\S+) (.*)")
BUSY_S = 0.2  # longer than a producer's pause
HANG_S = 30  # without progress
LATE_S = 25  # longer than a failover, and shorter than BullMQ's lock


def unacked_jobs(port):
    """Celery would run these jobs after its visibility timeout of an hour, even those that have run."""
    if port is None:
        return set()
    with Resp("127.0.0.1", port) as conn:
        return set(re.findall(r"n\d+-\d+-\d+", b" ".join(conn.value("HVALS", "unacked")).decode()))


class Flow:
    """Jobs, messages or the increments of one counter."""

    def __init__(self):
        self.accepted = {}  # name: time
        self.done = defaultdict(list)  # name: times
        self.progress = []  # times
        self.value, self.unknown = None, 0  # of the counter; the increments since then that have raised an error
        self.miscounted = self.repeated = 0  # increments that are lost or doubled; only the doubled ones

    def note(self, time_s, event, text):
        if event == "accepted":
            self.accepted[text] = time_s
        elif event == "error":
            self.unknown += 1
        elif event == "done":
            self.done[text].append(time_s)
            self.progress.append(time_s)
        elif event == "counted":
            self._count(int(text))
            self.progress.append(time_s)

    def _count(self, value):
        """An increment that has raised an error may have run, or not."""
        if self.value is not None:
            repeated = max(value - (self.value + 1 + self.unknown), 0)
            self.repeated += repeated
            self.miscounted += max(self.value + 1 - value, repeated)
        self.value, self.unknown = value, 0

    def missing(self, since_s):
        return {name for name, time_s in self.accepted.items() if time_s > since_s and name not in self.done}

    def late(self):
        return {name for name, times in self.done.items() if times[0] > self.accepted.get(name, times[0]) + LATE_S}

    def doubled(self):
        return {name for name, times in self.done.items() if len(times) > 1}

    def longest_pause_s(self, begin_s, end_s):
        times = sorted(time_s for time_s in self.progress if begin_s <= time_s <= end_s)
        return max((later - one for one, later in zip(times, times[1:])), default=0.0)


class Application:
    """The processes of one library, and what they have reported."""

    def __init__(self, name, directory, env, interpreter=None, table=APPLICATIONS):
        self.name, self.env = name, env
        commands, flows, self.producers = table[name]
        self.commands = [[interpreter or program, *words] for program, *words in commands]
        self.flows = {flow: Flow() for flow in flows}
        self.jobs = self.flows.get("job", Flow())
        self.path = directory / f"{name}.out"
        self.path.write_bytes(b"")
        self.read_bytes = self.finished = self.restarts = self.closed = 0
        self.errors, self.processes, self.connections = [], [], set()

    def start(self):
        with open(self.path, "ab") as out:
            self.processes = [subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=out, stderr=out, env=self.env,
                                               start_new_session=True) for command in self.commands]

    def close(self):
        for process in self.processes:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()

    def restart(self):
        self.close()
        self.restarts += 1
        for flow in self.flows.values():
            flow.unknown += 1
        self.start()

    def read(self):
        """Any line that is not a report is an error, too."""
        with open(self.path, "rb") as out:
            out.seek(self.read_bytes)
            data = out.read()
        data = data[:data.rfind(b"\n") + 1]
        self.read_bytes += len(data)
        for line in data.decode(errors="replace").splitlines():
            found = REPORT.fullmatch(line)
            if not found or found[2] == "error":
                self.errors.append(line)
            if found and found[3] in self.flows:
                self.flows[found[3]].note(float(found[1]), found[2], found[4])
                self.finished += found[2] == "finished"
        return self

    def works_since(self, time_s):
        return all(len(flow.progress) > 1 and flow.progress[-2] > time_s for flow in self.read().flows.values())

    def _sockets(self):
        pids = [str(process.pid) for process in self.processes]
        for pid in pids:
            with suppress(OSError):  # the process has ended
                pids += Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
                yield from (os.path.realpath(file).rpartition(":")[2] for file in Path(f"/proc/{pid}/fd").iterdir())

    def count_closed(self, established):
        """Asks the kernel, because most libraries connect again without a word."""
        self.closed += len(self.connections - established)
        self.connections = established & set(self._sockets())


class Applications(ExitStack):
    """Applications on one store.

    ports          of the servers; without sentinels, the applications use the first one
    timeout_s      replaces the libraries' timeouts, and HANG_S
    names          of the applications
    celery_python  a Python with another Celery than the latest
    """

    def __init__(self, directory, node_packages, ports, sentinels=(), timeout_s=None, names=APPLICATIONS,
                 celery_python=None):
        super().__init__()
        self.directory, self.ports, self.hang_s = directory, ports, timeout_s or HANG_S
        env = {**os.environ, "NODE_PATH": str(node_packages), "SIGNALS": str(directory), "REDIS_PORT": str(ports[0]),
               "SENTINEL_PORTS": " ".join(map(str, sentinels)), **({"TIMEOUT_S": str(timeout_s)} if timeout_s else {})}
        self.env = env
        self.all = [Application(name, directory, env, celery_python if name == "Celery" else None) for name in names]
        self.begin_s = self.end_s = 0.0

    def start(self):
        """Counting begins when all applications work."""
        for application in self.all:
            self.callback(application.close)
            application.start()
        for application in self.all:
            eventually(lambda: application.works_since(0), 120, f"{application.name} works: see {application.path}")
        for application in self.all:
            application.read().errors.clear()  # such as Celery's warning about root
        self.begin_s = time.time()
        return self

    def _count_closed(self):
        rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
        established = {f"[{row[9]}]" for row in rows if row[3] == "01" and int(row[2][-4:], 16) in self.ports}
        for application in self.all:
            application.count_closed(established)

    @contextmanager
    def busy(self):
        """The producers do not pause, so that a fault meets requests in flight."""
        (self.directory / "busy").touch()
        time.sleep(BUSY_S * random.uniform(0.75, 1.25))
        self._count_closed()
        yield
        (self.directory / "busy").unlink()

    def _wait(self, condition, seconds):
        end = time.monotonic() + seconds
        while (rest := [one for one in self.all if not condition(one.read())]) and time.monotonic() < end:
            time.sleep(0.05)
        return rest

    def wait_progress(self):
        """Restarts an application that hangs, as its operator would."""
        now_s = time.time()
        for application in self._wait(lambda one: one.works_since(now_s), self.hang_s):
            application.restart()
            eventually(lambda: application.works_since(now_s), 120, f"{application.name} works after a restart")

    def finish(self, port, deadline_s):
        """Stops the producers, and gives the workers so long for their last jobs. Returns {application: Counter}.

        port: where Celery has its jobs, or None."""
        def is_settled(one):
            return not any(flow.missing(self.begin_s) for flow in one.flows.values()) and \
                not unacked_jobs(port) & one.jobs.accepted.keys()

        self.end_s = time.time()
        self._count_closed()
        (self.directory / "stop").touch()
        assert not self._wait(lambda one: one.finished == one.producers, 120), "a producer does not stop"
        self._wait(is_settled, deadline_s)
        return {one.name: self._counts(one.read(), unacked_jobs(port)) for one in self.all}

    def _counts(self, one, unacked):
        jobs, messages = one.jobs, one.flows.get("message", Flow())
        missing = jobs.missing(self.begin_s)
        return Counter({
            "jobs": len(jobs.accepted), "errors": len(one.errors), "closed connections": one.closed,
            "hangs": one.restarts, "lost jobs": len(missing - unacked),
            "doubled jobs": len(jobs.doubled() | unacked & jobs.done.keys()),
            "late jobs": len(jobs.late() | missing & unacked),
            "miscounted increments": sum(flow.miscounted for flow in one.flows.values()),
            "missed messages": len(messages.missing(self.begin_s)), "doubled messages": len(messages.doubled()),
            "longest pause": max(flow.longest_pause_s(self.begin_s, self.end_s) for flow in one.flows.values())})


class Nodes:
    """Nodes of simple-kv, as suffer() needs a store. `spared` is never killed or restarted, and hands the lead over."""

    def __init__(self, cluster, spared=None):
        self.cluster, self.nodes = cluster, [node for node in cluster if node is not spared]

    def leader(self):
        while (leader := wait_leader(self.cluster, 60)) not in self.nodes:
            assert ask(leader, "FAILOVER") == b"OK"
            wait_leader(self.nodes, 60)
        return leader

    def kill(self, node):
        node.kill()

    def begin_stop(self, node):
        node.stop()

    def finish_stop(self, node):
        pass

    def start(self, node):
        self.wait_whole(node.start())

    def wait_whole(self, node):
        self.cluster.wait_linked(60)
        eventually(lambda: node.info()["leader_port_ready"] == "1", 60, f"{node.name} can vote")
        wait_voters(self.cluster, 60)


def suffer(store, applications, kills, restarts, log=lambda text: None):
    """Every fifth kill hits a follower, the others the leader. A node starts again once all applications work."""
    def recover(node):
        applications.wait_progress()
        store.start(node)

    for number in range(1, kills + 1):
        leader = store.leader()
        node = leader if number % 5 else random.choice([node for node in store.nodes if node is not leader])
        with applications.busy():
            log(f"kill {number}: {node.name}, {'the leader' if node is leader else 'a follower'}")
            store.kill(node)
        recover(node)
    for number in range(1, restarts + 1):
        leader = store.leader()
        for node in sorted(store.nodes, key=lambda node: node is leader):
            with applications.busy():
                log(f"rolling restart {number}: {node.name}")
                store.begin_stop(node)
            store.finish_stop(node)
            recover(node)
    applications.wait_progress()
