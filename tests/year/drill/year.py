"""One seed's year: the installation, then its events."""

import os
from random import Random

from . import selftest
from .advice import Operator
from .clients.applications import Applications
from .events import CODED_EVENTS, EVENTS
from .events.scene import Scene
from .health import METADATA_SERVERS, Health
from .install import add_services, code_pools, install, install_small, install_two_sites
from .layout import Layout
from .report import say
from .site import Site

# Most events do their damage, and the cluster fails over, within this time.
DAMAGE_S = 10


def live(site: Site, seed: int, events: list[str], limit_s: float | None, self_test: bool) -> None:
    """Install a cluster and take it through the events."""
    site.populate()
    match site.layout:
        case Layout.DEFAULT:
            install(site.hosts)
        case Layout.FIVE_HOSTS:
            install_small(site.hosts)
        case Layout.TWO_SITES:
            install_two_sites(site.hosts)
    # With two sites, that is one host in each.
    candidates = [host for host in site.having("mon") if host.disks]
    add_services(Random(seed).sample(candidates, METADATA_SERVERS))
    applications, health = Applications(site.console(), seed), Health(site, limit_s)
    health.expect_ok("install")
    if site.profile:
        code_pools(site.hosts[0], *site.profile)
        health.expect_ok("conversion")
    applications.verify()
    if self_test:
        selftest.run(site, applications)
    applications.judge_disruption("install", None)
    longest_s = 0.0
    for index, event in enumerate(events):
        say(f"=== event {index + 1} of {len(events)}: {event}")
        random = Random(f"{seed} {index}")
        scene = Scene(event, random, site, health, applications, Operator(site, event))
        applications.hurry(DAMAGE_S)
        (EVENTS[site.layout] | CODED_EVENTS)[event](scene)
        health.expect_ok(event)
        applications.verify()
        pause_s = applications.judge_disruption(event, limit_s if scene.clients_go_on else None)
        say(f"load average: {os.getloadavg()[0]:.1f} on {os.cpu_count()} CPUs")
        health.expect_ok(event)
        if scene.clients_go_on:
            longest_s = max(longest_s, pause_s)
    say(f"longest pause while a majority remained: {longest_s:.1f} s")
