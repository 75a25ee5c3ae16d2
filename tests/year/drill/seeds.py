"""The options, the loop over seeds and the end of a seed, which `tests/machines` shares."""

import argparse
import os
import shutil
import tempfile
import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from random import Random
from typing import NoReturn

from harness import Failure

from . import report, sandbox


def positive(text: str) -> int:
    if not text.isdigit() or int(text) == 0:
        raise argparse.ArgumentTypeError(f"'{text}' is not a positive number")
    return int(text)


def add_options(parser: argparse.ArgumentParser, events: list[str]) -> None:
    def event_names(text: str) -> list[str]:
        names = text.split(",")
        for name in names:
            if name not in events:
                raise argparse.ArgumentTypeError(f"'{name}' is not one of {', '.join(events)}")
        return names

    add = parser.add_argument
    add("--seed", type=int, default=1, help="first seed (default: 1)")
    add("--seeds", type=positive, default=1, metavar="N",
        help="number of consecutive seeds, each on a new cluster (default: 1)")
    add("--events", type=positive, metavar="N",
        help="number of events for each seed (default: each event once)")
    add("--only", type=event_names, default=events, metavar="EVENT,...",
        help="draw only these events")
    add("--self-test", action="store_true", help="first show that the checks can fail")
    add("--inside", type=Path, help=argparse.SUPPRESS)


def draw(seed: int, names: list[str], count: int) -> list[str]:
    """Draw events. None comes again before all others have come."""
    random, drawn = Random(seed), list[str]()
    while len(drawn) < count:
        drawn += random.sample(names, len(names))
    return drawn[:count]


@contextmanager
def recording_failure() -> Iterator[None]:
    """Turn the exception that ends a seed into a fault."""
    try:
        yield
    except Failure as failure:
        summary, _, evidence = str(failure).partition("\n")
        report.fault(summary, evidence)
    except Exception as error:
        report.fault(f"the drill failed: {error!r}", traceback.format_exc())


def finish(label: str) -> NoReturn:
    """Look for panics in the logs, list the faults, and leave the sandbox."""
    for log in sorted((sandbox.ROOT / "logs").iterdir()):
        _, panic, rest = log.read_text(errors="replace").partition("panicked at")
        if panic:
            report.fault(f"{log.name} has a panic", panic + rest[:500])
    for summary in report.faults:
        print(f"{label}: {summary}", flush=True)
    # Without waiting for threads whose requests hang. The namespaces take everything with them.
    os._exit(1 if report.faults else 0)


def run_all(name: str, options: argparse.Namespace, binary: Path, arguments: list[str]) -> int:
    """Run each seed in its own sandbox, and return the drill's exit status."""
    failed = []
    for seed in range(options.seed, options.seed + options.seeds):
        directory = Path(tempfile.mkdtemp(prefix=f"nacre-{name}-{seed}-"))
        try:
            status = sandbox.launch(directory, binary, [*arguments, f"--seed={seed}"])
        finally:
            shutil.rmtree(directory / "disks", ignore_errors=True)
        if status == 0:
            shutil.rmtree(directory)
        else:
            failed.append(seed)
            print(f"seed {seed} failed; the logs are in {directory}/logs", flush=True)
    print(f"{options.seeds - len(failed)} of {options.seeds} seeds are clean")
    return 1 if failed else 0
