"""Shows that the clients' checks can fail, and that a power cut loses unflushed writes."""

from drill.process import run
from drill.selftest import lose_writes, require

from . import hypervisor
from .disk import Disk
from .guest import EXTRA_DEVICE
from .scene import Scene


def self_test(scene: Scene) -> None:
    for workload in scene.applications.workloads:
        lose_writes(workload)
    guest, disk, block = scene.guests[0], Disk("spare"), b"x" * 4096
    run("truncate", "-s", "8K", disk.file)
    guest.attach(disk)
    guest.disks.append(disk)
    write = f"dd of={EXTRA_DEVICE} bs=4K iflag=fullblock oflag=direct"
    guest.run(f"{write} conv=fsync", block)
    guest.run(f"{write} seek=1", block)
    require(guest.run(f"dd if={EXTRA_DEVICE} bs=4K iflag=direct").encode() == 2 * block,
            "a disk returns a flushed and an unflushed write")
    hypervisor.cut_power([guest])
    guest.disks.remove(disk)
    require(disk.file.read_bytes() == block + bytes(len(block)),
            "a power cut keeps the flushed write and drops the other")
    hypervisor.start([guest])
