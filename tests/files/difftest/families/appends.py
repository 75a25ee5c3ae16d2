"""O_APPEND, from one mount at a time and from both at once."""

import os

from harness import Failure

from .. import choose
from ..run import Run

APPEND = os.O_RDWR | os.O_APPEND


def append(run: Run) -> None:
    if handle := choose.handle(run, APPEND):
        actor, data = handle.actor, run.random.randbytes(choose.length(run))
        # The offset after the write is exact only if this mount has seen the present size.
        has_looked = run.random.random() < 0.3
        if has_looked:
            run.stat(actor, handle)
        with run.changing(actor, handle.file, [(handle.file.size(), len(data))]):
            actor.call("write", handle.slot, [data])
        if has_looked:
            actor.call("lseek", handle.slot, 0, os.SEEK_CUR)


def append_concurrently(run: Run) -> None:
    """The file must consist of whole lines, with those of each writer in order."""
    path, random = "_log", run.random
    handles = [run.must_open(actor, path, APPEND | os.O_CREAT) for actor in run.roots]
    width = random.choice([200, 3000, 9000])
    written = [
        [f"{writer} {index} ".ljust(random.randint(width // 2, width), "xy"[writer]).encode()
         + b"\n" for index in range(40)]
        for writer in range(len(handles))
    ]
    for handle, lines in zip(handles, written):
        handle.actor.begin("write", handle.slot, lines)
    for handle in handles:
        handle.actor.finish()
    contents = [actor.on_nacre("content", path).value for actor in run.roots]
    if contents[0] != contents[1]:
        raise Failure("after concurrent appends the two mounts read different contents")
    found = contents[0].splitlines(keepends=True)
    if torn := set(found).difference(*written):
        raise Failure(f"concurrent appends left {len(torn)} torn lines")
    for writer, lines in enumerate(written):
        if [line for line in found if line.startswith(b"%d " % writer)] != lines:
            raise Failure("concurrent appends lost, repeated or reordered lines")
    for handle in handles:
        run.close(handle)
    run.roots[0].call("unlink", path)


STEPS = {append: 14, append_concurrently: 1}
