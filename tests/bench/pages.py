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
COSTS = {"one node ÷ one Redis": "one server one node",
         "three nodes and a gateway ÷ Redis with two replicas": "three servers through a gateway",
         "the same ÷ Redis with Sentinels behind HAProxy, both with TLS":
         "with TLS and a failover three nodes and a gateway"}


def markdown(header: list[str], rows: Sequence[list[str]]) -> str:
    lines = [header, ["---"] + ["--:"] * (len(header) - 1), *rows]
    return "".join(f"| {' | '.join(cells)} |\n" for cells in lines)


def read() -> str:
    return "".join(page.read_text() for page in PAGES)


def with_table(page: str, name: str, text: str) -> str:
    return re.sub(rf"(<!-- {name} -->\n\n)(\|.*\n)*", lambda found: found[1] + text, page)


def sums_of_jobs(document: str) -> str:
    """The README's table of the job queues."""
    counts = ["jobs", "lost jobs", "doubled jobs", "errors"]
    pauses = {"longest pause": "pause: killed process", "pause in a freeze": "pause: frozen leader"}
    header, _, *lines = chart.read_cells(document, "jobs-stores")
    rows = []
    for heading, *queues in zip(*[iter(lines)] * (1 + len(QUEUES))):
        figures = {title: [chart.share(cells[header.index(title)])[0] for cells in queues]
                   for title in [*counts, *pauses]}
        rows.append([re.sub(r"\*| [\d.]+", "", heading[0]), *(f"{sum(figures[title]):,.0f}" for title in counts),
                     *(f"{max(figures[title])} s" for title in pauses)])
    return markdown(["", *counts, *pauses.values()], rows)


def ranges_of_applications(document: str) -> str:
    """The README's table of the CPU time."""
    header, rows = chart.read_cells(document, "applications")[0], chart.read_table(document, "applications")

    def span(row: str, of_queues: bool) -> str:
        ratios = sorted({cell for title, cell in zip(header[1:], rows[row][1:]) if (title in QUEUES) == of_queues},
                        key=float)
        return f"{ratios[0]} to {ratios[-1]}" if ratios[1:] else ratios[0]

    return markdown(["CPU time of all processes", "BullMQ, Sidekiq, Celery", "sessions, rate limiter, page cache"],
                    [[title, span(row, True), span(row, False)] for title, row in COSTS.items()])


SUMMARIES = {"jobs": sums_of_jobs, "costs": ranges_of_applications}  # the README's tables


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
    for summary, make in SUMMARIES.items():
        README.write_text(with_table(README.read_text(), summary, make(read())))
