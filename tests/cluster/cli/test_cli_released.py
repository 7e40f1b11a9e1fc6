"""The last release's own tests of kv-cli.sh, against today's script and program.

A test that is still the same runs as one of today's tests, and not here again. With KV_LONG, all run here."""

import ast
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from kvtest import BINARY, REPOSITORY
from released import LAST, unpack_release

HERE = Path(__file__).resolve()
TODAY = HERE.parents[1]
# Tests of the last release that demand a fault, a wording, an internal or luck. Empty both lists after a release.
OUTDATED: set[str] = {
    "test_cli.py::test_n_chooses_the_node_in_every_spelling",
    "test_cli_install.py::test_an_installation_outside_of_usr_writes_nowhere_else",
    "test_cli_install.py::test_folders_that_pass_paths_between_their_files_compile_without_warnings",
    "test_cli_rewind_places.py::test_the_directory_of_another_cluster_is_never_taken",
    "test_cli_rewind_safety.py::test_a_recovery_fails_if_the_planned_users_cannot_be_stored",
    "test_cli_rewind_safety.py::test_a_tool_on_the_disk_of_a_node_costs_no_history",
    "test_cli_rewind_safety.py::test_stored_users_come_back_only_into_a_cluster_that_never_had_any",
    "test_cli_rewind_safety.py::test_users_that_lacked_a_right_come_back_in_a_second_run",
    "test_cli_rewind_trouble.py::test_a_history_that_has_stopped_serves_only_while_the_cluster_is_idle",
    "test_cli_up.py::test_a_restart_does_not_wait_if_the_cluster_always_needs_the_node",
    "test_cli_up.py::test_a_restart_that_fails_at_the_first_node_leaves_the_others_alone",
    "test_cli_up.py::test_data_stays_through_down_and_up",
    "test_cli_up.py::test_no_node_loses_its_password_by_accident",
}
# Single cases of tests whose other cases must still pass.
OUTDATED_CASES: list[str] = [
    "test_a_command_explains_itself_where_no_key_can_be_meant[top]",  # the program prints that help
]


def find(folder, name):
    """The file of this name, in whichever subfolder a version keeps it. The path need not exist."""
    return next(folder.rglob(name), folder / name)


def read_tests(path):
    """Returns {name: code} of the file's tests, and the set of its other statements except imports and docstrings."""
    tests, others = {}, set()
    for statement in ast.parse(path.read_text() if path.exists() else "").body:
        if isinstance(statement, ast.FunctionDef) and statement.name.startswith("test_"):
            tests[statement.name] = ast.dump(statement)
        elif not isinstance(statement, (ast.Import, ast.ImportFrom, ast.Expr)):
            others.add(ast.dump(statement))
    return tests, others


def has_same_helpers(released):
    return read_tests(released)[1] <= read_tests(find(TODAY, released.name))[1]


def changed_tests(folder):
    """Yields the released tests that were changed or removed since, or whose helpers were."""
    harness = [find(folder, "clitest.py"), find(folder, "sourcetree.py")]
    reuses = not os.environ.get("KV_LONG") and all(map(has_same_helpers, harness))
    for path in [find(folder, "test_cli.py"), *sorted(set(folder.rglob("test_cli_*.py")) - {find(folder, HERE.name)})]:
        today = read_tests(find(TODAY, path.name))[0] if reuses and has_same_helpers(path) else {}
        yield from (f"{path.name}::{name}" for name, code in read_tests(path)[0].items() if today.get(name) != code)


def test_the_tests_of_the_last_release_pass(tmp_path):
    tree = tmp_path / "tree"
    folder = tree / "tests/cluster"
    unpack_release(LAST, tree, "tests/cluster")
    for path in REPOSITORY.iterdir():
        if path.name != "tests":
            (tree / path.name).symlink_to(path)
    # The released reader refuses the files of a newer format.
    shutil.copy(find(TODAY, "backupfile.py"), find(folder, "backupfile.py"))
    # With its own ranges, the released harness would take the ports of a test that runs beside this one.
    harness, ports = find(folder, "kvtest.py"), re.compile(r"^PORTS = .*", re.M)
    harness.write_text(ports.sub(ports.findall(find(TODAY, "kvtest.py").read_text())[0], harness.read_text()))
    tests = list(changed_tests(folder))
    assert OUTDATED <= set(tests), "OUTDATED names a test that the last release lacks, or that is unchanged"
    tests = [test for test in tests if test not in OUTDATED]
    if tests:
        command = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", "--basetemp", tmp_path / "t",
                   "-k", " and ".join(f"not {case}" for case in OUTDATED_CASES), *tests]
        done = subprocess.run(command, cwd=find(folder, "test_cli.py").parent, capture_output=True, text=True,
                              env={**os.environ, "KV_BINARY": os.path.abspath(BINARY)})
        assert done.returncode == 0, done.stdout + done.stderr
