"""Actors make each call twice, on a mount and on ext4, and compare the results."""

import time
from collections.abc import Callable
from typing import Any

from harness import Failure

from .cluster import Cluster, Mount
from .trace import Trace, brief, difference
from .worker import Result, Worker

SHARED_GROUP = 61000


class Watchdog:
    """Turns a wait that does not end, or the end of a daemon, into a failure."""

    def __init__(self, cluster: Cluster, hang_seconds: float) -> None:
        self.cluster, self.hang_seconds = cluster, hang_seconds
        # Until then a fault gives calls a reason to wait.
        self.outage_end = 0.0

    def wait(self, done: Callable[[], bool], what: Callable[[], str]) -> None:
        """Calls `done`, which should block briefly, until it returns true."""
        begin = time.monotonic()
        while not done():
            self.cluster.check_processes()
            if time.monotonic() > max(begin, self.outage_end) + self.hang_seconds:
                raise Failure(f"hang: after {time.monotonic() - begin:.0f} s, {what()}")

    def until(self, holds: Callable[[], bool], what: str, pause: float = 0.2) -> None:
        self.wait(lambda: holds() or bool(time.sleep(pause)), lambda: what)

    def result(self, worker: Worker) -> Result:
        self.wait(lambda: worker.ready(1),
                  lambda: f"{worker.name} still waits\n{worker.kernel_stack()}".strip())
        return worker.receive()


class Actor:
    """One user's process on a mount, and its twin on ext4."""

    def __init__(self, name: str, mount: Mount, uid: int, watchdog: Watchdog, trace: Trace) -> None:
        self.name, self.mount, self.uid = f"{mount.name}.{name}", mount, uid
        self.watchdog, self.trace = watchdog, trace
        self.workers: list[Worker] = []

    def start(self) -> None:
        self.nacre, self.ext4 = self.workers = [Worker(self.name), Worker(f"{self.name} on ext4")]
        for worker, root in zip(self.workers, (self.mount.path, self.watchdog.cluster.ext4)):
            worker.send("enter", str(root), self.uid, [SHARED_GROUP])
            if error := self.watchdog.result(worker).error:
                raise Failure(f"{worker.name} cannot enter {root}: {error}")

    def stop(self) -> None:
        """Kills both processes, which closes their files and releases their locks."""
        for worker in self.workers:
            worker.kill()
        for worker in self.workers:
            self.watchdog.until(lambda: worker.process.poll() is not None,
                                f"{worker.name} has not ended", pause=0.001)

    def begin(self, call: str, *arguments: Any) -> None:
        """Starts a call on both sides. `finish` or `results` must follow."""
        self.trace.note(f"{self.name} {call}{brief(arguments)}")
        for worker in self.workers:
            worker.send(call, *arguments)

    def results(self) -> tuple[Result, Result]:
        nacre, ext4 = map(self.watchdog.result, self.workers)
        self.trace.extend(f" = {brief(nacre)}")
        return nacre, ext4

    def finish(self) -> Result:
        nacre, ext4 = self.results()
        if nacre != ext4:
            raise Failure(f"{self.name}: {difference(nacre, ext4)}")
        return ext4

    def call(self, call: str, *arguments: Any) -> Result:
        """Makes a call that must have the same result on both sides."""
        self.begin(call, *arguments)
        return self.finish()

    def both(self, call: str, *arguments: Any) -> tuple[Result, Result]:
        """Makes a call whose results, Nacre's first, the caller judges."""
        self.begin(call, *arguments)
        return self.results()

    def on_nacre(self, call: str, *arguments: Any, may_fail: tuple[str, ...] = ()) -> Result:
        """Makes a call on the mount alone. Any error but those in `may_fail` is a failure."""
        self.trace.note(f"{self.name} {call}{brief(arguments)} on Nacre only")
        self.nacre.send(call, *arguments)
        result = self.watchdog.result(self.nacre)
        self.trace.extend(f" = {brief(result)}")
        if result.error and result.error not in may_fail:
            raise Failure(f"{self.name}: {call} failed with {result.error}")
        return result

    def on_ext4(self, call: str, *arguments: Any) -> Result:
        self.ext4.send(call, *arguments)
        return self.watchdog.result(self.ext4)
