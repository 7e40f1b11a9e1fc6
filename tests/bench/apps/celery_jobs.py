"""A worker of Celery, and a producer that waits for each result."""

import os
import sys

import celery

URL = f"redis://{os.environ['LOGIN']}:{os.environ['PASSWORD']}@127.0.0.1:{os.environ['PORT']}"


def welcome(address: str, user_id: int) -> dict[str, bool]:
    return {"sent": True}


app = celery.Celery(broker=URL, backend=URL)
job = app.task(welcome, name="welcome")
if os.fork() == 0:
    sys.stdout = sys.stderr
    app.worker_main(["--quiet", "worker", "--pool", "solo", "--without-mingle"])
else:
    for line in sys.stdin:
        for user_id in range(int(line)):
            job.delay(f"user{user_id}@example.com", user_id).get()
        print("completed", flush=True)
