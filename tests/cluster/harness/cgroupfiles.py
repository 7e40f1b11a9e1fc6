"""A memory limit that a node only sees."""

from pathlib import Path

from kvtest import PLAIN_BINARY
from machineprobes import skip_without_mounts


def container(mib, version=2, name="memory.max"):
    """Options of a node that sees a memory limit in a /sys/fs/cgroup of its own. Nothing enforces the limit."""
    skip_without_mounts()
    controllers, file = ("", name) if version == 2 else ("memory", "memory/memory.limit_in_bytes")
    if f":{controllers}:" not in Path("/proc/self/cgroup").read_text():
        return container(mib, 3 - version, name)
    mounts = f"mount -t tmpfs none /sys/fs/cgroup && cd /sys/fs/cgroup && mkdir memory && echo {mib << 20} >{file}"
    return {"prefix": ["unshare", "-m", "sh", "-c", f'({mounts}) && exec "$@"', "sh"], "binary": PLAIN_BINARY}


def resize(pid: int, mib: int) -> None:
    """Changes the limit of a process that container() has started."""
    file, = Path(f"/proc/{pid}/root/sys/fs/cgroup").rglob("memory.*")
    file.with_name("new").write_text(str(mib << 20))
    file.with_name("new").replace(file)
