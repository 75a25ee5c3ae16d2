"""A virtual disk with a volatile write cache."""

import subprocess
from pathlib import Path

from drill.process import run, wait_for
from drill.sandbox import ROOT
from harness import spawn


class Disk:
    """nbdkit keeps each write out of the disk's file until a guest flushes it."""

    def __init__(self, name: str) -> None:
        self.file = ROOT / "disks" / name
        self.socket = self.file.with_suffix(".sock")
        self._server: subprocess.Popen[bytes] | None = None

    def power_on(self) -> None:
        """Start the disk, unless it already runs for another guest."""
        if self._server:
            return
        ready = self.file.with_suffix(".pid")
        for stale in (ready, self.socket):
            stale.unlink(missing_ok=True)
        # The second filter spares the real disk the flushes, because it never loses power.
        self._server = spawn(
            ROOT / "logs/disks.log", "nbdkit", "--foreground", "--threads=1", "--unix", self.socket,
            "--pidfile", ready, "--filter=cache", "--filter=fua", "file", self.file,
            "cache=writeback", "cache-min-block-size=4096", "fuamode=discard")
        wait_for(f"the disk {self.file.name}", ready.exists, 0.02)

    def power_off(self) -> None:
        assert self._server
        self._server.kill()
        self._server.wait()
        self._server = None

    def save(self, snapshot: Path) -> None:
        run("cp", "--sparse=always", self.file, snapshot)

    def restore(self, snapshot: Path) -> None:
        run("cp", "--remove-destination", snapshot / self.file.name, self.file)
