"""The program where the caller has closed the standard streams."""

import subprocess

import pytest

from kvtest import BINARY, SLOWNESS, eventually

CLOSED = ["sh", "-c", 'exec "$@" <&- >&- 2>&-', "sh"]


def test_a_node_without_standard_streams_stops_with_status_0(kv):
    node = kv.prepare(prefix=CLOSED)
    node._listening = lambda: True  # it cannot log
    node.start()
    eventually(lambda: node.cmd("SET", "k", "v") == "OK", 10, "the node answers")
    node.stop()


@pytest.mark.parametrize("closed", ["--export <&-", "--import >&-"])
def test_a_conversion_without_a_stream_that_it_needs_fails(closed):
    done = subprocess.run(["sh", "-c", f'echo \'{{"key":"k","value":"v"}}\' | "$0" {closed}', BINARY],
                          capture_output=True, text=True, check=False, timeout=10 * SLOWNESS)
    assert done.returncode != 0 and "Bad file descriptor" in done.stderr, done
