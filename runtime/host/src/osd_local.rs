//! `nacre osd format` and `nacre osd fsck`: work on a device or directory of this machine.

use super::osd_replacement;
use crate::choose_address;
use crate::shared_disk::{SharedDisk, check_no_siblings};
use clap::Args;
use nacre_admin::osd;
use nacre_admin::text::human_bytes;
use nacre_console::{Context, auth, output};
use nacre_daemon::{Settings, admission};
use nacre_net::host::host_name;
use nacre_runtime::disk::{Contents, FileDisk, Label};
use nacre_runtime::driver::{
    DirLock, FormatOsd, NewWholeDisk, format_osd as format_directory, kv_dir, open_disk,
    osd_identity, unmount_osd,
};
use nacre_runtime::kv::{KvConfig, RocksKv};
use nacre_runtime::tls::Credentials;
use nacre_types::{EntityName, OsdId, parse_size};
use nacre_wire::op::KEYS_BYTES_MAX;
use nacre_wire::transaction::DATA_BYTES_MAX;
use serde_json::json;
use std::collections::BTreeMap;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

#[derive(Args)]
pub struct FormatArgs {
    /// Block device or existing file. Without it, a file of --size is created in --dir.
    device: Option<PathBuf>,
    /// Overwrite the data on the device. Without this option such a device is refused, and the
    /// error shows the value to give, such as `ext4:backup`.
    #[arg(long, value_name = "WHAT", requires = "device")]
    wipe: Option<String>,
    /// Take over the number and PGs of this OSD, after `nacre osd replace`.
    #[arg(long, value_name = "OSD")]
    replace: Option<OsdId>,
    /// Directory to create for the OSD's credential, index and settings.
    #[arg(long, value_name = "D")]
    dir: PathBuf,
    /// Size of the file to create in place of a device, such as 10G.
    #[arg(long, value_parser = parse_size, conflicts_with = "device")]
    size: Option<u64>,
    /// Host of the OSD in the CRUSH map. Default: this host's name.
    #[arg(long)]
    host: Option<String>,
    /// CRUSH device class, such as ssd or hdd.
    #[arg(long, default_value = "ssd")]
    device_class: String,
    /// Do not send discards (TRIM), which stall some devices. To change this later, set `discard`
    /// in settings.toml.
    #[arg(long)]
    no_discard: bool,
    /// IP:PORT to listen on; port 0 picks a free port. A wildcard IP needs --advertise. Default:
    /// port 0 at the source address of this host's route to the monitors, or 0.0.0.0:0 with
    /// --advertise.
    #[arg(long, value_parser = crate::address::parse_endpoint)]
    address: Option<SocketAddr>,
    /// Address at which peers and clients reach the OSD, if it differs from --address.
    #[arg(long, value_name = "IP:PORT")]
    advertise: Option<String>,
}

#[derive(Args)]
pub struct FsckArgs {
    /// Directory of the OSD.
    path: PathBuf,
    /// Read all data and verify every checksum. This is the default.
    #[arg(long, conflicts_with = "shallow")]
    deep: bool,
    /// Check only the metadata.
    #[arg(long)]
    shallow: bool,
}

/// What a new OSD is to be.
pub struct FormatSpec {
    pub device: Option<PathBuf>,
    /// What may go that the device holds.
    pub wipe: Option<String>,
    pub size_bytes: Option<u64>,
    pub settings: Settings,
}

/// Journals beyond that only lengthen replay.
const JOURNAL_BYTES_MAX: u64 = 1 << 30;
const JOURNAL_BYTES_MIN: u64 = 64 << 20;
// The largest write of a client has to fit: data, keys, and the keys that a clone of the object
// copies.
const _: () = assert!(JOURNAL_BYTES_MIN as usize > DATA_BYTES_MAX + 3 * KEYS_BYTES_MAX);
/// A journal takes at most one part in so many of the device.
const JOURNAL_SHARE: u64 = 40;

/// The size of the journal on a device of `bytes`.
pub fn journal_bytes(bytes: u64) -> u64 {
    (bytes / JOURNAL_SHARE).clamp(JOURNAL_BYTES_MIN, JOURNAL_BYTES_MAX) / 4096 * 4096
}

pub fn format(context: &Context, args: &FormatArgs) -> anyhow::Result<()> {
    anyhow::ensure!(
        args.device.is_some() || args.size.is_some(),
        "name a device, or give --size to create a file in {}",
        args.dir.display()
    );
    let address = match (args.address, &args.advertise) {
        (Some(address), _) => address,
        (None, Some(_)) => SocketAddr::from(([0, 0, 0, 0], 0)),
        (None, None) => {
            let monitors = context.credentials()?.monitors;
            let towards =
                monitors.iter().find_map(|mon| mon.address.to_socket_addrs().ok()?.next());
            SocketAddr::new(choose_address(None, towards)?, 0)
        }
    };
    let settings = Settings {
        advertise: args.advertise.clone(),
        host: Some(args.host.clone().unwrap_or_else(host_name)),
        device_class: Some(args.device_class.clone()),
        discard: args.no_discard.then_some(false),
        ..Settings::new(address)
    };
    anyhow::ensure!(
        args.advertise.is_some() || !address.ip().is_unspecified(),
        "{address} is a wildcard address: give --address with an IP of this machine, for example \
         --address 10.0.0.1:0"
    );
    let spec = FormatSpec {
        device: args.device.clone(),
        wipe: args.wipe.clone(),
        size_bytes: args.size,
        settings,
    };
    anyhow::ensure!(
        !crate::encryption::is_wanted(context, None)?,
        "this cluster has encrypted OSDs, and this command does not encrypt: use `nacre join`"
    );
    if let Some(id) = args.replace {
        osd_replacement::check_vacant(context, id, &spec.settings)?;
    }
    let id = format_osd(context, &args.dir, &spec, args.replace)?;
    output::print(context.format, &json!({"osdid": id.0, "dir": args.dir}), |_| {
        format!("{id} is formatted; start it with: nacre daemon osd --dir {}", args.dir.display())
    });
    Ok(())
}

/// Registers a new OSD with the cluster and makes its directory. Trying again after a failure
/// continues with the same OSD.
pub fn format_osd(
    context: &Context,
    dir: &Path,
    spec: &FormatSpec,
    replaced: Option<OsdId>,
) -> anyhow::Result<OsdId> {
    if let Ok(old) = osd_identity(dir) {
        anyhow::bail!("{} already holds osd.{} of cluster {}", dir.display(), old.osd, old.fsid);
    }
    let registration =
        osd::New { uuid: uuid::Uuid::new_v4().to_string(), id: replaced.map(Into::into) };
    register(context, spec, &registration, |format, credentials| {
        let _progress = output::progress::waiting("formatting");
        format_directory(dir, format, &KvConfig::default())?;
        spec.settings.save(dir)?;
        credentials.save(&dir.join("keyring.nacre"))?;
        Ok(format.osd)
    })
}

/// Registers a new OSD with the cluster and formats its device as a whole disk, which is mounted at
/// `staging` meanwhile.
pub fn format_whole_disk(
    context: &Context,
    staging: &Path,
    spec: &FormatSpec,
    index_bytes: u64,
    registration: &osd::New,
    encrypts: bool,
) -> anyhow::Result<Label> {
    register(context, spec, registration, |format, credentials| {
        let _progress = output::progress::waiting("formatting");
        let fill = |format: &FormatOsd| {
            let new = NewWholeDisk::format(staging, format, index_bytes, &KvConfig::default())?;
            spec.settings.save(staging)?;
            credentials.save(&staging.join("keyring.nacre"))?;
            Ok(new.finish()?)
        };
        if encrypts { nacre_keys::disk::format(format, credentials, fill) } else { fill(format) }
    })
}

/// Gets a number and a credential for `make`, and removes the OSD again if that fails.
fn register<T>(
    context: &Context,
    spec: &FormatSpec,
    registration: &osd::New,
    make: impl FnOnce(&FormatOsd, &Credentials) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let bytes = match (&spec.device, spec.size_bytes) {
        (Some(device), _) => {
            if let Some(shared) = SharedDisk::of(device)? {
                anyhow::ensure!(
                    shared.owns(&registration.uuid),
                    "{0} is partitioned for several OSDs. Nothing was changed: run `nacre join TOKEN \
                     --disk {0}`, or `nacre device wipe {0}` first",
                    shared.device.path().display()
                );
            } else {
                check_no_siblings(device)?;
            }
            let disk = FileDisk::open(device)?;
            // Looked at again when it is written to; but a refusal must not cost the cluster an
            // OSD's number.
            Contents::of(device)?.check(spec.wipe.as_deref())?;
            disk.geometry().capacity_bytes
        }
        (None, Some(bytes)) => bytes,
        (None, None) => anyhow::bail!("neither a device nor a size was given"),
    };
    if let Some(host) = &spec.settings.host {
        check_host_name(context, host)?;
    }
    let fsid = context.credentials()?.fsid;
    let id = OsdId(context.ask(registration)?.osdid);
    let format = FormatOsd {
        fsid,
        osd: id,
        uuid: registration.uuid.clone(),
        device: spec.device.clone(),
        wipe: spec.wipe.clone(),
        bytes,
        discard: spec.settings.discard.unwrap_or(true),
        journal_bytes: journal_bytes(bytes),
    };
    auth::issue(context, &EntityName::Osd(id), BTreeMap::new())
        .and_then(|credentials| make(&format, &credentials))
        .inspect_err(|_| {
            // The number was never used; without this every failed try would leave one in the map.
            let is_new = |osd: &osd::Osd| osd.osd == id.0 && !osd_replacement::awaits_disk(osd);
            if context.ask(&osd::Dump::default()).is_ok_and(|map| map.osds.iter().any(is_new)) {
                let _ = context.ask(&osd::Rm { ids: vec![id.into()], force: true });
            }
        })
}

/// Refuses a host name that the CRUSH map has for something else: its OSDs could not be placed.
pub fn check_host_name(context: &Context, host: &str) -> anyhow::Result<()> {
    check_host_name_in(&context.ask(&osd::Tree {})?.nodes, host)
}

pub fn check_host_name_in(nodes: &[osd::Node], host: &str) -> anyhow::Result<()> {
    match nodes.iter().find(|node| node.name == host && node.kind != "host") {
        Some(other) => anyhow::bail!(
            "a host cannot be called '{host}', because the CRUSH map has a {} of that name: \
             choose another one",
            other.kind
        ),
        None => Ok(()),
    }
}

/// Exit code 1 if anything is wrong with the store.
pub fn fsck(context: &Context, args: &FsckArgs) -> anyhow::Result<ExitCode> {
    let was_unmounted = admission::mount(&args.path, false)?;
    let checked = check_store(context, args);
    if was_unmounted {
        unmount_osd(&args.path)?;
    }
    checked
}

fn check_store(context: &Context, args: &FsckArgs) -> anyhow::Result<ExitCode> {
    let identity = osd_identity(&args.path)?;
    let _lock = DirLock::take(&args.path)?;
    let mut disk = open_disk(&args.path, &identity)?;
    let (mut kv, _flushes) = RocksKv::open_on(&disk, &kv_dir(&args.path), &KvConfig::default())?;
    let bar = output::progress::bytes(0, "fsck");
    let show = |done, total| {
        bar.set_length(total);
        bar.set_position(done);
    };
    let report = nacre_store::fsck_with_progress(&mut disk, &mut kv, !args.shallow, &show);
    drop(bar);
    let errors: Vec<String> = report.errors.iter().map(ToString::to_string).collect();
    let json = json!({
        "osd": identity.osd, "fsid": identity.fsid, "objects": report.objects, "blocks_used": report.blocks_used,
        "errors": errors,
    });
    output::print(context.format, &json, |_| {
        let mut text: String = errors.iter().map(|error| format!("{error}\n")).collect();
        text.push_str(&format!(
            "osd.{}: {} objects, {} of data, {} errors",
            identity.osd,
            report.objects,
            human_bytes(report.blocks_used * 4096),
            errors.len()
        ));
        text
    });
    Ok(if report.is_clean() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
