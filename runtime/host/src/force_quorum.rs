//! `nacre mon force-quorum`: recovery from the permanent loss of a majority of monitors.

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use nacre_admin::mon::QuorumStatus;
use nacre_client::{ErrorCode, OpError};
use nacre_console::{Context, output};
use nacre_daemon::Settings;
use nacre_daemon::recovery_files::COPY_FILE;
use nacre_maps::GENERATION_EPOCHS;
use nacre_mon::{Mon, OpenError, RecoveryKey, StateCopy, Survivor};
use nacre_runtime::clock::Clock;
use nacre_runtime::driver::{DirLock, block_on};
use nacre_runtime::kv::MonStore;
use nacre_runtime::messenger::{Messenger, MessengerConfig, MessengerEvent};
use nacre_runtime::tls::{ClusterCa, Credentials, Identity, Validity};
use nacre_types::wording::Phrase;
use nacre_types::{EntityName, Epoch, OsdId};
use nacre_wire::messages::{CommandReply, MapRequest, MonHello};
use nacre_wire::{Address, Message, Packet, Peer};
use rustix::fs::Mode;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

pub const OLD_ADDRESS_ADVICE: &str = "A machine that has a new address needs the old one until \
    then, and `nacre host renumber NEW=OLD` if its OSDs already use the new one.";

/// Long enough to try every monitor, and for an election.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(10);
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(3);
const OSD_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Args)]
pub struct ForceQuorumArgs {
    /// Directory of the surviving monitor, which must be stopped.
    #[arg(long, value_name = "D")]
    dir: PathBuf,
    /// Change the store. Without this option, the command only shows what it would do.
    #[arg(long)]
    yes_i_really_mean_it: bool,
    /// Change the store although OSDs do not answer. They are removed, and writes that only they
    /// have are lost.
    #[arg(long)]
    destroy_last_copy: bool,
}

pub fn run(context: &Context, args: &ForceQuorumArgs) -> anyhow::Result<()> {
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
    let (keyring, folder) = (args.dir.join("keyring.nacre"), args.dir.join("store"));
    let own = Credentials::load(&keyring)?;
    ensure!(matches!(own.entity, EntityName::Mon(_)), "{} contains no monitor", args.dir.display());
    let _lock = DirLock::take(&args.dir)?;
    let opened = nacre_keys::seal::MonDir::open(&args.dir, false)?;
    let own = opened.credentials.clone();
    match crate::services::ask_as(own.clone(), &QuorumStatus {}, QUORUM_TIMEOUT)
        .map_err(anyhow::Error::downcast::<OpError>)
    {
        Ok(_) => {
            bail!("the other monitors have a quorum, so nothing was changed: use `nacre mon rm`")
        }
        Err(Ok(OpError { code: ErrorCode::NotPermitted, message, .. })) => {
            bail!("a monitor runs and refuses this one, so nothing was changed: {message}")
        }
        Err(_) => {}
    }
    let mut survivor = Survivor::open(opened.store()?.scan_all()?)?;
    let removed = survivor.others();
    ensure!(
        !is_superseded(&survivor, &args.dir.join("..")),
        "an earlier forced quorum has removed {}, so nothing was changed. If all later monitors are \
         lost, run `nacre recover --from-osds`",
        own.entity
    );
    block_on(refuse_if_disowned(&survivor, own.clone()))??;
    // An earlier run may have ended between its write and its announcement.
    if survivor.is_just_forced() && (args.yes_i_really_mean_it || args.destroy_last_copy) {
        announce(&opened.store()?, own.clone(), &Moved::new())?;
    }
    ensure!(!removed.is_empty(), "{} is the only monitor already: start it", own.entity);
    let silent_ids = ask_osds(&mut survivor, &own, &Moved::new())?;
    let silent: Vec<String> = silent_ids.iter().map(OsdId::to_string).collect();
    let (epoch, is_behind) = (survivor.osdmap().epoch().0, survivor.is_behind());
    let plan = plan(&own.entity, &removed, is_behind, &silent);
    if !args.destroy_last_copy {
        ensure!(
            silent.is_empty(),
            "{plan} Nothing was changed. Start those that still exist ({}), and repeat the \
             command. {OLD_ADDRESS_ADVICE} If they are gone for good, repeat it with \
             --destroy-last-copy",
            with_addresses(&survivor, &silent_ids)
        );
        ensure!(args.yes_i_really_mean_it, "{plan} To go on, repeat with --yes-i-really-mean-it");
    }

    // As in the daemon, only the settings and the keyring together move a monitor.
    let settings = Settings::load(&args.dir)?;
    if let Ok(address) = settings.advertised(settings.listen)
        && own
            .monitors
            .iter()
            .any(|mon| EntityName::Mon(mon.name.clone()) == own.entity && mon.address == address)
    {
        survivor.set_address(address);
    }
    let wall_ms = Clock::start().wall_ms();
    let copy = args.dir.join(format!("store-before-{}", wall_ms / 1000));
    copy_folder(&folder, &copy).with_context(|| format!("cannot write {}", copy.display()))?;
    let writes = survivor.into_writes(&silent_ids, wall_ms)?.into_iter();
    opened.store()?.write(writes.map(|write| (write.key, write.value)), true)?;
    announce(&opened.store()?, own.clone(), &Moved::new())?;
    let json = json!({
        "removed": removed, "osdmap_epoch": epoch, "was_behind": is_behind, "silent_osds": silent,
        "copy": copy,
    });
    output::print(context.format, &json, |_| {
        format!(
            "{plan}\nDone: start {} with `nacre host start`. Its former store is in {}.",
            own.entity,
            copy.display()
        )
    });
    Ok(())
}

fn plan(own: &EntityName, removed: &[String], is_behind: bool, silent: &[String]) -> String {
    let mut text = format!(
        "{own} becomes the only monitor, and join tokens are revoked. Never start mon.{} from the old directories again.",
        removed.join(" or mon.")
    );
    if is_behind {
        text += " It was behind: the osdmap comes from the OSDs.";
    }
    // These changes are in no osdmap, so nothing shows whether it missed any.
    text += " Credentials, revocations, settings and file systems of any time that it missed are \
             lost: repeat recent revocations.";
    if !silent.is_empty() {
        let silent = silent.join(", ");
        text += &format!(
            " OSDs that do not answer are removed: {silent}. Writes that only they have are lost, so \
             objects can be missing or have older contents, with no error."
        );
    }
    text
}

/// Whether an OSD in `folder` has a copy of the state of a later generation of monitors.
pub fn is_superseded(survivor: &Survivor, folder: &Path) -> bool {
    let generation = survivor.announcement().auth_epoch / GENERATION_EPOCHS;
    let key = RecoveryKey::of(survivor.authority().1);
    let dirs = std::fs::read_dir(folder).into_iter().flatten().flatten();
    dirs.filter_map(|dir| std::fs::read(dir.path().join(COPY_FILE)).ok())
        .filter_map(|sealed| StateCopy::open(&sealed, &key).ok())
        .any(|copy| copy.monmap().generation() > generation)
}

/// Fails if an OSD knows that this monitor was removed. The present monitors may then be running at
/// addresses that it has never heard of.
async fn refuse_if_disowned(survivor: &Survivor, own: Credentials) -> anyhow::Result<()> {
    let entity = own.entity.clone();
    let messenger = Messenger::bind(MessengerConfig::new(own, None))?;
    for (id, info) in survivor.osdmap().osds().filter(|(_, info)| !info.address.is_empty()) {
        // An OSD ignores this from a monitor of its authmap, and refuses it from any other.
        let packet = Packet::new(Epoch::ZERO, CommandReply::default());
        messenger.send(Address::Osd { id, address: info.address.clone() }, packet);
    }
    let (deadline, mut refusing) = (Instant::now() + REFUSAL_TIMEOUT, None);
    while refusing.is_none()
        && let Ok(event) = timeout_at(deadline, messenger.next_event()).await
    {
        refusing = match event {
            MessengerEvent::Received { from, packet } => {
                matches!(packet.message, Message::Refused(_)).then_some(from.entity)
            }
            MessengerEvent::ConnectFailed {
                address: Address::Osd { id, .. },
                rejected: true,
                reason,
                ..
            } => Phrase::Revoked.is_in(&reason).then_some(EntityName::Osd(id)),
            _ => None,
        };
    }
    messenger.shutdown().await;
    let Some(osd) = refusing else { return Ok(()) };
    bail!(
        "{osd} says that {entity} was removed from the cluster, so nothing was changed. Choose \
         another monitor. If that OSD has been cut off since before {entity} was added, restart it"
    )
}

/// The addresses of OSDs that no longer listen where the osdmap says.
pub type Moved = BTreeMap<OsdId, String>;

fn addresses(survivor: &Survivor, moved: &Moved) -> Vec<(OsdId, String)> {
    let booted = survivor.osdmap().osds().filter(|(_, info)| !info.address.is_empty());
    booted.map(|(id, info)| (id, moved.get(&id).unwrap_or(&info.address).clone())).collect()
}

/// Takes the newest osdmap from the OSDs, and returns those that do not answer.
pub fn ask_osds(
    survivor: &mut Survivor,
    own: &Credentials,
    moved: &Moved,
) -> anyhow::Result<Vec<OsdId>> {
    let credentials = as_client(own, survivor)?;
    let answered = block_on(catch_up(survivor, credentials, moved))??;
    let booted =
        survivor.osdmap().osds().filter(|(id, info)| info.booted && !answered.contains(id));
    let silent: Vec<OsdId> = booted.map(|(id, _)| id).collect();
    ensure!(
        !answered.is_empty() || silent.is_empty(),
        "no OSD answers, so the newest osdmap is unknown. Start the OSDs, which need no monitor for \
         that, and repeat the command. Start encrypted ones with `nacre device mount --start --key FILE`"
    );
    Ok(silent)
}

/// Tells the OSDs that the stopped monitor of `store` is the only one now, so that they never dial the
/// removed ones again.
pub fn announce(store: &MonStore, own: Credentials, moved: &Moved) -> anyhow::Result<()> {
    let survivor = Survivor::open(store.scan_all()?)?;
    block_on(async {
        let messenger = Messenger::bind(MessengerConfig::new(own, None))?;
        let mut waiting = BTreeSet::new();
        for (id, address) in addresses(&survivor, moved) {
            let packet = Packet::new(Epoch::ZERO, survivor.announcement());
            messenger.send(Address::Osd { id, address }, packet);
            waiting.insert(id);
        }
        let deadline = Instant::now() + OSD_TIMEOUT;
        while !waiting.is_empty()
            && let Ok(event) = timeout_at(deadline, messenger.next_event()).await
        {
            if let MessengerEvent::SessionOpened(Peer { entity: EntityName::Osd(id), .. }) = event {
                waiting.remove(&id);
            }
        }
        messenger.shutdown().await;
        for id in waiting {
            eprintln!(
                "warning: {id} was not reached, and dials the removed monitors until it finds this one"
            );
        }
        Ok::<_, anyhow::Error>(())
    })?
}

/// Records in the directory of a stopped monitor that a forced quorum has removed it, if the other
/// monitors that its credential lists prove that. Returns false if they have only forgotten it,
/// because they were restored.
pub fn record_removal(dir: &Path, own: Credentials) -> anyhow::Result<bool> {
    let reply = block_on(async {
        let messenger = Messenger::bind(MessengerConfig::new(own, None))?;
        messenger.send(Address::AnyMon, Packet::new(Epoch::ZERO, MonHello::default()));
        let (deadline, mut reply) = (Instant::now() + OSD_TIMEOUT, None);
        while let Ok(event) = timeout_at(deadline, messenger.next_event()).await {
            match event {
                MessengerEvent::SessionOpened(_) => continue,
                MessengerEvent::Received {
                    packet: Packet { message: Message::MonHello(hello), .. },
                    ..
                } => {
                    reply = Some(hello);
                }
                _ => {}
            }
            break;
        }
        messenger.shutdown().await;
        Ok::<_, anyhow::Error>(reply)
    })??;
    let Some(reply) = reply else { return Ok(true) };
    let _lock = DirLock::take(dir)?;
    let mut store = MonStore::open(&dir.join("store"))?;
    match Mon::removal_write(store.scan_all()?, &reply) {
        Ok(Some(write)) => Ok(store.write([(write.key, write.value)], true).map(|()| true)?),
        Ok(None) => Ok(!Mon::is_newer_than(store.scan_all()?, &reply)),
        Err(OpenError::Removed) => Ok(true),
        Err(error) => Err(error.into()),
    }
}

/// A short-lived certificate that OSDs give their maps to.
fn as_client(own: &Credentials, survivor: &Survivor) -> anyhow::Result<Credentials> {
    let entity = survivor.oldest_client().context("the cluster has no client entity")?;
    let ((certificate, key, number), identity) = (survivor.authority(), Identity::generate()?);
    let (request, validity) =
        (identity.signing_request(&entity)?, Validity::lasting(Duration::from_secs(3600)));
    let cert_pem = ClusterCa::from_pem(certificate, key)?
        .sign_numbered(&request, &entity, validity, number)?;
    Ok(Credentials { entity, cert_pem, key_pem: identity.key_pem(), ..own.clone() })
}

/// Asks all OSDs for newer osdmaps until none has one, and returns those that answered.
async fn catch_up(
    survivor: &mut Survivor,
    credentials: Credentials,
    moved: &Moved,
) -> anyhow::Result<BTreeSet<OsdId>> {
    let messenger = Messenger::bind(MessengerConfig::new(credentials, None))?;
    let mut answered = BTreeSet::new();
    loop {
        let (epoch, mut waiting) = (survivor.osdmap().epoch(), BTreeSet::new());
        for (id, address) in addresses(survivor, moved) {
            let request = Packet::new(epoch, MapRequest { after: epoch.0, full: false });
            messenger.send(Address::Osd { id, address }, request);
            waiting.insert(id);
        }
        let deadline = Instant::now() + OSD_TIMEOUT;
        while !waiting.is_empty()
            && let Ok(event) = timeout_at(deadline, messenger.next_event()).await
        {
            match event {
                MessengerEvent::Received { from, packet } => {
                    let (EntityName::Osd(id), Message::Maps(maps)) = (from.entity, packet.message)
                    else {
                        continue;
                    };
                    survivor
                        .catch_up(&maps)
                        .with_context(|| format!("the osdmaps of {id} do not fit"))?;
                    ensure!(
                        survivor.learn_from(id, &packet.data),
                        "{id} knows that this monitor was removed from the cluster, so nothing was \
                         changed. Choose another monitor"
                    );
                    waiting.remove(&id);
                    answered.insert(id);
                }
                MessengerEvent::ConnectFailed {
                    address: Address::Osd { id, .. },
                    rejected,
                    reason,
                    ..
                } => {
                    ensure!(
                        !rejected || !reason.contains("CA"),
                        "{id} runs, but has another CA, so nothing was changed: {reason}. If this host has \
                         missed `nacre ca rotate`, recover on another one"
                    );
                    waiting.remove(&id);
                }
                _ => {}
            }
        }
        if survivor.osdmap().epoch() == epoch {
            messenger.shutdown().await;
            return Ok(answered);
        }
    }
}

fn copy_folder(from: &Path, to: &Path) -> std::io::Result<()> {
    std::fs::create_dir(to)?;
    for file in std::fs::read_dir(from)? {
        let name = file?.file_name();
        std::fs::copy(from.join(&name), to.join(&name))?;
    }
    Ok(())
}

/// Lists OSDs with the addresses at which they were looked for.
pub fn with_addresses(survivor: &Survivor, osds: &[OsdId]) -> String {
    let address = |id: OsdId| survivor.osdmap().osd(id).map_or("", |info| &info.address);
    osds.iter().map(|&id| format!("{id} at {}", address(id))).collect::<Vec<_>>().join(", ")
}
