"""The events. Each begins with a healthy cluster, and ends with all guests running."""

import signal
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from uuid import UUID

from drill.host import TOKEN
from drill.process import wait_for
from drill.report import fault, say
from drill.sandbox import ROOT

from . import hypervisor
from .docker import reboot_under_database
from .guest import DATA_DEVICE, EXTRA_DEVICE, Guest
from .scene import Scene

SNAPSHOT = ROOT / "disks/snapshot"
RESTART_OSDS = "systemctl restart 'nacre-osd@*'"
# In this time, systemd tries several times to start a daemon that fails.
RETRIES_S = 20
BOOT_DELAY_MAX_S = 300
NEW_GENERATION = "its VM generation ID has changed"


@dataclass(frozen=True)
class Event:
    happen: Callable[[Scene], None]
    # Whether a quorum can lack the latest changes. Only then may the cluster stop with an error.
    may_stop: bool = False


def _power_cut(scene: Scene) -> None:
    with scene.then_change():
        guests = scene.pick()
    hypervisor.cut_power(guests)
    if len(guests) == 1:
        scene.applications.verify()
    hypervisor.start(guests)


def _blackout(scene: Scene) -> None:
    """All hosts lose power under load, and boot minutes apart. Nothing is run on them."""
    guests = scene.pick(len(scene.guests))
    delays_s = [0, *sorted(scene.random.randint(0, BOOT_DELAY_MAX_S) for _ in guests[1:])]
    restores = [_noticed_restores(guest) for guest in guests]
    scene.applications.hurry(10)
    scene.applications.wait_for_writes()
    hypervisor.cut_power(guests)

    began = time.monotonic()
    for guest, delay_s in zip(guests, delays_s):
        time.sleep(max(0, began + delay_s - time.monotonic()))
        say(f"start {guest.name} after {delay_s} s")
        guest.power_on()
        guest.qemu.call("cont")

    wait_for("a healthy cluster", scene.admin.is_whole, 5)
    if restores != [_noticed_restores(guest) for guest in guests]:
        fault("an OSD took a power cut for a restore")


def _noticed_restores(guest: Guest) -> int:
    return guest.log.read_text(errors="replace").count(NEW_GENERATION)


def _restore_with_new_id(scene: Scene, memory: bool) -> None:
    """The hypervisor tells the guest of its restore, and the OSD must notice that."""
    [guest] = scene.pick(1)
    with scene.then_change():
        hypervisor.save([guest], SNAPSHOT, memory)
    hypervisor.cut_power([guest])

    restores = _noticed_restores(guest)
    guest.generation = UUID(int=scene.random.getrandbits(128))
    hypervisor.restore([guest], SNAPSHOT, memory)
    wait_for("the OSD to notice the new ID", lambda: _noticed_restores(guest) > restores)


def _restore(scene: Scene, count: int, memory: bool) -> None:
    guests = scene.pick(count)
    with scene.then_change():
        hypervisor.save(guests, SNAPSHOT, memory)
    hypervisor.cut_power(guests)
    hypervisor.restore(guests, SNAPSHOT, memory)


def _restore_beside_stale(scene: Scene, memory: bool) -> None:
    """A restored host and one that missed the same changes start before the one that has them."""
    restored, stale, intact = scene.pick(3)
    with scene.then_change():
        hypervisor.save([restored], SNAPSHOT, memory)
        hypervisor.cut_power([stale])
    hypervisor.cut_power([restored, intact])
    hypervisor.start([stale])
    hypervisor.restore([restored], SNAPSHOT, memory)
    time.sleep(scene.random.randint(30, 60))
    scene.admin.health()
    hypervisor.start([intact])


def _pause(scene: Scene) -> None:
    """Under QEMU's `stop` the guest's clocks stand still. Under SIGSTOP they run on."""
    [guest], seconds = scene.pick(1), scene.random.randint(120, 180)
    clocks_stop = scene.random.random() < 0.5
    say(f"pause {guest.name} for {seconds} s; its clocks {'stop' if clocks_stop else 'run on'}")
    with scene.then_change():
        if clocks_stop:
            guest.qemu.call("stop")
        guest.qemu.process.send_signal(signal.SIGSTOP)
        time.sleep(seconds)
    guest.qemu.process.send_signal(signal.SIGCONT)
    guest.qemu.call("cont")
    scene.applications.verify()
    guest.set_clock()


def _clock_jump(scene: Scene) -> None:
    """Clients may have to wait meanwhile, because certificates depend on the time of day."""
    guests = scene.pick()
    for guest in guests:
        offset_s = scene.random.choice([-1, 1]) * scene.random.choice([600, 7200, 30 * 86400])
        say(f"the clock of {guest.name} jumps by {offset_s} s")
        guest.set_clock(offset_s)
    time.sleep(30)
    scene.admin.health()
    for guest in guests:
        guest.set_clock()


def _take_over(scene: Scene, guest: Guest, device: str) -> None:
    token = TOKEN.findall(scene.admin.type("nacre host add").check())[0]
    guest.type(f"nacre join {token} --disk {device}").check()


def _disk_twice(scene: Scene) -> None:
    """A host takes over a dead host's SAN disk, and the dead one boots with it still attached."""
    old, new = scene.pick(2)
    hypervisor.cut_power([old])
    scene.applications.wait_for_writes()
    new.attach(old.data)
    _take_over(scene, new, EXTRA_DEVICE)
    hypervisor.start([old])
    time.sleep(RETRIES_S)
    restart = new.type(RESTART_OSDS)
    time.sleep(RETRIES_S)
    if written := old.written_bytes():
        fault(f"{old.name} wrote {written} bytes to the disk that {new.name} owns")
    restart.check()
    scene.applications.verify()
    new.type(f"nacre device eject {EXTRA_DEVICE}").check()
    new.detach()
    _take_over(scene, old, DATA_DEVICE)


def _write_cache(scene: Scene) -> None:
    """The OSDs start on disks without a write cache. It comes on, and then the power fails."""
    setting = DATA_DEVICE.replace("/dev", "/sys/block") + "/cache_type"
    for guest in scene.guests:
        guest.type(f"echo write through >{setting} && {RESTART_OSDS}").check()
    with scene.then_change():
        scene.applications.wait_for_writes()
        for guest in scene.guests:
            guest.type(f"echo write back >{setting}").check()
    hypervisor.cut_power(scene.guests)
    hypervisor.start(scene.guests)


EVENTS = {
    "power-cut": Event(_power_cut),
    "blackout": Event(_blackout),
    "pause": Event(_pause),
    "clock-jump": Event(_clock_jump),
    "disk-twice": Event(_disk_twice),
    "docker-reboot": Event(reboot_under_database),
    "write-cache": Event(_write_cache),
    **{f"restore-{name}{suffix}": Event(partial(happen, memory=bool(suffix)), may_stop)
       for name, happen, may_stop in [("one", partial(_restore, count=1), False),
                                      ("new-id", partial(_restore_with_new_id), False),
                                      ("two", partial(_restore, count=2), True),
                                      ("all", partial(_restore, count=3), True),
                                      ("stale", partial(_restore_beside_stale), True)]
       for suffix in ("", "-memory")},
}
