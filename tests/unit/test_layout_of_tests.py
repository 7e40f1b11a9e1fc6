"""No file imports a test file, and each cluster test is in a folder that tests/cluster/README.md describes."""

import ast
import pathlib
import re

import pytest

TESTS = pathlib.Path(__file__).resolve().parents[1]
CLUSTER = TESTS / "cluster"


def imported_tests(source):
    names = []
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import):
            names += [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            names += [f"{node.module or ''}.{alias.name}" for alias in node.names]
    return [name for name in names if re.search(r"(^|\.)test_", name)]


def test_no_file_imports_a_test_file():
    faults = [f"{path.relative_to(TESTS)} imports {name}"
              for path in sorted(TESTS.rglob("*.py")) for name in imported_tests(path.read_text())]
    assert faults == [], "move what tests share into a module, such as one of tests/cluster/harness"


@pytest.mark.parametrize("source, found", [
    ("import os, test_chart", ["test_chart"]),
    ("from test_page import page_of", ["test_page.page_of"]),
    ("def later():\n    from server import test_page", ["server.test_page"]),
    ("from kvtest import latest_log", []),
])
def test_an_import_of_a_test_file_is_found(source, found):
    assert imported_tests(source) == found


def test_each_cluster_test_is_in_a_folder_of_the_readme():
    described = set(re.findall(r"^\| `(\w+)` \|", (CLUSTER / "README.md").read_text(), re.M))
    folders = {str(path.parent.relative_to(CLUSTER)) for path in CLUSTER.rglob("test_*.py")}
    assert folders == described - {"harness", "data"}


@pytest.mark.parametrize("name", ["short.txt", "sanitized.txt", "races.txt"])
def test_the_listed_cluster_tests_exist(name):
    listed = re.findall(r"^([\w/.]+)(?:::(\w+))?", (CLUSTER / name).read_text(), re.M)
    assert listed and [path for path, _ in listed if not (CLUSTER / path).exists()] == []
    assert [test for path, test in listed if test and f"def {test}(" not in (CLUSTER / path).read_text()] == []
