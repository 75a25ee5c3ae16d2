"""Events that strike monitors."""

import re
import time

from ..report import fault, say
from .hosts import replace_host
from .scene import Scene, word

RECOVER = "nacre recover --from-osds"
WITH_KEY = f"{RECOVER} --key FILE"
RECOVERY_LIMIT_S = 60


def replace_monitors(scene: Scene) -> None:
    """The three monitors are lost one after the other. No old address has one afterwards."""
    old = scene.site.having("mon")
    spare = [host for host in scene.site.hosts if host not in old]
    scene.random.shuffle(old)
    for host, successor in zip(old, spare):
        scene.destroy_monitor(host)
        scene.observe(word(f"mon.{host.name}"))
        scene.operator.type(scene.site.console(), "nacre mon rm NAME", NAME=host.name)
        scene.join(successor)
        scene.health.expect_ok(scene.event)
    replace_host(scene, old[-1])


def lose_monitor_majority(scene: Scene) -> None:
    """Two of the three monitors are lost for good."""
    scene.clients_go_on = False
    survivor, *lost = scene.random.sample(scene.site.having("mon"), 3)
    for host in lost:
        scene.destroy_monitor(host)
    scene.observe("CRITICAL")
    scene.operator.type(survivor, "nacre host stop mon.NAME", NAME=survivor.name)
    scene.operator.type(
        survivor, "nacre mon force-quorum --dir /var/lib/nacre/mon.NAME", NAME=survivor.name)
    scene.start_daemons(survivor)
    scene.applications.verify()
    scene.restore_monitors()


def lose_all_monitors(scene: Scene) -> None:
    """All three monitors are lost for good. What they knew comes back from the OSDs."""
    scene.clients_go_on = False
    lost = scene.site.having("mon")
    key = "/var/lib/nacre/saved.key"
    for host in lost:
        host.run(f"cp /var/lib/nacre/mon.{host.name}/recovery.key {key}")
        scene.destroy_monitor(host)
    scene.observe("CRITICAL")
    began = time.monotonic()
    host = scene.random.choice([host for host in lost if host.disks])
    result = scene.operator.attempt(host, WITH_KEY, FILE=key)
    # Only one monitor may be rebuilt. The other hosts say which.
    if named := re.search(rf"run `{RECOVER}` on the machine of mon\.(\w+)", result.text):
        host = next(h for h in lost if h.name == named[1])
        result = scene.operator.attempt(host, WITH_KEY, FILE=key)
    result.check()
    took_s = time.monotonic() - began
    say(f"the recovery took {took_s:.0f} s")
    if scene.health.judges_times and took_s > RECOVERY_LIMIT_S:
        fault(f"recovery from the OSDs took {took_s:.0f} s")
    scene.applications.verify()
    scene.restore_monitors()
