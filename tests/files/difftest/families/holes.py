"""fallocate, SEEK_HOLE and SEEK_DATA."""

import os

from harness import Failure

from .. import choose
from ..linux import KEEP_SIZE, PUNCH_HOLE, ZERO_RANGE
from ..run import Handle, Run

MODES = 0, KEEP_SIZE, PUNCH_HOLE | KEEP_SIZE, ZERO_RANGE, ZERO_RANGE | KEEP_SIZE


def allocate(run: Run, handle: Handle, mode: int, offset: int, length: int) -> None:
    size = handle.file.size()
    # Plain allocation changes no byte, only the size.
    changed = (offset, length) if mode & (PUNCH_HOLE | ZERO_RANGE) else (size, 0)
    with run.changing(handle.actor, handle.file, [changed]):
        handle.actor.call("fallocate", handle.slot, mode, offset, length)
    # Where neither a byte nor the size changes, ext4's times depend on the kernel's version.
    if handle.file.size() == size and changed[0] >= size:
        run.attributes.uncertain.add(handle.file.inode)


def fallocate(run: Run) -> None:
    if handle := choose.handle(run, os.O_WRONLY, without=0):
        offset = choose.offset(run, handle.file.size())
        allocate(run, handle, run.random.choice(MODES), offset, choose.length(run))


def seek(run: Run) -> None:
    """POSIX lets a file system report zeroes as data, but never data as a hole."""
    handle = choose.handle(run, os.O_RDONLY, without=0)
    if not handle:
        return
    actor, size = handle.actor, handle.file.size()
    offset = run.random.choice([0, choose.offset(run, size)])
    for whence in os.SEEK_DATA, os.SEEK_HOLE:
        actor.call("lseek", handle.slot, max(offset, size), whence)
    extents = actor.on_nacre("extents", handle.slot, offset).value
    holes = []
    for start, end in extents:
        if not offset <= start < end <= size:
            raise Failure(f"from {offset} on, data is reported at {start}..{end} of {size} bytes")
        holes.append((offset, start))
        offset = end
    for start, end in [*holes, (offset, size)]:
        if start < end and handle.file.read(start, end - start).strip(b"\0"):
            raise Failure(f"{start}..{end} is reported as a hole and contains data")


STEPS = {fallocate: 10, seek: 5}
