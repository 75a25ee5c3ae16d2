"""The machine room: a switch, the hosts on it, and new hardware."""

import itertools
import json
from collections.abc import Collection
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from harness import Result

from .delay import delay_packets
from .disks import DataDisk
from .host import PREFIX_LENGTH, WORKSTATION, Host
from .layout import HOSTS, WITNESS, Layout
from .process import run
from .sandbox import ROOT


def create_switch() -> None:
    """Create the bridge `switch`, with the workstation on it."""
    run("ip", "link", "set", "lo", "up")
    run("ip", "link", "add", "switch", "address", "02:00:00:00:00:fe", "up", "type", "bridge")
    run("ip", "address", "add", f"{WORKSTATION}/{PREFIX_LENGTH}", "dev", "switch")


class Site:
    """The hosts that belong to the cluster. No name or address is used twice."""

    def __init__(self, layout: Layout, profile: tuple[int, int] | None = None) -> None:
        self.layout = layout
        # The data and parity shards, if the pools are coded.
        self.profile = profile
        self.hosts: list[Host] = []
        self._host_numbers = itertools.count(1)
        self._disk_numbers = itertools.count(1)
        self._address_numbers = itertools.count()
        (ROOT / "logs").mkdir()
        create_switch()

    def new_address(self) -> str:
        high, low = divmod(next(self._address_numbers), 250)
        return f"10.9.{high}.{low + 1}"

    def new_disk(self) -> DataDisk:
        return DataDisk(ROOT / "disks" / f"data-{next(self._disk_numbers)}")

    def new_host(self, disks: int = 1) -> Host:
        """Add a running machine with empty disks."""
        host = Host(f"h{next(self._host_numbers)}", self.new_address())
        for _ in range(disks):
            host.plug(self.new_disk())
        host.power_on()
        self.hosts.append(host)
        return host

    def populate(self) -> None:
        """Add the hosts of the layout, and one more than a stripe has shards."""
        for number in range(1, max(HOSTS, sum(self.profile or ()) + 1) + 1):
            is_witness = self.layout is Layout.TWO_SITES and f"h{number}" == WITNESS
            self.new_host(disks=0 if is_witness else 1)
        for host in self.hosts:
            delay_packets(self.layout, host, self.hosts)

    def named(self, names: Collection[str]) -> list[Host]:
        return [host for host in self.hosts if host.name in names]

    def scrap(self, host: Host) -> None:
        """Throw away a host that is off, with its disks."""
        self.hosts.remove(host)
        host.system.discard()
        for disk in host.disks.values():
            disk.discard()

    def having(self, kind: str) -> list[Host]:
        """The running hosts that have a daemon of this kind installed."""
        return [host for host in self.hosts if host.is_on and host.installed(kind)]

    def console(self) -> Host:
        """Where the operator types: a host with a monitor, or else with a credential file."""
        monitors = self.having("mon")
        running = [host for host in monitors if f"mon.{host.name}" in host.running()]
        with_file = [host for host in self.hosts
                     if (host.system.path / "etc/nacre/admin.nacre").exists()]
        return (running + monitors + with_file)[0]

    def query(self, command: str) -> Any:
        """The JSON reply to a command that changes nothing."""
        return json.loads(self.console().run(f"nacre --json --timeout 120 {command}"))

    def boot(self, hosts: list[Host]) -> list[Result]:
        """Power hosts on, and start their daemons as the manual does without systemd."""
        for host in hosts:
            host.power_on()
            delay_packets(self.layout, host, self.hosts)
        members = [host for host in hosts if host.installed()]
        with ThreadPoolExecutor(len(hosts)) as pool:
            starts = [pool.submit(host.type, "nacre host start") for host in members]
        return [start.result() for start in starts]
