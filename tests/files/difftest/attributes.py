"""Compares attributes. Inode numbers and the clock's times can only correspond, not be equal."""

import time

from harness import Failure

from . import linux
from .calls import Stat

EXACT = "mode", "uid", "gid", "nlink", "size", "rdev"
# The kernel's coarse clock lags the one that the daemons read.
SLACK_NS = 1_000_000_000


def compare_exact(what: str, nacre: Stat, ext4: Stat) -> None:
    for field in EXACT:
        ours, theirs = getattr(nacre, field), getattr(ext4, field)
        if ours != theirs:
            show = oct if field == "mode" else str
            raise Failure(f"{what}: {field} is {show(ours)} on Nacre, {show(theirs)} on ext4")


class Attributes:
    def __init__(self) -> None:
        self.begin_ns = time.time_ns() - SLACK_NS
        # By ext4's file handle: the attributes on Nacre and on ext4 at the last comparison.
        self.seen: dict[bytes, tuple[Stat, Stat]] = {}
        self.numbers: dict[int, bytes] = {}
        # Inodes whose times may have changed on one side alone since the last comparison.
        self.uncertain: set[bytes] = set()

    def compare(self, what: str, inode: bytes, nacre: Stat, ext4: Stat) -> None:
        compare_exact(what, nacre, ext4)
        before = self.seen.get(inode)
        if before and before[0].ino != nacre.ino:
            raise Failure(f"{what}: the inode number was {before[0].ino} and is {nacre.ino}")
        if self.numbers.setdefault(nacre.ino, inode) != inode:
            raise Failure(f"{what}: another file has had the inode number {nacre.ino}")
        if not self._is_clock(ext4.atime) and nacre.atime != ext4.atime:
            raise Failure(f"{what}: atime is {nacre.atime} on Nacre, and was set to {ext4.atime}")
        if inode not in self.uncertain:
            for field in "mtime", "ctime":
                old = before and (getattr(before[0], field), getattr(before[1], field))
                self._compare_time(f"{what}: {field}", getattr(nacre, field),
                                   getattr(ext4, field), old)
        self.uncertain.discard(inode)
        self.seen[inode] = nacre, ext4
        # The next change must get another time on ext4.
        while time.clock_gettime_ns(linux.CLOCK_REALTIME_COARSE) <= ext4.ctime:
            time.sleep(0.001)

    def _is_clock(self, time_ns: int) -> bool:
        return self.begin_ns <= time_ns <= time.time_ns() + SLACK_NS

    def _compare_time(self, what: str, nacre: int, ext4: int, old: tuple[int, int] | None) -> None:
        if old and ext4 == old[1]:
            if nacre != old[0]:
                raise Failure(f"{what} changed from {old[0]} to {nacre} on Nacre, not on ext4")
        elif not self._is_clock(ext4):
            if nacre != ext4:
                raise Failure(f"{what} is {nacre} on Nacre, and was set to {ext4}")
        elif old and nacre == old[0]:
            raise Failure(f"{what} changed on ext4, and is still {nacre} on Nacre")
        elif not self._is_clock(nacre):
            raise Failure(f"{what} is the present on ext4, and {nacre} on Nacre")
