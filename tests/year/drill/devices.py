"""A host's /dev, which shows its own disks and not those of other hosts.

All hosts share the kernel's loop devices, and an OSD creates one for its index. So each /dev has a
node for every loop device, except for those that are another host's disk.
"""

import os
import shutil
import stat
from pathlib import Path

ALL = Path("/run/dev")
LOOP_MAJOR = 7
LOOP_DEVICES = 512

# The /dev that has each loop device as a disk, by the loop device's name.
_owners: dict[str, Path] = {}


def _add_loop_node(dev: Path, name: str) -> None:
    minors = int(Path("/sys/module/loop/parameters/max_part").read_text()) + 1
    number = os.makedev(LOOP_MAJOR, int(name.removeprefix("loop")) * minors)
    os.mknod(dev / name, stat.S_IFBLK | 0o600, number)


class Devices:
    """The directory that a running host mounts on /dev."""

    def __init__(self, host: str) -> None:
        self.path = ALL / host
        (self.path / "shm").mkdir(parents=True)
        for name in ("null", "zero", "random", "urandom", "loop-control"):
            os.mknod(self.path / name, stat.S_IFCHR | 0o666, os.stat(f"/dev/{name}").st_rdev)
        # The kernel hands out an unused device, whatever its number, before it creates one.
        loops = {path.name for path in Path("/sys/block").glob("loop*")}
        loops.update(f"loop{number}" for number in range(LOOP_DEVICES))
        for name in loops - _owners.keys():
            _add_loop_node(self.path, name)

    def _others(self) -> list[Path]:
        return [dev for dev in ALL.iterdir() if dev != self.path]

    def add_disk(self, device: str, loop: Path) -> None:
        """Make a loop device this host's alone, under a name such as /dev/nvme1n1."""
        _owners[loop.name] = self.path
        for other in self._others():
            (other / loop.name).unlink()
        (self.path / Path(device).name).symlink_to(loop.name)

    def remove_disk(self, device: str) -> None:
        link = self.path / Path(device).name
        name = os.readlink(link)
        link.unlink()
        del _owners[name]
        for other in self._others():
            _add_loop_node(other, name)

    def number_of(self, device: str) -> int:
        return (self.path / Path(device).name).stat().st_rdev

    def remove(self) -> None:
        shutil.rmtree(self.path)
