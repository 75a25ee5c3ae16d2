"""Gets what a step needs on this machine, runs the step, and judges its output."""

import fcntl
import os
import re
import shlex
import signal
import subprocess
import sys
import threading
import time
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from glob import glob
from pathlib import Path
from string import Template

import scratch
from catalog import CACHE, ROOT, TARGET, Catalog, Lane, Need, Step
from record import Outcome

LOGS = TARGET / "suites"
# How long a step that is ended has to stop its clusters and to unmount.
CLEANUP_SECONDS = 60
# A build or an installation that takes longer hangs, and would block all lanes.
NEED_MINUTES = 150
# Builds must not make a running step miss its timeouts, and sweeps must not delay builds.
NEED_NICENESS, BACKGROUND_NICENESS = 10, 19
# The statuses of `timeout` at its limit, and if it had to kill.
TIMED_OUT = (124, -signal.SIGKILL)
# How our scripts, `./x test`, `uniq -c` and Python's `unittest -v` report a skipped test. A script
# may indent that line, and a Rust test may print it after its own name.
SKIP = re.compile(r"^(?:[ \t]*(?:\d+ +)?|.* \.\.\. )(?:skipped|SKIPPED)[: ].*", re.MULTILINE)
COLOUR = re.compile(r"\x1b\[[0-9;]*m")
# How Rust's test programs, unittest and our scripts count their tests.
COUNT = re.compile(r"^(?:test result: \w+\. |Ran )?(\d+) (?:passed[,;]|tests? in )", re.MULTILINE)

Environment = dict[str, str]


class Lacking(Exception):
    """The machine lacks something that a step needs, and cannot get it."""


@dataclass(frozen=True)
class Run:
    outcome: Outcome
    seconds: int = 0
    note: str = ""
    is_timeout: bool = False


def say(text: str) -> None:
    # One write, because all lanes report here.
    sys.stdout.write(f"{text}\n")
    sys.stdout.flush()


def log_of(name: str) -> Path:
    return LOGS / f"{name}.log"


def describe(step: Step, state: str, seconds: int, note: str) -> str:
    log = log_of(step.name)
    details = [note, f"see {log}" * (state == Outcome.FAILED.value and log.exists())]
    return ": ".join(filter(None, [f"{state:<10} {step.name} ({seconds} s)", *details]))


def judge(step: Step, status: int, output: str) -> tuple[Outcome, str]:
    """A status of 0 is not enough: the step must have run its tests."""
    if status:
        return Outcome.FAILED, f"exit status {status}"

    output = COLOUR.sub("", output)
    for line in SKIP.findall(output):
        if not any(text in line for text in step.may_skip):
            return Outcome.SKIPPED, line[:160]

    counts = COUNT.findall(output)
    if counts and not any(map(int, counts)):
        return Outcome.FAILED, "it ran no test"
    return Outcome.PASSED, ""


class Machine:
    """Only one exists on a machine at a time, because suites use fixed ports and paths."""

    def __init__(self, catalog: Catalog, environment: Environment) -> None:
        self.catalog = catalog
        self.environment = {"CARGO_TARGET_DIR": str(TARGET)} | environment | {
            "AWS_EC2_METADATA_DISABLED": "true", "PYTHONDONTWRITEBYTECODE": "1",
            "LOGS": str(LOGS), "TOOLS": str(CACHE / "tools"),
            "PATH": f"{environment['PATH']}:/usr/sbin:/sbin"}
        # By need: why it could not be had, or nothing if it is there.
        self.provided: dict[str, str] = {}
        self.building = threading.Lock()
        self.fetching = threading.Lock()
        self.installing = threading.Lock()

        LOGS.mkdir(parents=True, exist_ok=True)
        (CACHE / "tools").mkdir(parents=True, exist_ok=True)
        self.lock = open(CACHE / "gate.lock", "w")
        try:
            fcntl.flock(self.lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            say("waiting for another run of the suites on this machine to end")
            fcntl.flock(self.lock, fcntl.LOCK_EX)
        self.environment["TMPDIR"] = scratch.renew(CACHE / "gate.tmp")

    def _shell(self, command: str, log: Path, environment: Environment,
               minutes: int = NEED_MINUTES, niceness: int = NEED_NICENESS) -> int:
        """Run a command in its own session, which ends when this process dies.

        `timeout` gets SIGTERM at our death, and passes it to the group. It keeps the lock until
        the command has cleaned up, so that a resumed gate does not meet the old step. The command
        does not get the lock, because a daemon that it leaks would never release it.
        """
        lock = self.lock.fileno()
        # Linux can divide the CPU between sessions first, and each daemon has its own. So the
        # session needs the niceness as much as its processes do.
        script = (f"exec {lock}>&-; trap 'exit 143' TERM\n"
                  f"(renice -n {niceness} -p $$; echo {niceness} >/proc/$$/autogroup) &>/dev/null\n"
                  f"set -eo pipefail\n{command}")
        with open(log, "w") as output:
            process = subprocess.Popen(
                ["setpriv", "--pdeathsig=TERM", "timeout", f"--kill-after={CLEANUP_SECONDS}",
                 f"{minutes}m", "bash", "-c", script],
                cwd=ROOT, env=environment, pass_fds=[lock], stdin=subprocess.DEVNULL,
                stdout=output, stderr=output, start_new_session=True)
        status = process.wait()
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        return status

    def own_target(self) -> None:
        """Take over the target directory now, because that changes the times of source files."""
        log = log_of("own-target")
        if self._shell("xtask/own-target", log, self.environment):
            raise OSError(f"cannot take over the target directory: see {log}")

    def _install(self, name: str, packages: list[str]) -> None:
        log = log_of(f"packages-{name}")
        command = shlex.join(["xtask/packages", *packages])
        with self.installing:
            if packages and self._shell(command, log, self.environment):
                raise Lacking(f"needs the Debian packages {' '.join(packages)}")

    def _provide(self, name: str, need: Need, environment: Environment) -> None:
        log = log_of(f"need-{name}")
        self._install(name, need.packages)
        is_only_packages = not (need.check or need.get)
        if is_only_packages or (need.check and not self._shell(need.check, log, environment)):
            return

        if need.get:
            say(f"getting {need.about}")
            command = f"{need.get}\n{need.check}"
            if not self._shell(command, log, environment):
                return
            say(f"that failed: see {log}")
        raise Lacking(need.lack)

    def _provide_once(self, name: str, need: Need, environment: Environment) -> None:
        """Two builds never run at once, but a lane waits only for those that it needs."""
        lock = self.building if need.builds else self.fetching
        # The lane that holds the lock may get this need, and then go on to its next build.
        while name not in self.provided:
            if not lock.acquire(timeout=1):
                continue
            try:
                if name not in self.provided:
                    self._provide(name, need, environment)
                    self.provided[name] = ""
            except Lacking as lack:
                self.provided[name] = str(lack)
            finally:
                lock.release()

    def awaits_build(self, step: Step) -> bool:
        """Whether the step needs a build that cannot be had before the running one has ended."""
        unbuilt = (name for name in self.catalog.needs_of(step.needs) if name not in self.provided)
        builds = step.builds or any(self.catalog.needs[name].builds for name in unbuilt)
        return builds and self.building.locked()

    def prepare(self, step: Step) -> Environment:
        """Install and build what a step needs, and return the step's environment."""
        environment = dict(self.environment)
        for name in self.catalog.needs_of(step.needs):
            need = self.catalog.needs[name]
            for variable, value in need.variables.items():
                environment.setdefault(variable, Template(value).safe_substitute(environment))

            self._provide_once(name, need, environment)
            if self.provided[name]:
                raise Lacking(self.provided[name])

            if need.path:
                pattern = Template(need.path).safe_substitute(environment)
                environment["PATH"] = ":".join([*glob(pattern), environment["PATH"]])

        self._install(step.name, step.packages)
        return environment

    def run(self, step: Step, lane: Lane) -> Run:
        try:
            environment = self.prepare(step)
        except Lacking as lack:
            return Run(Outcome.SKIPPED, note=str(lack))

        log = log_of(step.name)
        say(f"running {step.name}, log: {log}")
        niceness = BACKGROUND_NICENESS if lane is Lane.BACKGROUND else 0
        with ExitStack() as held:
            if step.builds:
                held.enter_context(self.building)
            began = time.monotonic()
            status = self._shell(step.run, log, environment, step.limit_minutes, niceness)
        seconds = round(time.monotonic() - began)

        if status in TIMED_OUT and seconds >= step.limit_minutes * 60:
            note = f"it took more than {step.limit_minutes} minutes"
            return Run(Outcome.FAILED, seconds, note, is_timeout=True)
        outcome, note = judge(step, status, log.read_text(errors="replace"))
        return Run(outcome, seconds, note)
