"""O_DIRECT, synchronous and through the kernel's asynchronous I/O."""

import os

from .. import choose
from ..linux import PAGE
from ..run import Run

DIRECT_RDWR = os.O_RDWR | os.O_DIRECT


def write(run: Run) -> None:
    if handle := choose.handle(run, DIRECT_RDWR):
        offset, length = choose.pages(run, handle.file.size())
        run.write(handle, [(offset, run.random.randbytes(length))])


def read(run: Run) -> None:
    if handle := choose.handle(run, DIRECT_RDWR):
        handle.actor.call("pread", handle.slot, *choose.pages(run, handle.file.size()))


def _blocks(run: Run, size: int) -> tuple[list[int], int]:
    """Returns the offsets and the common length of blocks that do not overlap."""
    length = run.random.choice([1, 1, 4]) * PAGE
    start = run.random.choice([0, choose.pages(run, size)[0]])
    offsets = range(start, start + 12 * length, length)
    return run.random.sample(offsets, run.random.randint(1, 8)), length


def aio_write(run: Run) -> None:
    """Commits as databases do: with O_DSYNC on the file or RWF_DSYNC on the request."""
    on_file, on_request = run.random.choice([(os.O_DSYNC, 0), (0, os.RWF_DSYNC), (0, 0)])
    if handle := choose.handle(run, DIRECT_RDWR | on_file):
        offsets, length = _blocks(run, handle.file.size())
        pieces = [(offset, run.random.randbytes(length)) for offset in offsets]
        durable = bool(handle.flags & os.O_DSYNC or on_request)
        with run.changing(handle.actor, handle.file, [(at, length) for at in offsets], durable):
            handle.actor.call("aio_write", handle.slot, pieces, on_request)


def aio_read(run: Run) -> None:
    if handle := choose.handle(run, DIRECT_RDWR):
        handle.actor.call("aio_read", handle.slot, *_blocks(run, handle.file.size()))


DIRECT = {write: 6, read: 6}
AIO = {aio_write: 8, aio_read: 4}
