"""The events. Each breaks something, checks the cluster meanwhile, and repairs it."""

from collections.abc import Callable

from . import disks, hosts, monitors, network
from .scene import Scene

EVENTS: dict[str, Callable[[Scene], None]] = {
    "reboot-host": hosts.reboot_host,
    "lose-host": hosts.lose_host,
    "reinstall-host": hosts.reinstall_host,
    "fill-system-disk": hosts.fill_system_disk,
    "cut-all-power": hosts.cut_all_power,
    "replace-disk": disks.replace_disk,
    "move-disk": disks.move_disk,
    "rot-disk": disks.rot_disk,
    "block-port": network.block_port,
    "block-new-connections": network.block_new_connections,
    "renumber-host": network.renumber_host,
    "renumber-all": network.renumber_all,
    "replace-monitors": monitors.replace_monitors,
    "lose-monitor-majority": monitors.lose_monitor_majority,
    "lose-all-monitors": monitors.lose_all_monitors,
}
