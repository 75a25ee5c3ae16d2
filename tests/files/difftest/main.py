"""The command line, the main loop, and the report of a failure."""

import argparse
import itertools
import os
import random
import shlex
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Callable, Iterable
from pathlib import Path

from harness import Failure, find_binary

from .clones import continue_in_clone
from .cluster import TREES, Cluster
from .families import AFTER_ROUND, FAMILIES
from .faults import FAULTS
from .run import Run
from .steps import Steps
from .trace import Trace

LINES_SHOWN = 40
STOP_SIGNALS = signal.SIGINT, signal.SIGTERM, signal.SIGHUP


def _subset(known: Iterable[str]) -> Callable[[str], list[str]]:
    def names(text: str) -> list[str]:
        chosen: set[str] = set()
        for word in text.split(","):
            if word.removeprefix("no-") not in [*known, "all", "none"]:
                raise argparse.ArgumentTypeError(f"'{word}' is none of {', '.join(known)}")
            if word.startswith("no-"):
                chosen.discard(word.removeprefix("no-"))
            else:
                chosen.update(known if word == "all" else [word])
        return [name for name in known if name in chosen]
    return names


def _parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description="Make random system calls on two mounts of a new dev cluster, and compare "
                    "each with ext4. Needs root, and $NACRE_BIN or nacre in $PATH.",
        epilog="A LIST is separated by commas, and may contain all, none and no-NAME.")
    option = parser.add_argument
    option("--seed", type=int, default=random.randrange(10**9), help="default: a random one")
    length = parser.add_mutually_exclusive_group().add_argument
    length("--steps", type=int, default=2000, help="stop after this many steps (default: 2000)")
    length("--seconds", type=float, help="stop after this time")
    option("--erasure", action="store_true", help="code the data pool at 2+1")
    option("--families", type=_subset(FAMILIES), default="all", metavar="LIST",
           help=f"{', '.join(FAMILIES)} (default: all)")
    option("--faults", type=_subset(FAULTS), default="none", metavar="LIST",
           help=f"{', '.join(FAULTS)} (default: none)")
    option("--tree", choices=TREES, default="root",
           help="what is mounted; with clone, each round moves to a new one (default: root)")
    option("--write-behind", action="store_true", help="mount with --write-behind")
    option("--round", type=int, default=500, metavar="STEPS",
           help="steps before each fault and each comparison of the whole tree (default: 500)")
    option("--away-seconds", type=float, default=60, metavar="SECONDS",
           help="length of mds-away and mons-away (default: 60)")
    option("--hang-seconds", type=float, default=120, metavar="SECONDS",
           help="a call that waits longer, not counting an outage, has hung (default: 120)")
    option("--cap", action="append", default=[], help="add a capability to the credential")
    option("--verbose", action="store_true", help="print every call")
    options = parser.parse_args()
    if options.round < 1:
        parser.error("--round must be at least 1")
    if options.cap and options.tree in ("subvolume", "clone"):
        parser.error("--cap does not apply to the credential of a subvolume")
    if options.write_behind and options.tree in ("subvolume", "clone"):
        parser.error("--write-behind does not apply to a subvolume")
    options.program = find_binary()
    if not options.program:
        parser.error("cannot find the binary: set NACRE_BIN, or put nacre into PATH")
    if os.geteuid() != 0:
        parser.error("mounting ext4 and acting as other users needs root")
    return options


def _replay_command(options: argparse.Namespace, steps: Steps) -> str:
    def listed(names: list[str], known: Iterable[str]) -> str:
        return "all" if names == list(known) else ",".join(names) or "none"

    return shlex.join(map(str, [
        sys.argv[0], "--seed", options.seed, "--steps", steps.taken, "--round", options.round,
        *["--erasure"] * options.erasure,
        "--tree", options.tree, "--families", listed(options.families, FAMILIES),
        "--faults", listed(options.faults, FAULTS), "--away-seconds", options.away_seconds,
        *(["--write-behind"] if options.write_behind else []),
        *(f"--cap={cap}" for cap in options.cap)]))


def _rounds(options: argparse.Namespace, steps: Steps) -> None:
    """Runs whole rounds, so that a replay with --steps reaches whatever followed its last step."""
    run, begin = steps.run, time.monotonic()
    run.random.seed(options.seed)
    faults = itertools.cycle(run.random.sample(options.faults, len(options.faults)))
    while True:
        steps.take(options.round // 2)
        if options.tree == "clone":
            continue_in_clone(run)
        steps.take(options.round - options.round // 2)
        if fault := next(faults, None):
            run.trace.note(f"-- fault: {fault}")
            FAULTS[fault](steps)
        run.trace.note("-- comparing the trees")
        run.compare_trees()
        for family in filter(AFTER_ROUND.get, options.families):
            AFTER_ROUND[family](run)
        run.cluster.scrub()
        run.cluster.check_processes()
        seconds = time.monotonic() - begin
        print(f"{seconds:6.0f} s {steps.taken:8} steps  {fault or ''}".rstrip(), flush=True)
        if seconds >= options.seconds if options.seconds else steps.taken >= options.steps:
            return


def _clean_up(run: Run) -> None:
    for number in STOP_SIGNALS:
        signal.signal(number, signal.SIG_IGN)
    for actor in run.actors:
        for worker in actor.workers:
            worker.kill()
    run.cluster.destroy()


def main() -> int:
    options = _parse()
    for number in STOP_SIGNALS:
        signal.signal(number, signal.default_int_handler)
    folder = Path(tempfile.mkdtemp(prefix="nacre-differential-"))
    cluster = Cluster(options.program, folder, options.tree)
    for mount in cluster.mounts:
        mount.write_behind = options.write_behind
    trace = Trace(options.verbose)
    run = Run(cluster, trace, options.hang_seconds)
    steps = Steps(run, options.families, options.away_seconds)
    print(f"seed {options.seed}", flush=True)
    try:
        cluster.start(options.cap, options.erasure)
        run.start()
        _rounds(options, steps)
    except (Failure, KeyboardInterrupt) as failure:
        (folder / "calls.log").write_text("\n".join(trace.lines) + "\n")
        print(*list(trace.lines)[-LINES_SHOWN:], sep="\n")
        print(f"FAILED at step {steps.taken} of seed {options.seed}: "
              f"{str(failure) or 'interrupted'}")
        print(f"replay: {_replay_command(options, steps)}\nlogs: {folder}", flush=True)
        return 1
    finally:
        _clean_up(run)
    shutil.rmtree(folder)
    print(f"ok: {steps.taken} steps of seed {options.seed}")
    return 0
