"""The program of the last release, and the files of all. tests/run.sh runs this file, to build it before the tests."""

import fcntl
import subprocess
from pathlib import Path

from shortrun import skip_in_short_run

REPOSITORY = Path(__file__).resolve().parents[3]
# The defaults of any earlier chart can live on in a Helm release.
COMMITS = {"0.3.0": "3f2658f8", "0.4.0": "e0135020", "0.5.0": "173fbff4", "0.6.0": "07238d58", "0.7.0": "da29f1b2",
           "0.8.0": "168f2fdd", "0.9.0": "2746c5ab", "0.10.0": "0316fca5", "0.11.0": "a6d6cba7",
           "0.12.0": "06cadd0a"}
LAST = "0.12.0"


def unpack_release(version, directory, *paths):
    """Writes these files and folders of the repository into the directory, as that version had them."""
    skip_in_short_run("the history of git")
    directory.mkdir(parents=True, exist_ok=True)
    archive = subprocess.check_output(["git", "archive", COMMITS[version], *paths], cwd=REPOSITORY)
    subprocess.run(["tar", "-x", "-C", directory], input=archive, check=True)


def released_program(version):
    """Builds it once, without optimization."""
    assert version == LAST, "freeze the files of earlier versions in tests/cluster/data"
    skip_in_short_run("the history of git")
    directory = REPOSITORY / "build-test" / f"released-{COMMITS[version]}"
    source = directory / "source"
    directory.mkdir(parents=True, exist_ok=True)
    with open(directory / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # the Docker tests do not wait for run.sh's build
        if not (directory / "simple-kv").exists():
            unpack_release(version, source, "CMakeLists.txt", "include", "src")
            subprocess.run(["cmake", "-S", source, "-B", directory, "-G", "Ninja", "-DCMAKE_BUILD_TYPE=None",
                            "-DCMAKE_C_FLAGS=-w"], check=True)
            subprocess.run(["cmake", "--build", directory, "--target", "simple-kv"], check=True)
    return directory / "simple-kv"


if __name__ == "__main__":
    print(released_program(LAST))
