//! `nacre recover --from-osds`: rebuilds a monitor after all of them are lost.

use super::machine::{fresh, lock_folder};
use super::{mounts, services};
use crate::{force_quorum, mon};
use anyhow::{Context as _, bail, ensure};
use clap::Args;
use nacre_admin::text::utc;
use nacre_console::{Context, output};
use nacre_daemon::Settings;
use nacre_daemon::recovery_files::{COPY_FILE, KEY_FILE};
use nacre_maps::{MonMap, OsdInfo, OsdMap};
use nacre_mon::{RecoveryKey, StateCopy, Survivor};
use nacre_process::background::{DaemonName, Folder, Until};
use nacre_runtime::clock::Clock;
use nacre_runtime::driver::{DirLock, block_on, osd_identity};
use nacre_runtime::kv::MonStore;
use nacre_runtime::messenger::{Messenger, MessengerConfig, MessengerEvent};
use nacre_runtime::tls::{ClusterCa, Credentials, Identity, MonAddress};
use nacre_types::{EntityName, Epoch, OsdId};
use nacre_wire::messages::MapRequest;
use nacre_wire::{Address, Packet};
use serde_json::json;
use std::fs;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};

/// An OSD that runs has a copy that is at most a minute behind the osdmap.
const OLD_COPY_MS: u64 = 300_000;
/// OSDs that were stopped together are marked down within this time.
const STOPPED_TOGETHER_MS: u64 = 10_000;

#[derive(Args)]
pub struct RecoverArgs {
    /// Take the monitors' state from the copy that the OSDs keep. Required.
    #[arg(long, required = true)]
    from_osds: bool,
    /// Directory that contains this machine's daemons.
    #[arg(long, value_name = "D", default_value = nacre_process::background::FOLDER)]
    dir: PathBuf,
    /// Whole disk of a reinstalled machine; repeat for more. Default: those that `nacre device ls`
    /// shows.
    #[arg(long = "disk", value_name = "DEVICE")]
    disks: Vec<PathBuf>,
    /// File with the recovery key. Default: a recovery.key that is left in a daemon's directory.
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    /// Monitor to rebuild, such as `h1`. This machine must have its address. Give it on one machine
    /// only. Default: the first monitor, by name, whose machine has a running OSD.
    #[arg(long, value_name = "NAME")]
    mon: Option<String>,
    /// Create the monitor. Without this option or --destroy-last-copy, the command only starts this
    /// machine's OSDs and shows what it would do.
    #[arg(long)]
    yes_i_really_mean_it: bool,
    /// Create it although OSDs do not answer. They are removed, and writes that only they have
    /// are lost.
    #[arg(long)]
    destroy_last_copy: bool,
    /// Use a copy although the cluster ran on without this machine. Later credentials, revocations, settings and file
    /// systems are lost.
    #[arg(long)]
    accept_old_copy: bool,
}

/// The entries of `folder` whose names begin with `prefix`.
fn directories(folder: &Path, prefix: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let named = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix));
    named.map(|entry| entry.path()).collect()
}

fn keys(args: &RecoverArgs) -> anyhow::Result<Vec<RecoveryKey>> {
    if let Some(path) = &args.key {
        return crate::encryption::read_keys(path);
    }
    let texts =
        directories(&args.dir, "").into_iter().map(|dir| fs::read_to_string(dir.join(KEY_FILE)));
    let keys: Vec<_> = texts.flatten().filter_map(|text| RecoveryKey::find(&text)).collect();
    ensure!(
        !keys.is_empty(),
        "this machine has no recovery key: give it with --key FILE. `nacre init` and `nacre ca rotate` \
         print it, and a monitor has it as {KEY_FILE}"
    );
    Ok(keys)
}

/// The newest copy among this machine's OSDs.
fn newest_copy(args: &RecoverArgs) -> anyhow::Result<StateCopy> {
    let files = directories(&args.dir, "osd").into_iter().map(|dir| dir.join(COPY_FILE));
    let files: Vec<PathBuf> = files.filter(|file| file.exists()).collect();
    ensure!(
        !files.is_empty(),
        "no OSD in {} has a copy of the monitors' state. Run the command as root on a machine with \
         an OSD that has run 0.2.0 or later. Name a disk that is not found with --disk DEVICE. Encrypted \
         disks need --key FILE",
        args.dir.display()
    );
    let (keys, mut copies, mut problems) = (keys(args)?, Vec::new(), Vec::new());
    for file in files {
        let sealed = fs::read(&file).with_context(|| format!("cannot read {}", file.display()))?;
        for opened in keys.iter().map(|key| StateCopy::open(&sealed, key)) {
            match opened {
                Ok(copy) => copies.push(copy),
                Err(error) => problems.push(format!("{}: {error}", file.display())),
            }
        }
    }
    problems.dedup();
    ensure!(
        copies.windows(2).all(|pair| pair[0].monmap().fsid == pair[1].monmap().fsid),
        "{} has OSDs of several clusters: choose one with --key FILE",
        args.dir.display()
    );
    let newest = copies.into_iter().max_by_key(StateCopy::version);
    newest.with_context(|| format!("no copy can be used: {}", problems.join("; ")))
}

/// The new monitor has the name and address of a lost one, which all credential files list.
fn choose(monmap: &MonMap, args: &RecoverArgs) -> anyhow::Result<(String, SocketAddr)> {
    let wanted = args.mon.as_deref();
    let named = monmap.mons.iter().filter(|(name, _)| wanted.is_none_or(|wanted| wanted == *name));
    let all = named
        .filter_map(|(name, mon)| Some((name.clone(), mon.address.parse::<SocketAddr>().ok()?)));
    let osds =
        directories(&args.dir, "osd").into_iter().filter_map(|dir| Settings::load(&dir).ok());
    let own: Vec<IpAddr> = osds.map(|settings| settings.listen.ip()).collect();
    let usable = all.filter(|(_, address)| UdpSocket::bind((address.ip(), 0)).is_ok());
    usable.min_by_key(|(_, address)| !own.contains(&address.ip())).with_context(|| {
        let all = monmap.mons.iter().map(|(name, mon)| format!("mon.{name} at {}", mon.address));
        format!(
            "this machine does not have the address of {}. The cluster had {}: run the command \
             there, or give this machine one of these addresses",
            wanted.map_or("any lost monitor".into(), |name| format!("a mon.{name}")),
            all.collect::<Vec<_>>().join(", ")
        )
    })
}

pub fn credentials(survivor: &Survivor, own: MonAddress) -> anyhow::Result<Credentials> {
    let ((certificate, key, number), identity) = (survivor.authority(), Identity::generate()?);
    let (ca, entity) = (ClusterCa::from_pem(certificate, key)?, EntityName::Mon(own.name.clone()));
    let request = identity.signing_request(&entity)?;
    Ok(Credentials {
        cert_pem: ca.sign_numbered(&request, &entity, ca.entity_validity(), number)?,
        fsid: ca.fsid().into(),
        entity,
        monitors: vec![own],
        ca_pem: certificate.into(),
        key_pem: identity.key_pem(),
    })
}

/// A monitor that still runs has a better state than any copy.
pub async fn refuse_if_one_runs(monmap: &MonMap, credentials: Credentials) -> anyhow::Result<()> {
    let messenger = Messenger::bind(MessengerConfig::new(credentials, None))?;
    for (name, mon) in &monmap.mons {
        let to = Address::Mon { name: name.clone(), address: mon.address.clone() };
        messenger.send(to, Packet::new(Epoch::ZERO, MapRequest::default()));
    }
    let mut waiting = monmap.mons.len();
    while waiting > 0 {
        let running = match messenger.next_event().await {
            MessengerEvent::SessionOpened(peer) => peer.entity.to_string(),
            MessengerEvent::ConnectFailed {
                address: Address::Mon { name, .. },
                rejected: true,
                ..
            } => format!("mon.{name}"),
            MessengerEvent::ConnectFailed { .. } => {
                waiting -= 1;
                continue;
            }
            _ => continue,
        };
        bail!(
            "{running} runs, so nothing was changed. If it has no quorum, see `nacre explain mon`"
        );
    }
    Ok(())
}

fn refuse_if_a_store_is_intact(folder: &Path) -> anyhow::Result<()> {
    for dir in
        directories(folder, "mon.").into_iter().filter(|dir| dir.join("keyring.nacre").exists())
    {
        let _lock = DirLock::take(&dir).context("a monitor runs, so nothing was changed")?;
        ensure!(
            !nacre_keys::seal::is_sealed(&dir),
            "{} has a sealed store, so nothing was changed. If its key is lost, move that directory away",
            dir.display()
        );
        let records =
            MonStore::open(&dir.join("store")).ok().and_then(|store| store.scan_all().ok());
        let survivor = records.and_then(|records| Survivor::open(records).ok());
        ensure!(
            survivor.is_none_or(|survivor| force_quorum::is_superseded(&survivor, folder)),
            "{0} has an intact store, so nothing was changed. Start that monitor; if the others \
             are lost, run `nacre mon force-quorum --dir {0}`",
            dir.display()
        );
    }
    Ok(())
}

/// Whether the cluster ran on after all of this machine's OSDs were down. A revocation of that time
/// is in no osdmap, so the epochs cannot tell.
fn was_outlived(folder: &Path, map: &OsdMap) -> bool {
    let until = |info: &OsdInfo| if info.up { u64::MAX } else { info.down_since_ms };
    let own = directories(folder, "osd").into_iter().filter(|dir| dir.join(COPY_FILE).exists());
    let own = own.filter_map(|dir| map.osd(OsdId(osd_identity(&dir).ok()?.osd)));
    let last = map.osds().map(|(_, info)| until(info)).max().unwrap_or(0);
    own.map(until).max().unwrap_or(0).saturating_add(STOPPED_TOGETHER_MS) < last
}

/// The one monitor that is rebuilt unless another is named: the first whose machine has an OSD that
/// answers. So the command can run on all machines at once without making two clusters.
fn default_monitor<'a>(monmap: &'a MonMap, map: &OsdMap, silent: &[OsdId]) -> Option<&'a String> {
    let ip = |address: &str| address.parse::<SocketAddr>().ok().map(|address| address.ip());
    let answering = || map.osds().filter(|(id, _)| !silent.contains(id));
    let has_osd = |address: &str| answering().any(|(_, osd)| ip(&osd.address) == ip(address));
    let first = monmap.mons.iter().find(|(_, mon)| has_osd(&mon.address));
    first.or(monmap.mons.first_key_value()).map(|(name, _)| name)
}

/// Only a running OSD gives out its osdmaps.
fn start_osds(folder: &Folder, disks: &[PathBuf]) -> anyhow::Result<()> {
    let mut osds = mounts::mount_all(folder, disks)?;
    osds.retain(|&id| !services::is_running(folder, &DaemonName::Osd(id)));
    for &id in &osds {
        match start_in_place(folder, DaemonName::Osd(id)) {
            Ok(()) => eprintln!("started osd.{id}"),
            Err(error) => eprintln!("warning: cannot start osd.{id}: {error:#}"),
        }
    }
    Ok(())
}

/// Starts an OSD with its settings as they are: recovery looks for it at its address in the osdmap.
fn start_in_place(folder: &Folder, osd: DaemonName) -> anyhow::Result<()> {
    let ip = Settings::load(&folder.dir(&osd))?.listen.ip();
    ensure!(
        UdpSocket::bind((ip, 0)).is_ok(),
        "this machine lacks its address {ip}. Add that address to an interface until the recovery \
         is done, and repeat the command"
    );
    services::start_until(folder, &[osd], Until::Listening)
}

pub fn run(context: &Context, args: &RecoverArgs) -> anyhow::Result<()> {
    let (folder, _lock) = lock_folder(&args.dir)?;
    refuse_if_a_store_is_intact(&args.dir)?;
    if args.key.is_some() || keys(args).is_ok() {
        crate::encryption::recover_all(&folder, &args.disks, &keys(args)?)?;
    }
    start_osds(&folder, &args.disks)?;
    let copy = newest_copy(args)?;
    let (monmap, copied_ms) = (copy.monmap().clone(), copy.changed_ms());
    let (name, address) = choose(&monmap, args)?;
    let mut survivor = Survivor::from_copy(copy, &name)?;
    let own =
        credentials(&survivor, MonAddress { name: name.clone(), address: address.to_string() })?;
    block_on(refuse_if_one_runs(&monmap, own.clone()))??;
    let silent_ids = force_quorum::ask_osds(&mut survivor, &own, &Default::default())?;
    let silent: Vec<String> = silent_ids.iter().map(OsdId::to_string).collect();
    let (epoch, mapped_ms) = (survivor.osdmap().epoch().0, survivor.osdmap().modified_ms());
    let plan = format!(
        "mon.{name} at {address} becomes the only monitor, with osdmap epoch {epoch} and the \
         credentials, settings and file systems of {}. Join tokens are revoked. Never start a \
         monitor from an old directory again.",
        utc(copied_ms)
    );
    if let Some(first) = default_monitor(&monmap, survivor.osdmap(), &silent_ids) {
        ensure!(
            args.mon.is_some() || *first == name,
            "only one monitor may be rebuilt, and by default that is mon.{first}. This machine's \
             OSDs run: now run `nacre recover --from-osds` on the machine of mon.{first}. If that \
             is refused there, run `nacre recover --from-osds --mon {name}` here, and nowhere else"
        );
    }
    let is_old = mapped_ms > copied_ms.saturating_add(OLD_COPY_MS)
        || was_outlived(&args.dir, survivor.osdmap());
    ensure!(
        args.accept_old_copy || !is_old,
        "this machine's copy is of {}, and the cluster ran on without it. Nothing was changed. Run \
         the command on a machine whose OSDs were up until the end. If there is none, add \
         --accept-old-copy, and repeat all later revocations",
        utc(copied_ms)
    );
    if !args.destroy_last_copy {
        ensure!(
            silent.is_empty(),
            "these OSDs do not answer: {}. Nothing was changed. Run `nacre recover --from-osds` on \
             their machines, which starts them, and then here again. {} If they are gone for good, \
             repeat it with --destroy-last-copy: they are removed, and objects can then be missing \
             or have older contents, with no error",
            force_quorum::with_addresses(&survivor, &silent_ids),
            force_quorum::OLD_ADDRESS_ADVICE
        );
        ensure!(args.yes_i_really_mean_it, "{plan} To go on, repeat with --yes-i-really-mean-it");
    }

    let (dir, wall_ms) = (args.dir.join(format!("mon.{name}")), Clock::start().wall_ms());
    let writes = survivor.into_writes(&silent_ids, wall_ms)?;
    let new = fresh(&folder, "new")?;
    mon::make_mon_dir(&new, &own, address, writes)?;
    if dir.exists() {
        fs::rename(&dir, args.dir.join(format!("lost-{}-mon.{name}", wall_ms / 1000)))?;
    }
    fs::rename(&new, &dir)?;
    fs::File::open(&args.dir)?.sync_all()?;
    force_quorum::announce(&MonStore::open(&dir.join("store"))?, own, &Default::default())?;
    services::start_until(&folder, &[DaemonName::Mon(name.clone())], Until::Listening)?;
    let json = json!({"mon": name, "dir": dir, "osdmap_epoch": epoch, "copied_ms": copied_ms, "silent_osds": silent});
    output::print(context.format, &json, |_| {
        format!(
            "{plan}\nDone: mon.{name} runs. Add monitors with `nacre host add` and `nacre join TOKEN`."
        )
    });
    Ok(())
}
