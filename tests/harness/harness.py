"""Running programs and waiting for conditions."""

import shlex
import subprocess
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from .report import Failure

# Ends a wait that would never end. It is not a promise of the product, so it is generous.
TIMEOUT_S = 240.0
POLL_S = 1.0


@dataclass(frozen=True)
class Result:
    """A finished command."""

    command: str
    status: int
    stdout: str
    stderr: str

    @property
    def text(self) -> str:
        return self.stdout + self.stderr

    def check(self) -> str:
        """Return the standard output of a command that must have succeeded."""
        if self.status != 0:
            raise Failure(f"`{self.command}` exited with {self.status}:\n{self.text}")
        return self.stdout


def attempt(*words: str | Path, label: str = "") -> Result:
    """Run a command that may fail."""
    argv = [str(word) for word in words]
    label = label or shlex.join(argv)
    # Not pipes, which a daemon started by the command would keep open.
    with tempfile.TemporaryFile() as out, tempfile.TemporaryFile() as err:
        try:
            done = subprocess.run(
                argv, stdin=subprocess.DEVNULL, stdout=out, stderr=err, timeout=TIMEOUT_S)
        except subprocess.TimeoutExpired:
            raise Failure(f"`{label}` did not end within {TIMEOUT_S:.0f} s") from None
        out.seek(0)
        err.seek(0)
        stdout, stderr = (file.read().decode(errors="replace") for file in (out, err))
    return Result(label, done.returncode, stdout, stderr)


def run(*words: str | Path) -> str:
    """Run a command that must succeed, and return its standard output."""
    return attempt(*words).check()


def spawn(log: Path, *words: str | Path) -> subprocess.Popen[bytes]:
    """Start a program that appends its output to a log."""
    with log.open("ab") as file:
        return subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=file, stderr=file)


def wait_for(what: str, holds: Callable[[], object], poll_s: float = POLL_S) -> None:
    """Wait until a condition holds."""
    deadline = time.monotonic() + TIMEOUT_S
    while not holds():
        if time.monotonic() > deadline:
            raise Failure(f"waited {TIMEOUT_S:.0f} s for {what}")
        time.sleep(poll_s)
