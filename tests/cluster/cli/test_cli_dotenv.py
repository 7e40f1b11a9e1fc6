"""References in the file .env, on Linux and on an imitated Mac. No node runs: a missing file shows its path."""

import shutil
from pathlib import Path

import pytest

from clitest import CLI, USAGE, Cli, fails
from kvtest import REPOSITORY
from oldshell import like_a_mac

DOCKER = """#!/bin/sh
[ "$1" = run ] || exit 0
echo "there is no file $KV_PASSWORD_FILE (mounted)" >&2
exit 2
"""
GIVEN = {"OUTER": "outer", "EMPTY": "", "PORT": "7"}  # the script has a variable PORT, too


@pytest.fixture(params=["linux", "mac"])
def cli(request: pytest.FixtureRequest, tmp_path: Path) -> Cli:
    shutil.copytree(REPOSITORY / "src/cli", tmp_path / "src/cli")
    variables = {}
    if request.param == "mac":
        variables = like_a_mac(tmp_path / "bin")
        (tmp_path / "bin/docker").write_text(DOCKER)
        (tmp_path / "bin/docker").chmod(0o755)
    return Cli("", script=shutil.copy(CLI, tmp_path), **GIVEN, **variables)


def test_references_are_read_as_compose_reads_them(cli: Cli, tmp_path: Path) -> None:
    root = tmp_path.resolve()
    for text, path in [
        ("SECRETS=.\nKV_PASSWORD_FILE=${SECRETS}/kv.secret", f"{root}/./kv.secret"),
        ("KV_PASSWORD_FILE=${FILE:-./kv.secret} # a comment", f"{root}/./kv.secret"),
        ("OUTER=file\nKV_PASSWORD_FILE=/$OUTER.${OUTER:-x}.$PORT.$LATER.$IMAGE\nLATER=x", "/outer.outer.7.."),
        ("KV_PASSWORD_FILE=/${EMPTY:-a}.${EMPTY-b}.${NONE-c}.${EMPTY:+d}.${EMPTY+e}.${NONE+f}", "/a..c..e."),
        ("a=1\n export b = \"$a 2\"\r\nKV_PASSWORD_FILE=\"/${NONE:-${NONE:-$b}}}\"", "/1 2}"),
        ("\ufeffA='$OUTER'\n# A=x\nKV_PASSWORD_FILE=/$A.$$OUTER.$.$(exit)`exit`*", "/$OUTER.$OUTER.$.$(exit)`exit`*"),
        ("OTHER=${\nKV_PASSWORD_FILE=/${OUTER:?}.${OUTER:-${NONE:?}}", "/outer.outer"),
    ]:
        (tmp_path / ".env").write_text(text)
        fails(cli("get", "key"), USAGE, f"there is no file {path} (")


def test_a_reference_that_compose_refuses_is_an_error(cli: Cli, tmp_path: Path) -> None:
    for value, reason in [("${FILE", "${NAME}"), ("${FILE:-x", "${NAME}"), ("${}", "${NAME}"), ("${A:=x}", "${NAME}"),
                          ("${EMPTY:?set it}", "needs the variable EMPTY: set it")]:
        (tmp_path / ".env").write_text(f"KV_PASSWORD_FILE={value}\n")
        fails(cli("get", "key"), USAGE, "KV_PASSWORD_FILE in ", reason)
    fails(cli("get", "key", env={"KV_PASSWORD_FILE": "/given"}), USAGE, "there is no file /given (")
