"""A machine for `init` and `join` without --dir. It has its own /etc, /var/lib and processes, and no systemd."""

import os
import shutil
import subprocess
from pathlib import Path

from kvtest import BINARY
from setuptest import Machine, environment

# It starts each service only once, so a command fails if it would interrupt one.
SYSTEMCTL = f"""#!/bin/sh
home=/etc/simple-kv
[ "$2" = simple-kv ] || home=$home/gateway
case $1 in
restart)
    mkdir "/var/lib/$2" || exit
    "{BINARY}" --config $home/simple-kv.conf </dev/null >>"$SERVICES_LOG" 2>&1 &
    echo $! >"/var/lib/$2.pid" ;;
reload) kill -HUP "$(cat "/var/lib/$2.pid")" ;;
esac
"""


class PackagedMachine(Machine):
    def __init__(self, root: Path, host: str) -> None:
        super().__init__(root / "etc/simple-kv", host)
        self.root, self.log = root, root / "log"
        for name in "etc/simple-kv/gateway", "lib", "bin":
            (root / name).mkdir(parents=True)
        shutil.copy("/etc/ld.so.cache", root / "etc")
        (root / "etc/passwd").write_text("simple-kv:x:0:0::/:/bin/sh\n")
        (root / "etc/group").write_text("simple-kv:x:0:\n")
        (root / "bin/systemctl").write_text(SYSTEMCTL)
        (root / "bin/systemctl").chmod(0o755)
        self.log.touch()
        self.add("data-dir = /var/lib/simple-kv")
        boot = f"mount --bind {root}/etc /etc && mount --bind {root}/lib /var/lib && echo up && cat"
        self.process = subprocess.Popen(["unshare", "--pid", "--mount-proc", "--kill-child", "sh", "-c", boot],
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self.process.stdout and self.process.stdout.readline() == b"up\n"
        self.namespaces = f"/proc/{self.process.pid}/ns"

    def attempt(self, *words: str, token: str = "") -> subprocess.CompletedProcess:
        inside = "nsenter", f"--mount={self.namespaces}/mnt", f"--pid={self.namespaces}/pid_for_children"
        variables = environment(PATH=f"{self.root}/bin:{os.environ['PATH']}", SERVICES_LOG=str(self.log))
        return subprocess.run([*inside, BINARY, *words, "--address", self.host], input=token, env=variables,
                              capture_output=True, text=True, timeout=120)

    def run(self, *words: str, token: str = "", status: int = 0) -> subprocess.CompletedProcess:
        done = self.attempt(*words, token=token)
        assert done.returncode == status, done
        return done
