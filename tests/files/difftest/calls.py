"""The calls that a worker process can make. Paths are relative to the root of its file system.

Descriptors and mappings are named by slots, which are the same on Nacre and on ext4.
"""

import ctypes
import enum
import errno
import fcntl
import functools
import mmap
import os
import stat
import struct
from typing import Any, NamedTuple

from . import linux

ACL, DEFAULT_ACL = "system.posix_acl_access", "system.posix_acl_default"
Pieces = list[tuple[int, bytes]]


class Tag(enum.IntEnum):
    OWNER, USER, OWNING_GROUP, GROUP, MASK, OTHER = 0x01, 0x02, 0x04, 0x08, 0x10, 0x20


def encode_acl(entries: list[tuple[Tag, int, int]]) -> bytes:
    """Each entry is a tag, the rights, and a uid or gid or -1."""
    return struct.pack("I", 2) + b"".join(struct.pack("HHi", *entry) for entry in entries)


class Stat(NamedTuple):
    mode: int
    uid: int
    gid: int
    nlink: int
    size: int
    rdev: int
    ino: int
    atime: int
    mtime: int
    ctime: int


def to_stat(raw: os.stat_result) -> Stat:
    size = 0 if stat.S_ISDIR(raw.st_mode) else raw.st_size
    return Stat(raw.st_mode, raw.st_uid, raw.st_gid, raw.st_nlink, size, raw.st_rdev, raw.st_ino,
                raw.st_atime_ns, raw.st_mtime_ns, raw.st_ctime_ns)


def _aligned(data: bytes) -> mmap.mmap:
    """Copies data to a page boundary, as O_DIRECT requires."""
    buffer = mmap.mmap(-1, len(data))
    buffer[:] = data
    return buffer


def _address(buffer: mmap.mmap) -> int:
    return ctypes.addressof(ctypes.c_char.from_buffer(buffer))


class Calls:
    """Each public method is a call."""

    chmod, chown, link, mkdir, mknod = os.chmod, os.chown, os.link, os.mkdir, os.mknod
    readlink, rmdir, symlink, unlink = os.readlink, os.rmdir, os.symlink, os.unlink
    getxattr, setxattr, removexattr = os.getxattr, os.setxattr, os.removexattr
    access, statvfs, truncate, umask = os.access, os.statvfs, os.truncate, os.umask
    rename, utimens = staticmethod(linux.renameat2), staticmethod(linux.utimensat)

    def __init__(self) -> None:
        self._fds: dict[int, int] = {}
        self._mappings: dict[int, tuple[int, int]] = {}

    @functools.cached_property
    def _aio(self) -> linux.Aio:
        return linux.Aio()

    def enter(self, root: str, uid: int, groups: list[int]) -> None:
        os.chdir(root)
        os.umask(0)
        os.setgroups(groups)
        os.setgid(uid)
        os.setuid(uid)

    def open(self, slot: int, path: str, flags: int, mode: int) -> None:
        self._fds[slot] = os.open(path, flags, mode)

    def descriptor(self, slot: int) -> str:
        return f"/proc/{os.getpid()}/fd/{self._fds[slot]}"

    def close(self, slot: int) -> None:
        os.close(self._fds.pop(slot))

    def pread(self, slot: int, offset: int, length: int) -> bytes:
        buffer = mmap.mmap(-1, length)
        return buffer[:os.preadv(self._fds[slot], [buffer], offset)]

    def pwrite(self, slot: int, pieces: Pieces) -> list[int]:
        return [os.pwrite(self._fds[slot], _aligned(data), offset) for offset, data in pieces]

    def read(self, slot: int, length: int) -> bytes:
        return os.read(self._fds[slot], length)

    def write(self, slot: int, pieces: list[bytes]) -> list[int]:
        return [os.write(self._fds[slot], data) for data in pieces]

    def lseek(self, slot: int, offset: int, whence: int) -> int:
        return os.lseek(self._fds[slot], offset, whence)

    def aio_write(self, slot: int, pieces: Pieces, flags: int) -> list[int]:
        buffers = [(offset, _aligned(data)) for offset, data in pieces]
        requests = [(_address(buffer), len(buffer), offset) for offset, buffer in buffers]
        return self._aio.run(self._fds[slot], True, flags, requests)

    def aio_read(self, slot: int, offsets: list[int], length: int) -> list[bytes | int]:
        buffers = [mmap.mmap(-1, length) for _ in offsets]
        requests = [(_address(buffer), length, at) for at, buffer in zip(offsets, buffers)]
        results = self._aio.run(self._fds[slot], False, 0, requests)
        return [done if done < 0 else buffer[:done] for done, buffer in zip(results, buffers)]

    def copy_range(self, source: int, target: int, start: int, offset: int, length: int) -> int:
        done = 0
        while done < length and (copied := os.copy_file_range(
                self._fds[source], self._fds[target], length - done, start + done, offset + done)):
            done += copied
        return done

    def ftruncate(self, slot: int, size: int) -> None:
        os.ftruncate(self._fds[slot], size)

    def fallocate(self, slot: int, mode: int, offset: int, length: int) -> None:
        linux.fallocate(self._fds[slot], mode, offset, length)

    def extents(self, slot: int, offset: int) -> list[tuple[int, int]]:
        """Returns the ranges from `offset` on that SEEK_DATA and SEEK_HOLE report as data."""
        fd, found = self._fds[slot], []
        position = os.lseek(fd, 0, os.SEEK_CUR)
        try:
            while True:
                try:
                    start = os.lseek(fd, offset, os.SEEK_DATA)
                except OSError as error:
                    if error.errno != errno.ENXIO:
                        raise
                    return found
                end = os.lseek(fd, start, os.SEEK_HOLE)
                found.append((start, end))
                if end <= offset:
                    return found
                offset = end
        finally:
            os.lseek(fd, position, os.SEEK_SET)

    def fsync(self, slot: int) -> None:
        os.fsync(self._fds[slot])

    def fdatasync(self, slot: int) -> None:
        os.fdatasync(self._fds[slot])

    def syncfs(self, slot: int) -> None:
        linux.syncfs(self._fds[slot])

    def mmap(self, slot: int, file: int, offset: int, length: int, protection: int) -> None:
        self._mappings[slot] = linux.mmap(self._fds[file], offset, length, protection), length

    def store(self, slot: int, pieces: Pieces) -> None:
        for offset, data in pieces:
            ctypes.memmove(self._mappings[slot][0] + offset, data, len(data))

    def load(self, slot: int, offset: int, length: int) -> bytes:
        return ctypes.string_at(self._mappings[slot][0] + offset, length)

    def msync(self, slot: int) -> None:
        linux.msync(*self._mappings[slot])

    def munmap(self, slot: int) -> None:
        linux.munmap(*self._mappings.pop(slot))

    def flock(self, slot: int, operation: int) -> None:
        fcntl.flock(self._fds[slot], operation)

    def lock(self, slot: int, command: int, kind: int, start: int, length: int) -> bool:
        """Calls fcntl. For the commands that test, returns whether the range is free."""
        request = struct.pack("hhqqi4x", kind, os.SEEK_SET, start, length, 0)
        reply = fcntl.fcntl(self._fds[slot], command, request)
        return struct.unpack_from("h", reply)[0] == fcntl.F_UNLCK

    def lstat(self, path: str) -> Stat:
        return to_stat(os.lstat(path))

    def fstat(self, slot: int) -> Stat:
        return to_stat(os.fstat(self._fds[slot]))

    def content(self, path: str) -> bytes:
        with open(path, "rb") as file:
            return file.read()

    def listdir(self, path: str) -> list[str]:
        return sorted(os.listdir(path))

    def list_long(self, slot: int, room: int) -> list[tuple[str, int, int, Stat | None]]:
        """Reads the next entries of a directory and their attributes, as `ls -l` does."""
        fd, listed = self._fds[slot], []
        for name, ino, kind in linux.getdents(fd, room):
            try:
                attributes = to_stat(os.lstat(name, dir_fd=fd))
            except FileNotFoundError:
                attributes = None
            listed.append((name, ino, kind, attributes))
        return listed

    def create_all(self, paths: list[str]) -> None:
        for path in paths:
            os.mknod(path, stat.S_IFREG | 0o666)

    def listxattr(self, path: str) -> dict[str, bytes]:
        return {name: os.getxattr(path, name) for name in os.listxattr(path)}

    def chmod_by_acl(self, path: str, mode: int) -> None:
        """Sets a mode as `cp -p` does."""
        entries = (Tag.OWNER, mode >> 6), (Tag.OWNING_GROUP, mode >> 3), (Tag.OTHER, mode)
        os.setxattr(path, ACL, encode_acl([(tag, bits & 7, -1) for tag, bits in entries]))

    def describe(self, root: str, skipped_prefix: str) -> list[tuple[str, Stat, Any, Any]]:
        """Returns the path, attributes, content and extended attributes of all in a tree."""
        found, paths = [], ["."]
        for path in paths:
            whole = f"{root}/{path}"
            attributes, content = self.lstat(whole), None
            if stat.S_ISLNK(attributes.mode):
                found.append((path, attributes, os.readlink(whole), None))
                continue
            if stat.S_ISREG(attributes.mode):
                content = self.content(whole)
            elif stat.S_ISDIR(attributes.mode):
                content = self.listdir(whole)
                if not os.path.basename(path).startswith(skipped_prefix):
                    paths += [f"{path}/{name}" for name in content]
            found.append((path, attributes, content, self.listxattr(whole)))
        return found
