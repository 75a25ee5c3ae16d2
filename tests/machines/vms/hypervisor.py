"""Power and snapshots for several guests at the same moment."""

import shutil
from pathlib import Path

from drill.report import say

from .guest import Guest


def _announce(what: str, guests: list[Guest], memory: bool = False) -> None:
    say(f"{what} {', '.join(guest.name for guest in guests)}{' with memory' if memory else ''}")


def cut_power(guests: list[Guest]) -> None:
    _announce("cut the power of", guests)
    for guest in guests:
        guest.qemu.process.kill()
    for guest in guests:
        guest.qemu.process.wait()
        for disk in guest.disks:
            disk.power_off()


def start(guests: list[Guest], snapshot: Path | None = None) -> None:
    """Boot guests, or continue them with the memory in a snapshot."""
    _announce("start", guests)
    for guest in guests:
        guest.power_on(snapshot)
    for guest in guests:
        guest.qemu.call("cont")
    for guest in guests:
        guest.wait_until("true")
        guest.set_clock()


def save(guests: list[Guest], snapshot: Path, memory: bool) -> None:
    """Replace a snapshot. QEMU flushes a guest's disks when it stops the CPU."""
    _announce("take a snapshot of", guests, memory)
    shutil.rmtree(snapshot, ignore_errors=True)
    snapshot.mkdir()
    for guest in guests:
        guest.qemu.call("stop")
    for guest in guests:
        if memory:
            guest.save_memory(snapshot)
        for disk in guest.disks:
            disk.save(snapshot)
    for guest in guests:
        guest.qemu.call("cont")
    for guest in guests:
        guest.set_clock()


def restore(guests: list[Guest], snapshot: Path, memory: bool) -> None:
    """Start guests that are off from a snapshot."""
    _announce("restore", guests, memory)
    for guest in guests:
        for disk in guest.disks:
            disk.restore(snapshot)
    start(guests, snapshot if memory else None)
