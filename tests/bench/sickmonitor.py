"""What the operator sees during a case of sick.py: `status`, and the alerts."""

from __future__ import annotations

import http.client
import itertools
import json
import random
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.append(str(Path(__file__).parents[1] / "cluster" / "harness"))

from kvtest import REPOSITORY, Node, clean_environment  # noqa: E402
from sickmachines import APP, MONITOR, GatewayCluster  # noqa: E402
from webtest import Web  # noqa: E402

RULES = REPOSITORY / "docker" / "monitoring" / "alerts.yml"
MINUTES, SCRAPES_A_MINUTE = 16, 4

Scrape = dict[str, float]


class Monitor:
    """Runs `status` once, and scrapes all processes until the time `till`."""

    def __init__(self, store: GatewayCluster, till: float) -> None:
        self.store, self.till, self.host = store, till, store.machines.net[MONITOR]
        threads = ThreadPoolExecutor(len(store.nodes) + 2)
        self.status = threads.submit(self._run_status)
        self.scrapes = {node.name: threads.submit(self._scrape, node) for node in [*store.cluster, store.gateway]}
        threads.shutdown(wait=False)

    def _run_status(self) -> subprocess.CompletedProcess[str]:
        nodes = ",".join(f"{node.name}={node.address}" for node in self.store.cluster)
        with self.host.entered():
            return subprocess.run([self.store.gateway.binary, "status"], env=clean_environment({"KV_NODES": nodes}),
                                  stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)

    def _scrape(self, node: Node) -> list[Scrape]:
        scrapes: list[Scrape] = []
        while True:
            try:
                with self.host.entered():
                    scrape: Scrape = {**Web(node, node.host).metrics(), "up": 1}
            except (OSError, http.client.HTTPException, AssertionError):
                scrape = {"up": 0}
            if time.monotonic() > self.till:
                return scrapes or [{"up": 0}]
            scrapes.append(scrape)
            time.sleep(random.uniform(0.5, 2))

    def _series(self) -> Iterator[dict[str, str]]:
        used = set(re.findall(r"\w+", RULES.read_text()))
        for host, scrapes in self.scrapes.items():
            repeated = list(itertools.islice(itertools.cycle(scrapes.result()), MINUTES * SCRAPES_A_MINUTE + 1))
            for key in {key for scrape in scrapes.result() for key in scrape}:
                name, _, labels = key.rstrip("}").partition("{")
                if name in used:
                    yield {"series": f'{name}{{job="simple-kv",instance="{host}",{labels}}}',
                           "values": " ".join(str(scrape.get(key, "stale")) for scrape in repeated)}

    def alerts(self) -> list[str]:
        """The alerts that fire if the scrapes repeat for MINUTES. promtool lists them, because it expects none."""
        if not shutil.which("promtool"):
            return ["?"]
        interval, path = f"{60 // SCRAPES_A_MINUTE}s", self.store.machines.directory / "alerts.json"
        test = {"interval": interval, "input_series": list(self._series()),
                "promql_expr_test": [{"expr": 'ALERTS{alertstate="firing"}', "eval_time": f"{MINUTES}m"}]}
        path.write_text(json.dumps({"rule_files": [str(RULES)], "evaluation_interval": interval, "tests": [test]}))
        done = subprocess.run(["promtool", "test", "rules", path], stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              text=True, check=False)
        fired = re.findall(r'alertname="SimpleKv(\w+)"([^}]*)', done.stdout)
        if done.returncode != 0 and not fired:
            raise RuntimeError(f"promtool: {done.stdout}")
        return sorted({name + "@gateway" * (f'instance="{APP}"' in labels) for name, labels in fired})
