"""The state of a run: actors, open files, mappings, and the calls that change them.

Random choices depend only on the seed and on ext4, never on what Nacre returned. That is why a run
replays from its seed.
"""

import contextlib
import itertools
import mmap
import os
import random
import stat
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import BinaryIO

from harness import Failure

from . import linux
from .actors import Actor, Watchdog
from .attributes import Attributes
from .calls import Pieces, Stat
from .cluster import Cluster, Mount
from .durability import Change, Durability
from .trace import Trace, difference

USERS = 61001, 61002
# Random steps leave names with this prefix to the step or fault that created them.
PRIVATE = "_"
OPEN_FLAGS = "RDWR", "WRONLY", "CREAT", "EXCL", "TRUNC", "APPEND", "DIRECT", "DSYNC", "TMPFILE"


class Flags(int):
    """Flags of open, shown by name in the trace."""

    def __repr__(self) -> str:
        bits = {name: getattr(os, f"O_{name}") for name in OPEN_FLAGS}
        return "|".join(name for name in bits if self & bits[name] == bits[name]) or "RDONLY"

    def __reduce__(self) -> tuple[type, tuple[int]]:
        return int, (int(self),)


@dataclass(eq=False)
class File:
    """The test's own view of a file on ext4."""

    inode: bytes
    reader: BinaryIO

    def stat(self) -> os.stat_result:
        return os.fstat(self.reader.fileno())

    def size(self) -> int:
        return self.stat().st_size

    def read(self, offset: int, length: int) -> bytes:
        return os.pread(self.reader.fileno(), length, offset)


@dataclass(eq=False)
class Handle:
    actor: Actor
    slot: int
    flags: int
    file: File

    @property
    def readable(self) -> bool:
        return self.flags & os.O_ACCMODE != os.O_WRONLY

    @property
    def writable(self) -> bool:
        return self.flags & os.O_ACCMODE != os.O_RDONLY


@dataclass(eq=False)
class Mapping:
    actor: Actor
    slot: int
    file: File
    offset: int
    length: int
    writable: bool
    stored: bool = False

    def accessible(self) -> int:
        """Returns how many of its bytes lie within the file."""
        return max(0, min(self.length, self.file.size() - self.offset))


@dataclass
class Snapshot:
    path: str
    copy: Path
    # The attributes that Nacre showed first, by path.
    seen: dict[str, Stat] = field(default_factory=dict)


class Run:
    def __init__(self, cluster: Cluster, trace: Trace, hang_seconds: float) -> None:
        self.cluster, self.trace = cluster, trace
        self.watchdog = Watchdog(cluster, hang_seconds)
        self.random = random.Random()
        self.attributes, self.durability = Attributes(), Durability()
        self.handles: list[Handle] = []
        self.mappings: list[Mapping] = []
        self.snapshots: list[Snapshot] = []
        self.slots = itertools.count(1)
        self.is_full = False
        # The mounts and inodes for which the kernel may still have a size that is too small.
        self.unseen_growth: set[tuple[Mount, bytes]] = set()

        def actor(name: str, mount: Mount, uid: int) -> Actor:
            return Actor(name, mount, uid, self.watchdog, trace)

        self.roots = [actor("root", mount, 0) for mount in cluster.mounts]
        self.users = [actor("user", mount, uid) for mount, uid in zip(cluster.mounts, USERS)]
        # Inspectors hold no locks, so their closes release none.
        self.inspectors = [actor("inspector", mount, 0) for mount in cluster.mounts]
        self.actors = self.roots + self.users + self.inspectors

    def start(self) -> None:
        for actor in self.actors:
            actor.start()
        self.roots[0].call("chmod", ".", 0o777)
        self.roots[0].call("utimens", ".", (0, linux.UTIME_NOW), (0, linux.UTIME_NOW))

    def stop_actors(self, mount: Mount) -> None:
        for actor in self.actors:
            if actor.mount is mount:
                actor.stop()
        self.handles = [each for each in self.handles if each.actor.mount is not mount]
        self.mappings = [each for each in self.mappings if each.actor.mount is not mount]

    def start_actors(self, mount: Mount) -> None:
        for actor in self.actors:
            if actor.mount is mount:
                actor.start()

    def entries(self, kind: Callable[[int], bool] = bool, folder: str = "") -> list[str]:
        """Lists the paths on ext4 whose mode satisfies `kind`, without the private ones."""
        found = []
        for name in sorted(os.listdir(self.cluster.ext4 / folder)):
            if not name.startswith(PRIVATE):
                path = os.path.join(folder, name)
                mode = os.lstat(self.cluster.ext4 / path).st_mode
                found += [path] if kind(mode) else []
                found += self.entries(kind, path) if stat.S_ISDIR(mode) else []
        return found

    def inode(self, path: str, follow: bool = False) -> bytes:
        return linux.file_handle(str(self.cluster.ext4 / path), follow)

    def size(self, path: str) -> int:
        on_ext4 = self.cluster.ext4 / path
        return os.path.getsize(on_ext4) if os.path.isfile(on_ext4) else 0

    def open(self, actor: Actor, path: str, flags: int, mode: int = 0o666) -> Handle | None:
        slot, old_size = next(self.slots), self.size(path)
        if actor.call("open", slot, path, Flags(flags), mode).error:
            return None
        link = actor.on_ext4("descriptor", slot).value
        if not os.path.isfile(link):
            actor.call("close", slot)
            return None
        file = File(linux.file_handle(link, True), open(link, "rb", buffering=0))
        self.trace.extend(f" (file {file.inode.hex()})")
        if flags & os.O_TRUNC:
            self.truncated(actor, file.inode, old_size, 0)
        self.handles.append(Handle(actor, slot, flags, file))
        return self.handles[-1]

    def must_open(self, actor: Actor, path: str, flags: int = os.O_RDWR | os.O_CREAT) -> Handle:
        handle = self.open(actor, path, flags)
        assert handle, f"{actor.name} cannot open {path} on ext4"
        return handle

    def close(self, handle: Handle) -> None:
        self.handles.remove(handle)
        handle.actor.call("close", handle.slot)
        if handle.writable and not handle.actor.mount.write_behind:
            self.durability.synced(handle.actor.mount.name, handle.file.inode)

    def sync(self, handle: Handle, call: str = "fsync") -> None:
        handle.actor.call(call, handle.slot)
        if call != "syncfs":
            self.durability.synced(handle.actor.mount.name, handle.file.inode)
        elif linux.passes_sync_to_fuse():
            self.durability.synced_all(handle.actor.mount.name)

    @contextlib.contextmanager
    def changing(self, actor: Actor, file: File, ranges: list[tuple[int, int]],
                 durable: bool = False) -> Iterator[None]:
        """Surrounds a call that changes these (offset, length), to record what it replaces."""
        mount, size = None if durable else actor.mount.name, file.size()
        changes = [Change(mount, at, length, file.read(at, length), size) for at, length in ranges]
        yield
        for change in changes:
            self.durability.record(file.inode, change)
        if file.size() > size:
            self.grew(actor, file.inode)

    def write(self, handle: Handle, pieces: Pieces) -> None:
        ranges = [(offset, len(data)) for offset, data in pieces]
        with self.changing(handle.actor, handle.file, ranges, bool(handle.flags & os.O_DSYNC)):
            handle.actor.call("pwrite", handle.slot, pieces)

    def truncate(self, handle: Handle, size: int) -> None:
        old_size = handle.file.size()
        if not handle.actor.call("ftruncate", handle.slot, size).error:
            self.truncated(handle.actor, handle.file.inode, old_size, size)

    def truncated(self, actor: Actor, inode: bytes, old_size: int, size: int) -> None:
        self.durability.truncated(actor.mount.name, inode, old_size, size)
        if size > old_size:
            self.grew(actor, inode)

    def grew(self, actor: Actor, inode: bytes) -> None:
        others = [mount for mount in self.cluster.mounts if mount is not actor.mount]
        self.unseen_growth.update((mount, inode) for mount in others)

    def map(self, handle: Handle, offset: int, length: int) -> Mapping:
        slot = next(self.slots)
        protection = mmap.PROT_READ | (mmap.PROT_WRITE if handle.writable else 0)
        result = handle.actor.call("mmap", slot, handle.slot, offset, length, protection)
        assert not result.error, f"mmap failed on ext4 with {result.error}"
        self.mappings.append(
            Mapping(handle.actor, slot, handle.file, offset, length, handle.writable))
        return self.mappings[-1]

    def store(self, mapping: Mapping, pieces: Pieces) -> None:
        ranges = [(mapping.offset + offset, len(data)) for offset, data in pieces]
        with self.changing(mapping.actor, mapping.file, ranges):
            mapping.actor.call("store", mapping.slot, pieces)
        mapping.stored = True
        self.attributes.uncertain.add(mapping.file.inode)

    def unmap(self, mapping: Mapping) -> None:
        self.mappings.remove(mapping)
        mapping.actor.call("munmap", mapping.slot)

    def stat(self, actor: Actor, target: str | Handle) -> None:
        """Compares the attributes of a path or of an open file."""
        by_path = isinstance(target, str)
        nacre, ext4 = actor.both("lstat", target) if by_path else actor.both("fstat", target.slot)
        if nacre.error != ext4.error:
            raise Failure(f"{actor.name}: {difference(nacre, ext4)}")
        if not ext4.error:
            inode = self.inode(target) if by_path else target.file.inode
            self.attributes.compare(actor.name, inode, nacre.value, ext4.value)
            self.unseen_growth.discard((actor.mount, inode))
            # POSIX leaves open when a store changes the times, up to the next msync or munmap.
            if any(each.stored and each.file.inode == inode for each in self.mappings):
                self.attributes.uncertain.add(inode)

    def compare_trees(self) -> None:
        """Compares all names, attributes and contents, as each mount shows them."""
        for inspector in self.inspectors:
            for path in [".", *self.entries()]:
                self.stat(inspector, path)
                mode = os.lstat(self.cluster.ext4 / path).st_mode
                if stat.S_ISLNK(mode):
                    inspector.call("readlink", path)
                elif stat.S_ISDIR(mode) or stat.S_ISREG(mode):
                    inspector.call("listdir" if stat.S_ISDIR(mode) else "content", path)
                    inspector.call("listxattr", path)
