"""One virtual machine: its power switch, its snapshots, and a root shell."""

import socket
import time
from pathlib import Path
from uuid import UUID

import harness
from drill.host import PREFIX_LENGTH, TOKEN, WORKSTATION
from drill.process import TIMEOUT_S, run, wait_for
from drill.report import say
from drill.sandbox import ROOT
from harness import Result

from .disk import Disk
from .qemu import Qemu

AGENT_PORT = 23
DATA_DEVICE = "/dev/vdb"
EXTRA_DEVICE = "/dev/vdc"


class Guest:
    """A machine with a system disk and a data disk. It is off at first."""

    def __init__(self, number: int, image: Path, kernel: str, accelerator: str) -> None:
        self.name, self.address = f"h{number}", f"10.9.0.{number}"
        self.system, self.data = Disk(f"{self.name}-system"), Disk(f"{self.name}-data")
        self.log = ROOT / f"logs/{self.name}.log"
        self.disks = [self.system, self.data]
        # The VM generation ID. A restore keeps it, unless the event changes it.
        self.generation = UUID(int=number)
        self._arguments: list[str | Path] = [
            "-accel", accelerator, "-m", "2G",
            "-kernel", image / f"vmlinuz-{kernel}", "-initrd", image / f"initrd-{kernel}",
            "-append", "console=ttyS0 quiet no_timer_check mitigations=off cryptomgr.notests"
                       f" init_on_alloc=0 norandmaps systemd.hostname={self.name}"
                       f" address={self.address}/{PREFIX_LENGTH} gateway={WORKSTATION}",
            "-netdev", f"tap,id=net,ifname={self.name},script=no,downscript=no",
            "-device", f"virtio-net-pci,netdev=net,mac=02:00:00:00:00:0{number},romfile=",
            "-drive", f"if=virtio,format=qcow2,file=nbd:unix:{self.system.socket}",
            "-drive", f"if=virtio,id=data,format=raw,file=nbd:unix:{self.data.socket}"]
        run("ip", "tuntap", "add", self.name, "mode", "tap")
        run("ip", "link", "set", self.name, "master", "switch", "up")

    def power_on(self, snapshot: Path | None = None) -> None:
        """Prepare to boot, or to continue with a snapshot's memory. The CPU does not run yet."""
        for disk in self.disks:
            disk.power_on()
        incoming = ["-incoming", f"exec:cat {snapshot}/{self.name}-memory"] if snapshot else []
        self.qemu = Qemu(self.log, *self._arguments, *incoming,
                         "-device", f"vmgenid,guid={self.generation}")
        wait_for(f"{self.name} to load its memory",
                 lambda: self.qemu.call("query-status")["status"] != "inmigrate", 0.1)

    def save_memory(self, snapshot: Path) -> None:
        self.qemu.call("migrate-set-parameters", max_bandwidth=1 << 40)
        self.qemu.call("migrate", uri=f"exec:cat >{snapshot}/{self.name}-memory")
        wait_for(f"{self.name} to save its memory",
                 lambda: self.qemu.call("query-status")["status"] == "postmigrate", 0.1)

    def attach(self, disk: Disk) -> None:
        """Plug in a further disk, until `detach` or a power cut."""
        disk.power_on()
        self.qemu.call("blockdev-add", driver="nbd", node_name="extra",
                       server={"type": "unix", "path": str(disk.socket)})
        self.qemu.call("device_add", driver="virtio-blk-pci", id="extra", drive="extra")
        self.wait_until(f"test -b {EXTRA_DEVICE}")

    def detach(self) -> None:
        self.qemu.call("device_del", id="extra")
        harness.wait_for(f"{self.name} to release the disk",
                         lambda: not self.qemu.call("blockdev-del", node_name="extra"),
                         timeout_s=TIMEOUT_S, poll_s=1, retry_on=(harness.Failure,))

    def written_bytes(self) -> int:
        """How much this guest has written to its data disk since it was powered on."""
        return sum(disk["stats"]["wr_bytes"] for disk in self.qemu.call("query-blockstats")
                   if disk["device"] == "data")

    def set_clock(self, offset_s: int = 0) -> None:
        self.run(f"date -s @{time.time() + offset_s}")

    def attempt(self, line: str, data: bytes = b"") -> Result:
        """Run a shell line as root, through the agent that `tests/machines/image` installs."""
        with socket.create_connection((self.address, AGENT_PORT), 20) as agent:
            agent.settimeout(TIMEOUT_S)
            agent.sendall(f"{line}\n".encode() + data)
            agent.shutdown(socket.SHUT_WR)
            with agent.makefile("rb") as reply:
                if not (head := reply.readline()):
                    raise ConnectionError(f"{self.name} did not finish `{line}`")
                status, length = map(int, head.split())
                return Result(f"{self.name}# {TOKEN.sub('TOKEN', line)}", status,
                              reply.read(length), reply.read().decode(errors="replace"))

    def run(self, line: str, data: bytes = b"") -> str:
        """Run a shell line that must succeed."""
        return self.attempt(line, data).check()

    def type(self, line: str) -> Result:
        """Run a shell line as the operator, whose lines are logged."""
        say(f"{self.name}# {TOKEN.sub('TOKEN', line)}")
        return self.attempt(line)

    def wait_until(self, line: str) -> None:
        """Wait until the guest is up and a shell line succeeds."""
        harness.wait_for(f"`{line}` on {self.name}", lambda: self.attempt(line).status == 0,
                         timeout_s=2 * TIMEOUT_S, poll_s=2, retry_on=(OSError,))
