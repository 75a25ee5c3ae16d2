//! `nacre device convert`: turns an OSD with its index on the system disk into a whole disk.
//! `nacre device encrypt` does the same to any OSD, and encrypts the new one.
//!
//! The OSD is drained, removed and created again with the same number. Its disk is overwritten only
//! after the monitors have removed it, and they are asked to only while other OSDs have all its
//! data. `D/converting` records the conversion, so that the same command continues after any
//! interruption.

mod encrypt;

pub use encrypt::{EncryptArgs, encrypt};

use super::disks::{add_mount_point, allows_whole_disks, is_known};
use super::machine::{Disk, IndexPlace, check_whole_disk_support, fresh, lock_folder};
use super::shared_disk::SharedDisk;
use super::turn::Turn;
use super::{FolderArgs, encryption, services};
use crate::osd_local::{FormatSpec, format_whole_disk};
use anyhow::{Context as _, bail, ensure};
use clap::Args;
use nacre_admin::keys::disk_id;
use nacre_admin::osd;
use nacre_admin::pg::Pg;
use nacre_admin::text::human_bytes;
use nacre_client::Cluster;
use nacre_console::Context;
use nacre_console::output::{self, progress};
use nacre_daemon::Settings;
use nacre_keys::disk::Encrypted;
use nacre_maps::{Incremental, WEIGHT_OUT};
use nacre_procedures::pg;
use nacre_process::background::{DaemonName, Folder};
use nacre_runtime::disk::{EncryptedLabel, Label};
use nacre_runtime::driver::{osd_identity, replace_file};
use nacre_runtime::private::shell_word;
use nacre_types::{OsdId, parse_size};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const STATE_FILE: &str = "converting";
const POLL_PERIOD: Duration = Duration::from_millis(500);
const REPORT_PERIOD: Duration = Duration::from_secs(30);
/// How long PGs get to peer after the OSD has stopped.
const PEERING_TIMEOUT: Duration = Duration::from_secs(120);
/// With --reduce-redundancy, each PG keeps at least so many current copies.
const COPIES_MIN: usize = 2;

#[derive(Args)]
pub struct ConvertArgs {
    /// Block device of an OSD of this host.
    device: PathBuf,
    /// Space for the index, such as 100G. Default: 4 % of the disk, and at least 256M.
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    index_size: Option<u64>,
    /// Do not move the OSD's data away first, for a cluster that has no place for it. Its PGs have
    /// one copy less, and at least two, until the new OSD has recovered.
    #[arg(long)]
    reduce_redundancy: bool,
    #[command(flatten)]
    folder: FolderArgs,
}

#[derive(Clone, Serialize, Deserialize)]
struct Conversion {
    osd: u32,
    device: PathBuf,
    old_uuid: String,
    new_uuid: String,
    settings: Settings,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    encrypts: bool,
    /// The size of the old OSD's index, if that was on its disk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    index_bytes: Option<u64>,
}

impl Conversion {
    /// Whether a device has the old or the new OSD. `None` if it has no OSD.
    fn is_on(&self, device: &Path) -> Option<bool> {
        if let Some(label) = EncryptedLabel::of(device) {
            return Some(label.disk == disk_id(&self.new_uuid));
        }
        let store = || Disk { device: device.into(), holds: None }.store().map(|it| it.osd_uuid);
        let uuid = Label::of(device).ok().flatten().map(|label| label.uuid).or_else(store)?;
        Some(uuid == self.old_uuid || uuid == self.new_uuid)
    }
}

pub fn run(context: &Context, args: &ConvertArgs) -> anyhow::Result<()> {
    let (folder, _lock) = lock_folder(&args.folder.dir)?;
    let (disk, state) =
        (Disk { device: args.device.clone(), holds: None }, folder.0.join(STATE_FILE));
    ensure!(
        SharedDisk::of(&disk.device)?.is_none(),
        "the OSDs of {} keep their index on that disk already",
        disk.device.display()
    );
    Label::of(&disk.device)?;
    check_whole_disk_support()?;
    let index_bytes = IndexPlace::Disk(args.index_size).bytes_on(&disk)?;
    let index_bytes =
        index_bytes.with_context(|| format!("{} is not a block device", disk.device.display()))?;
    let conversion = match load(&state)? {
        Some(begun) => begun,
        None => {
            let is_whole =
                Label::of_ready(&disk.device).is_some() || Encrypted::at(&disk.device).is_some();
            ensure!(!is_whole, "{} is a whole disk already", disk.device.display());
            prepare(context, &folder, &disk)?
        }
    };
    let label = carry_out(
        context,
        &folder,
        &disk,
        &conversion,
        (index_bytes, args.reduce_redundancy),
        None,
    )?;
    let json = json!({"osd": label.osd, "device": disk.device, "index_bytes": label.index_bytes});
    output::print(context.format, &json, |_| {
        format!(
            "osd.{} is a whole disk now, with {} for its index. Its data is being copied back: \
             see `nacre status`.",
            label.osd,
            human_bytes(label.index_bytes)
        )
    });
    Ok(())
}

/// Begins or continues a conversion, and starts the new OSD.
fn carry_out(
    context: &Context,
    folder: &Folder,
    disk: &Disk,
    conversion: &Conversion,
    (index_bytes, in_place): (u64, bool),
    turn: Option<&mut Turn<'_>>,
) -> anyhow::Result<Label> {
    let state = folder.0.join(STATE_FILE);
    let (id, daemon) = (OsdId(conversion.osd), DaemonName::Osd(conversion.osd));
    let osds = context.ask(&osd::Dump::default())?.osds;
    let is_member = osds.iter().any(|osd| osd.uuid == conversion.old_uuid);
    // Between the wipe and the new label, the disk is empty.
    let is_own = conversion.is_on(&disk.device).unwrap_or(!is_member);
    ensure!(
        is_own,
        "the conversion of {id} is not finished: run `nacre device convert` with its disk, which was \
         {}. If that disk has failed, remove {}",
        conversion.device.display(),
        state.display()
    );
    if is_member {
        check_copies(context, id, in_place)?;
        replace_file(&state, &serde_json::to_string(conversion)?)?;
        remove(context, folder, id, in_place, turn)?;
    }
    if is_known(folder, id.0, &conversion.old_uuid) {
        services::disable(folder, &daemon)?;
        match osd_identity(&folder.dir(&daemon))?.is_whole_disk() {
            true => encryption::release(&folder.dir(&daemon))?,
            false => std::fs::rename(folder.dir(&daemon), fresh(folder, "new")?)?,
        }
    }
    // An index that was on the system disk has names, small objects and the old OSD's key.
    if conversion.encrypts
        && osd_identity(&folder.0.join("new")).is_ok_and(|old| old.uuid == conversion.old_uuid)
    {
        nacre_keys::shred(&folder.0.join("new"))?;
    }
    let inner = encryption::unlock_member(context, disk, &osds)?.unwrap_or_else(|| disk.clone());
    let label = match Label::of_ready(&inner.device).filter(|it| it.uuid == conversion.new_uuid) {
        Some(label) => label,
        None => format(context, folder, disk, conversion, index_bytes)?,
    };
    let daemon = DaemonName::Osd(label.osd);
    add_mount_point(&folder.dir(&daemon), &disk.device, &label)?;
    services::start(folder, std::slice::from_ref(&daemon))?;
    std::fs::remove_file(&state).with_context(|| format!("cannot remove {}", state.display()))?;
    Ok(label)
}

fn load(path: &Path) -> anyhow::Result<Option<Conversion>> {
    match std::fs::read(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        read => {
            let text = read.with_context(|| format!("cannot read {}", path.display()))?;
            serde_json::from_slice(&text)
                .with_context(|| format!("{} is not valid", path.display()))
        }
    }
}

/// Checks that the disk can be converted, and collects what the new OSD inherits.
fn prepare(context: &Context, folder: &Folder, disk: &Disk) -> anyhow::Result<Conversion> {
    let device = disk.device.display();
    let own = disk.user_in(folder)?;
    let own = own.with_context(|| format!("no OSD of {} uses {device}", folder.0.display()))?;
    let (id, fsid) = (OsdId(own.osd), context.credentials()?.fsid);
    ensure!(own.fsid == fsid, "{id} is of cluster {}, and your credential of {fsid}", own.fsid);
    ensure!(
        allows_whole_disks(context)?,
        "release 0.1.0 cannot start a whole disk: run `nacre upgrade finish` first"
    );
    ensure!(
        context.ask(&osd::Dump::default())?.osds.iter().any(|osd| osd.uuid == own.uuid),
        "{id} was removed from the cluster. To use its disk again, run `nacre join TOKEN --disk \
         {}=nacre:{id}`",
        shell_word(&disk.device)
    );
    let mut settings = Settings::load(&folder.dir(&DaemonName::Osd(own.osd)))?;
    // The new OSD goes where the CRUSH map has the old one.
    let mut location = context.ask(&osd::Find { id: id.into() })?.crush_location;
    settings.host = location.remove("host").or(settings.host);
    let nodes = context.ask(&osd::Tree {})?.nodes;
    let node = nodes.into_iter().find(|node| node.name == id.to_string());
    if let Some(osd::Item::Osd { device_class: class @ Some(_), .. }) = node.map(|node| node.item) {
        settings.device_class = class;
    }
    let new_uuid = SharedDisk::of(&disk.device)?
        .map_or_else(|| uuid::Uuid::new_v4().to_string(), |it| it.new_uuid());
    Ok(Conversion {
        osd: own.osd,
        device: disk.device.clone(),
        old_uuid: own.uuid,
        new_uuid,
        settings,
        encrypts: false,
        index_bytes: Label::of_ready(&disk.device).map(|label| label.index_bytes),
    })
}

/// Refuses if a PG of the OSD would be left with too few copies.
fn check_copies(context: &Context, id: OsdId, reduce_redundancy: bool) -> anyhow::Result<()> {
    let map = context.with_cluster(async |cluster: Cluster| Ok(cluster.osdmap().await?))?;
    let mut step = Incremental::after(&map, map.modified_ms());
    step.osd_mut(&map, id).with_context(|| format!("there is no {id}"))?.weight = WEIGHT_OUT;
    let drained = map.apply(&step)?;
    for pg in map.pgs() {
        let (Some(now), Some(then), Some(pool)) = (map.pg(pg), drained.pg(pg), map.pool(pg.pool))
        else {
            continue;
        };
        let (name, others) = (&pool.name, now.acting.iter().filter(|osd| **osd != id).count());
        if !now.acting.contains(&id) {
            continue;
        }
        if reduce_redundancy {
            // Like two replicas, one spare shard survives a further failure.
            let spare = usize::from(pool.shards_of().is_some());
            let needed = COPIES_MIN.max(pool.min_size as usize + spare);
            ensure!(
                others >= needed,
                "without {id}, PG {pg} of pool '{name}' would have {others} of the {needed} copies \
                 that it must keep. Nothing was changed: add a disk, and convert without \
                 --reduce-redundancy"
            );
        } else {
            ensure!(
                then.up.len() >= pool.size as usize,
                "the data of {id} has nowhere to go: without it, PG {pg} of pool '{name}' maps to {} \
                 OSDs and needs {}. Nothing was changed. Add a disk first, or accept one copy less \
                 during the conversion with --reduce-redundancy",
                then.up.len(),
                pool.size
            );
        }
    }
    Ok(())
}

/// Waits until the cluster can do without the OSD, stops it and removes it.
fn remove(
    context: &Context,
    folder: &Folder,
    id: OsdId,
    in_place: bool,
    mut turn: Option<&mut Turn<'_>>,
) -> anyhow::Result<()> {
    let daemon = [DaemonName::Osd(id.0)];
    if !in_place {
        context.ask(&osd::Out { ids: vec![id.into()] })?;
        eprintln!("{id} is out, and its data is moving to other OSDs");
    }
    let mut report_at = Instant::now() + POLL_PERIOD * 10;
    let bar = progress::items(0, "drain", "PGs");
    let own = loop {
        // An interrupted attempt may have stopped it.
        if !services::is_running(folder, &daemon[0]) {
            services::start(folder, &daemon)?;
        }
        turn.iter_mut().try_for_each(|turn| turn.renew())?;
        let pgs = pg::list(context, None)?;
        let holds = |pg: &&Pg| pg.acting.contains(&id.0);
        let is_ready = |pg: &&Pg| pg.is("clean") && is_sound(pg) && (in_place || !holds(pg));
        let waiting: Vec<&Pg> = pgs.iter().filter(|pg| !is_ready(pg)).collect();
        let Some(first) = waiting.first() else {
            break pgs.iter().filter(holds).map(|pg| pg.pgid.0).collect::<Vec<_>>();
        };
        let total = bar.length().unwrap_or(0).max(waiting.len() as u64);
        bar.set_length(total);
        bar.set_position(total - waiting.len() as u64);
        if Instant::now() >= report_at {
            bar.suspend(|| {
                eprintln!(
                    "waiting for {} PGs, such as {} ({})",
                    waiting.len(),
                    first.pgid,
                    first.state
                )
            });
            report_at = Instant::now() + REPORT_PERIOD;
        }
        std::thread::sleep(POLL_PERIOD);
    };
    drop(bar);
    check_copies(context, id, in_place)?;
    services::stop(folder, &daemon)?;
    let deadline = Instant::now() + PEERING_TIMEOUT;
    loop {
        let osds = context.ask(&osd::Dump::default())?.osds;
        let is_down = osds.iter().any(|osd| osd.osd == id.0 && osd.up == 0);
        let last_down = osds.iter().map(|osd| osd.down_at).max().unwrap_or(0);
        let is_safe = |pg: &Pg| {
            let has_copies =
                pg.acting.len() >= COPIES_MIN && own.contains(&pg.pgid.0) && !pg.is("surveying");
            pg.reported_epoch >= last_down && is_sound(pg) && (pg.is("clean") || has_copies)
        };
        if is_down && pg::list(context, None)?.iter().all(is_safe) {
            break;
        }
        if Instant::now() >= deadline {
            services::start(folder, &daemon)?;
            bail!(
                "the other OSDs do not have enough copies, so {id} runs again with its data. See \
                 `nacre health detail`, then repeat the command"
            );
        }
        std::thread::sleep(POLL_PERIOD);
    }
    context.ask(&osd::Rm { ids: vec![id.into()], force: true })?;
    Ok(())
}

/// Whether every OSD in the PG's acting set has all of its objects, intact.
fn is_sound(pg: &Pg) -> bool {
    let is_moving = ["recover", "backfill"].iter().any(|word| pg.state.contains(word));
    let sums = &pg.stat_sum;
    pg.is("active")
        && !pg.is("stale")
        && !is_moving
        && sums.num_objects_unfound == 0
        && sums.num_scrub_errors == 0
}

fn format(
    context: &Context,
    folder: &Folder,
    disk: &Disk,
    conversion: &Conversion,
    index_bytes: u64,
) -> anyhow::Result<Label> {
    Encrypted::lock_at(&disk.device)?;
    let spec = FormatSpec {
        device: Some(disk.device.clone()),
        wipe: Some(format!("nacre:osd.{}", conversion.osd)),
        size_bytes: None,
        settings: conversion.settings.clone(),
    };
    // Another machine may have taken the number meanwhile.
    let is_free = !context.ask(&osd::Ls {})?.0.contains(&conversion.osd);
    let id = is_free.then(|| OsdId(conversion.osd).into());
    let registration = osd::New { uuid: conversion.new_uuid.clone(), id };
    format_whole_disk(
        context,
        &fresh(folder, "new")?,
        &spec,
        index_bytes,
        &registration,
        conversion.encrypts,
    )
}
