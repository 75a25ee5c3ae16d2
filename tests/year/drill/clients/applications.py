"""The three clients together, and the promises made to them."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

from harness import Failure

from ..process import TIMEOUT_S, wait_for
from ..report import fault, say
from .block import BlockClient
from .client import Console
from .files import FileClient
from .s3 import S3Client
from .workload import CALM_PERIOD_S, Workload

# Enough consecutive writes to reach every OSD with near certainty.
WRITES_PER_CHECK = 8


class Applications:
    """A block, a file and an S3 client that write throughout the drill."""

    def __init__(self, admin: Console, seed: int, calm_period_s: float = CALM_PERIOD_S) -> None:
        clients = [BlockClient(admin), FileClient(admin), S3Client(admin)]
        self.workloads = [Workload(client, seed, calm_period_s) for client in clients]
        self._readers = ThreadPoolExecutor(len(clients))

    def wait_for_writes(self) -> None:
        """Wait until each client has had further writes acknowledged."""
        goals = [(one, one.ledger.writes + WRITES_PER_CHECK) for one in self.workloads]

        def has_reached(workload: Workload, goal: int) -> bool:
            self.hurry(1)
            return workload.ledger.writes >= goal

        for workload, goal in goals:
            wait_for(f"the {workload.client.name} client to go on",
                     lambda: has_reached(workload, goal), 0.2)

    def hurry(self, seconds: float) -> None:
        """Have all clients write at their full rate for a while."""
        for workload in self.workloads:
            workload.hurry(seconds)

    @contextmanager
    def stopped(self) -> Iterator[None]:
        """Stop the gateways and the mount, and start them again afterwards."""
        with ExitStack() as held:
            for workload in self.workloads:
                held.enter_context(workload.held())
                workload.client.disconnect()
            yield
            for workload in self.workloads:
                workload.client.connect()

    def verify(self) -> None:
        """Fail unless the clients go on, and can read all that was acknowledged."""
        self.wait_for_writes()
        try:
            results = self._readers.map(_losses, self.workloads, timeout=TIMEOUT_S)
            losses = [loss for result in results for loss in result]
        except TimeoutError:
            raise Failure(f"reading back hangs for {TIMEOUT_S:.0f} s") from None
        if losses:
            raise Failure("\n".join([f"{len(losses)} acknowledged writes are lost", *losses[:20]]))
        say("read back: " + ", ".join(
            f"{len(one.ledger.acked)} {one.client.name} keys" for one in self.workloads))

    def judge_disruption(self, event: str, limit_s: float | None) -> float:
        """Return the longest pause since the last call. With a limit, errors are faults too."""
        pauses = {}
        for workload in self.workloads:
            name = workload.client.name
            pauses[name], errors = workload.take_disruption()
            if limit_s is not None and pauses[name] > limit_s:
                fault(f"{event}: the {name} client paused for {pauses[name]:.1f} s")
            if limit_s is not None and errors:
                fault(f"{event}: the {name} client got errors", "\n".join(errors))
        say("longest pause: " + ", ".join(f"{name} {s:.1f} s" for name, s in pauses.items()))
        return max(pauses.values())


def _losses(workload: Workload) -> list[str]:
    with workload.held():
        return workload.losses()
