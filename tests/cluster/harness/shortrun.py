"""The short run of tests/run.sh sets KV_SHORT. It runs the files of short.txt, without the tests that need more."""

import os

import pytest


def skip_in_short_run(needed):
    if os.environ.get("KV_SHORT"):
        pytest.skip(f"needs {needed}: tests/run.sh --full")
