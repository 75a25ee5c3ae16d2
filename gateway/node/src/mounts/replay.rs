//! Journal replay before a read-only mount.
//!
//! A snapshot of a mounted volume, or a volume whose writer crashed, has fsynced changes only in
//! its journal. A read-only device cannot replay them, so the first reader attaches the volume for
//! writing, replays the journal, and attaches it read-only again.
//!
//! - The volume's owner lock orders readers. Each checks again under the lock, so nothing is
//!   written to a file system that is clean and that others may have mounted.
//! - Nothing is recorded: the file system itself says whether it is dirty. An interrupted replay is
//!   repeated, here or on another machine.
//! - Read-only mounts never skip the journal, so the kernel refuses what is still dirty.

use super::file_system::{self, FileSystem, Found};
use super::stage::{mount_device, unmount};
use super::superblock::is_dirty;
use super::users::find_mount;
use super::{Stage, fsid};
use crate::joined::Step;
use crate::{Attach, Device, Devices, Kind, Refusal, Volume, Volumes};
use std::path::Path;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Starts the purpose of a device that is attached only for a replay.
const PURPOSE: &str = "journal replay for ";
/// How long a reader waits for the volume's owner: longer than the 30 s lease of a dead one.
const OWNER_WAIT_MAX: Duration = Duration::from_secs(40);
const RETRY_PERIOD: Duration = Duration::from_millis(200);
/// Mount options that skip the journal.
const SKIPPING_OPTIONS: [&str; 4] = ["noload", "norecovery", "nologreplay", "rescue"];

/// Whether a device was left behind by a daemon that died during a replay.
pub(super) fn is_left_over(device: &Device) -> bool {
    device.purpose.starts_with(PURPOSE)
}

/// Whether these mount options would skip the journal.
pub(super) fn is_skipped_by(options: &[String]) -> bool {
    let mut words = options.iter().flat_map(|options| options.split([',', '=']));
    words.any(|word| SKIPPING_OPTIONS.contains(&word))
}

/// Attaches a volume read-only, with a clean journal. After a failure the caller unmounts `target`
/// and detaches the volume.
pub(super) async fn attach_clean(
    (volumes, devices): (&dyn Volumes, &dyn Devices),
    id: &str,
    target: &Path,
    wanted: &Stage,
    step: &Step,
) -> Result<Device, Refusal> {
    let deadline: Instant = Instant::now() + OWNER_WAIT_MAX;
    let mut replayed: bool = false;
    loop {
        step.is("attaching it");
        let device: Device = devices.attach(id, wanted.attach.clone()).await?;
        let number: (u32, u32) = device.number;
        if find_mount(move |mount| mount.shows(number)).await?.is_some() {
            return Ok(device);
        }
        step.is("checking its journal");
        let kind: FileSystem = match file_system::identify(&device.path).await? {
            Found::FileSystem(kind) if wanted.file_system.is_none_or(|one| one == kind) => kind,
            // The caller explains why this cannot be mounted.
            _ => return Ok(device),
        };
        let dirty: bool = is_dirty(kind, &device.path).await?;
        let is_snapshot: bool = id.contains('@');
        if !dirty && (replayed || is_snapshot) {
            return Ok(device);
        }
        // Only now: a journal looks clean shortly before another reader has finished its replay.
        let volume: Volume = volumes.find(id).await?;
        let readable: bool = !dirty && volume.holder.is_none();
        let inherited: bool =
            kind == FileSystem::Btrfs && fsid::is_inherited(&volume, &device.path).await?;
        if readable && (!inherited || device.purpose != wanted.attach.purpose) {
            return Ok(device);
        }
        let refuse = |kind: Kind, why: &str| -> Result<Device, Refusal> {
            let name: &str = &device.name;
            let message: String = format!(
                "volume '{name}' was not cleanly unmounted, and its journal must be replayed \
                 before it is read: {why}"
            );
            Err(Refusal::new(kind, message))
        };
        if is_snapshot {
            return refuse(Kind::Invalid, "a snapshot cannot be changed; create a volume from it");
        }
        if device.purpose != wanted.attach.purpose {
            return refuse(Kind::InUse, &format!("detach it first ({})", device.purpose));
        }
        if replayed && Instant::now() > deadline {
            return refuse(Kind::Internal, "it is still dirty after a replay; see the kernel log");
        }
        devices.detach(id).await?;
        step.is("attaching it for writing, to replay its journal");
        let purpose: String = format!("{PURPOSE}{}", wanted.attach.purpose);
        match devices.attach(id, Attach { purpose, ..Attach::default() }).await {
            Ok(writable) => {
                if kind == FileSystem::Btrfs {
                    fsid::make_unique(&volume, &writable.path).await?;
                }
                replay(&writable, kind, target, &wanted.options, step).await?;
                devices.detach(id).await?;
                replayed = true;
            }
            Err(refusal) if refusal.kind == Kind::InUse && Instant::now() < deadline => {
                sleep(RETRY_PERIOD).await;
            }
            Err(refusal) if readable => {
                tracing::warn!(volume = device.name, "keeps its source's btrfs UUID: {refusal}");
                replayed = true;
            }
            Err(refusal) => return refuse(refusal.kind, &refusal.message),
        }
    }
}

/// Replays the journal of a writable device if it is dirty, by mounting it on `target` for a
/// moment. Unstaging cleans that path up, whenever this is interrupted.
pub(super) async fn replay(
    device: &Device,
    kind: FileSystem,
    target: &Path,
    options: &[String],
    step: &Step,
) -> Result<(), Refusal> {
    if !is_dirty(kind, &device.path).await? {
        return Ok(());
    }
    unmount(target, step).await?;
    step.is("replaying its journal");
    file_system::check(kind, &device.path).await?;
    // XFS turns quotas off on disk without their options, and a read-only mount cannot turn them on.
    let is_quota = |option: &&str| option.contains("quota") || option.ends_with("noenforce");
    let all = options.iter().flat_map(|list| list.split(',')).filter(|_| kind == FileSystem::Xfs);
    let quotas: Vec<String> = all.filter(is_quota).map(String::from).collect();
    mount_device(device, kind, target, &quotas).await?;
    unmount(target, step).await?;
    tracing::info!(volume = device.name, "replayed the {kind} journal");
    Ok(())
}
