"""The metrics of a gateway, and of a node with every feature that adds metrics."""

import re
from collections.abc import Iterator

from gateway import start_gateway
from kvtest import Lab, eventually, free_ports
from leadertest import prepare_nodes
from manual import table
from securitytest import Authority
from webtest import Web

PAGE = "reference/metrics.md"
# A metric belongs to the first block whose pattern occurs in its name.
BLOCKS = {"gateway": "_gateway_",
          "process": "^process_",
          "shards": "_shards_",
          "leader": "leader|voter|resumed|safe_to_stop|both_ports|differs|_host|bootstrap|merged|old_disk",
          "disk": "disk|journal|snapshot|history|backup|offsite",
          "replication": "peer|link|majority|acks|look_ups|timeouts|on_region|records|backlog|deltas|scrubs"
                         "|divergence|wrong_port",
          "clients": "client|connections|command|duration|output",
          "data": "key|memory|tombstone",
          "node": ""}
KINDS = {"_total": "counter", "_duration_seconds": "histogram", "": "gauge"}  # as the page says


def scrape(lab: Lab) -> str:
    certificate, key = Authority(lab.directory, "authority").sign("node")
    node, peer = prepare_nodes(lab, 2, tls_cert=certificate, tls_key=key)
    node.options.update(http_port=free_ports(1)[0], backup_dir=lab.directory / "backups",
                        offsite_file=lab.directory / "copied")
    gateway = start_gateway(lab, [node.start(), peer.start()])
    node.info()  # labels show only in samples, which need a command and a connected peer

    def with_peer() -> str:
        text = Web(node).ask("/metrics")[1]
        return text if "simplekv_peer_lag_seconds{" in text else ""
    return eventually(with_peer, 30, "the node hears its peer") + Web(gateway).ask("/metrics")[1]


def rows(text: str) -> Iterator[tuple[str, list[str]]]:
    for name, help_text, kind in sorted(set(re.findall(r"^# HELP (\w+) (.*?)\.?\n# TYPE \1 (\w+)$", text, re.M))):
        assert kind == next(KINDS[end] for end in KINDS if name.endswith(end)), name
        sample = re.findall(rf"^{name}(?:_sum)?\b.*", text, re.M)[0]
        labels = ",".join(re.findall(r'(\w+)="', sample))
        meaning, _, fields = help_text.partition(". In INFO: ")
        yield name, [f"`{name}{{{labels}}}`" if labels else f"`{name}`",
                     re.sub(r"\B(--|/)[a-z-]+|\w+_\w+", r"`\g<0>`", meaning), re.sub(r"\w+", r"`\g<0>`", fields)]


def blocks(lab: Lab) -> dict[str, str]:
    groups: dict[str, list[list[str]]] = {block: [] for block in BLOCKS}
    for name, row in rows(scrape(lab)):
        groups[next(block for block, pattern in BLOCKS.items() if re.search(pattern, name))].append(row)
    tables = {}
    for block, group in groups.items():
        columns = 3 if any(row[2] for row in group) else 2
        tables[block] = table(["metric", "meaning", "in `INFO`"][:columns], (row[:columns] for row in group))
    return tables
