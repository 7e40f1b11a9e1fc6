"""Draws the README's chart from the measured tables."""

from __future__ import annotations

import re

ENTRANCES = ["at the leader", "at all nodes", "through a gateway"]
# A heading, the table's name, the column with the ratio, and the chosen rows.
GROUPS = [
    ("CPU time of 3 nodes, beside 3 Redis behind HAProxy: 50 connections, no pipelines", "cluster-50", 5,
     [f"{load} {entrance}" for load in ("SET", "GET", "queue") for entrance in ENTRANCES]),
    ("The same with one connection", "cluster-1", 5,
     [f"{load} {entrance}" for load in ("SET", "GET") for entrance in ("at the leader", "through a gateway")]),
    ("The longest wait of a client", "stalls", 6,
     ["a snapshot", "the first eviction", "maxmemory is halved", "all keys expire at once"]),
    ("Large values and collections: CPU time", "values", 2, ["SET of 100 KB, defaults"]),
    ("", "worst", 3, ["COPY of a list"]),
    ("Memory", "memory", -1, ["string of 16 bytes", "counter of a rate limiter", "set of 200 integers"]),
]
WIDTH, LEFT, PIXELS_OF_OTHER, LINE = 660, 190, 220, 22
LONGEST = 1.85  # a longer bar is cut off


def read_table(document: str, table: str) -> dict[str, list[str]]:
    """Returns the cells of each row, by its title. A bold row begins the titles of the rows below it."""
    lines = document.split(f"<!-- {table} -->\n")[1].split("\n\n")[0].splitlines()[3:]
    rows, section = {}, ""
    for line in lines:
        cells = [cell.strip() for cell in line.replace("`", "").split("|")[1:-1]]
        if cells[0].startswith("**"):
            section = cells[0].strip("*") + " "
        else:
            rows[section + cells[0]] = cells
    return rows


def share(cell: str) -> list[float]:
    """Returns the ratio, if there is one, and then the ends of its interval, if it has one."""
    return [float(word) for word in re.findall(r"[\d.]+", cell.replace(",", ""))]


def bar(y: int, label: str, parts: list[float]) -> str:
    width, *ends = (round(min(part, LONGEST) * PIXELS_OF_OTHER) for part in parts)
    return (f'<text x="{LEFT - 8}" y="{y}" text-anchor="end">{label}</text>'
            f'<rect x="{LEFT}" y="{y - 12}" width="{width}" height="15" fill="{"#27b" if parts[0] <= 1 else "#d83"}"/>'
            f'<path d="M{LEFT + PIXELS_OF_OTHER} {y - 15}v{LINE}" stroke="#222"/>'
            + (f'<path d="M{LEFT + ends[1]} {y - 8}v7m0-3.5H{LEFT + ends[0]}m0-3.5v7" stroke="#222" fill="none"/>'
               if ends else "")
            + f'<text x="{LEFT + max(width, *ends, PIXELS_OF_OTHER) + 6}" y="{y}">{parts[0]:g}</text>')


def draw(document: str) -> str:
    y = LINE
    shapes = [f'<text x="10" y="{y}">simple-kv ÷ Redis. The line is Redis; shorter is better.</text>']
    for heading, table, column, rows in GROUPS:
        cells = read_table(document, table)
        if not cells:  # not measured yet
            continue
        if heading:
            y += LINE + 8
            shapes.append(f'<text x="10" y="{y}" font-weight="bold">{heading}</text>')
        for title in rows:
            if parts := share(cells[title][column]):
                y += LINE
                shapes.append(bar(y, title, parts))
    return "\n".join([f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{y + LINE}" fill="#222" '
                      'font-family="sans-serif" font-size="13">', '<rect width="100%" height="100%" fill="#fff"/>',
                      *shapes, "</svg>\n"])
