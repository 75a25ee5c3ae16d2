"""The folder for the steps' temporary files, and what an earlier run has left in its own.

A test that is killed cannot stop its cluster, whose daemons have their own sessions. They would
keep their ports, and gigabytes of disk. Each inherits TMPDIR, which shows whose it is.
"""

import os
import signal
import subprocess
import tempfile
from contextlib import suppress
from pathlib import Path


def _kill_users(folder: str) -> None:
    for environment in Path("/proc").glob("[0-9]*/environ"):
        # A process may end meanwhile, or belong to another user.
        with suppress(OSError):
            if f"TMPDIR={folder}".encode() in environment.read_bytes().split(b"\0"):
                os.kill(int(environment.parent.name), signal.SIGKILL)


def _remove(folder: str) -> None:
    places = (line.split()[1] for line in Path("/proc/self/mounts").read_text().splitlines())
    below = [place for place in places if place.startswith(f"{folder}/")]
    for place in sorted(below, reverse=True):
        subprocess.run(["umount", "--lazy", place])
    subprocess.run(["rm", "-rf", "--one-file-system", folder])


def renew(link: Path) -> str:
    """Clear away the folder that `link` points to, and return a new one. Hold the machine's lock.

    The files of a failed step thus stay until the next run.
    """
    if link.is_symlink():
        _kill_users(os.readlink(link))
        _remove(os.readlink(link))
        link.unlink()

    # The name is short, because the path of a Unix socket has a limit.
    folder = tempfile.mkdtemp(prefix="g")
    os.chmod(folder, 0o1777)
    link.symlink_to(folder)
    return folder
