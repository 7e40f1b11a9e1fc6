"""A site in Django whose settings are the recipe. test_cache_recipes.py describes the steps."""

import importlib
import json
import os
import sys

import celery
import django
from django.conf import settings
from django.core.cache import cache, caches

recipe = {"url": os.environ["REDIS_URL"]}
exec(os.environ["RECIPE"], recipe)
settings.configure(SECRET_KEY="secret", **{name: value for name, value in recipe.items() if name.isupper()})
django.setup()
Session = importlib.import_module(settings.SESSION_ENGINE).SessionStore

app = celery.Celery()
app.config_from_object("django.conf:settings", namespace="CELERY")


@app.task(name="job")
def job(number: int) -> None:
    os.write(1, f"ran {number}\n".encode())


def take_lock() -> bool:
    return caches["kept"].add("lock:import", 1, 600)


class Steps:
    def begin(self) -> bool:
        session = Session()
        session["user"] = "ann"
        session.save()
        self.cookie = session.session_key
        caches["kept"].add("attempts:ann", 0, 600)
        caches["kept"].incr("attempts:ann")
        return take_lock()

    def cache(self, number: int, size: int) -> bool:
        return cache.add(f"page:{number}", os.urandom(size), 600)

    def cached(self, number: int) -> bool:
        return f"page:{number}" in cache

    def enqueue(self, number: int) -> bool:
        return bool(job.delay(number).id)

    def clear(self) -> bool:
        return cache.clear()

    def state(self) -> dict[str, object]:
        return {"user": Session(self.cookie).get("user"), "locked": not take_lock(),
                "attempts": caches["kept"].get("attempts:ann")}


if sys.argv[1] == "work":
    app.Worker(pool_cls="solo", quiet=True, without_gossip=True, without_mingle=True, without_heartbeat=True).start()
else:
    steps = Steps()
    for name, *arguments in map(json.loads, sys.stdin):
        print(json.dumps(getattr(steps, name)(*arguments)), flush=True)
