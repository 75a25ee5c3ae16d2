"""Builds the cluster from the lines of the manual."""

import json
import re
from collections.abc import Collection, Sequence
from typing import Protocol

from harness import Failure, Result

from .host import TOKEN, Host
from .layout import SITES, WITNESS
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


def install(hosts: Sequence[Machine], disk: str = PAGE_DISK, encrypt: bool = False) -> None:
    """Type the install page on three or more new hosts."""
    token = ""
    for number, line in _page_lines(len(hosts)):
        line = line.replace(PAGE_DISK, disk)
        if encrypt:
            line = line.replace("nacre init", "nacre init --encrypt")
        printed = hosts[number - 1].type(line.replace("TOKEN", token)).check()
        if found := TOKEN.search(printed):
            token = found.group()


def install_small(hosts: Sequence[Host], osds_only: Collection[str] = ()) -> None:
    """Like `install`, with few PGs, and without a monitor on the hosts in `osds_only`."""
    first, *others = hosts
    first.type(f"nacre init --disk {PAGE_DISK}").check()
    for host in others:
        option = " --osds-only" if host.name in osds_only else ""
        token = TOKEN.findall(first.type(f"nacre host add{option}").check())[0]
        disks = "".join(f" --disk {device}" for device in host.disks)
        host.type(f"nacre join {token}{disks}").check()
    first.type("nacre pool create rbd --pg-num 16").check()
    first.type("nacre image create rbd/vm1 --size 100G").check()


def install_two_sites(hosts: Sequence[Host]) -> None:
    """Install two sites and a witness. `stretch` converts one pool, and later ones must follow."""
    install_small(hosts, osds_only=[second for _, second in SITES.values()])
    sites = " ".join(f"--site {site}={','.join(names)}" for site, names in SITES.items())
    hosts[0].type(f"nacre stretch {sites} --witness {WITNESS}").check()


def add_services(hosts: Sequence[Machine]) -> None:
    """Add what the file system and S3 guides ask for, on two hosts that have a monitor."""
    for host in hosts:
        host.type(f"nacre mds create {host.name} --dir /var/lib/nacre/mds.{host.name}"
                  f" --address {host.address}:{MDS_PORT}").check()
        host.type("nacre host start").check()
    # Small pools keep the drill light. The install page's pool has the default size.
    hosts[0].type("nacre config set mon osd_pool_default_pg_num 8").check()
    hosts[0].type("nacre fs create files").check()


def code_pools(host: Machine, k: int, m: int) -> None:
    """Convert all pools, with thresholds that the clients' small writes reach."""
    for pool in json.loads(host.type("nacre --json df").check())["pools"]:
        for setting in "erasure_min_bytes 4096", "erasure_idle_seconds 1", f"erasure {k}+{m}":
            host.type(f"nacre pool set {pool['name']} {setting} --yes-i-really-mean-it").check()
