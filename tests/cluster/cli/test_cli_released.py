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
    "test_cli.py::test_status_knows_the_states_of_older_versions_too",
    "test_cli.py::test_status_shows_a_lost_leader_and_forget_brings_one_back",
    "test_cli.py::test_top_redraws_on_a_terminal_until_q",
    "test_cli.py::test_top_shows_once_what_all_nodes_do",
    "test_cli_backup.py::test_every_type_comes_back_whole",
    "test_cli_backup.py::test_files_pass_through_a_container_that_cannot_run_the_subcommands",
    "test_cli_good_backup.py::test_a_majority_with_a_wiped_node_proves_nothing",
    "test_cli_good_backup.py::test_a_node_that_is_cut_off_is_passed_over_or_named",
    "test_cli_good_backup.py::test_a_user_without_info_is_warned_only_if_the_node_cannot_confirm",
    "test_cli_install.py::test_an_installation_outside_of_usr_writes_nowhere_else",
    "test_cli_majority.py::test_a_function_stays_in_one_library",
    "test_cli_majority.py::test_a_peer_with_a_full_disk_does_not_count",
    "test_cli_majority.py::test_the_lower_limit_of_a_peer_is_known_before",
    "test_cli_mishaps.py::test_a_script_is_told_the_rewind_that_brings_values_back",
    "test_cli_mishaps.py::test_ctrl_c_ends_the_script_although_its_child_ends_normally",
    "test_cli_mishaps.py::test_partial_needs_no_program",
    "test_cli_other_machines.py::test_up_names_docker_and_installs_nothing_where_it_cannot_build",
    "test_cli_restore.py::test_a_full_tmpdir_is_named_and_a_plain_backup_needs_none",
    "test_cli_restore.py::test_no_rewind_is_promised_without_a_history_and_scripts_hear_nothing",
    "test_cli_restore.py::test_the_printed_rewind_brings_replaced_values_back",
    "test_cli_restore.py::test_the_released_flag_still_routes_and_joins",
    "test_cli_restore.py::test_without_the_program_the_node_checks_first_and_a_missing_majority_gets_a_warning",
    "test_cli_rewind_database.py::test_before_flush_means_the_flush_of_that_database",
    "test_cli_rewind_database.py::test_one_database_goes_into_a_file_and_comes_out_of_one",
    "test_cli_rewind_database.py::test_the_preview_gives_the_command_that_undoes_only_the_flush",
    "test_cli_rewind_histories.py::test_one_folder_has_the_histories_of_all_shards_and_a_missing_one_is_noticed",
    "test_cli_rewind_room.py::test_a_flush_that_has_left_the_history_needs_consent",
    "test_cli_rewind_room.py::test_a_second_flush_can_be_undone_beyond_the_size_limit",
    "test_cli_rewind_room.py::test_the_history_stays_for_the_second_try",
    "test_cli_rewind_safety.py::test_a_recovery_fails_if_the_planned_users_cannot_be_stored",
    "test_cli_rewind_safety.py::test_a_recovery_into_fewer_shards_names_the_users_that_it_leaves_out",
    "test_cli_rewind_safety.py::test_one_address_is_enough_to_give_each_shard_its_own_users",
    "test_cli_rewind_safety.py::test_stored_users_come_back_only_into_a_cluster_that_never_had_any",
    "test_cli_rewind_safety.py::test_stored_users_come_back_through_a_forwarded_port_and_stay_out_of_another_cluster",
    "test_cli_rewind_safety.py::test_users_that_lacked_a_right_come_back_in_a_second_run",
    "test_cli_rewind_trouble.py::test_a_flush_before_the_shard_has_stored_its_map_is_undone",
    "test_cli_status.py::test_node1_is_the_default_node_if_no_member_has_that_name",
    "test_cli_status.py::test_the_script_takes_names_from_the_nodes_and_not_from_their_order",
    "test_cli_up.py::test_a_node_joins_those_that_an_older_version_has_started",
    "test_cli_up.py::test_a_node_that_does_not_answer_restarts_only_if_the_others_can_do_without_it",
    "test_cli_up.py::test_a_node_that_was_cut_off_a_moment_ago_may_be_needed",
    "test_cli_up.py::test_a_restart_does_not_take_the_word_of_another_shard",
    "test_cli_up.py::test_a_restart_does_not_wait_if_the_cluster_always_needs_the_node",
    "test_cli_up.py::test_a_restart_leaves_a_needed_node_running",
    "test_cli_up.py::test_a_restart_that_fails_at_the_first_node_leaves_the_others_alone",
    "test_cli_up.py::test_data_stays_through_down_and_up",
    "test_cli_up.py::test_no_node_loses_its_password_by_accident",
    "test_cli_voters.py::test_failover_moves_the_lead",
    "test_cli_voters.py::test_forget_does_not_warn_of_nodes_that_it_forgets",
    "test_cli_voters.py::test_forget_removes_running_nodes_and_status_names_the_remaining_voters",
    "test_cli_voters.py::test_forget_succeeds_if_only_some_nodes_know_the_name",
    "test_cli_voters.py::test_forget_takes_several_running_nodes",
    "test_cli_voters.py::test_forget_warns_of_a_node_that_may_return",
    "test_cli_voters.py::test_safe_to_stop_needs_no_http_port",
    "test_cli_voters.py::test_status_and_forget_keep_shards_apart",
    "test_cli_voters.py::test_without_leader_ports_status_names_a_stranger_and_forget_needs_a_stopped_node",
}
# Single cases of tests whose other cases must still pass.
OUTDATED_CASES = [
    "test_a_new_cluster_has_lost_nothing[voters]",  # its harness starts only two of three --peers
    "test_an_unknown_command_gets_the_nearest_one_suggested[log-logs]",  # log is a command
    "test_wrong_usage_says_what_would_be_right[arguments31-node1",  # top needs the program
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
