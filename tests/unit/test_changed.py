"""What tests/run.sh --full takes for changed since the last checked commit, in a small repository."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

TESTS = Path(__file__).resolve().parents[1]
FILES = {
    "src/a.c": "a", "src/b.c": "b", "tests/sim/checker.c": "", "tests/unit/test_a.c": "a_test",
    "tests/unit/test_other.c": "", "tests/sim/regressions": "--seed 1  # BY_SEED: a key is back\n",
    "tests/sim/mutations": "BY_TEST: a fault\n= a_test\nsrc/a.c\n- a\n+ x\n\nBY_SEED: a fault\nsrc/b.c\n- b\n+ y\n"}
BOTH = ["BY_TEST", "BY_SEED"]


def output(tree: Path, *command: str, **variables: str) -> list[str]:
    return subprocess.check_output(command, cwd=tree, text=True, env={"PATH": os.environ["PATH"], **variables}).split()


def planted(tree: Path, **variables: str) -> list[str]:
    code = "import mutations; print(*mutations.changed_names())"
    return output(tree / "tests/sim", sys.executable, "-c", code, **variables)


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    for words in "init -q", "add .", "-c user.name=a -c user.email=a@example.com commit -q -m release":
        output(tmp_path, "git", *words.split())
    (commit,) = output(tmp_path, "git", "rev-parse", "HEAD")
    script = re.sub("LAST_CHECKED = .*", f"LAST_CHECKED = {commit!r}", (TESTS / "changed.py").read_text())
    (tmp_path / "tests/changed.py").write_text(script)
    shutil.copy(TESTS / "sim/mutations.py", tmp_path / "tests/sim")
    return tmp_path


def test_edited_and_new_files_have_changed(tree: Path) -> None:
    for name in "src/b.c", "src/new.c":
        (tree / name).write_text("edited")
    changed = output(tree, sys.executable, "tests/changed.py", "src/a.c", "src/b.c", "src/new.c")
    assert changed == ["src/b.c", "src/new.c"]


@pytest.mark.parametrize("name, old, new, expected", [
    ("tests/unit/test_other.c", "", " ", []),
    ("src/a.c", "a", "a;", ["BY_TEST"]),
    ("src/b.c", "b", "b;", ["BY_SEED"]),
    ("tests/unit/test_a.c", "a_test", "a_test;", ["BY_TEST"]),
    ("tests/sim/checker.c", "", " ", ["BY_SEED"]),
    ("tests/sim/regressions", "1", "2", ["BY_SEED"]),
    ("tests/sim/mutations", "+ x", "+ z", ["BY_TEST"]),
    ("tests/sim/mutations", "BY_SEED", "NEW", ["NEW"])])
def test_a_planted_fault_runs_after_a_change(tree: Path, name: str, old: str, new: str, expected: list[str]) -> None:
    (tree / name).write_text(FILES[name].replace(old, new))
    assert planted(tree) == expected


def test_a_planted_fault_runs_after_its_test_was_deleted(tree: Path) -> None:
    (tree / "tests/unit/test_a.c").unlink()
    assert planted(tree) == ["BY_TEST"]


def test_everything_runs_with_long_and_without_the_history(tree: Path) -> None:
    assert planted(tree, KV_LONG="1") == BOTH
    shutil.rmtree(tree / ".git")
    assert planted(tree) == BOTH
    assert planted(tree, PATH="/nonexistent") == BOTH
