"""Calls that change names, also those of open and mapped files."""

import os
import stat

from harness import Failure

from .. import choose
from ..linux import RENAME_EXCHANGE, RENAME_NOREPLACE, RENAME_WHITEOUT
from ..run import Run
from ..trace import difference

ENTRIES_MAX = 20
RENAME_FLAGS = 0, 0, 0, 0, RENAME_NOREPLACE, RENAME_EXCHANGE, RENAME_EXCHANGE | RENAME_NOREPLACE


def create(run: Run) -> None:
    if len(run.entries()) >= ENTRIES_MAX:
        remove(run)
        return
    actor, path, random = choose.actor(run), choose.any_path(run), run.random
    match random.randrange(7):
        case 0 | 1:
            actor.call("mkdir", path, random.choice([0o777, 0o777, 0o755, 0o1777]))
        case 2:
            # The target stays inside the tree.
            actor.call("symlink", random.choice(choose.NAMES), path)
        case 3:
            actor.call("link", choose.path(run), path)
        case 4:
            actor.call("mknod", path, stat.S_IFSOCK | 0o666)
        case _:
            flags = os.O_RDWR | os.O_CREAT | random.choice([0, os.O_EXCL])
            run.open(actor, path, flags, random.choice([0o666, 0o644, 0o400]))


def create_unnamed(run: Run) -> None:
    run.open(choose.actor(run), ".", os.O_RDWR | os.O_TMPFILE)


def remove(run: Run) -> None:
    path = choose.path(run)
    is_folder = path in run.entries(stat.S_ISDIR)
    is_right_call = run.random.random() < 0.9
    choose.actor(run).call("rmdir" if is_folder == is_right_call else "unlink", path)


def _rename(run: Run, source: str, target: str, flags: int) -> bool:
    actor, folders = choose.actor(run), run.entries(stat.S_ISDIR)
    nacre, ext4 = actor.both("rename", source, target, flags)
    # Within a rename, the kernel cannot move its cached entry of a directory that another mount
    # has moved. Any other lookup does.
    if nacre.error == "ESTALE" and (source in folders or target in folders):
        for path in source, target:
            actor.on_nacre("access", path, os.F_OK)
        nacre = actor.on_nacre("rename", source, target, flags, may_fail=(ext4.error or "",))
    if nacre != ext4:
        raise Failure(f"{actor.name}: {difference(nacre, ext4)}")
    # ext4 enters the whiteout before it looks into the target, and takes it back but for the times.
    if flags & RENAME_WHITEOUT and ext4.error == "ENOTEMPTY":
        run.attributes.uncertain.add(run.inode(os.path.dirname(source), follow=True))
    return not ext4.error


def rename(run: Run) -> None:
    target = run.random.choice([choose.path, choose.any_path])(run)
    _rename(run, choose.path(run), target, run.random.choice(RENAME_FLAGS))


def rename_with_whiteout(run: Run) -> None:
    source, target = choose.path(run), choose.any_path(run)
    flags = RENAME_WHITEOUT | run.random.choice(RENAME_FLAGS)
    if _rename(run, source, target, flags):
        run.stat(choose.actor(run), source)
        # Opening a device node fails differently on a mount with nodev.
        run.roots[0].call("unlink", source)


def look(run: Run) -> None:
    actor = choose.actor(run)
    actor.call("listdir", run.random.choice([".", choose.path(run, stat.S_ISDIR)]))
    actor.call("readlink", choose.path(run, stat.S_ISLNK))
    run.stat(actor, run.random.choice([".", choose.any_path(run), "n" * 256]))


STEPS = {create: 12, create_unnamed: 1, remove: 6, rename: 10, look: 5}
WHITEOUTS = {rename_with_whiteout: 2}
