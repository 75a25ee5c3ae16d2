//! `--osds-per-disk`: what `init` and `join` check before they use a [`SharedDisk`].

use super::disks::allows_whole_disks;
use super::machine::{BYTES_MIN, Disk, IndexPlace, check_whole_disk_support};
use super::shared_disk::{SharedDisk, partition_bytes};
use anyhow::{Context as _, ensure};
use nacre_admin::osd;
use nacre_admin::text::human_bytes;
use nacre_console::Context;
use nacre_runtime::disk::{BlockDevice, Contents};
use nacre_runtime::host::system_program;
use nacre_runtime::private::shell_word;
use nacre_types::{OsdId, fnv1a64};

/// Replaces each shared disk by all its partitions, also if only one of them was named: its OSDs
/// never go to different hosts or clusters.
pub fn expand(named: &[Disk], osds_per_disk: Option<u8>) -> anyhow::Result<Vec<Disk>> {
    let mut disks: Vec<Disk> = Vec::new();
    for disk in named {
        let Some(shared) = SharedDisk::of(&disk.device)? else {
            disks.push(disk.clone());
            continue;
        };
        check_count(&shared, osds_per_disk)?;
        let partitions = shared.attach()?;
        let wipes_all = shared.is_at(&disk.device) && disk.is_to_be_wiped();
        for device in partitions {
            let is_named = BlockDevice::at(&device) == BlockDevice::at(&disk.device);
            let holds = match wipes_all {
                true => Some(Contents::of(&device)?.name()),
                false => disk.holds.clone().filter(|_| is_named),
            };
            match disks.iter_mut().find(|earlier| earlier.device == device) {
                Some(earlier) => earlier.holds = holds.or(earlier.holds.take()),
                None => disks.push(Disk { device, holds }),
            }
        }
    }
    Ok(disks)
}

pub fn check_count(shared: &SharedDisk, osds_per_disk: Option<u8>) -> anyhow::Result<()> {
    ensure!(
        osds_per_disk.is_none_or(|count| usize::from(count) == shared.count()),
        "{0} is partitioned for {1} OSDs. Nothing was changed. Leave out --osds-per-disk, or remove \
         those OSDs and run `nacre device wipe {0}`",
        shell_word(&shared.device.path()),
        shared.count()
    );
    Ok(())
}

/// Checks a disk or partition that is to be formatted. Returns whether its OSDs will share a disk.
pub fn check_disk(disk: &Disk, count: u8, index: IndexPlace) -> anyhow::Result<bool> {
    let is_partition = SharedDisk::of(&disk.device)?.is_some();
    if !is_partition && count == 1 {
        return Ok(false);
    }
    let name = disk.device.display();
    ensure!(
        index != IndexPlace::Directory,
        "OSDs that share a disk keep their index on it: leave out --index-in-dir for {name}"
    );
    if !is_partition {
        let can_be_partitioned =
            |device: BlockDevice| device.is_disk() || device.attribute("loop/offset").is_some();
        ensure!(
            BlockDevice::at(&disk.device).is_some_and(can_be_partitioned),
            "--osds-per-disk needs an entire disk, and {name} is a file, partition or volume"
        );
        let bytes = partition_bytes(disk.size_bytes(), count);
        ensure!(
            bytes >= BYTES_MIN,
            "{name} is too small for {count} OSDs of at least {}: lower --osds-per-disk",
            human_bytes(BYTES_MIN)
        );
        index.bytes_within(&format!("each partition of {name}"), bytes)?;
        let sfdisk = system_program("sfdisk").arg("--version").output();
        sfdisk.context("--osds-per-disk needs sfdisk: install the package fdisk")?;
    }
    check_whole_disk_support().context("OSDs cannot share a disk on this host")?;
    Ok(true)
}

/// Fails if the monitors would refuse such OSDs. Registers one and removes it again, so that the
/// refusal comes before any disk is changed.
pub fn check_cluster(context: &Context, host: &str) -> anyhow::Result<()> {
    ensure!(
        allows_whole_disks(context)?,
        "OSDs cannot share a disk before `nacre upgrade finish`. Nothing was changed"
    );
    // The same in each attempt, which thus removes what an interrupted one has left.
    let uuid = nacre_maps::shared_uuid("probe", &fnv1a64(host.as_bytes()).to_string());
    let id = context.ask(&osd::New { uuid, id: None }).context("no disk was changed")?.osdid;
    context.ask(&osd::Rm { ids: vec![OsdId(id).into()], force: true })
}
