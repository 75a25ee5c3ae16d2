"""Moves a run from its subvolume to a clone, which must be the same tree down to the times."""

import shutil
import stat

from .run import Run

# Below the limit on a clone's ancestors.
CLONES_MAX = 12


def continue_in_clone(run: Run) -> None:
    cluster, source = run.cluster, run.cluster.subvolume
    if cluster.clones >= CLONES_MAX:
        return
    cluster.clones += 1
    run.trace.note(f"-- cloning {source} to {cluster.subvolume}")
    cluster.admin("fs", "subvolume", "snapshot", "create", "files", source, "base")
    cluster.admin("fs", "subvolume", "snapshot", "clone", "files", source, "base",
                  cluster.subvolume)
    # Nothing that happens to the source from here on may show in the clone.
    for path in run.entries(stat.S_ISREG):
        run.random.choice(run.roots).on_nacre("truncate", path, 1)
        run.random.choice(run.roots).on_nacre("unlink", path)
    for mount in cluster.mounts:
        run.stop_actors(mount)
        run.durability.synced_all(mount.name)
        cluster.unmount(mount)
    while run.snapshots:
        shutil.rmtree(run.snapshots.pop().copy)
    if run.random.random() < 0.5:
        cluster.admin("fs", "subvolume", "snapshot", "rm", "files", source, "base")
        cluster.admin("fs", "subvolume", "rm", "files", source, "--now")
    cluster.authorize_tenant()
    for mount in cluster.mounts:
        mount.start()
        run.start_actors(mount)
    run.compare_trees()
