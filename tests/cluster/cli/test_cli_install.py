"""`cmake --install`, as a user does it who may write only to a directory of their own."""

import shutil
import subprocess
from pathlib import Path

from kvtest import BINARY, REPOSITORY, free_ports


def test_an_installation_outside_of_usr_writes_nowhere_else(tmp_path):
    build, home = tmp_path / "build", tmp_path / "home"
    subprocess.run(["cmake", "-S", REPOSITORY, "-B", build, "-G", "Ninja"], check=True, capture_output=True)
    shutil.copy(BINARY, build / "simple-kv")
    done = subprocess.run(["cmake", "--install", build, "--prefix", home], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    installed = (build / "install_manifest.txt").read_text().splitlines()
    assert installed and all(home in Path(path).parents for path in installed), installed
    only_in_tree = {"README.md", "env.sh", "dotenv.sh", "portable.sh"}
    parts = {part.name for part in (REPOSITORY / "src/cli").iterdir()} - only_in_tree
    assert parts <= {Path(path).name for path in installed}
    for program in "simple-kv", "kv-cli":
        shown = subprocess.run([home / "bin" / program, "--version"], capture_output=True, check=True, text=True)
        assert shown.stdout.startswith(program)
    as_cron = {"PATH": "/usr/bin:/bin", "KV_NODES": f"127.0.0.1:{free_ports(1)[0]}"}
    done = subprocess.run([home / "bin/kv-cli", "backup", "-"], capture_output=True, text=True, env=as_cron)
    assert "cannot reach" in done.stderr, "kv-cli runs the program beside it"


def test_folders_that_pass_paths_between_their_files_compile_without_warnings(tmp_path):
    """The compiler sees that a path can be cut only if a folder is one unit, which it never is in the tests' builds."""
    subprocess.run(["cmake", "-S", REPOSITORY, "-B", tmp_path, "-G", "Ninja", "-DCMAKE_BUILD_TYPE=Release"],
                   check=True, capture_output=True)
    units = [f"CMakeFiles/kv_server.dir/Unity/unity_src_tools_{folder}_c.c.o" for folder in ("shared", "history")]
    said = subprocess.run(["ninja", "-C", tmp_path, *units], check=True, capture_output=True, text=True).stdout
    assert "warning" not in said.replace(str(tmp_path), ""), said
