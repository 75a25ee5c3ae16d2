"""Disks that lose their unflushed writes when the power fails.

A system disk is ext4 on a loop device. A data disk is a loop device over a sparse file in an ext4
of its own, whose page cache is the disk's write cache: a flush of the loop device is an fsync of
that file. Shutting an ext4 down without flushing its journal drops what was not synced.
"""

import errno
import fcntl
import os
import struct
from collections.abc import Iterator
from pathlib import Path

from .process import attempt, run, wait_for

BLOCK_BYTES = 4096
DATA_DISK_BYTES = 4 << 30

LOOP_CTL_GET_FREE = 0x4C82
LOOP_CONFIGURE = 0x4C0A
LO_FLAGS_AUTOCLEAR = 4
EXT4_IOC_SHUTDOWN = 0x8004587D
EXT4_GOING_FLAGS_NOLOGFLUSH = 2


class Loop:
    """A loop device that the kernel detaches when its last user closes it."""

    def __init__(self, file: Path) -> None:
        with file.open("r+b") as backing, open("/dev/loop-control", "rb") as control:
            # struct loop_config: the descriptor, and lo_flags at offset 60.
            config = struct.pack("I56xI240x", backing.fileno(), LO_FLAGS_AUTOCLEAR)
            while True:
                self.path = Path(f"/dev/loop{fcntl.ioctl(control, LOOP_CTL_GET_FREE)}")
                self._descriptor = os.open(self.path, os.O_RDWR)
                try:
                    fcntl.ioctl(self._descriptor, LOOP_CONFIGURE, config)
                    return
                except OSError as error:
                    self.close()
                    # Another program took this device first.
                    if error.errno != errno.EBUSY:
                        raise

    def close(self) -> None:
        os.close(self._descriptor)


def _create_sparse(file: Path, size_bytes: int) -> None:
    with file.open("xb") as created:
        created.truncate(size_bytes)


class Volume:
    """An ext4 file system in a sparse file, mounted at `path` while it has power."""

    def __init__(self, path: Path, size_bytes: int) -> None:
        self.path = path
        self._image = path.with_name(f"{path.name}.img")
        path.mkdir(parents=True)
        _create_sparse(self._image, size_bytes)
        run("mkfs.ext4", "-q", "-m0", "-b4096", "-N4096", "-Elazy_journal_init", self._image)

    def mount(self) -> None:
        loop = Loop(self._image)
        run("mount", "-t", "ext4", loop.path, self.path)
        loop.close()

    def shut_down(self) -> None:
        """Drop what was not synced, and fail all further I/O."""
        directory = os.open(self.path, os.O_RDONLY)
        fcntl.ioctl(directory, EXT4_IOC_SHUTDOWN, struct.pack("I", EXT4_GOING_FLAGS_NOLOGFLUSH))
        os.close(directory)

    def unmount(self) -> None:
        wait_for(f"{self.path} to be unused", lambda: attempt("umount", self.path).status == 0, 0.1)

    def discard(self) -> None:
        self._image.unlink()
        self.path.rmdir()


class DataDisk:
    """A block device with a volatile write cache."""

    def __init__(self, path: Path) -> None:
        self._cache = Volume(path, DATA_DISK_BYTES * 9 // 8)
        self._file = path / "sectors"
        self._loop: Loop | None = None
        self._cache.mount()
        _create_sparse(self._file, DATA_DISK_BYTES)
        self._cache.unmount()

    def power_on(self) -> Path:
        """Return the device. Its name can differ from the last one, as a real disk's can."""
        self._cache.mount()
        self._loop = Loop(self._file)
        return self._loop.path

    def fail(self) -> None:
        """Drop the write cache, and fail writes until the next power cycle."""
        self._cache.shut_down()

    def power_off(self) -> None:
        assert self._loop is not None
        self.fail()
        self._loop.close()
        self._loop = None
        self._cache.unmount()

    def discard(self) -> None:
        self._cache.discard()

    def rot(self, marker: bytes) -> int:
        """Flip a bit in each block that begins with `marker`, and return their number."""
        count = 0
        with self._file.open("r+b", buffering=0) as file:
            for offset in _allocated_blocks(file.fileno()):
                head = os.pread(file.fileno(), len(marker), offset)
                if head == marker:
                    os.pwrite(file.fileno(), bytes([head[0] ^ 1]), offset)
                    count += 1
            os.fsync(file.fileno())
        return count


def _allocated_blocks(descriptor: int) -> Iterator[int]:
    end = 0
    while True:
        try:
            start = os.lseek(descriptor, end, os.SEEK_DATA)
        except OSError as error:
            if error.errno == errno.ENXIO:
                return
            raise
        end = os.lseek(descriptor, start, os.SEEK_HOLE)
        yield from range(start, end, BLOCK_BYTES)
