"""One machine: its own network, name, processes, /dev, /etc and /var/lib, and a power switch."""

import os
import re
import shutil
import signal
import stat
import subprocess
from pathlib import Path

from .disks import DataDisk, Volume
from .process import Result, attempt, run, spawn, wait_for
from .report import Failure, say
from .sandbox import REAPER, ROOT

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
        self._dev = Path("/run/dev") / name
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
        (self._dev / "shm").mkdir(parents=True)
        for name in ("null", "zero", "random", "urandom"):
            os.mknod(self._dev / name, stat.S_IFCHR | 0o666, os.stat(f"/dev/{name}").st_rdev)
        for device in self.disks:
            self._attach(device)
        self._unshare = spawn(
            ROOT / "logs" / f"{self.name}.log",
            "unshare", "--net", "--uts", "--mount", "--propagation", "slave", "--pid",
            "--mount-proc", "--kill-child", *REAPER,
            "sh", "-ec", STARTUP, "startup", self.name, self._dev, self.system.path)
        wait_for(f"{self.name} to start", (self._dev / "ready").exists, 0.02)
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
        os.kill(self._init, signal.SIGKILL)
        self.system.shut_down()
        for disk in self.disks.values():
            disk.fail()
        self._unshare.wait()
        self._unshare = None
        for disk in self.disks.values():
            disk.power_off()
        self.system.unmount()
        shutil.rmtree(self._dev)

    def plug(self, disk: DataDisk) -> str:
        """Put a disk into the first free slot, and return its device."""
        slots = (f"/dev/nvme{slot}n1" for slot in range(1, len(self.disks) + 2))
        device = next(slot for slot in slots if slot not in self.disks)
        self.disks[device] = disk
        if self.is_on:
            self._attach(device)
        return device

    def _attach(self, device: str) -> None:
        loop = self.disks[device].power_on()
        # Under the kernel's name too, which is how programs find a device from /sys.
        os.mknod(self._dev / loop.name, stat.S_IFBLK | 0o600, loop.stat().st_rdev)
        (self._dev / Path(device).name).symlink_to(loop.name)

    def unplug(self, device: str) -> DataDisk:
        """Take out a disk that no process has open."""
        disk = self.disks.pop(device)
        if self.is_on:
            link = self._dev / Path(device).name
            link.resolve().unlink()
            link.unlink()
            disk.power_off()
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
        """The daemons that have a directory here, such as `osd.3`."""
        kinds = [kind] if kind else ["mon", "osd", "mds"]
        return sorted(path.name for one in kinds for path in self.state.glob(f"{one}.*"))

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

    def stop(self, daemon: str, how: signal.Signals = signal.SIGTERM) -> None:
        """End one daemon if it runs, by default as `systemctl stop` does."""
        pid = self.running().get(daemon)
        if pid is not None:
            say(f"{self.name}: {how.name} to {daemon}")
            os.kill(pid, how)
            wait_for(f"{daemon} to end", lambda: not Path(f"/proc/{pid}").exists(), 0.1)

    def device_of(self, osd: str) -> str:
        """The disk that a running OSD has open."""
        numbers = set()
        for descriptor in Path(f"/proc/{self.running()[osd]}/fd").iterdir():
            try:
                numbers.add(descriptor.stat().st_rdev)
            except FileNotFoundError:
                continue
        for device in self.disks:
            if (self._dev / Path(device).name).stat().st_rdev in numbers:
                return device
        raise Failure(f"{osd} has none of the disks of {self.name} open")

    def save_logs(self) -> None:
        """Copy the daemons' logs off the system disk."""
        for log in self.state.glob("log/*.log"):
            shutil.copy(log, ROOT / "logs" / f"{self.name}-{log.name}")
