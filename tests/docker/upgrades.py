"""What the tests of docs/guide/upgrading.md share: the last release, the guide's commands, and a load."""

import re
import shutil
import subprocess
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import compose_cluster as kv
from released import LAST, released_program, unpack_release

GUIDE = (kv.REPOSITORY / "docs/guide/upgrading.md").read_text()
VERSION = re.findall(r"^project\(simple-kv VERSION (\S+)", (kv.REPOSITORY / "CMakeLists.txt").read_text(), re.M)[0]
SLOW_S = 90
PAUSE_MAX_S = 10  # usually below 1 s, but the machine can be busy


def command(text: str) -> str:
    """The first span of code in the guide that contains the text."""
    return next(code for code in re.findall(r"`(.*?)`", GUIDE) if text in code)


def check_out_last_release(directory: Path) -> Path:
    """Its folder `build` is ready for cpack. Its Dockerfile puts the old programs into today's image, which spares
    a second build."""
    unpack_release(LAST, directory)
    kv.run("cmake", "-S", directory, "-B", directory / "build", "-G", "Ninja")
    shutil.copy(released_program(LAST), directory / "build")
    kv.run("cmake", "--install", directory / "build", "--prefix", directory / "installed", "--strip")
    (directory / "Dockerfile").write_text(f"FROM {kv.PROGRAM_IMAGE}\nCOPY installed /usr/local\n")
    (directory / ".dockerignore").write_text("*\n!installed\n")
    return directory


def finish(run: Callable[[str], str], version: str, nodes: int) -> None:
    """The guide's last check. `run` returns the output of a command, or nothing if the command fails."""
    def shows(text: str, expected: str) -> bool:
        shown = run(command(text))
        return expected in shown and version in shown and other not in shown

    other, = {LAST, VERSION} - {version}
    kv.until(f"all nodes to have {version}", lambda: shows("simple-kv status", f"{nodes} of {nodes} up"), SLOW_S)
    kv.until(f"the gateway to have {version}", lambda: shows("--gateways", "gateways: 1 "), SLOW_S)
    print(run(command("simple-kv status")))


class Load:
    """Runs load.sh. `place` holds the words that run a command where the application is."""

    def __init__(self, place: list[str], host: str, port: int, key: str, *login: str) -> None:
        script = Path(__file__).with_name("load.sh").read_text()
        self.key = key
        self.replies: list[list[str]] = []
        self.process = subprocess.Popen([*place, "bash", "-c", script, "load", host, str(port), key, *login],
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        threading.Thread(target=self.record, daemon=True).start()

    def __enter__(self) -> "Load":
        return self

    def __exit__(self, *_: object) -> None:
        self.process.stdin.close()
        self.process.wait(kv.COMMAND_TIMEOUT_S)

    def record(self) -> None:
        for line in self.process.stdout:
            self.replies.append(line.rstrip("\n").split(" ", 2))

    def acknowledged(self) -> list[str]:
        return [number for _, number, reply in self.replies if reply.startswith(":")]

    def goes_on(self) -> None:
        goal = len(self.acknowledged()) + 10
        kv.until(f"more writes to {self.key}", lambda: len(self.acknowledged()) >= goal, kv.COMMAND_TIMEOUT_S)

    def check_stored(self, run: Callable[[str], str]) -> None:
        """Each acknowledged number must be in the list, once and in order."""
        acknowledged = self.acknowledged()
        stored = run(f"simple-kv call LRANGE {self.key} 0 -1").split()
        assert list(filter(set(acknowledged).__contains__, stored)) == acknowledged
        print(f"{self.key}: all {len(acknowledged)} acknowledged writes are stored")


@contextmanager
def watched(step: str, loads: list[Load], *allowed: str) -> Iterator[None]:
    """Fails if an application sees an error that is not allowed. If none is allowed, a long pause fails, too."""
    for load in loads:
        load.goes_on()
    starts = [len(load.replies) - 1 for load in loads]
    yield
    for load, start in zip(loads, starts):
        load.goes_on()
        replies = load.replies[start:]
        times = [float(time) for time, _, reply in replies if reply.startswith(":")]
        pause_s = max(later - earlier for earlier, later in zip(times, times[1:]))
        errors = Counter(reply for _, _, reply in replies if not reply.startswith(":"))
        print(f"{step}, {load.key}: {len(times)} writes, longest pause {pause_s:.2f} s, errors {dict(errors)}")
        assert set(errors) <= set(allowed)
        assert allowed or pause_s < PAUSE_MAX_S
