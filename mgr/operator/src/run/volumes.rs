//! The PersistentVolumes and snapshots that a deletion waits for. They are too many to watch.

use anyhow::Result;
use serde_json::{Value, json};

use super::api::{Type, name, text};
use super::round::Round;
use super::storage::Report;
use crate::planner::Desired;
use crate::render::csi;

/// Beyond this, only the count in a status message is too low.
const VOLUMES_MAX: usize = 50_000;

/// Where a volume is stored.
#[derive(Debug, PartialEq, Eq)]
enum Location<'a> {
    Filesystem(&'a str),
    Pool(&'a str),
    /// The start of the id of the cluster that created the volume, and the pool's id there.
    PoolId(&'a str, &'a str),
}

/// Reads the handles that the driver issues, and those of static volumes.
fn locate(source: &Value) -> Location<'_> {
    let attribute = |key: &str| source["volumeAttributes"][key].as_str();
    let handle = text(&source["volumeHandle"]);
    let start = handle.split(['/', '@']).next().unwrap_or_default();
    match (
        attribute("rootPath").and(attribute("fsName")),
        &start.split(':').collect::<Vec<_>>()[..],
    ) {
        (Some(name), _) | (_, &["fs", name] | &["fs", _, name, ..]) => Location::Filesystem(name),
        (_, ["1" | "e", cluster, id, ..]) => Location::PoolId(cluster, id),
        _ if handle.contains('/') => Location::Pool(start),
        _ => Location::Pool(attribute("pool").unwrap_or(start)),
    }
}

/// `desired` with its volumes, if anything is being deleted. Without a report, a pool's id could be
/// that of any pool, and so could that of a volume that was mirrored from another cluster.
pub async fn with_volumes(
    round: &Round<'_>,
    desired: &Desired,
    report: Option<&Report>,
) -> Result<Desired> {
    let mut desired = desired.clone();
    let is_needed = desired.is_deleting
        || desired.pools.values().any(|pool| pool.is_deleting)
        || desired.filesystems.values().any(|fs| fs.is_deleting);
    let mut add = |volume: &Value, source: &Value| {
        if !csi::drivers(round.context.rook).contains(&text(&source["driver"])) {
            return;
        }
        let location = locate(source);
        let pools = desired.pools.iter_mut().filter(|(pool, _)| match location {
            Location::PoolId(cluster, id) => {
                let own = report.filter(|report| report.cluster.fsid().starts_with(cluster));
                own.is_none_or(|report| report.pool_names.get(id) == Some(pool))
            }
            _ => location == Location::Pool(pool),
        });
        let filesystems =
            desired.filesystems.iter_mut().filter(|(fs, _)| location == Location::Filesystem(fs));
        let lists = pools
            .map(|(_, pool)| &mut pool.volumes)
            .chain(filesystems.map(|(_, fs)| &mut fs.volumes));
        for list in lists.chain([&mut desired.volumes]).filter(|list| list.len() < VOLUMES_MAX) {
            list.push(name(volume).into());
        }
    };
    let kubernetes = &round.objects.kubernetes;
    if is_needed {
        kubernetes.list(Type::PersistentVolume, "", &mut |it| add(it, &it["spec"]["csi"])).await?;
    }
    if is_needed && round.environment.csi.snapshots {
        let mut add = |content: &Value| {
            let (spec, source) = (&content["spec"], &content["spec"]["source"]);
            let handle = source.get("volumeHandle").unwrap_or(&source["snapshotHandle"]);
            add(content, &json!({"driver": spec["driver"], "volumeHandle": handle}));
        };
        // An older role does not allow this. Then only the deletions wait, not the whole round.
        if let Err(error) = kubernetes.list(Type::VolumeSnapshotContent, "", &mut add).await {
            let pools = desired.pools.values_mut().map(|pool| &mut pool.volumes);
            let filesystems = desired.filesystems.values_mut().map(|fs| &mut fs.volumes);
            for list in pools.chain(filesystems).chain([&mut desired.volumes]) {
                list.push(format!("any snapshots, which cannot be listed ({error:#})"));
            }
        }
    }
    if desired.is_deleting || desired.stores.values().any(|store| store.is_deleting) {
        for (store, claim) in super::buckets::dependents(round).await? {
            desired.stores.entry(store).and_modify(|store| store.volumes.push(claim.clone()));
            desired.volumes.push(claim);
        }
    }
    Ok(desired)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_of_handle_is_located() {
        for (handle, attributes, location) in [
            ("1:9a3f51c2:3:00ffee", json!({}), Location::PoolId("9a3f51c2", "3")),
            ("e:9a3f51c2:3:00ffee", json!({}), Location::PoolId("9a3f51c2", "3")),
            ("rbd/db@monday", json!({}), Location::Pool("rbd")),
            ("db", json!({"pool": "rbd"}), Location::Pool("rbd")),
            ("fs:9a3f51c2:files:7", json!({}), Location::Filesystem("files")),
            ("fs:files/web", json!({}), Location::Filesystem("files")),
            ("fs:files", json!({}), Location::Filesystem("files")),
            ("any", json!({"fsName": "files", "rootPath": "/"}), Location::Filesystem("files")),
        ] {
            let source = json!({"volumeHandle": handle, "volumeAttributes": attributes});
            assert_eq!(locate(&source), location, "{handle}");
        }
    }
}
