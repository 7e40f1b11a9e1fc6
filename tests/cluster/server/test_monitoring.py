"""docker/monitoring and the pages on monitoring and metrics, with a real Prometheus and a real cluster."""

import base64
import http.client
import json
import math
import os
import re
import shutil
import subprocess
import urllib.parse
from types import SimpleNamespace

import pytest

from kvtest import REPOSITORY, Cluster, eventually, free_ports
from securitytest import Authority, SafeLab, password_of, user_line

MONITORING = REPOSITORY / "docker" / "monitoring"
PAGE = (REPOSITORY / "docs" / "guide" / "monitoring.md").read_text()
DASHBOARD = json.loads((MONITORING / "grafana" / "dashboards" / "simple-kv.json").read_text())
QUERIES = [target["expr"] for panel in DASHBOARD["panels"] for target in panel.get("targets", [])]
RATE_INTERVAL = "5s"  # Grafana uses four scrape intervals, too


def promtool(*words, text=None):
    done = subprocess.run(["promtool", *map(str, words)], input=text, capture_output=True, text=True,
                          timeout=60, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def get(address, path, **headers):
    """The status and the text."""
    connection = http.client.HTTPConnection(address, timeout=15)
    try:
        connection.request("GET", path, headers=headers)
        response = connection.getresponse()
        return response.status, response.read().decode()
    finally:
        connection.close()


class Prometheus:
    """A process that watches these nodes as docker/monitoring/prometheus.yml says, but every second."""

    def __init__(self, directory, nodes):
        config = (MONITORING / "prometheus.yml").read_text()
        for old, new in {"15s": "1s", "/run/secrets/metrics-password": "metrics-password"}.items():
            assert old in config
            config = config.replace(old, new)
        for number, node in enumerate(nodes, 1):
            assert f"simple-kv-node{number}:8090" in config
            config = config.replace(f"simple-kv-node{number}:8090", f"127.0.0.1:{node.options['http_port']}")
        (directory / "prometheus.yml").write_text(config)
        (directory / "metrics-password").write_text(password_of("metrics") + "\n")
        shutil.copy(MONITORING / "alerts.yml", directory)
        self.address = f"127.0.0.1:{free_ports(1)[0]}"
        with open(directory / "prometheus.log", "wb") as log:
            self.process = subprocess.Popen(
                ["prometheus", f"--config.file={directory}/prometheus.yml", f"--web.listen-address={self.address}",
                 f"--storage.tsdb.path={directory}/metrics"], stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def close(self):
        self.process.terminate()
        self.process.wait(30)

    def ask(self, path, **fields):
        status, text = get(self.address, f"/api/v1/{path}?{urllib.parse.urlencode(fields)}")
        if status == 503:
            raise ConnectionError("Prometheus is still starting")
        assert status == 200, text
        return json.loads(text)["data"]

    def query(self, expression):
        """[(labels, value)] now. Values that are not numbers are left out."""
        found = [(one["metric"], float(one["value"][1]))
                 for one in self.ask("query", query=expression)["result"]]
        return [(labels, value) for labels, value in found if not math.isnan(value)]

    def alerts(self):
        return {(alert["labels"]["alertname"], alert["labels"]["instance"])
                for alert in self.ask("alerts")["alerts"]}


@pytest.fixture(scope="module")
def watched(tmp_path_factory):
    """Three nodes with everything that has metrics, and a Prometheus that has found them all."""
    directory = tmp_path_factory.mktemp("watched")
    certificate, key = Authority(directory, "authority").sign("node")
    ports = free_ports(9)
    with SafeLab(directory) as lab:
        nodes = [lab.prepare(f"node{i + 1}", port=ports[i], http_port=ports[i + 3], leader_port=ports[i + 6],
                             peers=",".join(f"127.0.0.1:{port}" for port in ports[:3]), bootstrap_expect=3,
                             users=user_line("metrics", "monitor"), tls_cert=certificate, tls_key=key,
                             data_dir=directory / f"data{i}", backup_dir=directory / "backups",
                             offsite_file=directory / f"copied{i}", max_memory="1GiB", cache_keys="k*")
                 for i in range(3)]
        prometheus = Prometheus(directory, nodes)  # first, since it asks nobody for 5 s
        try:
            Cluster([node.start() for node in nodes]).wait_linked()
            eventually(lambda: len(prometheus.query("simplekv_ready == 1")) == 3, 20, "all nodes are scraped")
            yield SimpleNamespace(nodes=nodes, prometheus=prometheus)
        finally:
            prometheus.close()


def test_the_alerts_do_what_their_cases_say():
    promtool("check", "config", MONITORING / "prometheus.yml")
    promtool("test", "rules", MONITORING / "alerts-test.yml")


def test_the_page_shows_a_valid_configuration(tmp_path):
    (tmp_path / "prometheus.yml").write_text(re.search(r"^```yaml\n(.*?)^```", PAGE, re.M | re.S).group(1))
    shutil.copy(MONITORING / "alerts.yml", tmp_path)
    assert "1 rule files found" in promtool("check", "config", tmp_path / "prometheus.yml")


@pytest.fixture(scope="module")
def metrics(watched):
    """What a node answers to Prometheus."""
    login = base64.b64encode(f"metrics:{password_of('metrics')}".encode()).decode()
    status, text = get(f"127.0.0.1:{watched.nodes[0].options['http_port']}", "/metrics",
                       Authorization=f"Basic {login}")
    assert status == 200, text
    return text


def test_promtool_finds_no_fault_with_the_metrics(metrics):
    assert promtool("check", "metrics", text=metrics) == ""


def test_every_query_of_the_dashboard_has_data(watched):
    assert len(QUERIES) > 20
    for query in QUERIES:
        expression = query.replace("$job", "simple-kv").replace("$__rate_interval", RATE_INTERVAL)
        assert "$" not in expression

        def has_data(expression=expression):
            for node in watched.nodes:
                assert node.cmd("SET", "key", "value") == "OK" and node.cmd("GET", "key") == "value"
                node.cmd("GET", "nothing")
            return watched.prometheus.query(expression)
        eventually(has_data, 10, expression)


@pytest.fixture(scope="module")
def rules(watched):
    return [rule for group in watched.prometheus.ask("rules")["groups"] for rule in group["rules"]]


def test_every_alert_has_a_severity_and_a_section_of_the_manual(rules):
    assert {rule["labels"]["severity"] for rule in rules} == {"critical", "warning"}
    for rule in rules:
        path, anchor = rule["annotations"]["runbook"].split("#")
        headings = re.findall(r"^#+ (.*)$", (REPOSITORY / path).read_text(), re.M)
        assert anchor in [heading.lower().replace("'", "").replace(" ", "-") for heading in headings], rule["name"]


def test_every_metric_of_the_alerts_exists(watched, rules):
    names = {name for rule in rules for name in re.findall(r"\b(?:simplekv|process)_\w+", rule["query"])}
    assert len(names) > 10
    assert [name for name in names if not watched.prometheus.query(name)] == []


def test_the_general_alert_leaves_out_only_problems_that_exist_at_its_level(rules):
    table = (REPOSITORY / "include/kv/client/problems_table.h").read_text()
    levels = {name.lower().replace("_", "-"): "warning" if level in ("JOINING", "WARNING") else "critical"
              for name, level in re.findall(r" X\(([A-Z_]+), ([A-Z_]+),", table)}
    for rule in (rule for rule in rules if rule["name"] == "SimpleKvProblem"):
        left_out = "|".join(re.findall(r'id!~"(.*?)"', rule["query"])).split("|")
        assert {levels.get(name) for name in left_out} == {rule["labels"]["severity"]}


def test_a_pause_raises_the_general_alert(watched):
    node = watched.nodes[0]
    alert = ("SimpleKvProblem", f"127.0.0.1:{node.options['http_port']}")
    assert node.cmd("CLIENT", "PAUSE", 600_000, "WRITE") == "OK"
    try:
        eventually(lambda: alert in watched.prometheus.alerts(), 30, "the alert")
    finally:
        node.cmd("CLIENT", "UNPAUSE")
    eventually(lambda: alert not in watched.prometheus.alerts(), 30, "the end of the alert")


def test_an_old_off_site_copy_raises_an_alert(watched):
    node = watched.nodes[0]
    assert node.cmd("SET", "key", "value") == "OK"
    node.options["offsite_file"].touch()
    os.utime(node.options["offsite_file"], (1000, 1000))
    alert = ("SimpleKvOffsiteOld", f"127.0.0.1:{node.options['http_port']}")
    eventually(lambda: alert in watched.prometheus.alerts(), 10, "the alert")
    node.options["offsite_file"].touch()
    eventually(lambda: alert not in watched.prometheus.alerts(), 10, "the end of the alert")


def test_only_a_node_that_is_down_raises_an_alert(watched):
    def evaluated():
        groups = watched.prometheus.ask("rules")["groups"]
        return all(rule["health"] == "ok" for group in groups for rule in group["rules"])
    eventually(evaluated, 10, "Prometheus has evaluated all rules")
    eventually(lambda: watched.prometheus.alerts() == set(), 10, "no alert is left from the start of the nodes")
    lost = watched.nodes[2]
    lost.stop()
    expected = {("SimpleKvNodeDown", f"127.0.0.1:{lost.options['http_port']}")}
    eventually(lambda: watched.prometheus.alerts() == expected, 10, "the alert, and no other")
