//! `nacre osd format` and `nacre osd fsck`: work on a device or directory of this machine.

use super::{Context, auth};
use crate::daemon::{Settings, host_name};
use crate::output;
use crate::units::parse_size;
use clap::Args;
use nacre_admin::osd;
use nacre_admin::text::human_bytes;
use nacre_runtime::disk::{Contents, FileDisk};
use nacre_runtime::driver::{
    DirLock, FormatOsd, format_osd as format_directory, kv_dir, open_disk, osd_identity,
};
use nacre_runtime::kv::{KvConfig, RocksKv};
use nacre_types::{EntityName, OsdId};
use nacre_wire::op::KEYS_BYTES_MAX;
use nacre_wire::transaction::DATA_BYTES_MAX;
use serde_json::json;
use std::collections::BTreeMap;
use std::net::SocketAddr;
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
    /// IP:PORT to listen on; port 0 picks a free port. A wildcard IP, as in the default, needs
    /// --advertise.
    #[arg(long, default_value = "0.0.0.0:0")]
    address: SocketAddr,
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

pub fn format(context: &Context, args: &FormatArgs) -> anyhow::Result<()> {
    anyhow::ensure!(
        args.device.is_some() || args.size.is_some(),
        "name a device, or give --size to create a file in {}",
        args.dir.display()
    );
    let settings = Settings {
        advertise: args.advertise.clone(),
        host: Some(args.host.clone().unwrap_or_else(host_name)),
        device_class: Some(args.device_class.clone()),
        discard: args.no_discard.then_some(false),
        ..Settings::new(args.address)
    };
    anyhow::ensure!(
        args.advertise.is_some() || !args.address.ip().is_unspecified(),
        "{} is a wildcard address: give --address with an IP of this machine, for example \
         --address 10.0.0.1:0",
        args.address
    );
    let spec = FormatSpec {
        device: args.device.clone(),
        wipe: args.wipe.clone(),
        size_bytes: args.size,
        settings,
    };
    let id = format_osd(context, &args.dir, &spec)?;
    output::print(context.format, &json!({"osdid": id.0, "dir": args.dir}), |_| {
        format!("{id} is formatted; start it with: nacre daemon osd --dir {}", args.dir.display())
    });
    Ok(())
}

/// Registers a new OSD with the cluster and makes its directory. Trying again after a failure
/// continues with the same OSD.
pub fn format_osd(context: &Context, dir: &Path, spec: &FormatSpec) -> anyhow::Result<OsdId> {
    if let Ok(old) = osd_identity(dir) {
        anyhow::bail!("{} already holds osd.{} of cluster {}", dir.display(), old.osd, old.fsid);
    }
    let bytes = match (&spec.device, spec.size_bytes) {
        (Some(device), _) => {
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
    let uuid = uuid::Uuid::new_v4().to_string();
    let id = OsdId(context.ask(&osd::New { uuid: uuid.clone(), id: None })?.osdid);
    let made = make(
        context,
        dir,
        spec,
        &FormatOsd {
            fsid,
            osd: id,
            uuid,
            device: spec.device.clone(),
            wipe: spec.wipe.clone(),
            bytes,
            discard: spec.settings.discard.unwrap_or(true),
            journal_bytes: (bytes / JOURNAL_SHARE).clamp(JOURNAL_BYTES_MIN, JOURNAL_BYTES_MAX)
                / 4096
                * 4096,
        },
    );
    if let Err(error) = made {
        // The number was never used; without this every failed try would leave one in the map.
        let _ = context.ask(&osd::Rm { ids: vec![id.into()], force: true });
        return Err(error);
    }
    Ok(id)
}

/// Refuses a host name that the CRUSH map has for something else: its OSDs could not be placed.
pub fn check_host_name(context: &Context, host: &str) -> anyhow::Result<()> {
    let nodes = context.ask(&osd::Tree {})?.nodes;
    match nodes.iter().find(|node| node.name == host && node.kind != "host") {
        Some(other) => anyhow::bail!(
            "a host cannot be called '{host}', because the CRUSH map has a {} of that name: \
             choose another one",
            other.kind
        ),
        None => Ok(()),
    }
}

fn make(
    context: &Context,
    dir: &Path,
    spec: &FormatSpec,
    format: &FormatOsd,
) -> anyhow::Result<()> {
    let entity = EntityName::Osd(format.osd);
    let credentials = auth::issue(context, &entity, BTreeMap::new())?;
    format_directory(dir, format, &KvConfig::default())?;
    spec.settings.save(dir)?;
    credentials.save(&dir.join("keyring.nacre"))?;
    Ok(())
}

/// Exit code 1 if anything is wrong with the store.
pub fn fsck(context: &Context, args: &FsckArgs) -> anyhow::Result<ExitCode> {
    let identity = osd_identity(&args.path)?;
    let _lock = DirLock::take(&args.path)?;
    let mut disk = open_disk(&args.path, &identity)?;
    let (mut kv, _flushes) = RocksKv::open(&kv_dir(&args.path), &KvConfig::default())?;
    let report = nacre_store::fsck(&mut disk, &mut kv, !args.shallow);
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
