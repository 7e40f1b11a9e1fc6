"""Which files have changed since the last release. The slow checks of tests/run.sh take only those.

    changed.py FILE...    prints those of the files that have changed. The paths begin at the top of the repository

With KV_LONG, or without the release in the history of git, every file counts as changed."""

import functools
import os
import subprocess
import sys
from pathlib import Path

LAST_RELEASE = "06cadd0a"
ROOT = Path(__file__).resolve().parents[1]


def git(*words: str) -> str | None:
    """Returns the output, or None if git fails or is missing."""
    try:
        return subprocess.run(["git", *words], cwd=ROOT, capture_output=True, encoding="utf-8", check=True).stdout
    except (OSError, subprocess.CalledProcessError):
        return None


@functools.cache
def unchanged_files() -> frozenset[str]:
    released = git("ls-tree", "-r", "-z", "--name-only", LAST_RELEASE)
    changed = git("diff", "-z", "--name-only", "--no-renames", "--relative", LAST_RELEASE, "--")
    if os.environ.get("KV_LONG") or released is None or changed is None:
        return frozenset()
    return frozenset(released.split("\0")) - frozenset(changed.split("\0"))


def has_changed(path: str) -> bool:
    """Edits that are not committed count, and so does a new file."""
    return path not in unchanged_files()


def released_text(path: str) -> str:
    """Returns the file as the last release had it, or an empty text."""
    return git("show", f"{LAST_RELEASE}:./{path}") or ""


if __name__ == "__main__":
    for changed_path in filter(has_changed, sys.argv[1:]):
        print(changed_path)
