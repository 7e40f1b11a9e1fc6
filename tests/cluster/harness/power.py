"""Machines that can lose power. Each has an ext4 on a loop device, so this needs root.

A power cut keeps only what the kernel has sent to the device, however the program has asked for that. Then the
machine has a new boot id."""

import fcntl
import os
import struct
import subprocess
import uuid
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

from kvtest import Node

EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH = 0x8004587D, 2
LOOP_SET_STATUS64, LOOP_GET_STATUS64 = 0x4C04, 0x4C05
LOOP_INFO_BYTES, LOOP_SIZE_LIMIT_OFFSET = 232, 32
BLOCK_BYTES = 4096


def output_of(*words: object) -> str:
    return subprocess.run([str(word) for word in words], check=True, capture_output=True, text=True).stdout


class Disk:
    def __init__(self, directory: Path, size: int = 128 << 20) -> None:
        self.image, self.mount = directory / "image", directory / "mount"
        self.mount.mkdir(parents=True)
        with open(self.image, "wb") as image:
            image.truncate(size)
        # The journal of ext4 lies before all files, so refuse_writes() spares it.
        output_of("mkfs.ext4", "-q", "-b", BLOCK_BYTES, "-J", "location=1", "-E",
                  "lazy_itable_init=0,lazy_journal_init=0", self.image)
        self.attach()

    def attach(self) -> None:
        output_of("mount", "-o", "loop", self.image, self.mount)

    def detach(self) -> None:
        output_of("umount", "--lazy", self.mount)  # the mount namespace of another test may have a copy

    def drop_unwritten(self) -> None:
        """The file system writes nothing more, not even when it is detached."""
        descriptor = os.open(self.mount, os.O_RDONLY)
        try:
            fcntl.ioctl(descriptor, EXT4_IOC_SHUTDOWN, struct.pack("I", EXT4_GOING_FLAGS_NOLOGFLUSH))
        finally:
            os.close(descriptor)

    def boot(self, copy: Path | None = None) -> None:
        """A copy of the image gets a new loop device, and so an empty page cache. copy: an earlier one."""
        source, copy = copy or self.image, self.image.with_name("copy")
        self.detach()
        output_of("cp", "--sparse=always", source, copy)
        copy.replace(self.image)
        self.attach()

    @contextmanager
    def frozen(self) -> Iterator[None]:
        """Each write to the file system blocks."""
        output_of("fsfreeze", "--freeze", self.mount)
        try:
            yield
        finally:
            output_of("fsfreeze", "--unfreeze", self.mount)

    def _limit(self, size: int) -> None:
        device = output_of("findmnt", "--noheadings", "--output", "SOURCE", "--mountpoint", self.mount).strip()
        assert device.startswith("/dev/loop"), device
        with open(device, "rb+", buffering=0) as loop:
            status = bytearray(fcntl.ioctl(loop, LOOP_GET_STATUS64, bytes(LOOP_INFO_BYTES)))
            struct.pack_into("Q", status, LOOP_SIZE_LIMIT_OFFSET, size)
            fcntl.ioctl(loop, LOOP_SET_STATUS64, bytes(status))

    def refuse_writes(self, files: Iterable[Path]) -> None:
        """The device ends before the first block of these files."""
        rows = output_of("filefrag", "-e", f"-b{BLOCK_BYTES}", *files).splitlines()
        self._limit(BLOCK_BYTES * min(int(row.split(":")[2].split("..")[0]) for row in rows if row.count("..") == 2))

    def accept_writes(self) -> None:
        self._limit(0)


class Power:
    """The disks of some nodes, on one power line."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.disks: dict[Node, Disk] = {}

    def connect(self, nodes: list[Node]) -> list[Node]:
        """Puts the data directories of these nodes, which have not started yet, on disks of their own."""
        for node in nodes:
            self.disks[node] = Disk(self.directory / f"{node.name}.machine")
            node.options["data_dir"] = self.disks[node].mount / "data"
        return nodes

    def cut(self) -> None:
        """The machines come back, but their nodes stay stopped."""
        for node in self.disks:
            node.process.kill()
        for node, disk in self.disks.items():
            node.wait()
            disk.drop_unwritten()
        self._boot({})

    def _boot(self, copies: dict[Node, Path]) -> None:
        boot = self.directory / str(uuid.uuid4())
        boot.write_text(boot.name + "\n")
        for node, disk in self.disks.items():
            disk.boot(copies.get(node))
            node.prefix = ["unshare", "--mount", "sh", "-c",
                           'mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$@"', str(boot)]

    def close(self) -> None:
        for disk in self.disks.values():
            disk.detach()


class SharedStorage(Power):
    """The disks are volumes of one storage system, which can hang. Their images lie on a file system of its own."""

    def __init__(self, directory: Path) -> None:
        self.pool = Disk(directory / "pool", 1 << 30)
        super().__init__(self.pool.mount)
        self.hangs = False

    def hang(self) -> None:
        """The devices finish no write from now on."""
        output_of("fsfreeze", "--freeze", self.pool.mount)
        self.hangs = True

    def heal(self) -> None:
        if self.hangs:
            output_of("fsfreeze", "--unfreeze", self.pool.mount)
        self.hangs = False

    def cut(self) -> None:
        """A process cannot end during its sync. So the images are copied first, and the copies replace them."""
        assert self.hangs
        copies = {node: self.pool.image.with_name(f"{node.name}.cut") for node in self.disks}
        for node, disk in self.disks.items():
            node.process.kill()
            output_of("cp", "--sparse=always", disk.image, copies[node])
        self.heal()
        for node in self.disks:
            node.wait()
        self._boot(copies)

    def close(self) -> None:
        self.heal()
        super().close()
        self.pool.detach()
