"""What the three kinds of client have in common."""

import subprocess
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection
from pathlib import Path
from typing import Protocol

from harness import Failure, Result, spawn

from ..process import TIMEOUT_S, wait_for
from ..sandbox import MANUAL, ROOT


class RequestFailed(Exception):
    """The product returned an error to the application."""


class Console(Protocol):
    """A machine with the administrator's credential, which shares the run's directory."""

    def type(self, line: str) -> Result:
        """Run a shell line as the operator."""


class Client(ABC):
    """An application on the workstation, with the credential that the manual gives its kind."""

    name: str
    # The beginning of its row under "Common clients" on the capabilities page.
    manual_row: str
    # The size of a key's value is the one at the key's index, modulo their number.
    sizes_bytes: tuple[int, ...]

    def __init__(self, admin: Console) -> None:
        self.credential = ROOT / f"{self.name}.nacre"
        admin.type(f"nacre auth get client.{self.name} --cap 'mon=allow r'"
                   f" --cap 'osd={self._osd_cap()}' -o {self.credential}").check()

    def _osd_cap(self) -> str:
        for line in (MANUAL / "reference/capabilities.md").read_text().splitlines():
            if line.startswith(f"| {self.manual_row}"):
                return line.split("|")[2].split("`")[1].replace("NAME", "files")
        raise Failure(f"the capabilities page has no row '{self.manual_row}'")

    def serve(self, role: str, is_ready: Callable[[], bool],
              *words: str | Path) -> subprocess.Popen[bytes]:
        """Start a gateway or mount with this client's credential."""
        log = ROOT / "logs" / f"{self.name}-{role}.log"
        # A slow reader has lost nothing. The writers, whose pauses count, keep the default.
        timeout = ["--timeout", str(int(TIMEOUT_S))] if role == "reader" else []
        process = spawn(log, "nacre", "--cluster", self.credential, *timeout, *words)
        wait_for(f"the {self.name} {role}", lambda: process.poll() is not None or is_ready(), 0.05)
        if process.poll() is not None:
            raise Failure(f"the {self.name} {role} cannot start:\n{log.read_text()[-1000:]}")
        return process

    @abstractmethod
    def connect(self) -> None:
        """Start the long-running gateway or mount that `write` uses."""

    @abstractmethod
    def disconnect(self) -> None:
        """Stop it in order."""

    @abstractmethod
    def write(self, key: int, data: bytes) -> None:
        """Return once the product has promised that the data is durable."""

    @abstractmethod
    def drop(self, key: int) -> None:
        """Remove a key's data, for the self-test."""

    @abstractmethod
    def read_back(self, keys: Collection[int]) -> dict[int, bytes]:
        """Read through a new gateway or mount, which has no cache and must find the monitors."""


def end(process: subprocess.Popen[bytes]) -> None:
    """Stop a gateway."""
    process.terminate()
    wait_for("a gateway to stop", lambda: process.poll() is not None, 0.05)
