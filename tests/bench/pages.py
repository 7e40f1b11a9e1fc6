"""The tables in the documents. Each one follows a line <!-- name --> and an empty line."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path

import chart
import headline

DOCS = Path(__file__).resolve().parents[2] / "docs"
PAGES = [DOCS / "guide/performance.md", Path(__file__).resolve().with_name("README.md")]
README = DOCS.with_name("README.md")
QUEUES = ["Sidekiq", "Celery", "BullMQ"]


def markdown(header: list[str], rows: Sequence[list[str]]) -> str:
    lines = [header, ["---"] + ["--:"] * (len(header) - 1), *rows]
    return "".join(f"| {' | '.join(cells)} |\n" for cells in lines)


def read() -> str:
    return "".join(page.read_text() for page in PAGES)


def with_table(page: str, name: str, text: str) -> str:
    return re.sub(rf"(<!-- {name} -->\n\n)(\|.*\n)*", lambda found: found[1] + text, page)


def summary(document: str) -> str:
    """The README's table."""
    return markdown(headline.HEADER, headline.rows(document))


def losses(tables: Sequence[str]) -> str:
    """Joins tables with the same columns. Keeps the rows in which the whole interval of some ratio is above 1."""
    def is_lost(row: str) -> bool:
        return any(min(chart.share(cell), default=0) > 1 for cell in row.split("|")[3:])

    lines = [table.splitlines(keepends=True) for table in tables]
    return "".join([*lines[0][:2], *(row for its in lines for row in its[2:] if is_lost(row))])


def check(name: str, text: str) -> None:
    """Fails unless a page has a place for the table, and the chart finds its rows."""
    if f"<!-- {name} -->\n\n" not in read():
        raise LookupError(f"{PAGES[0]} or {PAGES[1]} must have the line <!-- {name} --> and an empty line after it")
    chart.draw(with_table(read(), name, text))


def write(name: str, text: str) -> None:
    check(name, text)
    for page in PAGES:
        page.write_text(with_table(page.read_text(), name, text))
    (DOCS / "performance.svg").write_text(chart.draw(read()))
    README.write_text(with_table(README.read_text(), "summary", summary(read())))
