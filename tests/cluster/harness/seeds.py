"""The seeds of random tests.

tests/run.sh sets KV_FIRST_SEED, from which the seeds of all tests follow. Without it, each run gets new ones.
"""

import os
import random
import re


def some_seeds(count, variable="KV_SEED"):
    """Seeds for the running test, or the one that the variable gives."""
    if os.environ.get(variable):
        return [int(os.environ[variable])]
    first, test = os.environ.get("KV_FIRST_SEED"), os.environ.get("PYTEST_CURRENT_TEST")
    test = test and re.sub(r"^tests/cluster/\w+/", "tests/cluster/", test)  # a file keeps its seeds in any folder
    rng = random.Random(f"{first} {test}") if first else random.SystemRandom()
    return [rng.randrange(1 << 32) for _ in range(count)]


def one_seed(variable="KV_SEED"):
    return some_seeds(1, variable)[0]
