"""Faults that end a mount's session. Only data that was not durable may be lost."""

import fcntl
import os
import signal
import stat

from harness import Failure

from ..cluster import Mount, command
from ..linux import PAGE, passes_sync_to_fuse
from ..run import Handle, Run
from ..steps import Steps

# The victim locks and writes this file. The survivor gets it once the victim's session is over.
BATON = "_baton"
FOLDER = "_folder"


class Loss:
    def __init__(self, steps: Steps) -> None:
        self.run = run = steps.run
        self.victim, self.survivor = run.random.sample(run.inspectors, 2)
        self.mount: Mount = self.victim.mount
        run.trace.note(f"the victim is {self.mount.name}")
        steps.take(10)
        self._forget_unlinked_files()
        self.victim.call("mkdir", FOLDER, 0o755)
        self.baton = run.must_open(self.victim, BATON)
        self.victim.call("flock", self.baton.slot, fcntl.LOCK_EX)
        self.files = self._write_durably(steps)
        run.write(self.baton, [(0, run.random.randbytes(PAGE))])

    def _forget_unlinked_files(self) -> None:
        """What such a file has lost could not be checked or restored by name."""
        run = self.run
        for mapping in [each for each in run.mappings if not each.file.stat().st_nlink]:
            run.unmap(mapping)
        for handle in [each for each in run.handles if not each.file.stat().st_nlink]:
            run.close(handle)

    def _write_durably(self, steps: Steps) -> list[str]:
        """Takes each way to durability at the last moment, before background write-back can."""
        run, ways = self.run, []
        if "sync" in steps.families:
            ways += ["syncfs"] if passes_sync_to_fuse() else []
            ways += ["fsync", "fdatasync", "dsync"]
        if "writes" in steps.families:
            ways += ["close"]
        if "aio" in steps.families:
            ways += ["aio"]
        # syncfs would hide a fault of the ways before it.
        for way in ways:
            flags = {"dsync": os.O_DSYNC, "aio": os.O_DSYNC | os.O_DIRECT}.get(way, 0)
            handle = run.must_open(self.victim, f"_{way}", os.O_RDWR | os.O_CREAT | flags)
            # So much that a write-back which close has only started is not over yet.
            pieces = [(0, run.random.randbytes((2048 if way == "close" else 4) * PAGE))]
            if way == "aio":
                # The kernel makes a write that extends the file synchronous.
                run.truncate(handle, 4 * PAGE)
                self.victim.call("aio_write", handle.slot, pieces, 0)
            else:
                run.write(handle, pieces)
            if way == "close":
                run.close(handle)
                self._finish_closes()
            elif not flags:
                run.sync(handle, way)
        return [f"_{way}" for way in ways]

    def _finish_closes(self) -> None:
        """With write-behind, closed files are durable after an fsync of any directory. That of the
        root would sync open files too."""
        if self.mount.write_behind:
            slot = next(self.run.slots)
            self.victim.on_nacre("open", slot, FOLDER, os.O_RDONLY, 0)
            for call in ["fsync", "close"]:
                self.victim.on_nacre(call, slot)

    def take_baton(self) -> None:
        """Waits until the metadata server has ended the victim's session, and overwrites it."""
        run = self.run
        baton = run.must_open(self.survivor, BATON)
        run.write(baton, [(0, run.random.randbytes(PAGE))])
        self.survivor.on_nacre("flock", baton.slot, fcntl.LOCK_EX)
        run.close(baton)

    def check_and_restore(self) -> None:
        """Judges each file that may have lost data, and makes it equal to ext4's again."""
        run, name = self.run, self.mount.name
        for path in [*self.files, BATON]:
            self.survivor.call("content", path)
            self.victim.call("content", path)
            self.survivor.call("unlink", path)
        self.survivor.call("rmdir", FOLDER)
        for path in run.entries(stat.S_ISREG):
            inode = run.inode(path)
            if not run.durability.at_risk(name, inode):
                continue
            nacre, ext4 = self.survivor.both("content", path)
            if nacre.error:
                raise Failure(f"{path} cannot be read: {nacre.error}")
            run.durability.judge(path, name, inode, nacre.value, ext4.value)
            if self.victim.on_nacre("content", path) != nacre:
                raise Failure(f"the two mounts read different contents of {path}")
            handle = run.must_open(self.survivor, path, os.O_RDWR)
            if ext4.value:
                run.write(handle, [(0, ext4.value)])
            run.sync(handle)
            run.close(handle)
            run.grew(self.survivor, inode)
            run.durability.synced(name, inode)
            run.attributes.uncertain.add(inode)
        run.durability.synced_all(name)


def _mount_again(loss: Loss) -> None:
    loss.take_baton()
    loss.mount.start()
    loss.run.start_actors(loss.mount)
    loss.check_and_restore()


def kill(steps: Steps) -> None:
    loss = Loss(steps)
    loss.run.trace.note("the victim is killed")
    loss.mount.kill()
    loss.run.stop_actors(loss.mount)
    # Otherwise the new mount has to clear the dead one away.
    if loss.run.random.random() < 0.5:
        loss.mount.abort()
    _mount_again(loss)


def unmount(steps: Steps) -> None:
    """The machine loses power as soon as umount(8) has returned."""
    loss = Loss(steps)
    loss.run.trace.note("the victim is unmounted and killed")
    loss.run.stop_actors(loss.mount)
    command("umount", loss.mount.path)
    loss.mount.kill()
    if passes_sync_to_fuse():
        loss.run.durability.synced_all(loss.mount.name)
    _mount_again(loss)


def _expect_eio(handle: Handle) -> None:
    calls = [("pwrite", [(0, bytes(PAGE))]), ("fsync",)] if handle.writable else []
    calls += [("pread", 0, PAGE)] if handle.readable else []
    for call, *arguments in calls:
        result = handle.actor.on_nacre(call, handle.slot, *arguments, may_fail=("EIO",))
        # The kernel answers a read at the end of a file by itself.
        if not result.error and result.value != b"":
            raise Failure(f"{handle.actor.name}: {call} succeeded on a file of an evicted mount")


def _collect_errors(run: Run, loss: Loss) -> None:
    """A file or directory that may have lost changes reports that once, at its next sync."""
    paths = run.entries(lambda mode: stat.S_ISREG(mode) or stat.S_ISDIR(mode))
    for path in [*paths, *loss.files, BATON, "."]:
        slot = next(run.slots)
        loss.victim.on_nacre("open", slot, path, os.O_RDONLY, 0)
        for call in ["fsync", "syncfs", "close"] if path == "." else ["fsync", "close"]:
            loss.victim.on_nacre(call, slot, may_fail=("EIO",))


def evict(steps: Steps) -> None:
    loss = Loss(steps)
    run, victim = loss.run, loss.victim
    run.trace.note("the victim is frozen until it is evicted")
    loss.mount.signal(signal.SIGSTOP)
    loss.take_baton()
    loss.mount.signal(signal.SIGCONT)
    run.watchdog.until(
        lambda: bool(victim.on_nacre("fsync", loss.baton.slot, may_fail=("EIO",)).error),
        "the evicted mount still accepts fsync")
    run.watchdog.until(lambda: not victim.on_nacre("listdir", ".", may_fail=("EIO",)).error,
                       "the evicted mount has not come back")
    for handle in run.handles:
        if handle.actor.mount is loss.mount:
            _expect_eio(handle)
    run.stop_actors(loss.mount)
    run.start_actors(loss.mount)
    _collect_errors(run, loss)
    loss.check_and_restore()
