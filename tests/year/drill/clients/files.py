"""An application that replaces files on a mount.

Only child processes open those files. If the drill had one open, each program that it starts would
close a copy of the descriptor, and that waits for the cluster.
"""

import io
import subprocess
import tarfile
from collections.abc import Collection
from pathlib import Path

from ..process import run, wait_for
from ..sandbox import ROOT
from .client import Client, RequestFailed

REPLACE = """
mkdir -p "$1"
dd of="$1/new" bs=1M iflag=fullblock conv=fsync status=none
mv "$1/new" "$1/$2"
sync "$1"
"""


def _call(*words: str | Path, data: bytes = b"") -> bytes:
    done = subprocess.run(words, input=data, capture_output=True)
    if done.returncode != 0:
        raise RequestFailed(done.stderr.decode(errors="replace").strip())
    return done.stdout


def _unmount(role: str, process: subprocess.Popen[bytes]) -> None:
    run("nacre", "fs", "umount", ROOT / role)
    wait_for("a mount's process to end", lambda: process.poll() is not None, 0.05)


class FileClient(Client):
    name = "file"
    manual_row = "Mount of the file system"
    sizes_bytes = (100, 5000, 70_000)

    def _mount(self, role: str) -> subprocess.Popen[bytes]:
        path = ROOT / role
        path.mkdir(exist_ok=True)
        return self.serve(role, lambda: f" {path} " in Path("/proc/self/mounts").read_text(),
                          "fs", "mount", "files", path, "--foreground")

    def connect(self) -> None:
        self._process = self._mount("writer")

    def disconnect(self) -> None:
        _unmount("writer", self._process)

    def write(self, key: int, data: bytes) -> None:
        _call("sh", "-ec", REPLACE, "replace", ROOT / "writer/data", str(key), data=data)

    def drop(self, key: int) -> None:
        _call("rm", ROOT / f"writer/data/{key}")

    def read_back(self, keys: Collection[int]) -> dict[int, bytes]:
        process = self._mount("reader")
        archive = _call("tar", "-c", "-C", ROOT / "reader/data", ".")
        _unmount("reader", process)
        found = {}
        with tarfile.open(fileobj=io.BytesIO(archive)) as files:
            for member in files:
                name, file = Path(member.name).name, files.extractfile(member)
                if file is not None and name.isdigit() and int(name) in keys:
                    found[int(name)] = file.read()
        return found
