"""What the kernel knows of a node's process: its sockets and its children."""

import ctypes
import errno
import os
import pathlib
import socket
import stat

from shortrun import skip_in_short_run

PIDFD_GETFD = 438  # the number of this system call


def accepted_socket(node, conn):
    """A copy of the node's end of this connection."""
    process = os.pidfd_open(node.process.pid)
    try:
        for name in os.listdir(f"/proc/{node.process.pid}/fd"):
            fd = ctypes.CDLL(None, use_errno=True).syscall(PIDFD_GETFD, process, int(name), 0)
            if fd < 0 and ctypes.get_errno() == errno.EPERM:
                skip_in_short_run("CAP_SYS_PTRACE")
            assert fd >= 0, os.strerror(ctypes.get_errno())
            if not stat.S_ISSOCK(os.fstat(fd).st_mode):
                os.close(fd)
                continue
            end = socket.socket(fileno=fd)
            try:
                if end.getpeername() == conn.sock.getsockname():
                    return end
            except OSError:
                pass  # it listens
            end.close()
    finally:
        os.close(process)
    raise AssertionError("the node has no such connection")


def children(node):
    """Also those that have ended, and that the node has not waited for."""
    found = []
    for status in pathlib.Path("/proc").glob("[0-9]*/status"):
        try:
            found += [int(status.parent.name)] if b"\nPPid:\t%d\n" % node.process.pid in status.read_bytes() else []
        except OSError:
            continue
    return found


def written_bytes(pid):
    """To all files and sockets; 0 if the process is gone."""
    try:
        return int(pathlib.Path(f"/proc/{pid}/io").read_text().split("wchar:")[1].split()[0])
    except OSError:
        return 0
