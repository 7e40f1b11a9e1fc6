"""Paired rounds: how often a row is measured, and the ratio of two servers with its confidence interval."""

from __future__ import annotations

import math
import statistics
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import TypeVar

GOAL = 0.05  # on each side of a ratio, so the whole interval spans 10 %
FEWEST = 5  # rounds for an interval, even if the time is up
TRUSTED = 10  # fewer rounds often agree by chance, so their narrow interval does not end a row
MOST = 100
# A row ends when its interval looks narrow, and noise is skewed. Both make an interval miss more often than its level
# says. With a level of 98 %, it covers the true ratio in 95 % of the runs: see tests/unit/test_bench.py.
LEVEL = 0.98

Figures = Sequence[float | None]  # of one round, for each server; None if the load is not possible there
Server = TypeVar("Server")


@dataclass(frozen=True)
class Series:
    """All rounds of one row of a table."""

    title: str
    rounds: Sequence[Figures]
    unit: str = "µs"


def student(freedom: int) -> float:
    """The quantile of Student's t for LEVEL, by the Cornish-Fisher expansion. Good from 4 degrees of freedom."""
    z = statistics.NormalDist().inv_cdf((1 + LEVEL) / 2)
    return (z + (z**3 + z) / 4 / freedom + (5 * z**5 + 16 * z**3 + 3 * z) / 96 / freedom**2
            + (3 * z**7 + 19 * z**5 + 17 * z**3 - 15 * z) / 384 / freedom**3)


def column(rounds: Sequence[Figures], index: int) -> list[float]:
    return [figure for figures in rounds if (figure := figures[index]) is not None]


def ratio(rounds: Sequence[Figures], index: int) -> tuple[float, float]:
    """Returns the ratio of the first column to another one, and the factor to either end of its interval.

    It is the ratio of the sums, because a median would hide work that falls into few rounds, such as a sync. The
    interval comes from the differences within each round, so noise that hits a whole round does not widen it."""
    base, other = column(rounds, 0), column(rounds, index)
    base_mean, other_mean = statistics.fmean(base), statistics.fmean(other)
    if len(rounds) < FEWEST:
        return base_mean / other_mean, math.inf
    squares = sum((theirs / other_mean - ours / base_mean) ** 2 for ours, theirs in zip(base, other))
    error = math.sqrt(squares / (len(rounds) - 1) / len(rounds))
    return base_mean / other_mean, math.exp(student(len(rounds) - 1) * error)


def is_precise(rounds: Sequence[Figures]) -> bool:
    return len(rounds) >= TRUSTED and all(ratio(rounds, index)[1] <= 1 + GOAL
                                          for index, figure in enumerate(rounds[0]) if index and figure is not None)


def in_turn(servers: Sequence[Server], number: int) -> list[Server]:
    """The order of a round. Each server gets each place equally often, and the direction alternates."""
    cycle, first = divmod(number, len(servers))
    order = [*servers[first:], *servers[:first]]
    return order[::-1] if cycle % 2 else order


@dataclass
class Plan:
    """Shares the time of a run among its rows. If a row ends early, the later ones get its time."""

    scale: int  # times fewer keys and requests
    end: float  # of the run, by `clock`
    rows_left: int
    exact_rounds: int | None = None
    clock: Callable[[], float] = time.monotonic

    @property
    def quick(self) -> bool:
        """True if the figures do not matter."""
        return self.scale > 1

    def repeat(self, one_round: Callable[[int], Figures]) -> list[Figures]:
        """Measures one row: until all its ratios are precise, or its time is up. one_round() gets a number from 0."""
        if self.exact_rounds:
            return [one_round(number) for number in range(self.exact_rounds)]
        now = self.clock()
        end = now + (self.end - now) / max(self.rows_left, 1)
        self.rows_left -= 1
        rounds: list[Figures] = []
        while len(rounds) < FEWEST or (len(rounds) < MOST and self.clock() < end and not is_precise(rounds)):
            rounds.append(one_round(len(rounds)))
        return rounds

    def each(self, servers: Sequence[Server], measure: Callable[[Server], float]) -> list[Figures]:
        """Measures one row, on one server after the other in each round."""
        def one_round(number: int) -> Figures:
            figures = {server: measure(server) for server in in_turn(servers, number)}
            return [figures[server] for server in servers]

        return self.repeat(one_round)


def percentile(values: Sequence[float], part: float) -> float:
    return sorted(values)[math.ceil(len(values) * part) - 1]


def digits(value: float) -> str:
    """Three significant digits, without an exponent."""
    return f"{value:.{0 if value >= 99.95 else 1 if value >= 9.995 else 2}f}"


def quotient(ours: float, theirs: float) -> str:
    """Two significant digits, without an exponent."""
    if theirs <= 0:
        return "–"
    value = float(f"{ours / theirs:.2g}")
    return f"{value:,.{0 if value >= 10 else 1 if value >= 1 else 2}f}"


def ratio_text(rounds: Sequence[Figures], index: int) -> str:
    if not any(column(rounds, index)):
        return "–"
    middle, factor = ratio(rounds, index)
    return f"{middle:.2f}" + (f" ({middle / factor:.2f}–{middle * factor:.2f})" if math.isfinite(factor) else "")


def cells(series: Series) -> list[str]:
    """The row of a table: its title, the mean of the first server, and its ratio to each of the others."""
    return [series.title, f"{digits(statistics.fmean(column(series.rounds, 0)))} {series.unit}",
            *(ratio_text(series.rounds, index) for index in range(1, len(series.rounds[0])))]
