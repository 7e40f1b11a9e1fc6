"""Celery: `with_celery.py worker`, and `with_celery.py producer`, which waits for each result. See README.md."""

import os
import sys

import celery

from reporting import PORT, SENTINEL_PORTS, attempt, produce, report, report_warnings

URL = ";".join(f"sentinel://127.0.0.1:{port}" for port in SENTINEL_PORTS) or f"redis://127.0.0.1:{PORT}"
OPTIONS = {"master_name": "main"} if SENTINEL_PORTS else {}
JOBS_AT_ONCE = 2
RESULT_TIMEOUT_S = float(os.environ.get("TIMEOUT_S", 10))  # by default, a lost job would stop the producer for ever

app = celery.Celery(broker=URL, backend=URL)
app.conf.update(broker_transport_options=OPTIONS, result_backend_transport_options=OPTIONS)


def run(name: str) -> str:
    report("done", "job", name)
    return name


def add_and_wait(prefix: str) -> None:
    results = []
    for name in (f"{prefix}-{number}" for number in range(JOBS_AT_ONCE)):
        results.append(job.delay(name))
        report("accepted", "job", name)
        report("accepted", "message", name)
    for result in results:
        attempt("message", lambda: report("done", "message", result.get(RESULT_TIMEOUT_S)))


job = app.task(run, name="job")
report_warnings()
celery.signals.setup_logging.connect(lambda **_: None, weak=False)  # so that Celery keeps that handler
if sys.argv[1] == "worker":
    app.worker_main(["--quiet", "worker", "--concurrency", "2"])
else:
    produce("job", add_and_wait)
