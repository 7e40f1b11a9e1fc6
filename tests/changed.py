"""Which files have changed since LAST_CHECKED, a commit that has passed the slow checks. tests/run.sh takes only those.

    changed.py FILE...    prints those of the files that have changed. The paths begin at the top of the repository

With KV_LONG, or without that commit in the history of git, every file counts as changed."""

import functools
import os
import subprocess
import sys
from pathlib import Path

LAST_CHECKED = "2b51c4a9"
ROOT = Path(__file__).resolve().parents[1]


def git(*words: str) -> str | None:
    """Returns the output, or None if git fails or is missing."""
    try:
        return subprocess.run(["git", *words], cwd=ROOT, capture_output=True, encoding="utf-8", check=True).stdout
    except (OSError, subprocess.CalledProcessError):
        return None


@functools.cache
def unchanged_files() -> frozenset[str]:
    checked = git("ls-tree", "-r", "-z", "--name-only", LAST_CHECKED)
    changed = git("diff", "-z", "--name-only", "--no-renames", "--relative", LAST_CHECKED, "--")
    if os.environ.get("KV_LONG") or checked is None or changed is None:
        return frozenset()
    return frozenset(checked.split("\0")) - frozenset(changed.split("\0"))


def has_changed(path: str) -> bool:
    """Edits that are not committed count, and so does a new file."""
    return path not in unchanged_files()


def checked_text(path: str) -> str:
    """Returns the file as LAST_CHECKED had it, or an empty text."""
    return git("show", f"{LAST_CHECKED}:./{path}") or ""


if __name__ == "__main__":
    for changed_path in filter(has_changed, sys.argv[1:]):
        print(changed_path)
