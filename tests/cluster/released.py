"""The program of the version before this one. tests/run.sh runs this file, to build it before its tests begin."""

import os
import subprocess
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
COMMIT = "3f2658f8"  # 0.3.0


def released_program():
    """Builds it once, without optimization. KV_OLD_BINARY names one that is built already."""
    if "KV_OLD_BINARY" in os.environ:
        return os.environ["KV_OLD_BINARY"]
    directory = REPOSITORY / "build-test" / f"released-{COMMIT}"
    source = directory / "source"
    if not (directory / "simple-kv").exists():
        source.mkdir(parents=True, exist_ok=True)
        archive = subprocess.check_output(["git", "archive", COMMIT, "CMakeLists.txt", "include", "src"],
                                          cwd=REPOSITORY)
        subprocess.run(["tar", "-x", "-C", source], input=archive, check=True)
        subprocess.run(["cmake", "-S", source, "-B", directory, "-G", "Ninja", "-DCMAKE_BUILD_TYPE=None",
                        "-DCMAKE_C_FLAGS=-w"], check=True)
        subprocess.run(["cmake", "--build", directory, "--target", "simple-kv"], check=True)
    return directory / "simple-kv"


if __name__ == "__main__":
    print(released_program())
