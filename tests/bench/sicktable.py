"""Sums up several runs of sick.py in one table for each store."""

from __future__ import annotations

from collections.abc import Sequence
from statistics import median_high, median_low

import pages
from sickcases import COMPARED


def summary(title: str, runs: Sequence[list[str]]) -> list[str]:
    """Each run has the cells that sick.py prints. Of two middle figures, the worse one counts."""
    pauses_s, paces = [float(cells[2]) for cells in runs], [int(cells[4]) for cells in runs]
    return [title, str(len(runs)), str(sum(cells[1] != "ok" for cells in runs)), f"{median_low(paces)} %",
            f"{min(paces)} %", f"{median_high(pauses_s):.1f} s", f"{max(pauses_s):.1f} s"]


def table(store: str, lines: Sequence[str]) -> str:
    rows = [[cell.strip() for cell in line.split("|")[1:-1]] for line in lines]
    runs = {title: [cells for cells in rows if cells[0] == name and cells[1] != "not possible"]
            for name, title in COMPARED.items()}
    return pages.markdown([f"{store}: the leader", "runs", "failed", "pace", "worst", "longest pause", "worst"],
                          [summary(title, its) for title, its in runs.items() if its])
