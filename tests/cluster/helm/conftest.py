"""The network in which the pods of the chart run."""

import pytest

import netns


@pytest.fixture
def network():
    """A test names it before kv, whose nodes end first."""
    reason = netns.why_not()
    if reason:
        pytest.skip(reason)
    made = netns.Network(["client", "a", "b", "c", "d", "e"])
    yield made
    made.close()
