"""`foreign_mounts.py DIRECTORY COMMAND...`: the first program in a run's mount namespace.

Drops the copies of mounts that would keep other tests' devices busy, and then runs the command.
The drill itself would be too late, because its imports can take seconds.
"""

import ctypes
import os
import sys
from pathlib import Path

MNT_DETACH = 2
UMOUNT_NOFOLLOW = 8


def _release(needed: list[Path]) -> None:
    libc = ctypes.CDLL(None)
    for line in reversed(Path("/proc/self/mounts").read_text().splitlines()):
        source, target, kind = line.split()[:3]
        is_device = source.startswith(("/dev/loop", "/dev/nbd", "/dev/ublk", "/dev/nacre"))
        is_needed = any(path.is_relative_to(target) for path in needed)
        if (is_device or kind.startswith(("fuse.", "fuseblk"))) and not is_needed:
            libc.umount2(os.fsencode(target), MNT_DETACH | UMOUNT_NOFOLLOW)


if __name__ == "__main__":
    _release([Path(path).resolve() for path in (sys.argv[1], __file__, sys.executable)])
    os.execv(sys.argv[2], sys.argv[2:])
