"""Shows that the drill's checks can fail, and that its power cuts lose data."""

import mmap
import os
from collections.abc import Callable

from harness import Failure

from . import report
from .advice import Operator
from .clients.applications import Applications
from .clients.workload import Workload
from .disks import BLOCK_BYTES
from .health import Health
from .report import say
from .site import Site


def run(site: Site, applications: Applications) -> None:
    """Needs a healthy cluster, and leaves it so."""
    say("=== self-test")
    for workload in applications.workloads:
        lose_writes(workload)
    _cut_power(site)
    health = Health(site, limit_s=0)
    _expect_fault("a pause above the limit", lambda: applications.judge_disruption("self-test", 0))
    _expect_fault("silent health", lambda: health.expect_problem("self-test", "no such host"))
    _expect_fault("a command that was not printed",
                  lambda: Operator(site, "self-test").type(site.console(), "nacre versions"))
    _hide_a_defect(site, health)


def require(holds: bool, what: str) -> None:
    if not holds:
        raise Failure(f"self-test: it is not true that {what}")
    say(f"self-test: {what}")


def lose_writes(workload: Workload) -> None:
    """Flip a bit of one acknowledged write and remove another, behind the ledger's back."""
    client, acked = workload.client, workload.ledger.acked
    with workload.held():
        client.write(0, acked[0][:-1] + bytes([acked[0][-1] ^ 1]))
        client.drop(1)
        losses = workload.losses()
        for key in (0, 1):
            client.write(key, acked[key])
    require(len(losses) == 2 and "key 0 " in losses[0] and "key 1 " in losses[1],
            f"the {client.name} check finds a corrupted and a dropped write")


def _cut_power(site: Site) -> None:
    """The kernel may write a block back by itself, so one lost block of several is enough."""
    disk, blocks = site.new_disk(), 16
    # Direct I/O, as the OSD does, needs an aligned buffer.
    block = mmap.mmap(-1, BLOCK_BYTES)
    block.write(b"x" * BLOCK_BYTES)
    device = os.open(disk.power_on(), os.O_RDWR | os.O_DIRECT)
    os.pwrite(device, block, 0)
    os.fsync(device)
    for index in range(1, blocks):
        os.pwrite(device, block, index * BLOCK_BYTES)
    os.close(device)
    disk.power_off()
    with disk.power_on().open("rb") as file:
        kept = [file.read(BLOCK_BYTES) == block[:] for _ in range(blocks)]
    disk.power_off()
    disk.discard()
    require(kept[0] and not all(kept), "a power cut keeps flushed writes and drops others")


def _expect_fault(what: str, check: Callable[[], object]) -> None:
    with report.expecting_faults() as faults:
        check()
    require(bool(faults), f"{what} is a fault")


def _hide_a_defect(site: Site, health: Health) -> None:
    """To the drill, a disk without an OSD is a defect. Health cannot know of it."""
    host = site.hosts[0]
    device = host.plug(site.new_disk())
    try:
        health.expect_ok("self-test")
        error = ""
    except Failure as failure:
        error = str(failure)
    host.unplug(device).discard()
    require("health is OK, but" in error, "HEALTH_OK with an OSD missing is a failure")
