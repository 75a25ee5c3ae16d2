"""Events that strike data disks."""

import itertools

from harness import Failure

from ..disks import BLOCK_BYTES
from ..host import Host
from ..install import code_pools
from ..process import wait_for
from ..report import say
from ..sandbox import ROOT
from .scene import Scene, word

# With fewer, a failed host's replicas would have nowhere to go.
HOSTS_WITH_DISKS_MIN = 4
COLD_FILE = ROOT / "cold"
COLD_MARKER = b"cold data of the drill"
COLD_OBJECT_BLOCKS = 64
# More than `mon_osd_warn_num_repaired`.
ROTTEN_OBJECTS = 14


def replace_disk(scene: Scene) -> None:
    """Any data disk dies, and a new one takes its slot."""
    host, osd = scene.any_osd(scene.site.hosts)
    device = host.device_of(osd)
    say(f"{device} of {host.name}, the disk of {osd}, fails")
    host.disks[device].fail()
    scene.observe(word(osd))
    _swap(scene, host, osd, device)


def lose_disks(scene: Scene, held_by: str = "") -> None:
    """As many disks die at once as a stripe has parity shards. Then the flag `held_by` is unset."""
    assert scene.site.profile
    hosts = scene.random.sample(scene.site.having("osd"), scene.site.profile[1])
    osds = [scene.any_osd([host])[1] for host in hosts]
    victims = [(host, osd, host.device_of(osd)) for host, osd in zip(hosts, osds)]
    say(f"the disks of {', '.join(osds)} fail")
    for host, _, device in victims:
        host.disks[device].fail()
    if held_by:
        scene.site.console().run(f"nacre osd unset {held_by}")
    # Two of them can leave a PG below `min_size`.
    scene.clients_go_on = len(victims) == 1
    for osd in osds:
        scene.observe(word(osd))
    scene.site.console().run(f"nacre osd out {' '.join(osds)}")
    scene.applications.verify()
    for victim in victims:
        _swap(scene, *victim)


def lose_disks_converting(scene: Scene) -> None:
    """The same, while the pools change to another number of data shards."""
    assert scene.site.profile
    k, m = scene.site.profile
    # So little data would be converted before the disks die.
    scene.site.console().run("nacre osd set norecover")
    code_pools(scene.site.console(), k - 1 if k > 2 else k + 1, m)
    scene.applications.verify()
    lose_disks(scene, held_by="norecover")
    scene.health.expect_ok(scene.event)
    code_pools(scene.site.console(), k, m)


def _eject(scene: Scene, host: Host, osd: str, device: str) -> None:
    scene.operator.type(host, "nacre device eject osd.N", "nacre device eject DEVICE",
                        N=osd.removeprefix("osd."), DEVICE=device)


def _swap(scene: Scene, host: Host, osd: str, device: str) -> None:
    _eject(scene, host, osd, device)
    scene.operator.type(scene.site.console(), "nacre osd rm osd.N", N=osd.removeprefix("osd."))
    host.unplug(device).discard()
    scene.join(host, host.plug(scene.site.new_disk()))


def move_disk(scene: Scene) -> None:
    """A disk is pulled from a running host, and its OSD starts in another one."""
    with_disks = [host for host in scene.site.hosts if host.disks]
    can_spare = len(with_disks) > HOSTS_WITH_DISKS_MIN
    source, osd = scene.any_osd([host for host in with_disks if can_spare or len(host.disks) > 1])
    target = scene.random.choice([host for host in scene.site.hosts if host is not source])
    device = source.device_of(osd)
    say(f"{device} of {source.name}, the disk of {osd}, is pulled")
    source.disks[device].fail()
    scene.observe(word(osd))
    _eject(scene, source, osd, device)
    scene.join(target, target.plug(source.unplug(device)))
    if osd not in target.running():
        raise Failure(f"{osd} does not run on {target.name}, which has its disk")


def rot_disk(scene: Scene) -> None:
    """A disk silently corrupts data that nobody reads. The weekly deep scrub finds it."""
    host, osd = scene.any_osd(scene.site.hosts)
    device, number = host.device_of(osd), osd.removeprefix("osd.")
    objects = _store_cold_objects(scene, int(number))
    blocks = host.disks[device].rot(COLD_MARKER)
    say(f"{blocks} blocks rot on {device} of {host.name}, the disk of {osd}")
    if blocks < ROTTEN_OBJECTS * COLD_OBJECT_BLOCKS // (scene.site.profile or (1, 0))[0]:
        raise Failure(f"the drill did not find the blocks of {ROTTEN_OBJECTS} objects")
    _deep_scrub(scene, set(objects.values()))
    console = scene.site.console()
    scene.observe(word(osd))
    scene.operator.type(console, "nacre osd out osd.N", N=number)
    wait_for(f"the data to leave {osd}", lambda: scene.operator.attempt(
        console, "nacre osd safe-to-destroy osd.N", N=number).status == 0, 3)
    _swap(scene, host, osd, device)
    for name in objects:
        console.run(f"nacre object get rbd/{name} - | cmp - {COLD_FILE}"
                    f" && nacre object rm rbd/{name}")


def _store_cold_objects(scene: Scene, osd: int) -> dict[str, str]:
    """Write objects that have a replica on this OSD. Return the PG of each."""
    COLD_FILE.write_bytes(b"".join(
        COLD_MARKER + scene.random.randbytes(BLOCK_BYTES - len(COLD_MARKER))
        for _ in range(COLD_OBJECT_BLOCKS)))
    objects: dict[str, str] = {}
    names = (f"cold-{number}" for number in itertools.count())
    # Which OSDs get the data shards is left to chance.
    while len(objects) < ROTTEN_OBJECTS * (5 if scene.site.profile else 1):
        name = next(names)
        place = scene.site.query(f"osd map rbd {name}")
        if scene.site.profile or osd in place["acting"]:
            scene.site.console().run(f"nacre object put rbd/{name} {COLD_FILE}")
            objects[name] = place["pgid"]
    return objects


def _deep_scrub(scene: Scene, pgs: set[str]) -> None:
    """Scrub now, in place of the week that would pass until it is due."""
    def scrub_times() -> set[tuple[str, int]]:
        return {(pg["pgid"], pg["last_deep_scrub_ms"])
                for pg in scene.site.query("pg ls") if pg["pgid"] in pgs}

    before = scrub_times()
    for pg in sorted(pgs):
        scene.site.console().run(f"nacre pg deep-scrub {pg}")
    wait_for("the deep scrubs", lambda: scrub_times().isdisjoint(before))
