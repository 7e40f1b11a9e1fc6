"""The generated parts of the manual.

Each module of this package has PAGE, a path below docs/, and blocks(lab), which returns Markdown by name.
In the page, a block stands between the lines <!-- generated: NAME --> and <!-- end -->.
"""

import importlib
import pkgutil
import re
from collections.abc import Iterable, Sequence
from pathlib import Path

from kvtest import REPOSITORY, Lab

SOURCES = [module.name for module in pkgutil.iter_modules(__path__)]
BLOCK = re.compile(r"^(<!-- generated: (\S+) -->\n).*?^(<!-- end -->)$", re.M | re.S)


def table(headings: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    first, *others = ("| " + " | ".join(cell.replace("|", "\\|") for cell in cells) + " |\n"
                      for cells in [headings, *rows])
    return first + "|---" * len(headings) + "|\n" + "".join(others)


def generate(source: str, lab: Lab) -> tuple[Path, str]:
    """Returns the page of one of SOURCES, and the text that it must have."""
    module = importlib.import_module(f"manual.{source}")
    page, blocks = REPOSITORY / "docs" / module.PAGE, module.blocks(lab)
    text = page.read_text()
    if unmatched := {found[2] for found in BLOCK.finditer(text)} ^ set(blocks):
        raise LookupError(f"only one of {page} and manual/{source}.py has the blocks {sorted(unmatched)}")
    return page, BLOCK.sub(lambda found: f"{found[1]}\n{blocks[found[2]].strip()}\n\n{found[3]}", text)
