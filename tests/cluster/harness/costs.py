"""A plugin of pytest for long runs: with --durations, it prints each failure at once, and at the end the files whose
tests have taken most CPU time.

KV_TEST_TIMES  a file to which it appends the times of each test, as soon as the test ends"""

import os
from collections import Counter

import pytest

FILES_SHOWN = 25


def cpu_s():
    """Of this process, and of the processes that it has waited for."""
    return sum(os.times()[:4])


class Costs:
    def __init__(self, config):
        self.config = config
        self.is_shown = config.option.durations is not None and not hasattr(config, "workerinput")
        self.cpu_s, self.wall_s, self.counted_s = Counter(), Counter(), 0

    def pytest_runtest_logstart(self):
        self.counted_s = cpu_s()

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_makereport(self):
        report = (yield).get_result()  # xdist sends it to the first process
        report.cpu_s = cpu_s() - self.counted_s
        self.counted_s += report.cpu_s

    def pytest_runtest_logreport(self, report):
        self.cpu_s[report.nodeid] += getattr(report, "cpu_s", 0)
        self.wall_s[report.nodeid] += report.duration
        if self.is_shown and report.failed:
            self.config.get_terminal_writer().write(f"\nFAILED {report.nodeid}\n{report.longreprtext}\n", flush=True)

    def pytest_runtest_logfinish(self, nodeid):
        if self.is_shown and "KV_TEST_TIMES" in os.environ:
            with open(os.environ["KV_TEST_TIMES"], "a", encoding="utf-8") as times:
                print(f"{self.wall_s[nodeid]:7.2f} s wall {self.cpu_s[nodeid]:7.2f} s CPU  {nodeid[:200]}", file=times)

    def pytest_terminal_summary(self, terminalreporter):
        if self.is_shown:
            terminalreporter.section("costliest files")
            wall_s = by_file(self.wall_s)
            for path, seconds in by_file(self.cpu_s).most_common(FILES_SHOWN):
                terminalreporter.line(f"{wall_s[path]:6.0f} s wall {seconds:6.1f} s CPU  {path}")


def by_file(seconds_by_test):
    sums = Counter()
    for test, seconds in seconds_by_test.items():
        sums[test.partition("::")[0]] += seconds
    return sums
