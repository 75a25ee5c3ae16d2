"""The faults. Each starts and ends with a healthy cluster, and takes random steps in between."""

from collections.abc import Callable

from ..steps import Steps
from . import full, loss, outages

FAULTS: dict[str, Callable[[Steps], None]] = {
    "freeze": outages.freeze_mount,
    "failover": outages.fail_over,
    "osd": outages.restart_osd,
    "mds-away": outages.mds_away,
    "mons-away": outages.monitors_away,
    "kill": loss.kill,
    "umount": loss.unmount,
    "evict": loss.evict,
    "quota": full.quota,
    "full": full.osds,
}
