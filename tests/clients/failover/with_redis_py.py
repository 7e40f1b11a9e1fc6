"""redis-py with INCR, MULTI, a blocking pop and Pub/Sub. See README.md."""

import threading
from collections.abc import Callable

from reporting import attempt, connect, produce, report

kv = connect()
subscriber = kv.pubsub(ignore_subscribe_messages=True)


def increment(_: str) -> None:
    report("counted", "incr", kv.incr("py:count"))


def increment_both(_: str) -> None:
    first, second = kv.pipeline().incr("py:first").incr("py:second").execute()
    report("counted", "multi", first)
    assert first == second, "a part of a transaction has run"


def push(name: str) -> None:
    kv.lpush("py:jobs", name)
    report("accepted", "job", name)


def pop() -> None:
    if popped := kv.brpop("py:jobs", 2):
        report("done", "job", popped[1].decode())


def publish(name: str) -> None:
    kv.publish("py:news", name)
    report("accepted", "message", name)


def listen() -> None:
    if message := subscriber.get_message(timeout=2):  # listen() would not connect again after an error
        report("done", "message", message["data"].decode())


def consume(flow: str, step: Callable[[], None]) -> None:
    while True:
        attempt(flow, step)


subscriber.subscribe("py:news")
for consumer in ("job", pop), ("job", pop), ("message", listen):
    threading.Thread(target=consume, args=consumer).start()
for producer in ("incr", increment), ("multi", increment_both), ("job", push), ("message", publish):
    threading.Thread(target=produce, args=producer).start()
