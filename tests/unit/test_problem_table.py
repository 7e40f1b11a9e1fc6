"""The rows of problems_table.h name sections that the runbook has."""

import pathlib
import re

ROOT = pathlib.Path(__file__).resolve().parents[2]


def test_the_runbook_has_the_section_of_every_problem() -> None:
    source = next(ROOT.glob("include/**/problems_table.h")).read_text().replace("\\\n", "")
    sections = re.findall(r'X\(\w+,\s*\w+,\s*\w+,\s*"([^"]*)"', source)
    assert len(sections) == len(re.findall(r" X\(\s*[A-Z]", source)) > 0
    headings = re.findall(r"^#+ (.*)$", (ROOT / "docs/guide/runbook.md").read_text(), re.M)
    anchors = {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}
    assert [section for section in sections if section and section not in anchors] == []
