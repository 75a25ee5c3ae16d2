"""Keeps one client writing, measures its pauses, and checks its ledger."""

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from random import Random

from ..process import TIMEOUT_S
from ..report import Failure, say
from .client import Client, RequestFailed
from .ledger import Ledger, payload

WRITE_PERIOD_S = 0.3


class Workload:
    """One write at a time. A write that fails is repeated until it is acknowledged."""

    def __init__(self, client: Client, seed: int) -> None:
        self.client = client
        self.ledger = Ledger(Random(f"{seed} {client.name}"))
        self._writing = threading.Lock()
        self._longest_pause_s = 0.0
        self._errors: list[str] = []
        client.connect()
        threading.Thread(target=self._write_forever, daemon=True).start()

    def _write_forever(self) -> None:
        while True:
            with self._writing:
                self._write(self.ledger.next_key())
            time.sleep(WRITE_PERIOD_S)

    def _write(self, key: int) -> None:
        sizes = self.client.sizes_bytes
        data = payload(self.client.name, key, self.ledger.writes, sizes[key % len(sizes)])
        began = time.monotonic()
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
