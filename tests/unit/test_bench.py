"""The statistics and the accounting of tests/bench, on made-up servers and clocks."""

import itertools
import math
import pathlib
import random
import socket
import sys
from unittest import mock

import pytest

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT / "tests" / "bench"))

import applications  # noqa: E402
import chart  # noqa: E402
import counts  # noqa: E402
import cpu  # noqa: E402
import etcd  # noqa: E402
import headline  # noqa: E402
import jobs  # noqa: E402
import load  # noqa: E402
import pages  # noqa: E402
import rounds  # noqa: E402
import sicktable  # noqa: E402
import stalls  # noqa: E402
import unpipelined  # noqa: E402

TRUE_RATIO, RUNS = 1.5, 1000


def plan_for(count):
    """Its time is up after this many rounds."""
    return rounds.Plan(1, count - 0.5, 1, clock=itertools.count(rounds.FEWEST - 1).__next__)


def noisy_row(draw, noise, most):
    """The speed of the machine drifts from round to round, and each figure has noise of its own."""
    def one_round(number):
        speed = 2 + math.sin(number / 3)
        return [cost * speed * noise(draw) for cost in (TRUE_RATIO, 1)]

    return plan_for(most).repeat(one_round)


@pytest.mark.parametrize("noise, most", [
    (lambda draw: draw.lognormvariate(0, 0.02), 40),
    (lambda draw: draw.lognormvariate(0, 0.05), 40),  # most rows end because of their interval, and some by chance
    (lambda draw: draw.lognormvariate(0, 0.08), 40),
    (lambda draw: draw.lognormvariate(0, 0.3), 5),
    (lambda draw: draw.lognormvariate(0, 0.3), 20),
    (lambda draw: draw.lognormvariate(0, 0.03) * (1.4 if draw.random() < 0.1 else 1), 40),
], ids=["2%", "5%", "8%", "30% in 5 rounds", "30% in 20 rounds", "spikes"])
def test_the_interval_covers_the_true_ratio(noise, most):
    draw = random.Random(1)
    results = [rounds.ratio(noisy_row(draw, noise, most), 1) for _ in range(RUNS)]
    covered = sum(middle / factor <= TRUE_RATIO <= middle * factor for middle, factor in results)
    assert 0.95 <= covered / RUNS < 0.995


def test_a_row_ends_when_it_is_precise_or_its_time_is_up():
    draw = random.Random(1)
    assert len(noisy_row(draw, lambda draw: 1, 40)) == rounds.TRUSTED
    assert len(noisy_row(draw, lambda draw: 1, 0)) == rounds.FEWEST
    row = noisy_row(draw, lambda draw: draw.lognormvariate(0, 0.3), 20)
    assert len(row) == 20 and rounds.ratio(row, 1)[1] > 1 + rounds.GOAL


def test_rows_that_never_get_precise_share_the_time_of_the_run():
    now = [0]

    def one_round(number):
        now[0] += 1
        return [1, 1 + number % 2 * 9]

    plan = rounds.Plan(1, 1000, 50, clock=lambda: now[0])
    counts = [len(plan.repeat(one_round)) for _ in range(50)]
    assert now[0] == 1000 and min(counts) > rounds.FEWEST


@pytest.mark.parametrize("count", [2, 3, 5])
def test_each_server_gets_each_place_equally_often(count):
    orders = [rounds.in_turn(range(count), number) for number in range(2 * count)]
    assert all(sorted(place) == sorted(2 * [*range(count)]) for place in zip(*orders))


def test_the_chart_shows_the_interval_of_a_row():
    cells = rounds.cells(rounds.Series("a", [[1, 2 + number % 2 / 5, None] for number in range(10)]))
    assert cells == ["a", "1.00 µs", "0.48 (0.46–0.50)", "–"]
    assert [chart.share(cell) for cell in (*cells[2:], "1,700")] == [[0.48, 0.46, 0.5], [], [1700]]


def test_the_chart_marks_a_bar_that_is_cut_off():
    assert "cut off" not in chart.bar(0, "a", [chart.LONGEST])
    assert ">260 (cut off)<" in chart.bar(0, "a", [260])


def test_a_row_is_compared_with_a_redis_that_has_a_proxy_only_if_the_row_has_one():
    def row(is_ours, proxied=False, waits=False):
        return mock.Mock(store=mock.Mock(is_ours=is_ours), proxied=proxied, waits=waits)

    costs = {row(True): 3, row(True, proxied=True): 4,
             row(False): 2, row(False, waits=True): 5, row(False, proxied=True): 8}
    cpu_us = {its: [cost] * 5 for its, cost in costs.items()}
    ratios = [[cell[:4] for cell in unpipelined.ratio_cells(its, cpu_us)] for its in costs]
    assert ratios == [["1.50", ""], ["", "0.50"], *[["", ""]] * 3]


def test_a_table_is_replaced_and_read_by_its_sections():
    page = "<!-- a -->\n\n\ntext\n\n<!-- a-b -->\n\n\ntext\n"
    for figure in "12":
        rows = [["**SET**", ""], ["`x`", figure], ["**GET**", ""], ["`x`", "3"]]
        page = pages.with_table(page, "a", pages.markdown(["", "ratio"], rows))
    assert chart.read_table(page, "a") == {"SET x": ["x", "2"], "GET x": ["x", "3"]}
    assert chart.read_table(page, "a-b") == {}


def test_only_the_rows_that_another_server_wins_count_as_losses():
    header = ["", "kv 1.2", "÷ Redis 8.8", "÷ Valkey 9.1"]
    won, tie = ["100 KB", "9 µs", "0.50 (0.40–0.60)", "–"], ["P=16", "9 µs", "1.04 (0.99–1.09)", "1.00"]
    lost = [["a", "0.1 µs", "1.50 (1.43–1.57)", "0.90"], ["b", "9 µs", "0.90", "1.06 (1.01–1.11)"]]
    tables = [pages.markdown(header, rows) for rows in ([won], [lost[0], tie], [lost[1]])]
    assert pages.losses(tables) == pages.markdown(header, lost)


def test_a_quotient_has_two_digits():
    assert [rounds.quotient(ours, 2) for ours in (1.87, 3.49, 19.95, 3456)] == ["0.94", "1.7", "10", "1,700"]
    assert rounds.quotient(1, 0) == "–"


def test_the_chart_matches_the_tables():
    assert chart.draw(pages.read()) == (ROOT / "docs/performance.svg").read_text()


def test_the_readme_matches_the_tables():
    assert f"<!-- summary -->\n\n{pages.summary(pages.read())}\n" in pages.README.read_text()


def test_the_sentences_of_the_readme_match_the_tables():
    readme, (_, _, *runs) = pages.README.read_text(), chart.read_cells(pages.read(), "jobs-runs")
    lost, of_celery = (sum(int(cells[at]) for cells in runs) for at in (1, 2))
    assert ("Nearly all lost jobs are Celery's" in readme) == (of_celery > 0.8 * lost)
    assert ("Without the gateway, simple-kv loses jobs too" in readme) == any(
        int(cells[1]) for cells in runs if "Sentinel clients" in cells[0])


def test_the_readme_takes_the_median_of_the_runs_and_no_pause_of_celery():
    def run(figure):
        return {name: {title: dict.fromkeys(jobs.COLUMNS, figure + 100 * store + more)
                       for title, more in zip(pages.QUEUES, (0, 20, 1))} for store, name in enumerate(jobs.COMPARED)}

    table = jobs.table_of_runs({"gateway": "kv 1.2", "direct": "kv 1.2", "sentinel": "Redis 8.8.0"},
                               [run(9), run(1), run(2)])
    assert [row[1:] for row in headline.jobs(f"<!-- jobs-runs -->\n\n{table}")] == [
        ["27", "627", "3 runs"], *[["2.0 to 3.0 s", "202.0 to 203.0 s", "3 runs"]] * 2]


@pytest.mark.parametrize("verdicts, cells", [
    (["ok", "FAILS: pace", "ok"], ["37 %", "37 %", "3 runs"]),
    (["ok", "FAILS: pace", "FAILS: pace"], ["37 %, **fails**", "37 %", "3 runs"]),
    (["ok"], ["97 %", "97 %", "only 1 run"]),
])
def test_the_readme_shows_the_usual_run_of_a_sick_machine(verdicts, cells):
    table = sicktable.table("kv", [f"| {case} | {verdict} | 1.0 | 0 | {pace} |" for case in sicktable.COMPARED
                                   for verdict, pace in zip(verdicts, (97, 0, 37))])
    document = "".join(f"<!-- sick-{name} -->\n\n{table}\n" for name in ("simple-kv", "redis-server"))
    assert next(headline.sick(document))[1:] == cells


def test_an_application_is_compared_with_the_redis_of_its_section_in_the_same_round():
    one, node, three, nodes = (mock.Mock(title=title) for title in "abcd")
    cpu_us = {one: [10, 20, 40], node: [30, 10, 60], three: [100, 100, 100], nodes: [200, 900, 200]}
    assert list(applications.rows({"x": [one, node], "y": [three, nodes]}, [cpu_us])) == [
        ["**x**", ""], ["a", "20.0 µs"], ["b", "1.5"], ["**y**", ""], ["c", "100 µs"], ["d", "2.0"]]


def test_an_event_is_compared_with_a_calm_time_of_the_same_length():
    waits_ms = {100: 2, 101: 5, 102: 1, 103: 9}
    assert [stalls.longest_within(waits_ms, seconds) for seconds in (0, 2.5, 60)] == [2, 5, 9]


class Machine:
    """Stands in for the module `time`."""

    now_ns = 0

    def monotonic_ns(self):
        return self.now_ns

    def sleep(self, seconds):
        self.now_ns += round(seconds * 1e9)


class Server:
    """A load takes 10 ms. It costs `later_ns` more after a second, and waiting costs `idle_part` of a core."""

    quick, syncs_later = False, True

    def __init__(self, machine, later_ns=0, idle_part=0):
        self.machine, self.later_ns, self.idle_part, self.loads = machine, later_ns, idle_part, []

    def load(self):
        self.machine.sleep(0.01)
        self.loads.append(self.machine.now_ns)

    def cpu_ns(self):
        now_ns, busy_ns = self.machine.now_ns, len(self.loads) * 10**7
        return (busy_ns + (now_ns - busy_ns) * self.idle_part
                + sum(self.later_ns for end_ns in self.loads if now_ns >= end_ns + 10**9))

    def settle(self, windows=4):
        self.machine.sleep(windows * 0.01)

    def await_end_of_tombstones(self):
        pass


@pytest.mark.parametrize("count", [5, 50])
def test_late_work_counts_and_idle_time_does_not(monkeypatch, count):
    machine = Machine()
    monkeypatch.setattr(cpu, "time", machine)
    servers = [Server(machine), Server(machine, later_ns=5 * 10**6), Server(machine, idle_part=0.02)]
    row = cpu.cpu_us(servers, rounds.Plan(1, 0, 1, exact_rounds=count), Server.load, 1000)
    assert [rounds.ratio(row, index)[0] for index in (1, 2)] == pytest.approx([1 / 1.5, 1])


def test_rows_that_share_a_process_share_its_late_work(monkeypatch):
    machine = Machine()
    monkeypatch.setattr(cpu, "time", machine)
    node, proxy, idle = Server(machine, later_ns=5 * 10**6), Server(machine), Server(machine, idle_part=0.02)
    meter = cpu.SharedMeter({"direct": [node, idle], "proxied": [node, idle, proxy]})
    for _ in range(2):
        with meter.turn("direct"):
            node.load()
        with meter.turn("proxied"):
            node.load()
            proxy.load()
        machine.sleep(2)
    assert meter.finish() == {"direct": pytest.approx([15e6] * 2), "proxied": pytest.approx([25e6] * 2)}


def test_the_counts_of_a_request_add_up_all_processes_without_their_heartbeats(monkeypatch: pytest.MonkeyPatch) -> None:
    machine = Machine()
    monkeypatch.setattr(counts, "time", mock.Mock(sleep=machine.sleep, monotonic=lambda: machine.now_ns / 1e9))
    server = Server(machine)  # too slow for the rate, so the load lasts longer than the idle time
    sends = mock.Mock(read=lambda: 2 * len(server.loads) + machine.now_ns // 10**7)
    appends = mock.Mock(read=lambda: len(server.loads))
    counters = {**dict.fromkeys(counts.EVENTS, []), counts.SEND: [sends, sends],
                counts.Event("syscalls/sys_enter_write"): [sends, sends, appends]}
    figures = dict(zip(counts.COLUMNS, counts.per_request(counters, server.load, 100)))
    assert (figures["messages"], figures["file writes"]) == pytest.approx((4, 1))


TRAILERS = etcd.frame(etcd.HEADERS, etcd.END_STREAM | etcd.END_HEADERS, 1, b"status")
GRPC_REPLY = etcd.frame(etcd.HEADERS, etcd.END_HEADERS, 1, b"ok") + etcd.frame(etcd.DATA, 0, 1, bytes(300)) + TRAILERS


@pytest.fixture(scope="module")
def generate(tmp_path_factory):
    """Sends two requests, and receives the pieces one by one. Returns the first piece that is left."""
    directory = tmp_path_factory.mktemp("load")

    def run(pieces, lines):
        client, server = socket.socketpair(type=socket.SOCK_SEQPACKET)
        with client, server:
            for piece in pieces:
                server.send(piece)
            server.shutdown(socket.SHUT_WR)
            assert len(load.run({client: [(b"one", lines), (b"two", lines)]}, directory).waits_us) == 2
            assert [server.recv(9), server.recv(9)] == [b"one", b"two"]
            return client.recv(999)

    return run


@pytest.mark.parametrize("reply, lines", [(b"$2\r\nab\r\n", 2), (GRPC_REPLY, load.GRPC)], ids=["RESP", "gRPC"])
def test_the_generator_finds_the_end_of_a_reply_that_is_split_at_any_byte(generate, reply, lines):
    for at in range(1, len(reply)):
        assert generate([reply[:at], reply[at:]] * 2 + [b"rest"], lines) == b"rest"


@pytest.mark.parametrize("reply, lines", [(b"-ERR no\r\n", 1), (b"$-1\r\n", 2), (TRAILERS, load.GRPC)],
                         ids=["error", "missing key", "gRPC"])
def test_the_generator_counts_no_failed_request(generate, reply, lines):
    with pytest.raises(load.Failed, match="Protocol error"):
        generate([reply] * 2, lines)
