"""Builds the cluster from the lines of the manual."""

import re
from collections.abc import Sequence
from typing import Protocol

from harness import Failure, Result

from .host import TOKEN
from .sandbox import MANUAL

PAGE_DISK = "/dev/nvme1n1"
MDS_PORT = 6900


class Machine(Protocol):
    """A host on which the operator installs daemons."""

    name: str
    address: str

    def type(self, line: str) -> Result:
        """Run a shell line as the operator."""


def _page_lines(hosts: int) -> list[tuple[int, str]]:
    """The install page's lines with their host's number. Further hosts join as its last does."""
    page = (MANUAL / "operations/install.md").read_text()
    lines = [(int(host), line) for host, line in re.findall(r"^h(\d)# (.*)$", page, re.M)]
    joins = [index for index, (_, line) in enumerate(lines) if line.startswith("nacre join")]
    if not joins:
        raise Failure("the install page has no `nacre join` line")
    last = joins[-1]
    add, (number, join) = lines[last - 1], lines[last]
    further = [line for host in range(number + 1, hosts + 1) for line in (add, (host, join))]
    return lines[:last + 1] + further + lines[last + 1:]


def install(hosts: Sequence[Machine], disk: str = PAGE_DISK) -> None:
    """Type the install page on three or more new hosts."""
    token = ""
    for number, line in _page_lines(len(hosts)):
        line = line.replace(PAGE_DISK, disk)
        printed = hosts[number - 1].type(line.replace("TOKEN", token)).check()
        if found := TOKEN.search(printed):
            token = found.group()


def add_services(hosts: Sequence[Machine]) -> None:
    """Add what the file system and S3 guides ask for, on two hosts that have a monitor."""
    for host in hosts:
        host.type(f"nacre mds create {host.name} --dir /var/lib/nacre/mds.{host.name}"
                  f" --address {host.address}:{MDS_PORT}").check()
        host.type("nacre host start").check()
    # Small pools keep the drill light. The install page's pool has the default size.
    hosts[0].type("nacre config set mon osd_pool_default_pg_num 8").check()
    hosts[0].type("nacre fs create files").check()
