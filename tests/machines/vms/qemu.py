"""A QEMU process and its control connection (QMP)."""

import json
import socket
from pathlib import Path
from typing import Any

from drill.process import TIMEOUT_S, attempt
from harness import Failure, spawn

# Emulated AVX is slower than the code that programs use without it.
QEMU = ["qemu-system-x86_64", "-nodefaults", "-display", "none", "-cpu", "Westmere,+rdrand"]


def find_accelerator(kernel: Path) -> str:
    """In a virtual machine /dev/kvm may exist and run nothing, so try to boot a kernel."""
    probe = attempt("timeout", "5", *QEMU, "-accel", "kvm", "-m", "256M", "-serial", "stdio",
                    "-no-reboot", "-kernel", kernel, "-append", "console=ttyS0 panic=-1")
    return "kvm" if "Unable to mount root" in probe.text else "tcg"


class Qemu:
    """A machine whose CPU waits for the command `cont`."""

    def __init__(self, log: Path, *arguments: str | Path) -> None:
        ours, theirs = socket.socketpair()
        with ours, theirs:
            self.process = spawn(
                log, *QEMU, "-S", "-serial", "stdio", "-mon", "qmp,mode=control",
                "-chardev", f"socket,id=qmp,fd={theirs.fileno()}", *arguments,
                pass_fds=[theirs.fileno()])
            ours.settimeout(TIMEOUT_S)
            self._control = ours.makefile("rwb")
        self.call("qmp_capabilities")

    def call(self, command: str, **arguments: object) -> Any:
        named = {name.replace("_", "-"): value for name, value in arguments.items()}
        self._control.write(json.dumps({"execute": command, "arguments": named}).encode())
        self._control.flush()
        while line := self._control.readline():
            reply = json.loads(line)
            if "error" in reply:
                raise Failure(f"QEMU refuses {command}: {reply['error']}")
            if "return" in reply:
                return reply["return"]
        raise Failure(f"QEMU exited during {command}")
