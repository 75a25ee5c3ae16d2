"""What an event works with, and the repairs that several events share."""

import re
from dataclasses import dataclass
from random import Random

from harness import Failure

from ..advice import Operator
from ..clients.applications import Applications
from ..health import METADATA_SERVERS, MONITORS, Health
from ..host import TOKEN, Host
from ..install import MDS_PORT
from ..report import say
from ..site import Site


def word(name: str) -> str:
    """A regular expression for a host's or daemon's name."""
    return rf"\b{re.escape(name)}\b"


@dataclass
class Scene:
    """One event on a cluster that was whole when it began."""

    event: str
    random: Random
    site: Site
    health: Health
    applications: Applications
    operator: Operator
    # False if the event leaves no majority, or otherwise stops clients until its repair.
    clients_go_on: bool = True

    def any_host(self) -> Host:
        """A host with a monitor or an OSD."""
        return self.random.choice([host for host in self.site.hosts
                                   if host.installed("mon") or host.installed("osd")])

    def any_osd(self, hosts: list[Host]) -> tuple[Host, str]:
        """A running OSD of one of these hosts."""
        return self.random.choice([(host, daemon) for host in hosts
                                   for daemon in sorted(host.running())
                                   if daemon.startswith("osd.")])

    def observe(self, culprit: str) -> None:
        """While the damage lasts: health names the culprit, and the clients lose nothing."""
        self.health.expect_problem(self.event, culprit)
        if self.clients_go_on:
            self.applications.verify()
            self.health.expect_still_wrong(self.event)
        self.operator.consult()

    def destroy_monitor(self, host: Host) -> None:
        """A monitor dies with its store. The rest of its host goes on."""
        host.crash(f"mon.{host.name}")
        host.delete(host.state / f"mon.{host.name}")
        say(f"mon.{host.name} is dead, and its directory is gone")

    def join(self, host: Host, device: str | None = None) -> None:
        """Join a host, or one more of its disks, with a new token."""
        token = TOKEN.search(self.operator.type(self.site.console(), "nacre host add"))
        if token is None:
            raise Failure("`nacre host add` printed no token")
        if device is None:
            self.operator.type(host, "nacre join TOKEN", TOKEN=token.group())
        else:
            self.operator.type(host, "nacre join TOKEN --disk DEVICE",
                               TOKEN=token.group(), DEVICE=device)

    def join_with_disks(self, host: Host) -> None:
        for device in sorted(host.disks):
            self.join(host, device)
        if not host.disks:
            self.join(host)

    def start_daemons(self, host: Host) -> None:
        """Start the daemons of a host that do not run."""
        for daemon in host.installed():
            if daemon not in host.running():
                kind, name = daemon.split(".")
                self.operator.type(host, f"nacre host start {daemon}", "nacre host start",
                                   DAEMON=daemon, **{"N" if kind == "osd" else "NAME": name})

    def restore_monitors(self) -> None:
        """Add monitors until there are three."""
        while len(self.site.having("mon")) < MONITORS:
            self.health.expect_problem(self.event, "MON_TOO_FEW")
            self.join(self.random.choice([h for h in self.site.hosts if not h.installed("mon")]))

    def restore_metadata_servers(self) -> None:
        """Replace a metadata server that was lost with its host's system disk."""
        if len(self.site.having("mds")) < METADATA_SERVERS:
            self.health.expect_problem(self.event, "MDS_")
            host = next(host for host in self.site.having("mon") if not host.installed("mds"))
            create = "nacre mds create NAME --dir /var/lib/nacre/mds.NAME --address IP:PORT"
            self.operator.type(host, create, NAME=host.name, IP=host.address, PORT=str(MDS_PORT))
            self.start_daemons(host)
