"""The command line, and the loop over seeds."""

import argparse
import os
import shutil
import signal
import sys
import tempfile
import traceback
from pathlib import Path
from typing import NoReturn

from harness import Failure, find_binary

from . import report, sandbox, year
from .events import EVENTS
from .report import say
from .site import Site


def _event_names(text: str) -> list[str]:
    names = text.split(",")
    for name in names:
        if name not in EVENTS:
            raise argparse.ArgumentTypeError(f"'{name}' is not one of {', '.join(EVENTS)}")
    return names


def _positive(text: str) -> int:
    if not text.isdigit() or int(text) == 0:
        raise argparse.ArgumentTypeError(f"'{text}' is not a positive number")
    return int(text)


def _limit(text: str) -> int | None:
    return None if text == "none" else _positive(text)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        description="Take a cluster of five hosts through the failures of a year. Needs root."
                    " NACRE_BIN names the binary; the default is `nacre` in PATH.",
        epilog=f"Events: {', '.join(EVENTS)}.")
    add = parser.add_argument
    add("--seed", type=int, default=1, help="first seed (default: 1)")
    add("--seeds", type=_positive, default=1, metavar="N",
        help="number of consecutive seeds, each on a new cluster (default: 1)")
    add("--events", type=_positive, metavar="N",
        help="number of events for each seed (default: each event once)")
    add("--only", type=_event_names, default=list(EVENTS), metavar="EVENT,...",
        help="draw only these events")
    add("--pause-limit", type=_limit, default=15, metavar="SECONDS",
        help="longest pause of a client while a majority remains; health gets twice as long to"
             " notice a problem. `none` only reports these times (default: 15)")
    add("--self-test", action="store_true", help="first show that the checks can fail")
    add("--inside", type=Path, help=argparse.SUPPRESS)
    return parser


def _run_seed(options: argparse.Namespace) -> NoReturn:
    sandbox.prepare(options.inside)
    events = year.draw(options.seed, options.only, options.events or len(options.only))
    say(f"seed {options.seed}: {', '.join(events)}")
    site = Site()
    try:
        year.live(site, options.seed, events, options.pause_limit, options.self_test)
    except Failure as failure:
        summary, _, evidence = str(failure).partition("\n")
        report.fault(summary, evidence)
    except Exception as error:
        report.fault(f"the drill failed: {error!r}", traceback.format_exc())
    for host in site.hosts:
        host.save_logs()
    for log in sorted((sandbox.ROOT / "logs").iterdir()):
        _, panic, rest = log.read_text(errors="replace").partition("panicked at")
        if panic:
            report.fault(f"{log.name} has a panic", panic + rest[:500])
    for summary in report.faults:
        print(f"seed {options.seed}: {summary}", flush=True)
    # Without waiting for threads whose requests hang. The namespaces take everything with them.
    os._exit(1 if report.faults else 0)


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
    failed = []
    for seed in range(options.seed, options.seed + options.seeds):
        directory = Path(tempfile.mkdtemp(prefix=f"nacre-year-{seed}-"))
        try:
            status = sandbox.launch(directory, Path(binary), [*sys.argv[1:], f"--seed={seed}"])
        finally:
            shutil.rmtree(directory / "disks", ignore_errors=True)
        if status == 0:
            shutil.rmtree(directory)
        else:
            failed.append(seed)
            print(f"seed {seed} failed; the logs are in {directory}/logs", flush=True)
    print(f"{options.seeds - len(failed)} of {options.seeds} seeds are clean")
    return 1 if failed else 0
