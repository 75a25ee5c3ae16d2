"""What the Python suites share: running programs, namespaces, waiting, and a dev cluster.

It needs only the standard library. Each suite adds this directory to its module path, and chooses
its own time limits.
"""

import contextlib
import json
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, MutableMapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar

T = TypeVar("T")

# The first process of a PID namespace must reap orphans, which a waiting shell does.
REAPER = ["sh", "-c", '"$@"; exit $?', "init"]
# Runs the command that follows without a network. Its mounts and processes end with it.
IN_NAMESPACES = ["unshare", "--net", "--mount", "--uts", "--pid", "--mount-proc", "--kill-child",
                 *REAPER]


class Failure(AssertionError):
    """The test cannot go on."""


def find_binary() -> str | None:
    """Return the absolute path of the binary under test: $NACRE_BIN, or `nacre` in $PATH."""
    found = shutil.which(os.environ.get("NACRE_BIN") or "nacre")
    return found and os.path.abspath(found)


def put_on_path(program: str | Path, directory: str | Path,
                env: MutableMapping[str, str] = os.environ) -> None:
    """Make `program` the `nacre` of the PATH in `env`, by a link in `directory`."""
    Path(directory, "nacre").symlink_to(Path(program).resolve())
    env["PATH"] = f"{directory}:{env['PATH']}"


@dataclass(frozen=True)
class Result:
    """A finished command."""

    command: str
    status: int
    stdout_bytes: bytes
    stderr: str

    @property
    def stdout(self) -> str:
        return self.stdout_bytes.decode(errors="replace")

    @property
    def text(self) -> str:
        return self.stdout + self.stderr

    def check(self) -> str:
        """Return the standard output of a command that must have succeeded."""
        if self.status != 0:
            raise Failure(f"`{self.command}` exited with {self.status}:\n{self.text}")
        return self.stdout


def attempt(*words: str | Path, timeout_s: float, label: str = "", **options: Any) -> Result:
    """Run a command that may fail, but must end in time. `options` go to `subprocess.run`."""
    argv = [str(word) for word in words]
    label = label or shlex.join(argv)
    if "input" not in options:
        options["stdin"] = subprocess.DEVNULL
    # Not pipes, which a daemon started by the command would keep open.
    with tempfile.TemporaryFile() as out, tempfile.TemporaryFile() as err:
        try:
            done = subprocess.run(argv, stdout=out, stderr=err, timeout=timeout_s, **options)
        except subprocess.TimeoutExpired:
            raise Failure(f"`{label}` did not end within {timeout_s:.0f} s") from None
        out.seek(0)
        err.seek(0)
        return Result(label, done.returncode, out.read(), err.read().decode(errors="replace"))


def run(*words: str | Path, **options: Any) -> str:
    """Run a command that must succeed, and return its standard output. See `attempt`."""
    return attempt(*words, **options).check()


def spawn(log: Path, *words: str | Path, **options: Any) -> subprocess.Popen[bytes]:
    """Start a program that appends its output to a log."""
    with log.open("ab") as file:
        return subprocess.Popen(
            words, stdin=subprocess.DEVNULL, stdout=file, stderr=file, **options)


def kill(process: subprocess.Popen[bytes]) -> None:
    """Kill a process, and wait until it has ended."""
    process.kill()
    process.wait()


def isolate(*private_directories: str) -> None:
    """Restart this script `IN_NAMESPACES`, with loopback and with these directories empty."""
    if os.environ.get("NACRE_TEST_ISOLATED") != "1":
        os.environ["NACRE_TEST_ISOLATED"] = "1"
        os.execvp("unshare", [*IN_NAMESPACES, sys.executable, *sys.orig_argv[1:]])

    run("ip", "link", "set", "lo", "up", timeout_s=10)
    for directory in private_directories:
        run("mount", "-t", "tmpfs", "-o", "mode=755", "none", directory, timeout_s=10)


def wait_for(what: str, probe: Callable[[], T], *, timeout_s: float, poll_s: float,
             retry_on: tuple[type[Exception], ...] = ()) -> T:
    """Return the first true result of `probe`. An exception in `retry_on` means "not yet"."""
    deadline, last_error = time.monotonic() + timeout_s, ""
    while True:
        try:
            if result := probe():
                return result
        except retry_on as error:
            last_error = f": {error}"
        if time.monotonic() > deadline:
            raise Failure(f"waited {timeout_s:.0f} s for {what}{last_error}")
        time.sleep(poll_s)


class DevCluster:
    """The cluster of `nacre dev` in a directory. `options` go to `run` for each command."""

    def __init__(self, program: str, directory: Path, **options: Any) -> None:
        self.program, self.dir = program, directory
        self.admin_credential = directory.absolute() / "admin.nacre"
        self._options = options

    def dev(self, *words: str) -> str:
        """Run `nacre dev`: `up`, `down`, `kill osd.0` and so on."""
        return run(self.program, "dev", *words, "--dir", self.dir, **self._options)

    @contextlib.contextmanager
    def running(self, *up_options: str) -> Iterator[None]:
        """Start the cluster for a `with` block. It is also stopped if only a part has started."""
        try:
            self.dev("up", *up_options)
            yield
        finally:
            if self.dir.exists():
                self.dev("down")

    def admin(self, *words: str | Path) -> str:
        """Run a `nacre` command with the administrator's credential, unless it names another."""
        env = {**self._options.get("env", os.environ), "NACRE_CLUSTER": str(self.admin_credential)}
        return run(self.program, *words, **{**self._options, "env": env})

    def query(self, *words: str) -> Any:
        """Like `admin`, but return the parsed output of `--json`."""
        return json.loads(self.admin(*words, "--json"))
