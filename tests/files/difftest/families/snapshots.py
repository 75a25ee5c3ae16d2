"""Snapshots, taken over unflushed writes and mappings. Each must equal a copy made on ext4."""

import os
import shutil
import stat

from harness import Failure

from .. import choose
from ..attributes import compare_exact
from ..cluster import command
from ..run import PRIVATE, Run, Snapshot
from ..trace import difference
from . import io, modes

SNAPSHOTS_MAX = 3


def _take(run: Run, folder: str) -> Snapshot:
    name = f"s{next(run.slots)}"
    snapshot = Snapshot(f"{folder}/.snap/{name}", run.cluster.ext4.with_name(name))
    run.random.choice(run.roots).on_nacre("mkdir", snapshot.path, 0o755)
    command("cp", "-a", run.cluster.ext4 / folder, snapshot.copy)
    return snapshot


def _compare(run: Run, snapshot: Snapshot) -> None:
    actor = run.random.choice(run.inspectors)
    nacre = actor.on_nacre("describe", snapshot.path, PRIVATE).value
    ext4 = actor.on_ext4("describe", str(snapshot.copy), PRIVATE).value
    # A directory comes before its entries, so a missing name shows as its difference.
    for (path, ours, *content), (_, theirs, *expected) in zip(nacre, ext4):
        what = f"{actor.name}: {snapshot.path}/{path}"
        if content != expected:
            raise Failure(f"{what}: {difference(content, expected)}")
        # The copy of a subdirectory lacks the links from elsewhere.
        if not snapshot.path.startswith("./"):
            theirs = theirs._replace(nlink=ours.nlink)
        compare_exact(what, ours, theirs)
        if snapshot.seen.setdefault(path, ours) != ours:
            raise Failure(f"{what} changed from {snapshot.seen[path]} to {ours}")


def _remove(run: Run, snapshot: Snapshot) -> None:
    _compare(run, snapshot)
    run.random.choice(run.roots).on_nacre("rmdir", snapshot.path)
    shutil.rmtree(snapshot.copy)
    for actor in run.roots:
        if not actor.on_nacre("lstat", snapshot.path, may_fail=("ENOENT",)).error:
            raise Failure(f"{actor.name} still sees {snapshot.path}")


def compare_all(run: Run) -> None:
    names = sorted(snapshot.copy.name for snapshot in run.snapshots)
    for actor in run.inspectors:
        if (listed := actor.on_nacre("listdir", ".snap").value) != names:
            raise Failure(f"{actor.name} lists the snapshots {listed}, not {names}")
    for snapshot in run.snapshots:
        _compare(run, snapshot)


def of_root(run: Run) -> None:
    if len(run.snapshots) >= SNAPSHOTS_MAX:
        _remove(run, run.snapshots.pop(run.random.randrange(SNAPSHOTS_MAX)))
    run.snapshots.append(_take(run, "."))


def of_subdirectory(run: Run) -> None:
    """It lasts only for this step, because it would make rmdir fail."""
    if folders := run.entries(stat.S_ISDIR):
        snapshot = _take(run, run.random.choice(folders))
        for step in run.random.choices([*io.WRITES, *io.TRUNCATE, modes.chmod], k=8):
            step(run)
        _remove(run, snapshot)


def use(run: Run) -> None:
    """A user has the rights of that time, and nobody can change anything."""
    if not run.snapshots:
        return
    snapshot, name = run.random.choice(run.snapshots), choose.path(run, stat.S_ISREG)
    path, user = f"{snapshot.path}/{name}", run.random.choice(run.users)
    ext4 = user.on_ext4("content", f"../{snapshot.copy.name}/{name}")
    if (nacre := user.on_nacre("content", path, may_fail=(ext4.error or "",))) != ext4:
        raise Failure(f"{user.name}: {path}: {difference(nacre, ext4)}")
    if not ext4.error:
        call = run.random.choice([
            ("open", 0, path, os.O_WRONLY, 0), ("truncate", path, 0), ("chmod", path, 0o600),
            ("unlink", path), ("mkdir", f"{path}.new"), ("setxattr", path, "user.a", b"1"),
            ("rename", path, f"{path}.new", 0), ("utimens", path, (1, 0), (1, 0))])
        if not run.random.choice(run.roots).on_nacre(*call, may_fail=("EROFS",)).error:
            raise Failure(f"{call[0]} succeeded in a snapshot")


STEPS = {of_root: 2, of_subdirectory: 1, use: 4}
