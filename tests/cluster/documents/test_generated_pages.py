"""The generated parts of the manual say what the program says."""

import pytest

import manual
from kvtest import Lab


@pytest.mark.parametrize("source", manual.SOURCES)
def test_the_page_is_up_to_date(kv: Lab, source: str) -> None:
    page, text = manual.generate(source, kv)
    assert page.read_text() == text, "run /usr/bin/python3 tests/cluster/harness/writemanual.py"
