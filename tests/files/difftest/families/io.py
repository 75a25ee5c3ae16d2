"""Buffered reads and writes, truncation, and the calls that make data durable."""

import os
import stat

from .. import choose
from ..linux import PAGE
from ..run import Run


def read(run: Run) -> None:
    if handle := choose.handle(run, os.O_RDONLY, without=os.O_DIRECT):
        offset = choose.offset(run, handle.file.size())
        handle.actor.call("pread", handle.slot, offset, choose.length(run))


def read_whole(run: Run) -> None:
    choose.actor(run).call("content", choose.path(run, stat.S_ISREG))


def stat_path(run: Run) -> None:
    run.stat(choose.actor(run), choose.path(run))


def stat_handle(run: Run) -> None:
    if run.handles:
        handle = run.random.choice(run.handles)
        run.stat(handle.actor, handle)


def close(run: Run) -> None:
    if run.handles:
        run.close(run.random.choice(run.handles))


def write(run: Run) -> None:
    if handle := choose.handle(run, run.random.choice([os.O_WRONLY, os.O_RDWR])):
        offset = choose.offset(run, handle.file.size())
        run.write(handle, [(offset, run.random.randbytes(choose.length(run)))])


def write_pages(run: Run) -> None:
    """Whole pages enter the kernel's cache without a read."""
    if handle := choose.handle(run):
        offset, length = choose.pages(run, handle.file.size())
        run.write(handle, [(offset, run.random.randbytes(length))])


def use_file_offset(run: Run) -> None:
    if handle := choose.handle(run):
        actor, length = handle.actor, choose.length(run)
        whence, distance = run.random.choice([(os.SEEK_END, 0), (os.SEEK_END, -100),
                                              (os.SEEK_SET, PAGE - 1), (os.SEEK_CUR, 0)])
        moved = actor.call("lseek", handle.slot, distance, whence)
        if moved.error or run.random.random() < 0.5:
            actor.call("read", handle.slot, length)
            return
        durable = bool(handle.flags & os.O_DSYNC)
        with run.changing(actor, handle.file, [(moved.value, length)], durable):
            actor.call("write", handle.slot, [run.random.randbytes(length)])


def copy_range(run: Run) -> None:
    target = choose.handle(run)
    source = target and run.open(target.actor, choose.path(run, stat.S_ISREG), os.O_RDONLY)
    if target and source:
        start, offset = (choose.offset(run, each.file.size()) for each in (source, target))
        length = min(choose.length(run), source.file.size() - start)
        if length > 0 and source.file.inode != target.file.inode:
            with run.changing(target.actor, target.file, [(offset, length)]):
                target.actor.call("copy_range", source.slot, target.slot, start, offset, length)
        run.close(source)


def scatter(run: Run) -> None:
    """Writes hundreds of pieces that do not touch each other."""
    if handle := choose.handle(run, without=os.O_APPEND | os.O_DIRECT | os.O_DSYNC):
        random, start = run.random, choose.offset(run, handle.file.size())
        stride = random.choice([16, 200, 1000])
        pieces = [(start + index * stride, random.randbytes(random.randint(1, stride // 2)))
                  for index in range(random.randint(200, 700))]
        random.shuffle(pieces)
        run.write(handle, pieces)


def sync(run: Run) -> None:
    if run.handles:
        call = run.random.choice(["fsync", "fsync", "fdatasync", "syncfs"])
        run.sync(run.random.choice(run.handles), call)


def write_synchronously(run: Run) -> None:
    if handle := choose.handle(run, os.O_RDWR | run.random.choice([os.O_DSYNC, os.O_SYNC])):
        offset = choose.offset(run, handle.file.size())
        run.write(handle, [(offset, run.random.randbytes(choose.length(run)))])


def ftruncate(run: Run) -> None:
    if handle := choose.handle(run, os.O_WRONLY, without=0):
        run.truncate(handle, choose.offset(run, handle.file.size()))


def shrink(run: Run) -> None:
    if (handle := choose.handle(run, os.O_WRONLY, without=0)) and handle.file.size():
        run.truncate(handle, run.random.randrange(handle.file.size()))


def truncate(run: Run) -> None:
    path, size = choose.path(run, stat.S_ISREG), choose.offset(run, 16 * PAGE)
    actor, old_size = choose.actor(run), run.size(path)
    if not actor.call("truncate", path, size).error:
        run.truncated(actor, run.inode(path, follow=True), old_size, size)


def open_truncating(run: Run) -> None:
    choose.new_handle(run, os.O_RDWR | os.O_TRUNC)


OBSERVE = {read: 40, read_whole: 10, stat_path: 12, stat_handle: 8, close: 8}
WRITES = {write: 25, write_pages: 20, use_file_offset: 8, copy_range: 3}
SCATTERED = {scatter: 3}
SYNC = {sync: 6, write_synchronously: 4}
TRUNCATE = {ftruncate: 5, shrink: 3, truncate: 3, open_truncating: 2}
