"""One machine: its own network, name, processes, /dev, /etc and /var/lib, and a power switch."""

import os
import re
import shutil
import signal
import subprocess
from pathlib import Path

from harness import REAPER, Failure, Result, spawn

from .devices import Devices
from .disks import DataDisk, Volume
from .process import attempt, run, wait_for
from .report import say
from .sandbox import ROOT

SYSTEM_DISK_BYTES = 768 << 20
# The clients' machine, which is also the switch and the default route.
WORKSTATION = "10.9.255.254"
PREFIX_LENGTH = 16
TOKEN = re.compile(r"nacre1\.\S+")

STARTUP = """
hostname "$1"
mount --bind "$2" /dev
mount --bind "$3/etc" /etc
mount --bind "$3/lib" /var/lib
mount -t tmpfs tmp /dev/shm
touch /dev/ready
exec sleep infinity
"""


class Host:
    """A machine without a service manager. It is off at first."""

    def __init__(self, name: str, address: str) -> None:
        self.name = name
        self.address = address
        # By the name of the device, such as /dev/nvme1n1.
        self.disks: dict[str, DataDisk] = {}
        self.system = self._install_system()
        self._unshare: subprocess.Popen[bytes] | None = None
        self._init = 0

    def _install_system(self) -> Volume:
        system = Volume(ROOT / "disks" / f"{self.name}-system", SYSTEM_DISK_BYTES)
        system.mount()
        for directory in ("etc", "lib"):
            (system.path / directory).mkdir()
        system.unmount()
        return system

    def reinstall(self) -> None:
        """Replace the system disk by an empty one."""
        assert not self.is_on
        say(f"{self.name} gets an empty system disk")
        self.system.discard()
        self.system = self._install_system()

    @property
    def is_on(self) -> bool:
        return self._unshare is not None

    @property
    def state(self) -> Path:
        """The host's /var/lib/nacre."""
        return self.system.path / "lib/nacre"

    def power_on(self) -> None:
        """Start the operating system, but no daemon."""
        self.system.mount()
        self._dev = Devices(self.name)
        for device, disk in self.disks.items():
            self._dev.add_disk(device, disk.power_on())
        self._unshare = spawn(
            ROOT / "logs" / f"{self.name}.log",
            "unshare", "--net", "--uts", "--mount", "--propagation", "slave", "--pid",
            "--mount-proc", "--kill-child", *REAPER,
            "sh", "-ec", STARTUP, "startup", self.name, self._dev.path, self.system.path)
        wait_for(f"{self.name} to start", (self._dev.path / "ready").exists, 0.02)
        pid = self._unshare.pid
        self._init = int(Path(f"/proc/{pid}/task/{pid}/children").read_text())
        run("ip", "link", "add", self.name, "master", "switch", "up", "type", "veth",
            "peer", "eth0", "address", self._mac(), "netns", str(self._init))
        self.run("ip link set lo up && ip link set eth0 up"
                 f" && ip address add {self.address}/{PREFIX_LENGTH} dev eth0"
                 f" && ip route add default via {WORKSTATION}")

    def _mac(self) -> str:
        """A fixed address, which keeps the neighbours' ARP caches valid across a reboot."""
        return "02:00:" + ":".join(f"{int(part):02x}" for part in self.address.split("."))

    def disconnect(self) -> None:
        """Pull the network cable, so that peers see silence and no refused connection."""
        run("ip", "link", "set", self.name, "down")

    def power_off(self) -> None:
        """Cut the power. Unflushed writes are lost on all disks."""
        assert self._unshare is not None
        say(f"{self.name} loses power")
        self.save_logs()
        run("ip", "link", "delete", self.name)
        # The end of the mount namespace unmounts, which would flush. It must come last.
        with open(f"/proc/{self._init}/ns/mnt", "rb"):
            os.kill(self._init, signal.SIGKILL)
            self._unshare.wait()
            self.system.shut_down()
            for disk in self.disks.values():
                disk.fail()
        self._unshare = None
        for device, disk in self.disks.items():
            disk.power_off()
            self._dev.remove_disk(device)
        self.system.unmount()
        self._dev.remove()

    def plug(self, disk: DataDisk) -> str:
        """Put a disk into the first free slot, and return its device."""
        slots = (f"/dev/nvme{slot}n1" for slot in range(1, len(self.disks) + 2))
        device = next(slot for slot in slots if slot not in self.disks)
        self.disks[device] = disk
        if self.is_on:
            self._dev.add_disk(device, disk.power_on())
        return device

    def unplug(self, device: str) -> DataDisk:
        """Take a disk out of the running host. Nothing may have it open."""
        disk = self.disks.pop(device)
        disk.power_off()
        self._dev.remove_disk(device)
        return disk

    def _shell(self, line: str) -> list[str]:
        return ["nsenter", "--target", str(self._init), "--net", "--uts", "--mount", "--pid",
                "env", "HOME=/dev/shm", "TMPDIR=/dev/shm", "sh", "-c", line]

    def attempt(self, line: str) -> Result:
        """Run a shell line as root."""
        return attempt(*self._shell(line), label=f"{self.name}# {line}")

    def run(self, line: str) -> str:
        """Run a shell line that must succeed."""
        return self.attempt(line).check()

    def type(self, line: str) -> Result:
        """Run a shell line as the operator, whose lines are logged."""
        say(f"{self.name}# {TOKEN.sub('TOKEN', line)}")
        result = self.attempt(line)
        if result.status != 0:
            say(f"  exit {result.status}: {result.text}")
        return result

    def installed(self, kind: str = "") -> list[str]:
        """The daemons that have a directory here, such as `osd.3`, in the order of starting."""
        kinds = [kind] if kind else ["mon", "osd", "mds"]
        return [path.name for one in kinds for path in sorted(self.state.glob(f"{one}.*"))]

    def running(self) -> dict[str, int]:
        """The daemons that run here, with their process IDs as the drill sees them."""
        namespace = os.readlink(f"/proc/{self._init}/ns/pid")
        daemons = {}
        for process in Path("/proc").glob("[0-9]*"):
            try:
                words = (process / "cmdline").read_text().split("\0")
                if words[1:2] == ["daemon"] and os.readlink(process / "ns/pid") == namespace:
                    daemons[Path(words[words.index("--dir") + 1]).name] = int(process.name)
            except (FileNotFoundError, ProcessLookupError):
                continue
        return daemons

    def crash(self, daemon: str) -> None:
        """Kill a running daemon."""
        pid = self.running()[daemon]
        os.kill(pid, signal.SIGKILL)
        wait_for(f"{daemon} to end", lambda: not Path(f"/proc/{pid}").exists(), 0.1)

    def delete(self, path: Path) -> None:
        """Remove a file or directory from the system disk, so that no power cut brings it back."""
        run("rm", "-r", path)
        run("sync", path.parent)

    def device_of(self, osd: str) -> str:
        """The disk that a running OSD has open."""
        numbers = set()
        for descriptor in Path(f"/proc/{self.running()[osd]}/fd").iterdir():
            try:
                numbers.add(descriptor.stat().st_rdev)
            except FileNotFoundError:
                continue
        for device in self.disks:
            if self._dev.number_of(device) in numbers:
                return device
        raise Failure(f"{osd} has none of the disks of {self.name} open")

    def save_logs(self) -> None:
        """Copy the daemons' logs off the system disk."""
        for log in self.state.glob("log/*.log"):
            shutil.copy(log, ROOT / "logs" / f"{self.name}-{log.name}")
