"""A plugin of pytest: with --durations, it lists the files whose tests have taken most CPU time."""

import os
from collections import Counter

import pytest

FILES_SHOWN = 25


def cpu_s():
    """Of this process, and of the processes that it has waited for."""
    return sum(os.times()[:4])


class Costs:
    def __init__(self):
        self.cpu_s, self.wall_s, self.counted_s = Counter(), Counter(), 0

    def pytest_runtest_logstart(self):
        self.counted_s = cpu_s()

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_makereport(self):
        report = (yield).get_result()  # xdist sends it to the first process
        report.cpu_s = cpu_s() - self.counted_s
        self.counted_s += report.cpu_s

    def pytest_runtest_logreport(self, report):
        self.cpu_s[report.fspath] += getattr(report, "cpu_s", 0)
        self.wall_s[report.fspath] += report.duration

    def pytest_terminal_summary(self, terminalreporter, config):
        if config.option.durations is not None:
            terminalreporter.section("costliest files")
            for path, seconds in self.cpu_s.most_common(FILES_SHOWN):
                terminalreporter.line(f"{self.wall_s[path]:6.0f} s wall {seconds:6.1f} s CPU  {path}")
