"""Random choices of actors, paths, open files and ranges."""

import os
import stat
from collections.abc import Callable

from .actors import Actor
from .linux import PAGE
from .run import Handle, Run

NAMES = "a", "b", "c", "d", "e", "f"
OBJECT_BYTES = 4 << 20
# Few files and descriptors, so that the two mounts often meet in one file.
FILES_MAX = 8
HANDLES_MAX = 16


def actor(run: Run) -> Actor:
    return run.random.choice(run.roots * 2 + run.users)


def any_path(run: Run) -> str:
    """Returns a path that may or may not exist."""
    folders = [path for path in run.entries(stat.S_ISDIR) if path.count("/") < 2]
    return os.path.join(run.random.choice(["", "", *folders]), run.random.choice(NAMES))


def path(run: Run, kind: Callable[[int], bool] = bool) -> str:
    """Returns a path that exists, most of the time."""
    paths = run.entries(kind)
    return run.random.choice(paths) if paths and run.random.random() < 0.95 else any_path(run)


def new_handle(run: Run, flags: int) -> Handle | None:
    while len(run.handles) >= HANDLES_MAX:
        run.close(run.random.choice(run.handles))
    files = run.entries(stat.S_ISREG)
    if not run.is_full and run.random.randrange(FILES_MAX) >= 2 * len(files):
        return run.open(actor(run), any_path(run), flags | os.O_CREAT)
    return run.open(actor(run), path(run, stat.S_ISREG), flags)


def handle(run: Run, flags: int = os.O_RDWR, without: int = os.O_APPEND | os.O_DIRECT
           ) -> Handle | None:
    """Returns an open file that has the access and the flags in `flags`, and none in `without`."""
    access, special = flags & os.O_ACCMODE, flags & ~os.O_ACCMODE
    fitting = [
        each for each in run.handles
        if each.flags & os.O_ACCMODE in (access, os.O_RDWR)
        and each.flags & (special | without) == special
    ]
    if fitting and run.random.random() < 0.85:
        return run.random.choice(fitting)
    return new_handle(run, flags)


def offset(run: Run, size: int) -> int:
    """Returns an offset in or near a file, often at the edge of a page, rarely of an object."""
    random = run.random
    if random.random() < 0.02:
        return OBJECT_BYTES - random.randrange(3 * PAGE)
    limit = random.choice([min(size, 4 * PAGE), min(size, 16 * PAGE), min(size, 2 * OBJECT_BYTES)])
    at = random.randrange(limit + PAGE)
    return random.choice([at, at, at - at % PAGE, min(size, 2 * OBJECT_BYTES)])


def length(run: Run) -> int:
    random = run.random
    return random.choice([random.randint(1, 100), random.randint(1, 3 * PAGE), PAGE,
                          random.randint(1, 4) * PAGE, random.randint(1, 50 * PAGE)])


def pages(run: Run, size: int) -> tuple[int, int]:
    """Returns the offset and the length of whole pages."""
    return offset(run, size) // PAGE * PAGE, run.random.choice([1, 1, 2, 5, 40]) * PAGE
