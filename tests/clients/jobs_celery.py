"""A worker and a producer of Celery in one process. The other jobs* programs here work in the same way.

REDIS_URL is the server, and PRODUCER is a number for the names of the jobs. The program prints "ready". After a line on
stdin, it adds jobs until the end of stdin, and then prints "finished". It prints "accepted NAME" when the library has
added a job without an error, and "ran NAME" when the worker has run a job of any producer.

Jobs come in bursts, so that the workers compete. A single job would go straight to a waiting worker.
"""

import itertools
import os
import select
import sys
import threading
import time

import celery
import kombu
import redis

app = celery.Celery(broker=os.environ["REDIS_URL"])
app.conf.update(broker_connection_max_retries=None, worker_enable_remote_control=False)


def report(line: str) -> None:
    os.write(1, f"{line}\n".encode())


def run(name: str) -> None:
    time.sleep(0.005)
    report(f"ran {name}")


def produce() -> None:
    report("ready")
    sys.stdin.readline()
    for number in itertools.count(1):
        if select.select([sys.stdin], [], [], 0 if number % 10 else 0.3)[0]:
            break
        name = f"job-{os.environ['PRODUCER']}-{number}"
        try:
            job.delay(name)
            report(f"accepted {name}")
        except (kombu.exceptions.OperationalError, redis.RedisError) as error:
            print(repr(error), file=sys.stderr)
    report("finished")


job = app.task(run, name="job")
celery.signals.worker_ready.connect(lambda **_: threading.Thread(target=produce).start(), weak=False)
# With the event loop of kombu before 5.4, a worker can stop for good after a reconnect (celery/kombu#2007).
app.Worker(pool_cls="solo", use_eventloop=False, quiet=True, without_gossip=True, without_mingle=True,
           without_heartbeat=True).start()
