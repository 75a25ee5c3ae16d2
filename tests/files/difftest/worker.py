"""A process that makes calls on one file system for the test.

The test's own process never touches a mount, so neither a hang nor SIGBUS can stop it.
"""

import errno
import multiprocessing
import subprocess
import sys
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any, NamedTuple

from harness import Failure

from .calls import Calls


class Result(NamedTuple):
    error: str | None
    value: Any = None


class Worker:
    def __init__(self, name: str) -> None:
        self.name = name
        self.connection, theirs = multiprocessing.Pipe()
        with theirs:
            self.process = subprocess.Popen(
                [sys.executable, "-S", "-m", __name__, str(theirs.fileno())],
                cwd=Path(__file__).parent.parent, pass_fds=[theirs.fileno()],
                stdin=subprocess.DEVNULL, start_new_session=True)

    def send(self, call: str, *arguments: Any) -> None:
        self.connection.send((call, arguments))

    def ready(self, seconds: float) -> bool:
        return self.connection.poll(seconds)

    def receive(self) -> Result:
        try:
            return Result(*self.connection.recv())
        except (EOFError, ConnectionError):
            status = self.process.wait()
            raise Failure(f"{self.name} ended with status {status} (-7 is SIGBUS)") from None

    def kernel_stack(self) -> str:
        try:
            return Path(f"/proc/{self.process.pid}/stack").read_text()
        except OSError:
            return ""

    def kill(self) -> None:
        self.process.kill()
        self.connection.close()


def serve(connection: Connection) -> None:
    calls = Calls()
    while True:
        try:
            call, arguments = connection.recv()
        except EOFError:
            return
        try:
            reply = None, getattr(calls, call)(*arguments)
        except OSError as error:
            reply = errno.errorcode[error.errno], None
        connection.send(reply)


if __name__ == "__main__":
    serve(Connection(int(sys.argv[1])))
