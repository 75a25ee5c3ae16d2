"""The namespaces of one run. Its processes, mounts and loop devices end with it."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

from harness import IN_NAMESPACES

from .process import run

# The run's directory, as seen from inside. The path is short enough for sockets.
ROOT = Path("/run/year")
MANUAL = Path(__file__).resolve().parents[3] / "docs"
FOREIGN_MOUNTS = Path(__file__).resolve().with_name("foreign_mounts.py")
SYSTEM_PATH = "/usr/sbin:/usr/bin:/sbin:/bin"


def launch(directory: Path, binary: Path, arguments: list[str]) -> int:
    """Run this program again in new namespaces, and return its exit status."""
    (directory / "bin").mkdir()
    # A copy, so that a build during the run does not replace it.
    shutil.copy(binary, directory / "bin/nacre")
    environment = {
        "PATH": f"{ROOT}/bin:{SYSTEM_PATH}",
        "HOME": str(ROOT),
        "AWS_EC2_METADATA_DISABLED": "true",
        "PYTHONDONTWRITEBYTECODE": "1",
    }
    command = [
        "setpriv", "--pdeathsig", "KILL", *IN_NAMESPACES,
        sys.executable, "-IS", str(FOREIGN_MOUNTS), str(directory),
        sys.executable, os.path.abspath(sys.argv[0]),
        *arguments, "--inside", str(directory),
    ]
    try:
        return subprocess.run(command, env=environment, stdin=subprocess.DEVNULL).returncode
    finally:
        shutil.rmtree(directory / "bin")


def prepare(directory: Path) -> None:
    """Set up the new mount namespace."""
    os.chdir(directory)
    run("mount", "-t", "tmpfs", "year", "/run")
    ROOT.mkdir()
    run("mount", "--no-canonicalize", "--bind", ".", ROOT)
    # Hosts follow these mounts, so that a disk unmounted here is unmounted everywhere.
    run("mount", "--make-rshared", "/run")
    os.chdir(ROOT)
