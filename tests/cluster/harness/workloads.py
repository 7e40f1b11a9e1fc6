"""Applications that need one Redis. Each runs on all nodes of a cluster of delayed.py, through their leader ports.

    progress(node)      how many operations have succeeded through this node
    finish()            starts no further operations
    check(faults)       fails if the application has seen what one Redis would not do
"""

import itertools
import os
import random
import re
import subprocess
import threading
import time
from collections import Counter
from contextlib import ExitStack, suppress

import redis

from clientprograms import python_with
from delayed import Forwarder, Watcher
from kvtest import REPOSITORY, eventually
from leadertest import connect, leader_port

CLIENTS = REPOSITORY / "tests" / "clients"
JOB = re.compile(r"job-\d+-\d+")


def repeated(items):
    return [item for item, count in Counter(items).items() if count > 1]


# --- with redis-py ---------------------------------------------------------------------------------


class Loop(ExitStack):
    """A thread for each node calls step(), which returns a result or None. Results must be unique."""

    def __init__(self, cluster, **_):
        super().__init__()
        self.results = {node: [] for node in cluster}
        self._errors = []
        self._finished = threading.Event()
        self._threads = [threading.Thread(target=self._run, args=(node,), daemon=True) for node in cluster]

    def start(self):
        self.callback(self._finished.set)
        for thread in self._threads:
            thread.start()

    def _run(self, node):
        with node.inside(), redis.Redis(node.host, leader_port(node)) as client:
            pause_s = 0
            while not self._finished.wait(0.02 + pause_s):
                begin, pause_s = time.monotonic(), 0
                try:
                    if (result := self.step(client)) is not None:
                        self.results[node].append(result)
                        # Without this pause, the leader's own client would always win on a slow machine.
                        pause_s = random.uniform(0, min(1, 5 * (time.monotonic() - begin)))
                except (redis.ConnectionError, redis.WatchError):  # LOADING is a ConnectionError
                    pass
                except redis.RedisError as error:
                    self._errors.append(error)

    def progress(self, node):
        return len(self.results[node])

    def finish(self):
        self._finished.set()
        eventually(lambda: not any(thread.is_alive() for thread in self._threads), 30, "all clients finish")
        assert not self._errors

    def check(self, faults):
        results = sorted(itertools.chain(*self.results.values()))
        assert not repeated(results), f"{type(self).__name__}: given twice"
        assert faults or results == list(range(1, len(results) + 1))


class Ids(Loop):
    def step(self, client):
        return client.incr("id")


class Watch(Loop):
    def step(self, client):
        with client.pipeline() as pipe:
            pipe.watch("watched")
            value = int(pipe.get("watched") or 0) + 1
            pipe.multi()
            pipe.set("watched", value).execute()
        return value


class Claims(Loop):
    """Locks that are never released, so each one must outlast all later leaders."""

    next_number = 1

    def step(self, client):
        number = self.next_number
        granted = client.set(f"claim:{number}", "taken", nx=True)
        self.next_number = number + 1
        return number if granted else None


class Lock(Loop):
    """A result is the time span in which a client could rely on redis-py's lock."""

    TIMEOUT_S = 1

    def step(self, client):
        lock = client.lock("lock", timeout=self.TIMEOUT_S)
        asked = time.monotonic()
        if not lock.acquire(blocking=False):
            return None
        begin = time.monotonic()
        time.sleep(0.01)  # the work
        end = min(time.monotonic(), asked + self.TIMEOUT_S - 0.002)  # expiry times are whole milliseconds
        with suppress(redis.ConnectionError, redis.exceptions.LockNotOwnedError):
            lock.release()
        return (begin, end) if begin < end else None

    def check(self, faults):
        spans = sorted(itertools.chain(*self.results.values()))
        assert not [(one, later) for one, later in itertools.pairwise(spans) if later[0] < one[1]], "held twice"


# --- queues ----------------------------------------------------------------------------------------


class Pops(Watcher):
    """Notes in a Queue which jobs only a worker has, and which connections have closed during a BRPOP."""

    def __init__(self, queue):
        self.queue, self.asked, self.popped = queue, "", []

    def request(self, data):
        self.popped = []
        self.asked += data.decode("latin-1")

    def _has_asked(self, command):
        return f"\r\n{command}\r\n" in self.asked.upper()

    def reply(self, data):
        if self._has_asked("BRPOP"):
            self.popped = JOB.findall(data.decode("latin-1"))
            self.queue.taken.update(self.popped)
        elif self._has_asked("HSET") and b"*2\r\n:" in data:  # the reply of EXEC: Celery has stored the job again
            self.queue.taken.difference_update(JOB.findall(self.asked))
        self.asked = ""

    def closed(self):
        """A client whose timeout ends just as the reply arrives does not read it."""
        self.queue.taken.difference_update(self.popped)
        if self.popped or self._has_asked("BRPOP"):
            self.queue.unanswered_pops.append(self)


class Queue(ExitStack):
    """A process for each node, with a producer and a worker: see tests/clients/jobs_celery.py."""

    def __init__(self, cluster, directory, env):
        super().__init__()
        self.cluster, self.name, self.env = cluster, type(self).__name__, env
        self.paths = {node: directory / f"{self.name}-{node.name}.out" for node in cluster}
        self.processes, self.taken, self.unanswered_pops = [], set(), []

    def address(self, node):
        return self.enter_context(Forwarder(node.net, leader_port(node), watcher=lambda: Pops(self))).address

    def start(self):
        for number, (node, path) in enumerate(self.paths.items()):
            env = {**os.environ, **self.env, "REDIS_URL": f"redis://{self.address(node)}", "PRODUCER": str(number)}
            with open(path, "ab") as out, node.inside():
                process = self.enter_context(subprocess.Popen(self.COMMAND, stdin=subprocess.PIPE, stdout=out,
                                                              bufsize=0, env=env))
            self.callback(process.kill)
            self.processes.append(process)
        self._wait_for("ready")
        for process in self.processes:
            process.stdin.write(b"begin\n")

    def _wait_for(self, line):
        eventually(lambda: all(f"{line}\n" in path.read_text() for path in self.paths.values()), 60,
                   f"{self.name} is {line}")

    def jobs(self, event, nodes=None):
        assert all(process.poll() is None for process in self.processes), f"{self.name} has exited"
        return [job for node in nodes or self.cluster
                for job in re.findall(rf"^{event} (\S+)\n", self.paths[node].read_text(), re.M)]

    def progress(self, node):
        return min(len(self.jobs(event, [node])) for event in ("accepted", "ran"))

    def finish(self):
        for process in self.processes:
            process.stdin.close()
        self._wait_for("finished")

    def missing(self):
        return set(self.jobs("accepted")) - set(self.jobs("ran"))

    def is_drained(self):
        with connect(self.cluster[0]) as conn:
            return conn.ask("EXISTS", *self.LISTS).value == 0

    def left_by_library(self):
        """Jobs that the library itself does not run after a connection has closed."""
        return set()

    def unexplained(self):
        """Each BRPOP without a reply can have removed one job. No worker has got that job."""
        missing = self.missing() - self.left_by_library()
        return missing if len(missing) > len(self.unanswered_pops) else missing & self.taken

    def check(self, faults):
        eventually(self.is_drained, 60, f"{self.name}'s queue is empty")
        lost = self.unexplained if faults else self.missing
        with suppress(AssertionError):
            eventually(lambda: not lost(), 15, "the last jobs run")
        twice = repeated(self.jobs("ran"))
        print(f"{self.name}: {len(self.jobs('accepted'))} accepted, {len(self.missing())} never ran, "
              f"{len(twice)} ran twice, {len(self.unanswered_pops)} BRPOPs without a reply")
        assert not lost(), f"{self.name}: lost"
        # After a fault, libraries send a push without a reply again, and repeat a job that they could not confirm.
        assert faults or not twice, f"{self.name}: ran twice"


class Sidekiq(Queue):
    COMMAND = ["sidekiq", "--concurrency", "2", "--require", CLIENTS / "jobs-sidekiq.rb"]
    LISTS = ["queue:default"]


class Celery(Queue):
    COMMAND = [python_with("celery"), CLIENTS / "jobs_celery.py"]
    LISTS = ["celery"]

    def left_by_library(self):
        """After its BRPOP, Celery stores a job in the hash "unacked". If that fails, Celery drops the job. A job that
        stays in the hash runs an hour later."""
        with connect(self.cluster[0]) as conn:
            return self.taken | set(JOB.findall(conn.ask("HVALS", "unacked").raw.decode("latin-1")))


class Bull(Queue):
    """It sends no BRPOP, so it must lose nothing."""

    COMMAND = ["node", CLIENTS / "jobs-bull.js"]
    LISTS = ["bull:jobs:wait", "bull:jobs:active"]

    def address(self, node):
        return f"{node.host}:{leader_port(node)}"


class BullMQ(Bull):
    """Each process also reads the stream of events, and must see every job complete once."""

    COMMAND = ["node", CLIENTS / "jobs-bullmq.js"]
    LISTS = ["bull:mq:wait", "bull:mq:active"]

    def check(self, faults):
        super().check(faults)
        for node in self.cluster:
            eventually(lambda node=node: set(self.jobs("completed", [node])) >= set(self.jobs("accepted")), 60,
                       f"QueueEvents on {node.name} has seen all jobs")
            assert faults or not repeated(self.jobs("completed", [node]))


class DelayedBullMQ(Bull):
    """Some jobs are due at once, some soon, and some tomorrow."""

    COMMAND = ["node", CLIENTS / "jobs-bullmq-delayed.js"]
    LISTS = ["bull:later:wait", "bull:later:active"]

    def _events(self, name):
        return [tuple(map(int, word.split(","))) for word in self.jobs(name)]

    def _run_after_finishing(self):
        """A worker without a connection keeps the jobs that it has fetched, and runs them late, as with Redis. So a
        run is wrong only if the server has not handed it out before the run that finished the job."""
        done = {job: (attempt, ms) for job, attempt, ms in sorted(self._events("done"), key=lambda event: -event[2])}
        return [job for job, attempt, ms in self._events("run")
                if job in done and attempt >= done[job][0] and ms > done[job][1]]

    def check(self, faults):
        super().check(faults)
        wrong = {"early": self.jobs("early"), "without data": self.jobs("empty"), "same id": repeated(self.jobs("id")),
                 "after it had finished": self._run_after_finishing()}
        assert not any(wrong.values()), wrong
