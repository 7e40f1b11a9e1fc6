"""The seeds of random tests.

tests/run.sh names the state of the sources in KV_SOURCES. Each state then gets seeds of its own, and the same ones
whenever it is tested again, as in the simulator. Without it, each run gets new ones.
"""

import os
import random


def some_seeds(count, variable="KV_SEED"):
    """Seeds for the running test, or the one that the variable gives."""
    if os.environ.get(variable):
        return [int(os.environ[variable])]
    sources, test = os.environ.get("KV_SOURCES"), os.environ.get("PYTEST_CURRENT_TEST")
    rng = random.Random(f"{sources} {test}") if sources else random.SystemRandom()
    return [rng.randrange(1 << 32) for _ in range(count)]


def one_seed(variable="KV_SEED"):
    return some_seeds(1, variable)[0]
