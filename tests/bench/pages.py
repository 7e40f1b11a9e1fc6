"""The tables in the documents. Each one follows a line <!-- name --> and an empty line."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path

import chart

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


def sums_of_jobs(document: str) -> str:
    """The README's table. It has only the job queues that ran on both sides."""
    counts = ["jobs", "lost jobs", "doubled jobs", "errors"]

    def cells(table: str) -> list[str]:
        header, rows = chart.read_cells(document, table)[0], chart.read_table(document, table)
        figures = {title: [chart.share(rows[title][header.index(queue)])[0] for queue in QUEUES]
                   for title in [*counts, "longest pause"]}
        return [*(f"{sum(figures[title]):,.0f}" for title in counts), f"{max(figures['longest pause'])} s"]

    return markdown(["", *counts, "longest pause"], [["simple-kv with a gateway", *cells("jobs-gateway")],
                                                     ["Redis with Sentinel", *cells("jobs-sentinel")]])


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
    README.write_text(with_table(README.read_text(), "jobs", sums_of_jobs(read())))
