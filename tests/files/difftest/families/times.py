"""Setting times, and what each kind of change does to times and to setuid."""

import os

from .. import choose
from ..linux import KEEP_SIZE, PAGE, PUNCH_HOLE, UTIME_NOW, UTIME_OMIT, ZERO_RANGE
from ..run import Run
from .holes import allocate

# Before 1970, in the past, and after 2038: never near the present.
SECONDS = (-10**9, 0), (1, 10**9), (2**32, 2**33)


def _time(run: Run) -> tuple[int, int]:
    random = run.random
    exact = random.randrange(*random.choice(SECONDS)), random.randrange(10**9)
    return random.choice([exact, exact, exact, (0, UTIME_NOW), (0, UTIME_OMIT)])


def set_times(run: Run) -> None:
    choose.actor(run).call("utimens", choose.path(run), _time(run), _time(run))


def change_once(run: Run) -> None:
    """Compares the attributes right before and after one change of content."""
    path, random = "_changed", run.random
    owner = run.must_open(random.choice(run.roots), path)
    run.write(owner, [(0, random.randbytes(3 * PAGE))])
    owner.actor.call("chmod", path, random.choice([0o666, 0o6777]))
    owner.actor.call("utimens", path, _time(run), _time(run))
    run.close(owner)
    handle = run.must_open(choose.actor(run), path, os.O_RDWR | random.choice([0, os.O_DIRECT]))
    run.stat(choose.actor(run), path)
    match random.randrange(6):
        case 0:
            run.write(handle, [(0, random.randbytes(PAGE))])
        case 1:
            run.truncate(handle, random.choice([0, PAGE, 3 * PAGE, 4 * PAGE]))
        case 2:
            run.close(run.must_open(handle.actor, path, os.O_WRONLY | os.O_TRUNC))
        case 3:
            mapping = run.map(handle, 0, PAGE)
            run.store(mapping, [(0, random.randbytes(8))])
            mapping.actor.call("msync", mapping.slot)
            run.unmap(mapping)
            run.attributes.uncertain.discard(handle.file.inode)
        case _:
            mode = random.choice([0, PUNCH_HOLE | KEEP_SIZE, ZERO_RANGE])
            allocate(run, handle, mode, 2 * PAGE, 2 * PAGE)
    run.stat(choose.actor(run), path)
    run.close(handle)
    run.stat(choose.actor(run), path)
    run.roots[0].call("unlink", path)


STEPS = {set_times: 6, change_once: 4}
