"""The commands `./x release` and `./x suites`: which steps run, and the verdict."""

import argparse
import datetime
import os
import signal
import sys
import threading
import time
from collections import Counter

import record
from catalog import CACHE, ROOT, TARGET, BadInput, Catalog, Lane, Step, load
from machine import Machine, Run, describe, say
from record import RECORD, Outcome, Result
from schedule import run_steps
from sources import Sources, stamp

# These would make a suite test another binary, or only a part of its cases.
NARROWING = ("NACRE_", "FOCUS", "ERASURE", "KEEP", "TEST_SECONDS", "PYTEST_", "ROCKSDB_",
             "RUSTFLAGS", "CARGO_PROFILE_")
# The states of a step, besides its outcome on the present sources.
NOT_RUN, STALE, IMPOSSIBLE = "not run", "stale", "impossible"
PROVEN = (Outcome.PASSED.value, IMPOSSIBLE)
AGAIN = "run again after a failure, because"
# A copy of each result, named by its hash. With these, a fresh clone on this machine resumes a run
# whose record was never committed.
COPIES = CACHE / "gate"
COPY_DAYS = 60


class Gate:
    """The results of all steps, and whether each is about the sources of this checkout."""

    def __init__(self, catalog: Catalog) -> None:
        self.catalog = catalog
        self.sources = Sources(catalog)
        self.stamps: dict[str, int] = {}
        self.writing = threading.Lock()
        self.results: dict[str, Result] = {}
        self.read()

    def read(self) -> None:
        recorded = record.read(ROOT / RECORD)
        self.results = {step.name: recorded[step.name]
                        for step in self.catalog.steps if step.name in recorded}

    def adopt_copies(self) -> None:
        """Take over what this machine has seen of these sources, in any checkout."""
        self.read()
        COPIES.mkdir(exist_ok=True)
        for path in COPIES.iterdir():
            if time.time() - path.stat().st_mtime > COPY_DAYS * 86400:
                path.unlink()

        for step in filter(self.is_due, self.catalog.steps):
            if copy := self.copy_of(step):
                self.results[step.name] = copy
        self.adopt_failures()
        record.write(ROOT / RECORD, self.results)

    def copy_of(self, step: Step) -> Result | None:
        return record.read(COPIES / self.sources.hash_of(step)).get(step.name)

    def adopt_failures(self) -> None:
        """A pass elsewhere does not undo a failure here, unless it came with a reason."""
        for step in self.catalog.steps:
            copy = self.copy_of(step)
            if not copy or self.is_due(step) or AGAIN in self.results[step.name].note:
                continue
            if copy.outcome is Outcome.FAILED or AGAIN in copy.note:
                self.results[step.name] = copy

    def watch_sources(self) -> None:
        self.stamps = {path: stamp(path) for path in self.sources.files}

    def excuse(self, step: Step) -> str:
        """Return why the step is impossible, if it was skipped for a need that is listed so."""
        needs = map(self.catalog.needs.__getitem__, self.catalog.needs_of(step.needs))
        note = self.results[step.name].note
        return next((need.impossible for need in needs if need.lack == note), "")

    def state(self, step: Step) -> str:
        result = self.results.get(step.name)
        if not result:
            return NOT_RUN
        if result.sources != self.sources.hash_of(step):
            return STALE
        if result.outcome is Outcome.SKIPPED and self.excuse(step):
            return IMPOSSIBLE
        return result.outcome.value

    def is_due(self, step: Step) -> bool:
        """A failure stands until its sources change, so that a flaky test cannot pass by luck."""
        return self.state(step) not in (Outcome.PASSED.value, Outcome.FAILED.value)

    def keep(self, step: Step, run: Run, reason: str) -> None:
        now = Sources(load())
        # An edit that was undone leaves the hash as it was, but a step or a build may have seen it.
        touched = [path for path, before in self.stamps.items() if stamp(path) != before]
        if touched or now.hash_of(step) != self.sources.hash_of(step):
            changed = ", ".join((touched or now.uncommitted)[:5]) or f"new commit {now.commit}"
            raise BadInput(f"the sources changed while {step.name} ran ({changed}), so its result"
                           " is not recorded. Edit in another checkout while the gate runs")

        if run.outcome is Outcome.SKIPPED and self.state(step) == Outcome.FAILED.value:
            # The step has not been tested again, and a later run must not take it for untried.
            return

        notes = [run.note, reason and f"{AGAIN}: {reason}"]
        result = Result(run.outcome, self.sources.hash_of(step), self.sources.commit,
                        datetime.date.today().isoformat(), run.seconds,
                        "; ".join(filter(None, notes)))
        with self.writing:
            self.results[step.name] = result
            record.write(COPIES / result.sources, {step.name: result})
            record.write(ROOT / RECORD, self.results)

    def report(self, named: list[Step]) -> bool:
        """Print the named steps and all bad results, and return whether the commit is proven."""
        seconds: Counter[bool] = Counter()
        for step in self.catalog.steps:
            state, result = self.state(step), self.results.get(step.name)
            is_current = state not in (NOT_RUN, STALE)
            if result and is_current:
                seconds[step.lane is Lane.BACKGROUND] += result.seconds
                note = self.excuse(step) if state == IMPOSSIBLE else result.note
                if step in named or state != Outcome.PASSED.value:
                    say(describe(step, state, result.seconds, note))
            elif step in named:
                last = f": it last ran on {result.commit}" if result else ""
                say(f"{state:<10} {step.name}{last}")

        counts = Counter(map(self.state, self.catalog.steps))
        is_proven = set(counts) <= set(PROVEN)
        say(f"\n{', '.join(f'{count} {state}' for state, count in counts.most_common())}."
            f" Their times add up to {seconds[False] / 3600:.1f} hours, and"
            f" {seconds[True] / 3600:.1f} in the background.")
        if self.sources.uncommitted:
            say(f"Not committed: {', '.join(self.sources.uncommitted[:5])}")
        is_proven &= not self.sources.uncommitted
        say(f"Commit {self.sources.commit} {'passes' if is_proven else 'does not pass'} the gate.")
        return is_proven


def release(catalog: Catalog, options: argparse.Namespace) -> bool:
    named = catalog.select(options.names)
    gate = Gate(catalog)
    if options.status:
        gate.adopt_failures()
        return gate.report(named)

    if gate.sources.uncommitted:
        # Some suites install the last commit, and would not test these.
        raise BadInput(f"the gate tests a commit: commit or remove the changes in"
                       f" {', '.join(gate.sources.uncommitted[:5])}, or use './x suites'")
    environment = {name: value for name, value in os.environ.items()
                   if not name.startswith(NARROWING)}
    # A build in another checkout would replace the programs under test in the usual directory.
    machine = Machine(catalog, environment | {"CARGO_TARGET_DIR": f"{TARGET}-gate"})
    machine.own_target()
    gate.watch_sources()
    gate.adopt_copies()

    if options.again is None:
        steps = list(filter(gate.is_due, named))
    else:
        steps = [step for step in named if gate.state(step) == Outcome.FAILED.value]
        if not (steps and options.names and options.again.strip()):
            raise BadInput("--again takes the reason, and then the name of a step that has failed")
    run_steps(machine, steps, options.minutes,
              lambda step, run: gate.keep(step, run, options.again or ""))

    say("")
    return gate.report(named if options.names else [])


def suites(catalog: Catalog, options: argparse.Namespace) -> bool:
    steps = catalog.select(options.names)
    runs: list[tuple[Step, Run]] = []
    machine = Machine(catalog, dict(os.environ))
    run_steps(machine, steps, None, lambda step, run: runs.append((step, run)))

    say("")
    for step, run in runs:
        say(describe(step, run.outcome.value, run.seconds, run.note))
    counts = Counter(run.outcome for _, run in runs)
    say("\n" + ", ".join(f"{counts[outcome]} {outcome.value}" for outcome in Outcome))
    return counts[Outcome.PASSED] == len(steps)


def _minutes(text: str) -> int:
    if not (text.isdecimal() and int(text)):
        raise argparse.ArgumentTypeError(f"'{text}' is not a positive whole number of minutes")
    return int(text)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="./x")
    commands = parser.add_subparsers(required=True)
    gate = commands.add_parser("release", description=(
        f"Run the suites that have no result for this commit's sources, and write {RECORD}."
        " The exit status is 0 only if every suite has passed, also when you name some."))
    plain = commands.add_parser("suites", description=(
        "Run suites on the working tree, and record nothing. NACRE_BIN names another binary."))

    for command, function in (gate, release), (plain, suites):
        command.set_defaults(function=function)
        command.add_argument("names", nargs="*", metavar="NAME",
                             help="only the steps whose names begin with NAME")
    plain.add_argument("--list", action="store_true", help="show each step with its command")
    mode = gate.add_mutually_exclusive_group().add_argument
    mode("--list", action="store_true", help="show each step with its command")
    mode("--status", action="store_true", help="run nothing, and judge the record")
    mode("--minutes", type=_minutes, metavar="M", help="start no step after M minutes")
    mode("--again", metavar="REASON",
         help="run the failed step NAME again after a fault of the machine, and record why")
    return parser


def main(arguments: list[str]) -> int:
    options = _parser().parse_args(arguments)
    # An interrupt ends this process at once. Its steps then clean up by themselves, and none of
    # them is recorded as failed.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    try:
        catalog = load()
        if not options.list:
            return 0 if options.function(catalog, options) else 1
        for step in catalog.select(options.names):
            say(f"{step.name:<32} {' '.join(step.run.split())}" + "  # soak" * step.soak)
        return 0
    except (BadInput, OSError) as error:
        print(f"x: {error}", file=sys.stderr)
        return 2
