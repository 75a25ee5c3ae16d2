"""Installs the cluster by the manual, and saves the state from which each seed starts."""

import re
from pathlib import Path

from drill import install as manual
from drill.process import run, wait_for
from drill.report import say
from drill.sandbox import MANUAL

from . import hypervisor
from .guest import DATA_DEVICE, Guest
from .workstation import Workstation


def install(guests: list[Guest], image: Path, package: Path, snapshot: Path, encrypt: bool) -> None:
    for guest in guests:
        run("qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", image / "root.img",
            guest.system.file)
        # A file cannot grow behind NBD, so the overlay gets its room in advance.
        run("truncate", "-s", "4G", guest.system.file, guest.data.file)
    hypervisor.start(guests)
    line = re.findall(r"^apt install .*", (MANUAL / "operations/install.md").read_text(), re.M)[0]
    for guest in guests:
        say(f"{guest.name} runs Linux {guest.run('uname -r')}")
        guest.run("cat >nacre.deb", package.read_bytes())
        guest.type(line).check()
        guest.run("rm nacre.deb")
    manual.install(guests, DATA_DEVICE, encrypt)
    manual.add_services(guests[1:])
    wait_for("a healthy cluster", Workstation(guests[0]).is_whole)
    unfinished = snapshot.with_suffix(".new")
    hypervisor.save(guests, unfinished, memory=True)
    unfinished.rename(snapshot)
