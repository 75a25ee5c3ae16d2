"""A pool that runs full. Writes may be refused, but nothing that was accepted is lost."""

import os
import random
from collections.abc import Callable

from harness import Failure

from ..actors import Actor
from ..cluster import OSD_BYTES, POOL
from ..families import WHEN_FULL
from ..run import Run
from ..steps import Steps
from ..trace import difference

NO_SPACE = "ENOSPC", "EDQUOT"
FOLDER = "_fill"
QUOTA_ROOM_BYTES = 8 << 20
# How many files fit depends on timing, so they exist on Nacre alone and share one slot.
SLOT = 0


def _content(number: int, size: int) -> bytes:
    return random.Random(number).randbytes(size)


def _copy(actor: Actor, path: str, data: bytes) -> bool:
    """Writes a file as cp does. Returns whether cp would report success."""
    if actor.on_nacre("open", SLOT, path, os.O_WRONLY | os.O_CREAT, 0o666, may_fail=NO_SPACE).error:
        return False
    written = actor.on_nacre("pwrite", SLOT, [(0, data)], may_fail=NO_SPACE)
    # With write-behind, close promises nothing.
    calls = ["fsync", "close"] if actor.mount.write_behind else ["close"]
    errors = [actor.on_nacre(call, SLOT, may_fail=NO_SPACE).error for call in calls]
    return written.value == [len(data)] and not any(errors)


def _expect(actor: Actor, path: str, data: bytes) -> None:
    found = actor.on_nacre("content", path).value
    if found != data:
        raise Failure(f"{path} was written without an error: {difference(found, data)}")


def _flush_everything(run: Run) -> None:
    for mapping in list(run.mappings):
        if mapping.stored:
            run.unmap(mapping)
    for handle in run.handles:
        run.sync(handle)
    # Another mount's read flushes what was stored after the last close.
    run.compare_trees()


def _run_full(steps: Steps, file_bytes: int, make_room: Callable[[], None]) -> None:
    run = steps.run
    writer, reader = run.random.sample(run.inspectors, 2)
    writer.call("mkdir", FOLDER, 0o777)
    kept, kept_path, accepted = next(run.slots), f"{FOLDER}/kept", b""
    writer.on_nacre("open", kept, kept_path, os.O_RDWR | os.O_CREAT, 0o666)

    copies = 0
    while _copy(writer, f"{FOLDER}/{copies}", _content(copies, file_bytes)):
        copies += 1
        if copies * file_bytes > 2 * OSD_BYTES:
            raise Failure(f"{copies} files of {file_bytes} bytes were accepted: more than fits")
    run.trace.note(f"the pool is full after {copies} files")
    for number in range(copies):
        _expect(reader, f"{FOLDER}/{number}", _content(number, file_bytes))

    for number in range(4):
        piece = _content(number, 50_000)
        written = writer.on_nacre("pwrite", kept, [(len(accepted), piece)], may_fail=NO_SPACE)
        accepted += b"" if written.error else piece[:written.value[0]]
        writer.on_nacre("fsync", kept, may_fail=NO_SPACE)
    run.is_full = True
    steps.take(40, only=WHEN_FULL)
    run.is_full = False
    if copies:
        reader.on_nacre("truncate", f"{FOLDER}/0", file_bytes // 3)
        _expect(writer, f"{FOLDER}/0", _content(0, file_bytes)[:file_bytes // 3])
    for name in reader.on_nacre("listdir", FOLDER).value:
        if name != "kept":
            reader.on_nacre("unlink", f"{FOLDER}/{name}")

    make_room()
    run.watchdog.until(lambda: not writer.on_nacre("fsync", kept, may_fail=NO_SPACE).error,
                       "fsync still fails although there is room")
    writer.on_nacre("close", kept)
    _expect(reader, kept_path, accepted)
    for actor in run.inspectors:
        run.watchdog.until(lambda: _copy(actor, kept_path, _content(0, file_bytes)),
                           "writes still fail although there is room")
    writer.on_nacre("unlink", kept_path)
    writer.call("rmdir", FOLDER)


def _stored_bytes(run: Run) -> int:
    pools = run.cluster.query("df")["pools"]
    return next(pool["stats"]["stored"] for pool in pools if pool["name"] == POOL)


def quota(steps: Steps) -> None:
    run = steps.run

    def set_quota(size: int) -> None:
        run.trace.note(f"quota_max_bytes is set to {size}")
        run.cluster.admin("pool", "set", POOL, "quota_max_bytes", str(size))

    _flush_everything(run)
    set_quota(_stored_bytes(run) + QUOTA_ROOM_BYTES)
    _run_full(steps, 1 << 20, lambda: set_quota(0))


def osds(steps: Steps) -> None:
    run = steps.run

    def wait_for_purge() -> None:
        run.watchdog.until(lambda: _stored_bytes(run) < OSD_BYTES // 2,
                           "the space of the removed files has not come back")

    _flush_everything(run)
    _run_full(steps, 3 << 20, wait_for_purge)
