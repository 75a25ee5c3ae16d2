"""An orderly reboot under a database in Docker.

Redis saves its data when it is asked to stop, so it needs its volume until late in the shutdown.
"""

from drill.report import fault, say

from . import REPOSITORY
from .scene import Scene

BOOT_ID = "/proc/sys/kernel/random/boot_id"
DROP_IN = "/etc/systemd/system/nacre-node.service.d/docker.conf"
IS_SERVING = "redis-cli ping | grep -q PONG"
ROWS = 200
SETUP = [
    "test -e /etc/nacre/node.nacre || nacre auth get client.node --cap 'mon=allow r'"
    " --cap 'osd=allow rwx pool=rbd' -o /etc/nacre/node.nacre",
    "systemctl enable --now nacre-node docker",
    "docker import redis.tar redis",
    "docker volume create -d nacre -o size=128M db",
    # The guests lack the tools that load an AppArmor profile.
    "docker run -d --name db --restart always --stop-timeout 60 --network host"
    " --security-opt apparmor=unconfined"
    " --mount src=db,dst=/data,volume-driver=nacre redis redis-server --dir /data --save 3600 1",
]
# An idle Docker would slow each later boot down.
CLEANUP = [
    "docker rm -f db && docker volume rm db",
    "systemctl disable --now docker.socket docker containerd nacre-node && sync",
]


def reboot_under_database(scene: Scene) -> None:
    [guest] = scene.pick(1)
    # The drop-in comes from the source, because the packages of earlier releases lack it.
    guest.run(f"mkdir -p $(dirname {DROP_IN}) && cat >{DROP_IN}",
              (REPOSITORY / "deploy/docker/docker.conf").read_bytes())
    for line in SETUP:
        guest.type(line).check()
    guest.wait_until(IS_SERVING)
    rows = [scene.random.randbytes(16).hex() for _ in range(ROWS)]
    guest.run("xargs redis-cli -e rpush rows", " ".join(rows).encode())
    boot = guest.run(f"cat {BOOT_ID}").strip()
    # The delay lets the agent reply first.
    guest.type("(sleep 2; systemctl reboot) &").check()
    guest.wait_until(f"! grep -q {boot} {BOOT_ID}")
    say(f"{guest.name} has rebooted")
    guest.wait_until(IS_SERVING)
    found = guest.run("redis-cli -e lrange rows 0 -1").split()
    if found != rows:
        fault(f"the database's rows differ after an orderly reboot: {len(found)} of {ROWS} remain")
    for line in CLEANUP:
        guest.type(line).check()
