"""The comments and READMEs of the sources name only files that exist."""

import pathlib
import re

ROOT = pathlib.Path(__file__).resolve().parents[2]
FOLDERS = ("docs", "include", "src", "tests")
# Only names with a folder, or of C files: other endings also occur in examples.
NAME = re.compile(r"(?<![\w/.*<…-])(?:[\w-]+/)*\w[\w-]*\.[ch]\b(?![(\w]|\.\w)"
                  r"|(?<![\w/.])(?:docs|src|tests)/[\w/-]+\.\w+")
FOREIGN = {"ares.h", "xxhash.h"}  # of libraries


def endings():
    """Each path of the project, and its endings: a comment may leave out leading folders."""
    paths = [path.relative_to(ROOT).parts for folder in FOLDERS for path in (ROOT / folder).rglob("*.*")]
    return {"/".join(parts[first:]) for parts in paths for first in range(len(parts))}


def prose_of(path):
    text = path.read_text()
    return text if path.suffix == ".md" else "\n".join(re.findall(r"/\*.*?\*/", text, re.S))


def missing(path, known):
    return [name for name in NAME.findall(prose_of(path)) if name not in known and name not in FOREIGN]


def test_comments_name_only_files_that_exist():
    known = endings()
    paths = [path for folder in FOLDERS for path in sorted((ROOT / folder).rglob("*"))
             if path.suffix in (".c", ".h") or (path.suffix == ".md" and folder == "src")]
    assert paths
    assert [f"{path.relative_to(ROOT)}: {name}" for path in paths for name in missing(path, known)] == []


def test_a_name_that_leads_nowhere_is_found(tmp_path):
    path = tmp_path / "planted.c"
    path.write_text("/* See store.h, data/store.h, peer/store.h,\n * none.c and docs/none.md. */\nint a = b.c;\n")
    assert missing(path, endings()) == ["peer/store.h", "none.c", "docs/none.md"]
