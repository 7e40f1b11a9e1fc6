"""Without BUILD_TESTS, CMake compiles the files of a folder as one unit. The builds of the tests do not."""

import json
import pathlib
import shlex
import subprocess

ROOT = pathlib.Path(__file__).resolve().parents[2]


def test_no_two_files_of_a_folder_define_the_same_name(tmp_path):
    subprocess.run(["cmake", "-S", ROOT, "-B", tmp_path, "-G", "Ninja"], check=True)
    units = [entry["command"] for entry in json.loads((tmp_path / "compile_commands.json").read_text())
             if pathlib.Path(entry["file"]).parent.name == "Unity"]
    assert units
    said = "".join(subprocess.run([*shlex.split(command), "-fsyntax-only"], cwd=tmp_path, capture_output=True,
                                  text=True).stderr for command in units)
    assert not said, f"give each static function, type and macro a name that is unique in its folder:\n{said}"
