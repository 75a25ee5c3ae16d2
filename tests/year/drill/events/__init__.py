"""The events. Each breaks something, checks the cluster meanwhile, and repairs it."""

from collections.abc import Callable

from ..layout import Layout
from . import disks, hosts, links, monitors, network, sites
from .scene import Scene

Events = dict[str, Callable[[Scene], None]]

_DEFAULT: Events = {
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
_FIVE_HOSTS: Events = {
    "cut-link": links.cut_link,
    "cut-one-way": links.cut_one_way,
    "lose-packets": links.lose_packets,
    "flap-link": links.flap_link,
    "block-udp": links.block_udp,
    "block-all-udp": links.block_all_udp,
    "replace-disk": disks.replace_disk,
    "maintain-host": hosts.maintain_host,
}
_TWO_SITES: Events = {
    **_FIVE_HOSTS,
    "lose-site": sites.lose_site,
    "lose-witness": sites.lose_witness,
    "split-sites": sites.split_sites,
}
EVENTS = {Layout.DEFAULT: _DEFAULT, Layout.FIVE_HOSTS: _FIVE_HOSTS, Layout.TWO_SITES: _TWO_SITES}
CODED_EVENTS: Events = {
    "lose-disks": disks.lose_disks,
    "lose-disks-converting": disks.lose_disks_converting,
}
