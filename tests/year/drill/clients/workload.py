"""Keeps one client writing, measures its pauses, and checks its ledger."""

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from random import Random

from harness import Failure

from ..process import TIMEOUT_S
from ..report import say
from .client import Client, RequestFailed
from .ledger import Ledger, payload

WRITE_PERIOD_S = 0.3
# While the drill only waits for health. Every key is read back twice for each event, and that takes
# most of its CPU time.
CALM_PERIOD_S = 1.5


class Workload:
    """One write at a time. A write that fails is repeated until it is acknowledged."""

    def __init__(self, client: Client, seed: int, calm_period_s: float) -> None:
        self.client = client
        self.ledger = Ledger(Random(f"{seed} {client.name}"))
        self._writing = threading.Lock()
        self._longest_pause_s = 0.0
        self._errors: list[str] = []
        self._calm_period_s = calm_period_s
        self._busy_until = 0.0
        self._wake = threading.Event()
        client.connect()
        threading.Thread(target=self._write_forever, daemon=True).start()

    def hurry(self, seconds: float) -> None:
        """Write at the full rate for at least this long."""
        self._busy_until = max(self._busy_until, time.monotonic() + seconds)
        self._wake.set()

    def _write_forever(self) -> None:
        idle_s = 0.0
        while True:
            with self._writing:
                self._write(self.ledger.next_key(), idle_s)
            self._wake.clear()
            time.sleep(WRITE_PERIOD_S)
            began = time.monotonic()
            if began > self._busy_until:
                self._wake.wait(self._calm_period_s - WRITE_PERIOD_S)
            idle_s = time.monotonic() - began

    def _write(self, key: int, idle_s: float) -> None:
        """The pause may have begun `idle_s` earlier, so that time counts too."""
        sizes = self.client.sizes_bytes
        data = payload(self.client.name, key, self.ledger.writes, sizes[key % len(sizes)])
        began = time.monotonic() - idle_s
        while True:
            try:
                self.client.write(key, data)
                break
            except RequestFailed as error:
                if str(error) not in self._errors:
                    self._errors.append(str(error))
                    say(f"the {self.client.name} client got an error: {error}")
                time.sleep(WRITE_PERIOD_S)
        self._longest_pause_s = max(self._longest_pause_s, time.monotonic() - began)
        self.ledger.record(key, data)

    @contextmanager
    def held(self) -> Iterator[None]:
        """Wait for the current write to be acknowledged, and start no other."""
        if not self._writing.acquire(timeout=TIMEOUT_S):
            raise Failure(f"a write of the {self.client.name} client hangs for {TIMEOUT_S:.0f} s")
        try:
            yield
        finally:
            self._writing.release()

    def losses(self) -> list[str]:
        """Read everything back, and describe what differs. The workload must be held."""
        try:
            return self.ledger.compare(self.client.read_back(self.ledger.acked.keys()))
        except RequestFailed as error:
            raise Failure(f"the {self.client.name} client cannot read: {error}") from error

    def take_disruption(self) -> tuple[float, list[str]]:
        """The longest write, in seconds, and the errors since the last call."""
        with self.held():
            disruption = self._longest_pause_s, self._errors
            self._longest_pause_s, self._errors = 0.0, []
        return disruption
