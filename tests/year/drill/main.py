"""The command line."""

import argparse
import os
import shutil
import signal
import sys
from pathlib import Path
from typing import NoReturn

from harness import find_binary

from . import delay, sandbox, seeds, year
from .events import CODED_EVENTS, EVENTS
from .layout import Layout
from .report import say
from .site import Site


def _limit(text: str) -> int | None:
    return None if text == "none" else seeds.positive(text)


def _profile(text: str) -> tuple[int, int]:
    k, m = map(seeds.positive, text.split("+"))
    return k, m


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        description="Take a cluster of five hosts through the failures of a year. Needs root."
                    " NACRE_BIN names the binary; the default is `nacre` in PATH.",
        epilog=" ".join(f"Events of {layout}: {', '.join(EVENTS[layout])}." for layout in Layout))
    seeds.add_options(parser, sorted(set(CODED_EVENTS).union(*EVENTS.values())))
    parser.set_defaults(only=None)
    parser.add_argument(
        "--layout", type=Layout, choices=list(Layout), default=Layout.DEFAULT,
        help="five-hosts has 1 ms between hosts; two-sites has 2+2 hosts and a witness, with 10 ms"
             " between sites. Each layout has its own events (default: five hosts, no delay)")
    parser.add_argument(
        "--pause-limit", type=_limit, default=15, metavar="SECONDS",
        help="longest pause of a client while a majority remains; health gets twice as long to"
             " notice a problem. `none` only reports these times (default: 15)")
    parser.add_argument("--erasure", type=_profile, metavar="K+M",
                        help=f"code all pools, and add the events {', '.join(CODED_EVENTS)}")
    return parser


def _run_seed(options: argparse.Namespace) -> NoReturn:
    sandbox.prepare(options.inside)
    events = seeds.draw(options.seed, options.only, options.events or len(options.only))
    say(f"seed {options.seed}: {', '.join(events)}")
    site = Site(options.layout, options.erasure)
    with seeds.recording_failure():
        year.live(site, options.seed, events, options.pause_limit, options.self_test)
    for host in site.hosts:
        host.save_logs()
    seeds.finish(f"seed {options.seed}")


def main() -> int:
    parser = _parser()
    options = parser.parse_args()
    events = [*EVENTS[options.layout], *(CODED_EVENTS if options.erasure else ())]
    options.only = options.only or events
    for name in options.only:
        if name not in events:
            parser.error(f"--layout {options.layout} has no '{name}', only {', '.join(events)}")
    if options.inside:
        _run_seed(options)
    binary = find_binary()
    if binary is None:
        parser.error("there is no binary to test: set NACRE_BIN")
    if os.geteuid() != 0:
        parser.error("namespaces and loop devices need root")
    can_delay = all(shutil.which(name, path=sandbox.SYSTEM_PATH) for name in delay.PROGRAMS)
    if options.layout is not Layout.DEFAULT and not can_delay:
        parser.error(f"--layout {options.layout} needs iproute2, vde-switch and vde-wirefilter")
    # So that the disks are removed.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    return seeds.run_all("year", options, Path(binary), sys.argv[1:])
