//! Starting an OSD: directory, store, messenger, machine, reactor.

use super::boot::{self, WatchBoot};
use super::recovery_files::{COPY_FILE, KeepCopy, MONITORS_DIR_VARIABLE};
use super::wrappers::{WatchHost, index_space, space};
use super::{Lineage, RENUMBER_HINT, Settings, admission};
use crate::osd_machine::OsdMachine;
use crate::osd_metrics::disk_occupation;
use anyhow::Context as _;
use nacre_osd::{Osd, OsdConfig, Tunables};
use nacre_process::ready::MoreTime;
use nacre_process::{random_u64, shutdown};
use nacre_runtime::clock::Clock;
use nacre_runtime::disk::{BlockDevice, DiskRing, Refusal};
use nacre_runtime::driver::{
    DiskHeartbeat, OsdParts, REVOKED_REASON, block_on, open_osd, osd_identity, run_osd,
};
use nacre_runtime::host::host_name;
use nacre_runtime::kv::KvConfig;
use nacre_runtime::messenger::{Messenger, MessengerConfig};
use nacre_runtime::private::check_private;
use nacre_runtime::reserve;
use nacre_runtime::tls::Credentials;
use nacre_store::StoreConfig;
use nacre_types::{EntityName, OsdId};
use nacre_wire::messages::OsdBoot;
use std::path::{Path, PathBuf};

/// A checkpoint writes at most one part in so many of the index's file system, so that it fits into
/// the reserve, and does not take a small index from nearly empty to full.
const CHECKPOINT_SHARE: u64 = 64;
const CHECKPOINT_BYTES_MIN: u64 = 1 << 20;

pub fn run(dir: &Path) -> anyhow::Result<()> {
    let more_time = MoreTime::to("looking for its disk");
    nacre_keys::unlock::unlock_when_possible(dir)?;
    let is_admitted = admission::mount(dir, true)?;
    drop(more_time);
    let identity = osd_identity(dir)?;
    super::old_directory::make_private(dir);
    check_private(dir)?;
    let settings = Settings::load(dir)?;
    let credentials = Credentials::load_and_follow(&dir.join("keyring.nacre"))?;
    let id = OsdId(identity.osd);
    anyhow::ensure!(
        credentials.entity == EntityName::Osd(id),
        "{} contains {id}, but its keyring belongs to {}",
        dir.display(),
        credentials.entity
    );
    if !is_admitted && identity.device.is_some() {
        admission::check_available(dir, &identity, &credentials)?;
    }
    let is_in_pod = std::env::var_os(MONITORS_DIR_VARIABLE).is_some();
    nacre_keys::unlock::follow_keys(dir, &credentials, is_in_pod)?;
    let instance = random_u64();
    let lineage = identity.is_whole_disk().then(|| Lineage::load(dir)).transpose()?;
    let instances = lineage.as_ref().map(|lineage| [lineage.instances(), vec![instance]].concat());
    let heartbeat = instances.map(|instances| DiskHeartbeat::start(dir, &instances)).transpose()?;
    let serving = serve(dir.to_owned(), id, settings, credentials, instance, lineage);
    // As a task: the runtime's first future is polled only after a look at the sockets.
    block_on(async { tokio::task::spawn_local(serving).await })???;
    if let Some(heartbeat) = heartbeat {
        heartbeat.finish();
    }
    Ok(())
}

async fn serve(
    dir: PathBuf,
    id: OsdId,
    settings: Settings,
    credentials: Credentials,
    instance: u64,
    mut lineage: Option<Lineage>,
) -> anyhow::Result<()> {
    let mut kv = KvConfig::default();
    kv.cache_bytes = settings.index_cache_bytes.unwrap_or(kv.cache_bytes);
    let fsid = credentials.fsid.clone();
    let mut store = StoreConfig::default();
    store.discard = settings.discard.unwrap_or(store.discard);
    let checkpoint_bytes =
        (space(&dir).dir_total_bytes / CHECKPOINT_SHARE).max(CHECKPOINT_BYTES_MIN);
    store.settled_bytes_max = store.settled_bytes_max.min(checkpoint_bytes as usize);
    let more_time = MoreTime::to("replaying its journal");
    let opened = open_osd(&dir, Some((&fsid, id)), &kv, store)?;
    let replayed = opened.store.replay_report();
    tracing::info!("{id} in {}: {replayed:?}", dir.display());
    if let Some(defect) = opened.store.space_defect() {
        tracing::warn!("the index was damaged: {defect}. That map has been rebuilt");
    }
    if replayed.dropped {
        tracing::warn!(
            "the last record of the journal cannot be used and is dropped ({}). A crash has torn it, which is normal, or the disk has damaged it. If its writes were acknowledged, they are recovered from other replicas",
            replayed.stopped
        );
    }
    let is_whole_disk = opened.identity.is_whole_disk();
    let messenger = Messenger::bind(MessengerConfig::new(credentials, Some(settings.listen)))
        .map_err(|error| match is_whole_disk {
            true => anyhow::anyhow!(
                "{error}. {RENUMBER_HINT}; if the disk comes from another host, `nacre join TOKEN --disk DEVICE`"
            ),
            false => anyhow::anyhow!("{error}. {RENUMBER_HINT}"),
        })?;
    if let Some(ip) = settings.cluster_address {
        anyhow::ensure!(
            !settings.listen.ip().is_unspecified(),
            "with cluster_address, listen must be one address: set it in settings.toml"
        );
        messenger
            .join_cluster_network(ip)
            .context("cannot use cluster_address of settings.toml")?;
    }
    let address = settings.advertised(messenger.local_addr())?;
    let mut flushes = opened.flushes;
    let data_path = opened.disk.path().to_owned();
    let mut disk = DiskRing::start(opened.disk).context("cannot start disk I/O")?;
    tracing::info!("{id} listens on {address}; disk: {}", disk.describe());
    let clock = Clock::start();
    let host = settings.host.clone().unwrap_or_else(host_name);
    let occupation = disk_occupation(&host, &data_path);
    if let Some(lineage) = &mut lineage {
        lineage.record_start(instance)?;
    }
    // A replay writes about as much to the index as the journal holds.
    reserve::keep(dir.clone(), opened.superblock.journal_bytes)?;
    let config = OsdConfig {
        id,
        uuid: opened.identity.uuid.clone(),
        fsid,
        instance,
        seed: random_u64(),
        address,
        location: boot::location(&dir, &settings.location, &host),
        host,
        device_class: settings.device_class.clone().unwrap_or_else(|| "ssd".into()),
        version: env!("CARGO_PKG_VERSION").into(),
        capacity_bytes: opened.store.capacity_bytes(),
        tunables: Tunables::default(),
    };
    let mut machine = Osd::open(config, opened.store, clock.now())?;
    machine.set_boot_metadata(OsdBoot::DISKS, physical_disks(&data_path, &dir));
    machine.set_boot_metadata(OsdBoot::CLASS, settings.crush_class.clone());
    machine.set_boot_metadata(OsdBoot::FIRST_LOCATION, settings.first_location.clone());
    let copy = dir.join(COPY_FILE);
    machine.read_state_copy_with(move || std::fs::read(&copy).unwrap_or_default().into());
    drop(more_time);
    let machine = WatchBoot::new(machine, &dir, lineage)?;
    let (credentials, measure) = (messenger.credentials(), index_space(&flushes));
    let machine = WatchHost::new(machine, WatchBoot::set_host_state, &dir, credentials, measure)?;
    let mut machine = OsdMachine::new(KeepCopy::new(machine, &dir)?, &messenger, occupation);
    let parts = OsdParts { clock, messenger: &messenger, disk: &mut disk, flushes: &mut flushes };
    let ended = run_osd(&mut machine, parts, shutdown()).await;
    messenger.shutdown().await;
    drop(opened.lock);
    if ended.reason == REVOKED_REASON {
        return Err(Refusal::new(format!("{id} stopped: {REVOKED_REASON}")).into());
    }
    anyhow::ensure!(!ended.failed, "{id} stopped: {}", ended.reason);
    tracing::info!("{id} stopped: {}", ended.reason);
    Ok(())
}

/// An OSD in a file names none: such clusters are made for trials, on one disk.
fn physical_disks(data: &Path, dir: &Path) -> Option<String> {
    let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let mut disks = BlockDevice::at(data)?.physical_disks();
    disks.extend(BlockDevice::under(dir).iter().flat_map(BlockDevice::physical_disks));
    Some(Vec::from_iter(disks.iter().map(|name| format!("{}/{name}", boot.trim()))).join(" "))
}
