"""kv-cli.sh rewind: the accident, the question, and the way back."""

import os
import re
import signal
import subprocess

import pytest

from clitest import USAGE
from rewindcli import Rewinder, moment


@pytest.fixture
def node(kv):
    node = kv.node("a", data_dir=kv.directory / "a.data")
    node.write_many([("user:1", "ann"), ("user:2", "bob"), ("job", "old")])
    return node


@pytest.fixture
def cli(node, tmp_path):
    return Rewinder([node], tmp_path)


def data(node):
    return {key: node.cmd("GET", key) for key in node.lines("KEYS", "*")}


def test_status_shows_the_history_to_a_person_but_to_no_older_script(node, cli):
    on_terminal = subprocess.run(["script", "-qec", f"{cli.script} status", "/dev/null"], env=cli.environment(),
                                 stdin=subprocess.DEVNULL, capture_output=True, check=True)
    assert re.search(rb"\nhistory: \d+ s\r\n", on_terminal.stdout)
    assert re.search(rb"\nhistory: \d+ s\n", cli.out("status", "--history"))
    assert b"history" not in cli.out("status")


def test_the_printed_commands_undo_a_flush_and_then_the_rewind(node, cli):
    before = data(node)
    node.cmd("FLUSHALL")
    command = cli.rewind().splitlines()[-1]
    assert "--yes says that it may" in cli.paste(command, USAGE)
    assert "unchanged" in cli.paste(command + " --try")
    assert data(node) == {} and not cli.saved()

    shown = cli.paste(command + " --yes")
    assert data(node) == before and re.search(r"reached +20\S+ \S+ (UTC|[-+]\d)", shown)
    [saved] = cli.saved()
    assert saved.stat().st_mode & 0o777 == 0o600
    assert "OK 0 keys" in cli.paste(command + " --yes") and cli.saved() == [saved]

    assert "add --force" in cli.undo(shown, "--yes", status=1) and data(node) == before
    cli.undo(shown)
    assert data(node) == {} and len(cli.saved()) == 2


def test_writes_during_the_question_are_rewound_and_saved(node, cli):
    before, then = data(node), moment()
    node.cmd("SET", "job", "wrong")
    with cli.terminal(then) as terminal:
        terminal.wait("Rewind? [y/N]")
        node.write_many([("user:1", "late"), ("new", "late")])
        present = data(node)
        terminal.type("y")
        assert terminal.end() == 0 and "has changed since the question" in terminal.shown
    assert data(node) == before
    cli.undo(terminal.shown)
    assert data(node) == present


@pytest.mark.parametrize("answer", ["n", signal.SIGINT])
def test_without_a_yes_nothing_changes_and_no_file_stays(node, cli, answer):
    node.cmd("FLUSHALL")
    with cli.terminal("before-flush") as terminal:
        terminal.wait("Rewind? [y/N]")
        if answer == "n":
            terminal.type(answer)
        else:
            os.killpg(terminal.process.pid, answer)
        assert terminal.end() != 0 and "The cluster is unchanged" in terminal.shown
    assert data(node) == {} and not cli.saved() and not os.listdir(cli.scratch)


def test_a_pattern_limits_the_rewind_its_undo_and_the_output(node, cli):
    then = moment()
    node.write_many([("user:1", "wrong"), ("user:3", "new"), ("job", "next")])
    shown = cli.rewind(then, "--match", "user:*", "--keep-new", "--yes")
    assert data(node) == {"user:1": "ann", "user:2": "bob", "user:3": "new", "job": "next"}
    node.cmd("SET", "job", "last")
    cli.undo(shown)
    assert data(node) == {"user:1": "wrong", "user:2": "bob", "user:3": "new", "job": "last"}

    node.stop()
    cli.rewind(then, "--from", node.options["data_dir"], "--match=user:*", "--output", "users.backup.zst")
    node.start().wait_ready()
    cli.rewind("users.backup.zst", "--yes")
    assert data(node) == {"user:1": "ann", "user:2": "bob"}
