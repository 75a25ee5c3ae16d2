"""Faults that may only delay calls: none fails, and no lock or byte is lost."""

import concurrent.futures
import fcntl
import signal
import threading
import time
from collections.abc import Callable

from ..steps import Steps

STEPS = 40
# Well below the 10 s after which the metadata server evicts a silent client.
FREEZE_SECONDS = 2


def _outage(steps: Steps, seconds: float, begin: Callable[[], None], end: Callable[[], None]
            ) -> None:
    run, path = steps.run, "_held"
    holder, rival = (run.must_open(actor, path) for actor in run.random.sample(run.inspectors, 2))
    # Random steps must not close these.
    run.handles = [each for each in run.handles if each not in (holder, rival)]
    locks = [("flock", fcntl.LOCK_EX | fcntl.LOCK_NB), ("lock", fcntl.F_SETLK, fcntl.F_WRLCK, 0, 0)]
    for call, *arguments in locks:
        holder.actor.call(call, holder.slot, *arguments)
    run.write(holder, [(0, run.random.randbytes(5000))])

    begin()
    run.watchdog.outage_end = time.monotonic() + seconds
    cancelled = threading.Event()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        ended = pool.submit(lambda: cancelled.wait(seconds) or end())
        try:
            for _ in range(STEPS):
                steps.take()
                concurrent.futures.wait([ended], seconds / STEPS)
            ended.result()
        finally:
            cancelled.set()
    run.trace.note("the outage is over")
    steps.take(STEPS)

    for call, *arguments in locks:
        rival.actor.call(call, rival.slot, *arguments)
    rival.actor.call("pread", rival.slot, 0, 5000)
    run.handles += [holder, rival]
    run.close(holder)
    run.close(rival)
    holder.actor.call("unlink", path)


def _away(steps: Steps, daemons: list[str], seconds: float) -> None:
    cluster = steps.run.cluster
    steps.run.trace.note(f"{', '.join(daemons)} will be away for {seconds} s")
    _outage(steps, seconds, lambda: cluster.kill(daemons), cluster.restart)


def freeze_mount(steps: Steps) -> None:
    mount = steps.run.random.choice(steps.run.cluster.mounts)
    steps.run.trace.note(f"{mount.name} will be frozen for {FREEZE_SECONDS} s")
    _outage(steps, FREEZE_SECONDS, lambda: mount.signal(signal.SIGSTOP),
            lambda: mount.signal(signal.SIGCONT))


def fail_over(steps: Steps) -> None:
    _away(steps, [f"mds.{steps.run.cluster.active_mds()}"], 4)


def restart_osd(steps: Steps) -> None:
    _away(steps, [steps.run.random.choice(steps.run.cluster.named("osd"))], 4)


def mds_away(steps: Steps) -> None:
    _away(steps, steps.run.cluster.named("mds"), steps.away_seconds)


def monitors_away(steps: Steps) -> None:
    _away(steps, steps.run.cluster.named("mon"), steps.away_seconds)
