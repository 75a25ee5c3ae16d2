"""The command line."""

import argparse
import os
import signal
import sys
from pathlib import Path
from typing import NoReturn

from harness import find_binary

from . import sandbox, seeds, year
from .events import EVENTS
from .report import say
from .site import Site


def _limit(text: str) -> int | None:
    return None if text == "none" else seeds.positive(text)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        description="Take a cluster of five hosts through the failures of a year. Needs root."
                    " NACRE_BIN names the binary; the default is `nacre` in PATH.",
        epilog=f"Events: {', '.join(EVENTS)}.")
    seeds.add_options(parser, list(EVENTS))
    parser.add_argument(
        "--pause-limit", type=_limit, default=15, metavar="SECONDS",
        help="longest pause of a client while a majority remains; health gets twice as long to"
             " notice a problem. `none` only reports these times (default: 15)")
    return parser


def _run_seed(options: argparse.Namespace) -> NoReturn:
    sandbox.prepare(options.inside)
    events = seeds.draw(options.seed, options.only, options.events or len(options.only))
    say(f"seed {options.seed}: {', '.join(events)}")
    site = Site()
    with seeds.recording_failure():
        year.live(site, options.seed, events, options.pause_limit, options.self_test)
    for host in site.hosts:
        host.save_logs()
    seeds.finish(f"seed {options.seed}")


def main() -> int:
    parser = _parser()
    options = parser.parse_args()
    if options.inside:
        _run_seed(options)
    binary = find_binary()
    if binary is None:
        parser.error("there is no binary to test: set NACRE_BIN")
    if os.geteuid() != 0:
        parser.error("namespaces and loop devices need root")
    # So that the disks are removed.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    return seeds.run_all("year", options, Path(binary), sys.argv[1:])
