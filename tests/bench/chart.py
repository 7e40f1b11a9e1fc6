"""Draws the README's chart from the measured tables."""

from __future__ import annotations

import re

# A heading, the table's name, the columns of simple-kv and of the others, and a label for each chosen row.
GROUPS: list[tuple[str, str, int, list[int], dict[str, str]]] = [
    ("CPU time, one node", "strings", 1, [2, 3], {"`SET`, P=1": "SET", "`SET`, P=16": "SET, pipelined"}),
    ("", "programs", 1, [2, 3], {"small hash: `HGETALL`": "HGETALL, pipelined",
                                 "small sorted set: `ZADD`": "ZADD, pipelined", "a job of BullMQ": "a job of BullMQ"}),
    ("CPU time, leader of three, beside a Redis that does not wait for its replicas", "three", 1, [3],
     {"`SET`, P=1": "SET", "`SET`, P=16": "SET, pipelined", "a job of BullMQ": "a job of BullMQ",
      "a job of a steady queue": "a job of a steady queue"}),
    ("", "worst", 1, [2], {"`ZUNIONSTORE` of two": "a large ZUNIONSTORE", "`COPY` of a list": "COPY of a long list"}),
    ("One node with 500,000 keys", "large", 1, [2, 3],
     {"latency of `SET`, 99.9th percentile": "latency, 99.9th percentile",
      "the same, during a snapshot": "the same, during a snapshot", "`BGSAVE`, CPU time": "CPU time of BGSAVE",
      "a start": "time of a start", "a new node or replica joins": "time of a join"}),
    ("Memory, in a cluster", "memory", 2, [3, 4],
     {title: title for title in ("string of 16 bytes", "hash of 10 fields", "counter of a rate limiter",
                                 "set of 200 integers", "HyperLogLog of 100")}),
]
WIDTH, LEFT, PIXELS_OF_OTHER, LINE = 660, 190, 220, 22
LONGEST = 1.85  # a longer bar is cut off


def read_table(document: str, table: str) -> dict[str, list[str]]:
    """Returns the cells of each row, by its title."""
    lines = document.split(f"<!-- {table} -->\n\n")[1].split("\n\n")[0].splitlines()[2:]
    return {line.split("|")[1].strip(): line.split("|")[1:] for line in lines}


def share(cells: list[str], ours: int, others: list[int]) -> list[float]:
    """Returns what simple-kv needs, as a part of what the best other server needs, and then the ends of its interval,
    if it has one."""
    own, *theirs = ([float(word) for word in re.findall(r"[\d.]+", cells[column])] for column in (ours, *others))
    return [(1 if "×" in cells[others[0]] else own[0]) / max(figure, 0.005) for figure in min(theirs)]


def bar(y: int, label: str, parts: list[float]) -> str:
    width, *ends = (round(min(part, LONGEST) * PIXELS_OF_OTHER) for part in parts)
    return (f'<text x="{LEFT - 8}" y="{y}" text-anchor="end">{label}</text>'
            f'<rect x="{LEFT}" y="{y - 12}" width="{width}" height="15" fill="{"#27b" if parts[0] <= 1 else "#d83"}"/>'
            f'<path d="M{LEFT + PIXELS_OF_OTHER} {y - 15}v{LINE}" stroke="#222"/>'
            + (f'<path d="M{LEFT + ends[1]} {y - 8}v7m0-3.5H{LEFT + ends[0]}m0-3.5v7" stroke="#222" fill="none"/>'
               if ends else "")
            + f'<text x="{LEFT + max(width, *ends, PIXELS_OF_OTHER) + 6}" y="{y}">{parts[0] * 100:.0f} %</text>')


def draw(document: str) -> str:
    y = LINE
    shapes = [f'<text x="10" y="{y}">What simple-kv needs. The line is the better of Redis and Valkey; '
              'shorter is better.</text>']
    for heading, table, ours, others, rows in GROUPS:
        cells = read_table(document, table)
        if not cells:  # not measured yet
            continue
        if heading:
            y += LINE + 8
            shapes.append(f'<text x="10" y="{y}" font-weight="bold">{heading}</text>')
        for title, label in rows.items():
            y += LINE
            shapes.append(bar(y, label, share(cells[title], ours, others)))
    return "\n".join([f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{y + LINE}" fill="#222" '
                      'font-family="sans-serif" font-size="13">', '<rect width="100%" height="100%" fill="#fff"/>',
                      *shapes, "</svg>\n"])
