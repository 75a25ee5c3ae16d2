"""The command line, and what all seeds share: the root image, the package and its installation."""

import argparse
import hashlib
import os
import shutil
import signal
import sys
import tempfile
from pathlib import Path

from drill import sandbox, seeds
from drill.process import run
from drill.report import say
from harness import Failure, find_binary

from . import REPOSITORY
from .events import EVENTS
from .inside import KERNELS, run_inside
from .qemu import find_accelerator

CACHE = Path.home() / ".cache/nacre/machines"
PROGRAMS = ["qemu-system-x86_64", "qemu-img", "nbdkit", "mmdebstrap", "cpio", "ip"]


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        description="Take a cluster of three virtual machines through failures. Needs root.",
        epilog=f"Events: {', '.join(EVENTS)}.")
    seeds.add_options(parser, list(EVENTS))
    add = parser.add_argument
    add("--deb", type=Path, metavar="FILE",
        help="package to install (default: one made from NACRE_BIN, or from `nacre` in PATH)")
    add("--keep", type=Path, metavar="DIR",
        help="keep the installed cluster here, for later runs with the same package or binary")
    add("--encrypt", action="store_true", help="encrypt the OSDs' disks")
    add("--image", type=Path, help=argparse.SUPPRESS)
    add("--state", type=Path, help=argparse.SUPPRESS)
    add("--accelerator", help=argparse.SUPPRESS)
    return parser


def _digest(*files: Path) -> str:
    return hashlib.sha256(b"".join(file.read_bytes() for file in files)).hexdigest()[:16]


def _root_image() -> Path:
    script = REPOSITORY / "tests/machines/image"
    image = CACHE / _digest(script)
    if not image.exists():
        say(f"build the root image in {image}")
        CACHE.mkdir(parents=True, exist_ok=True)
        run(script, image, timeout_s=3600)
    return image


def _run(options: argparse.Namespace, work: Path) -> int:
    image = _root_image()
    # Without compression, the package takes seconds to build and to install.
    package = options.deb or Path(run(
        "env", "DPKG_DEB_COMPRESSOR_TYPE=none", REPOSITORY / "deploy/debian/build",
        find_binary(), work).splitlines()[-1])
    run("dpkg-deb", "--extract", package, work / "package")
    binary = work / "package/usr/bin/nacre"
    contents = _digest(binary, *sorted(work.glob("package/lib/systemd/system/*")))
    accelerator = find_accelerator(image / f"vmlinuz-{KERNELS[0]}")
    contents += "-encrypted" if options.encrypt else ""
    state = (options.keep or work).resolve() / f"{image.name}-{contents}-{accelerator}"
    arguments = [*sys.argv[1:], f"--deb={package.resolve()}", f"--image={image}",
                 f"--state={state}", f"--accelerator={accelerator}"]
    say(f"{package.name} under {accelerator}")
    if not state.exists():
        state.parent.mkdir(parents=True, exist_ok=True)
        if sandbox.launch(work, binary, arguments) != 0:
            logs = shutil.move(work / "logs", tempfile.mkdtemp(prefix="nacre-machines-"))
            raise Failure(f"the installation failed; the logs are in {logs}")
    return seeds.run_all("machines", options, binary, arguments)


def main() -> int:
    parser = _parser()
    options = parser.parse_args()
    if options.inside:
        run_inside(options)
    if not (options.deb or find_binary()):
        parser.error("there is nothing to test: set NACRE_BIN, or pass --deb")
    if os.geteuid() != 0:
        parser.error("namespaces and tap devices need root")
    if missing := [one for one in PROGRAMS if not shutil.which(one, path=sandbox.SYSTEM_PATH)]:
        parser.error(f"these programs are missing: {', '.join(missing)}")
    # An exit removes the disks, which the signal's default action would leave behind.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    with tempfile.TemporaryDirectory(prefix="nacre-machines-") as work:
        try:
            return _run(options, Path(work))
        except Failure as failure:
            sys.exit(str(failure))
