"""flock, POSIX record locks and open file description (OFD) locks."""

import fcntl
import time
from typing import Any

from harness import Failure

from .. import choose
from ..run import Handle, Run
from ..trace import difference
from ..worker import Result

RELEASE_SECONDS_MAX = 10


def _attempt(handle: Handle, call: str, *arguments: Any) -> Result:
    """Compares a call that does not block.

    The kernel reports the last close of a file to a FUSE server after `close` has returned, so
    Nacre may see a conflict with a lock of that file for a moment longer than ext4.
    """
    nacre, ext4 = handle.actor.both(call, handle.slot, *arguments)
    deadline = time.monotonic() + RELEASE_SECONDS_MAX
    while nacre != ext4:
        conflicts = nacre in (Result("EAGAIN"), Result(None, False))
        if not conflicts or time.monotonic() > deadline:
            raise Failure(f"{handle.actor.name}: {difference(nacre, ext4)}")
        time.sleep(0.5)
        nacre = handle.actor.on_nacre(call, handle.slot, *arguments, may_fail=("EAGAIN",))
    return ext4


def flock(run: Run) -> None:
    if handle := choose.handle(run, without=0):
        operation = run.random.choice([fcntl.LOCK_SH, fcntl.LOCK_EX, fcntl.LOCK_UN])
        if _attempt(handle, "flock", operation | fcntl.LOCK_NB).error:
            # Whether a failed conversion keeps the old lock is unspecified.
            handle.actor.call("flock", handle.slot, fcntl.LOCK_UN)


def lock_range(run: Run) -> None:
    if handle := choose.handle(run, without=0):
        random = run.random
        command = random.choice([fcntl.F_SETLK, fcntl.F_OFD_SETLK] * 2
                                + [fcntl.F_GETLK, fcntl.F_OFD_GETLK])
        kinds = [fcntl.F_RDLCK, fcntl.F_WRLCK]
        kinds += [fcntl.F_UNLCK] if command in (fcntl.F_SETLK, fcntl.F_OFD_SETLK) else []
        start, length = random.randrange(20), random.choice([0, 1, 5, 10])
        _attempt(handle, "lock", command, random.choice(kinds), start, length)


def wait_for_lock(run: Run) -> None:
    """A blocking request returns when the holder unlocks or closes, and not before."""
    path, random = "_lock", run.random
    holder, waiter = (run.must_open(actor, path)
                      for actor in random.sample(run.roots + run.users, 2))
    command = random.choice([None, fcntl.F_SETLKW, fcntl.F_OFD_SETLKW])

    def request(handle: Handle, lock: bool) -> tuple[Any, ...]:
        if command is None:
            return "flock", handle.slot, fcntl.LOCK_EX if lock else fcntl.LOCK_UN
        return "lock", handle.slot, command, fcntl.F_WRLCK if lock else fcntl.F_UNLCK, 0, 0

    holder.actor.call(*request(holder, True))
    waiter.actor.begin(*request(waiter, True))
    run.write(holder, [(0, random.randbytes(100))])
    if waiter.actor.nacre.ready(0.02):
        raise Failure(f"{waiter.actor.name} did not wait for the lock of {holder.actor.name}")
    if random.random() < 0.5:
        holder.actor.call(*request(holder, False))
    else:
        run.close(holder)
    waiter.actor.finish()
    waiter.actor.call("pread", waiter.slot, 0, 100)
    for handle in holder, waiter:
        if handle in run.handles:
            run.close(handle)
    run.roots[0].call("unlink", path)


STEPS = {flock: 8, lock_range: 16, wait_for_lock: 1}
