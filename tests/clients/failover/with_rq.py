"""RQ: `with_rq.py worker`, which finishes each job with WATCH, and `with_rq.py producer`. See README.md."""

import sys

import rq

from reporting import connect, produce, report, report_warnings

WAITING_MAX = 10  # the worker is slower than a busy producer, and jobs in a long queue would count as late

queue = rq.Queue(connection=connect())


def run(name: str) -> None:
    report("done", "job", name)


def add(name: str) -> None:
    if len(queue) < WAITING_MAX:
        queue.enqueue("__main__.run", name)
        report("accepted", "job", name)


report_warnings()
if sys.argv[1] == "worker":
    # The default worker closes a connection after each job, which would hide those that a fault closes.
    rq.SimpleWorker([queue], connection=queue.connection).work(logging_level="WARNING")
else:
    produce("job", add)
