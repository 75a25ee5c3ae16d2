"""The families of calls. Each is a table of steps and their weights."""

from collections.abc import Callable

from ..run import Run
from . import (acls, appends, direct, holes, io, listings, locks, mappings, modes, names, quotas,
               snapshots, times)

Step = Callable[[Run], None]

# Every run has these: they observe what the others did.
ALWAYS: dict[Step, int] = io.OBSERVE

FAMILIES: dict[str, dict[Step, int]] = {
    "writes": io.WRITES,
    "scattered": io.SCATTERED,
    "sync": io.SYNC,
    "truncate": io.TRUNCATE,
    "appends": appends.STEPS,
    "mappings": mappings.STEPS,
    "direct": direct.DIRECT,
    "aio": direct.AIO,
    "holes": holes.STEPS,
    "names": names.STEPS,
    "whiteouts": names.WHITEOUTS,
    "listings": listings.STEPS,
    "locks": locks.STEPS,
    "modes": modes.MODES,
    "xattrs": modes.XATTRS,
    "times": times.STEPS,
    "acls": acls.STEPS,
    "quotas": quotas.STEPS,
    "snapshots": snapshots.STEPS,
}

# What a family compares at the end of each round.
AFTER_ROUND: dict[str, Step] = {"quotas": quotas.compare_totals, "snapshots": snapshots.compare_all}

# The steps that need no space, and so must work as usual on a full pool.
WHEN_FULL: set[Step] = {*io.OBSERVE, io.shrink, names.remove, names.rename, modes.chmod,
                        locks.flock, locks.lock_range}
