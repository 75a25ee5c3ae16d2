"""Recursive totals and directory quotas. Sums over the tree on ext4 say what Nacre must do."""

import collections
import os
import stat
from pathlib import Path
from typing import Any

from harness import Failure

from ..actors import Actor
from ..linux import PAGE, RENAME_EXCHANGE
from ..run import Run

TOTALS = "rbytes", "rfiles", "rsubdirs"
FOLDERS = "_quota", "_quota/outer", "_quota/outer/inner", "_quota/other"
# The most bytes and entries.
QUOTAS = {FOLDERS[1]: (10 * PAGE, 5), FOLDERS[2]: (6 * PAGE, 2), FOLDERS[3]: (8 * PAGE, 2)}
# By path: the bytes and the entries that a call adds there.
Growth = dict[str, tuple[int, int]]


def _below(folder: Path) -> list[Path]:
    return sorted(Path(parent, name) for parent, folders, files in os.walk(folder)
                  for name in folders + files)


def _totals(folder: Path) -> tuple[list[int], list[int]]:
    """Returns the least and the most. A file that also has a name elsewhere may count there."""
    found = [path.lstat() for path in _below(folder)]
    names = collections.Counter(each.st_ino for each in found)
    files = {each.st_ino: each for each in found if not stat.S_ISDIR(each.st_mode)}.values()
    certain = [each for each in files if each.st_nlink == names[each.st_ino]]
    least, most = ([sum(each.st_size for each in counted), len(counted), len(names) - len(files)]
                   for counted in (certain, files))
    return least, most


def compare_totals(run: Run) -> None:
    ext4 = run.cluster.ext4
    paths = {str(path.relative_to(ext4)): path.lstat() for path in [ext4, *_below(ext4)]}
    # Totals have the sizes that writers have reported. A stat from another mount makes them report.
    # The same goes for names that are queued.
    queues = any(mount.write_behind for mount in run.cluster.mounts)
    for path, found in paths.items():
        if stat.S_ISREG(found.st_mode) and found.st_size or queues and stat.S_ISDIR(found.st_mode):
            for inspector in run.inspectors:
                inspector.on_nacre("lstat", path)
    actor = run.random.choice(run.inspectors)
    for path in [path for path, found in paths.items() if stat.S_ISDIR(found.st_mode)]:
        for name, least, most in zip(TOTALS, *_totals(ext4 / path)):
            total = int(actor.on_nacre("getxattr", path, f"ceph.dir.{name}").value)
            if not least <= total <= most:
                raise Failure(f"{name} of {path} is {total} on Nacre, {least} to {most} on ext4")


def _room(run: Run, folder: str) -> tuple[int, int]:
    size, files, folders = _totals(run.cluster.ext4 / folder)[0]
    return QUOTAS[folder][0] - size, QUOTAS[folder][1] - files - folders


def _call(run: Run, actor: Actor, growth: Growth, call: str, *arguments: Any) -> None:
    """Makes a call on both sides if it fits. Otherwise Nacre must refuse it."""
    for folder in QUOTAS:
        inside = [added for path, added in growth.items() if path.startswith(f"{folder}/")]
        if any(sum(added) > room for added, room in zip(zip(*inside), _room(run, folder))):
            if not actor.on_nacre(call, *arguments, may_fail=("EDQUOT",)).error:
                raise Failure(f"{call} has exceeded the quota of {folder}")
            return
    actor.call(call, *arguments)


def _resize(run: Run, actor: Actor, path: str) -> None:
    random, size = run.random, run.size(path)
    rooms = [_room(run, folder)[0] for folder in QUOTAS if path.startswith(f"{folder}/")]
    limit = size + min(rooms, default=0)
    end = max(1, random.choice([limit, limit + 1, *random.sample(range(6 * PAGE), 3)]))
    # The kernel may split a write that crosses pages.
    length = random.randint(1, (end - 1) % PAGE + 1)
    call, *arguments = random.choice([("pwrite", [(end - length, random.randbytes(length))]),
                                      ("ftruncate", end), ("fallocate", 0, 0, end)])
    handle = run.must_open(actor, path)
    _call(run, actor, {path: (end - size, 0)}, call, handle.slot, *arguments)
    run.close(handle)
    random.choice(run.roots).call("content", path)


def _change(run: Run) -> None:
    random, actor = run.random, run.random.choice(run.roots)
    path, other = random.sample([f"{folder}/{name}" for folder in FOLDERS for name in "abc"], 2)
    size, other_size, other_exists = run.size(path), run.size(other), _exists(run, other)
    if not _exists(run, path):
        _call(run, actor, {path: (0, 1)}, "mknod", path, stat.S_IFREG | 0o666)
    elif (kind := random.randrange(8)) < 4:
        _resize(run, actor, path)
    elif kind == 4:
        actor.call("unlink", path)
    elif kind < 7 and other_exists:
        growth = {path: (other_size - size, 0), other: (size - other_size, 0)}
        _call(run, actor, growth, "rename", path, other, RENAME_EXCHANGE)
    else:
        growth = {path: (-size, -1), other: (size - other_size, 1 - other_exists)}
        _call(run, actor, growth, "rename", path, other, 0)


def _exists(run: Run, path: str) -> bool:
    return (run.cluster.ext4 / path).exists()


def change_near_limits(run: Run) -> None:
    actor = run.random.choice(run.roots)
    if not _exists(run, FOLDERS[0]):
        for folder in FOLDERS:
            actor.call("mkdir", folder, 0o777)
            for name, limit in zip(("max_bytes", "max_files"), QUOTAS.get(folder, ())):
                actor.on_nacre("setxattr", folder, f"ceph.quota.{name}", b"%d" % limit)
    for _ in range(5):
        _change(run)
    folder = run.random.choice(list(QUOTAS))
    space = actor.on_nacre("statvfs", folder).value
    if space.f_blocks * space.f_frsize != QUOTAS[folder][0]:
        raise Failure(f"df does not show the quota of {folder}: {space}")


STEPS = {compare_totals: 2, change_near_limits: 5}
