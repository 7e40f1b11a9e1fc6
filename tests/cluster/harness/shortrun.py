"""The short run of tests/run.sh sets KV_SHORT. If a test of short.txt needs more than this run has, it skips."""

import os

import pytest


def skip_in_short_run(needed):
    if os.environ.get("KV_SHORT"):
        pytest.skip(f"needs {needed}: tests/run.sh --full")
