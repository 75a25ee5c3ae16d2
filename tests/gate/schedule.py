"""Decides which steps run at the same time."""

import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from catalog import Lane, Step
from machine import Machine, Run, describe, say

# One worker for each entry.
WORKERS = [Lane.MACHINES, Lane.FOREGROUND, Lane.FOREGROUND, Lane.BACKGROUND]
POLL_SECONDS = 2


class Queues:
    """The steps that have not started, and what the running ones use."""

    def __init__(self, steps: list[Step], minutes: int | None) -> None:
        self.waiting = {lane: [step for step in steps if step.lane is lane] for lane in Lane}
        self.in_use: set[str] = set()
        self.deadline = time.monotonic() + 60 * minutes if minutes else float("inf")
        self.changed = threading.Condition()

    def take(self, lane: Lane, machine: Machine) -> Step | None:
        """Wait for the lane's first step that can run beside the others, unless none is left."""
        with self.changed:
            while self.waiting[lane] and time.monotonic() < self.deadline:
                for step in self.waiting[lane]:
                    if self.in_use.isdisjoint(step.uses) and not machine.awaits_build(step):
                        self.waiting[lane].remove(step)
                        self.in_use.update(step.uses)
                        return step
                # Nothing signals the end of a build.
                self.changed.wait(POLL_SECONDS)
        return None

    def release(self, step: Step) -> None:
        with self.changed:
            self.in_use.difference_update(step.uses)
            self.changed.notify_all()

    def close(self) -> None:
        """Start no further step."""
        with self.changed:
            self.deadline = 0
            self.changed.notify_all()


def run_steps(machine: Machine, steps: list[Step], minutes: int | None,
              keep: Callable[[Step, Run], None]) -> None:
    """Run the lanes side by side, and then what must run alone."""
    queues = Queues(steps, minutes)

    def work(lane: Lane) -> None:
        try:
            while step := queues.take(lane, machine):
                run = machine.run(step, lane)
                if run.is_timeout and lane is Lane.BACKGROUND:
                    # The other steps may have had all the CPU, so this is no result yet.
                    say(f"{step.name} reached its limit beside other steps, and runs again alone")
                    queues.waiting[Lane.ALONE].append(step)
                else:
                    keep(step, run)
                    say(describe(step, run.outcome.value, run.seconds, run.note))
                queues.release(step)
        except BaseException as error:
            say(f"no further step starts, because of this error: {error}")
            queues.close()
            raise

    with ThreadPoolExecutor(len(WORKERS)) as pool:
        list(pool.map(work, WORKERS))
    work(Lane.ALONE)
