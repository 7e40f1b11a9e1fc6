"""The runbook ends with the rows of problems_table.h. Run this file as a program to write them there."""

import ast
import pathlib
import re

ROOT = pathlib.Path(__file__).resolve().parents[2]
RUNBOOK = ROOT / "docs/guide/runbook.md"
HEADINGS = "| problem | effect | what to do |\n"
EFFECTS = {"JOINING": "`joining`", "READONLY": "`readonly`", "NOT_READY": "not ready", "ERRORS": "errors",
           "WARNING": "warning"}
MARKS = {"node": "NODE", "other": "OTHER", "address": "ADDRESS", "detail": "…", "path": "PATH", "n": "N", "limit": "M"}


def runbook() -> str:
    source = next(ROOT.glob("include/**/problems_table.h")).read_text().replace("\\\n", "")
    rows = re.findall(r'X\(\w+, (\w+), \w+,((?:\s*"[^"]*",?)+)\)', source)
    assert len(rows) == len(re.findall(r" X\(\s*[A-Z]", source))
    table = "|---|---|---|\n"
    for level, texts in rows:
        section, title, line, advice = (text.format(**MARKS) for text in ast.literal_eval(f"({texts})"))
        names = [title] if line in ("", "…", title.lower()) else [title, f"`{line}`"]
        advice = advice.removeprefix("…. ") + (f" [More](#{section})" if section else "")
        table += f"| {'<br>'.join(filter(None, names))} | {EFFECTS[level]} | {advice} |\n"
    return RUNBOOK.read_text().split(HEADINGS)[0] + HEADINGS + table


def test_the_runbook_lists_every_problem() -> None:
    assert RUNBOOK.read_text() == runbook(), f"run: python3 {__file__}"


if __name__ == "__main__":
    RUNBOOK.write_text(runbook())
