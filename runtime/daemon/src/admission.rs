//! What an OSD proves before it writes to its disk: that it owns the disk, that it is still in the
//! cluster, and that no other copy of the disk has run since.
//!
//! If no monitor replies, the owner starts anyway: a cluster must start from cold, and the recovery
//! of its monitors needs running OSDs. The running daemon then repeats the last two checks.

use super::{Lineage, RENUMBER_HINT, Settings};
use anyhow::Context as _;
use nacre_admin::osd::{Dump, Osd};
use nacre_client::OpError;
use nacre_runtime::disk::Refusal;
use nacre_runtime::driver::{
    OpenOsdError, OsdIdentity, Preview, REFUSED_STATUS, REVOKED_REASON, UnmountedOsd, block_on,
    connect, osd_identity,
};
use nacre_runtime::tls::Credentials;
use nacre_types::wording::Phrase;
use std::net::UdpSocket;
use std::path::Path;
use std::time::{Duration, Instant};

/// How long the monitors get to reply. A start without a quorum is that much later.
const ASK_TIMEOUT: Duration = Duration::from_secs(2);
/// A monitor may not know yet an OSD that was created a moment ago.
const UNKNOWN_FOR: Duration = Duration::from_secs(3);
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(250);

/// What the OSD reported of the monitors' history at its last boot. It can be read without the store.
pub(super) const REPORT_FILE: &str = "last-report";

/// The exit status that keeps an OSD stopped, if it needs an operator after this error.
pub fn refused_status(error: &anyhow::Error) -> Option<u8> {
    let is_refusal = error.is::<Refusal>()
        || matches!(error.downcast_ref(), Some(OpenOsdError::Disk(disk)) if disk.is_refusal());
    is_refusal.then_some(REFUSED_STATUS)
}

/// Mounts a whole disk that this host already has. Returns false if `dir` is available already.
/// Without `asks_monitors`, only the disk itself is checked.
pub fn mount(dir: &Path, asks_monitors: bool) -> anyhow::Result<bool> {
    nacre_keys::unlock::unlock(dir)?;
    let Some(disk) = UnmountedOsd::find(dir)? else { return Ok(false) };
    let preview = disk.preview();
    let files = preview.as_ref().map(Preview::path);
    // After a downgrade, an earlier release may have moved the disk without recording its owner.
    let last_start = files.as_ref().and_then(|files| Lineage::load(files).ok()?.instances().pop());
    let is_owner_outdated = last_start
        .is_some_and(|last| !disk.instances().is_empty() && !disk.instances().contains(&last));
    if !is_owner_outdated {
        disk.check_owner()?;
    }
    let mut entry = None;
    if let Some(files) = &files {
        if asks_monitors && let Ok(credentials) = Credentials::load(&files.join("keyring.nacre")) {
            entry = check_member(&credentials, &osd_identity(dir)?.uuid, files)?;
        }
        entry.iter().try_for_each(|entry| check_latest(&disk, dir, files, entry))?;
        if !disk.is_own() || is_owner_outdated {
            check_address(files)?;
        }
    }
    drop(preview);
    disk.claim()?;
    entry.iter().try_for_each(|entry| Lineage::load(dir)?.check_entry(entry))?;
    Ok(true)
}

/// The same checks for a disk whose directory is available, before its store is opened.
pub(super) fn check_available(
    dir: &Path,
    identity: &OsdIdentity,
    credentials: &Credentials,
) -> anyhow::Result<()> {
    match check_member(credentials, &identity.uuid, dir)? {
        Some(entry) if identity.is_whole_disk() => Lineage::load(dir)?.check_entry(&entry),
        _ => Ok(()),
    }
}

/// Refuses an outdated copy. `files` is the disk's preview, and `entry` its OSD in the osdmap.
/// Where only a replay of the file system's journal can tell, the check follows the mount.
pub fn check_latest(
    disk: &UnmountedOsd,
    dir: &Path,
    files: &Path,
    entry: &Osd,
) -> anyhow::Result<()> {
    let has_booted_last = disk.instances().contains(&u64::from_str_radix(&entry.instance, 16)?);
    match Lineage::load_from(files, dir) {
        Ok(lineage) if !has_booted_last && !disk.may_hide_start() => lineage.check_entry(entry),
        _ => Ok(()),
    }
}

/// Where no owner is on record, the disk belongs to the host that has its OSD's address.
fn check_address(files: &Path) -> anyhow::Result<()> {
    let Ok(settings) = Settings::load(files) else { return Ok(()) };
    let ip = settings.listen.ip();
    UdpSocket::bind((ip, 0)).map(drop).with_context(|| {
        format!(
            "its disk is not mounted, because this host lacks its address {ip}. {RENUMBER_HINT}; if \
             the disk comes from another host, `nacre join TOKEN --disk DEVICE`; if another host has \
             taken it over, `nacre device eject`"
        )
    })
}

/// Refuses an OSD that the cluster has removed. Returns its entry in the osdmap, or `None` if the
/// monitors do not say. The report among its `files` halts monitors that are older than the OSD.
pub fn check_member(
    credentials: &Credentials,
    uuid: &str,
    files: &Path,
) -> anyhow::Result<Option<Osd>> {
    let is_removal = |error: &OpError| {
        [Phrase::UnknownEntity, Phrase::Revoked].iter().any(|phrase| phrase.is_in(&error.message))
    };
    let began = Instant::now();
    loop {
        let cause = match block_on(osds(credentials.clone(), files))? {
            Some(Ok(osds)) => match osds.into_iter().find(|osd| osd.uuid == uuid) {
                Some(entry) => return Ok(Some(entry)),
                None => format!("the osdmap has no OSD with the UUID {uuid}"),
            },
            Some(Err(error)) if is_removal(&error) => error.message,
            _ => return Ok(None),
        };
        if began.elapsed() >= UNKNOWN_FOR {
            let reason = format!("{cause}. Nothing was changed: {}", REVOKED_REASON);
            return Err(Refusal::new(reason).into());
        }
        std::thread::sleep(ASK_AGAIN_AFTER);
    }
}

async fn osds(credentials: Credentials, files: &Path) -> Option<Result<Vec<Osd>, OpError>> {
    let connection = connect(credentials, ASK_TIMEOUT).await.ok()?;
    connection.cluster().assume_report(std::fs::read(files.join(REPORT_FILE)).unwrap_or_default());
    let reply = connection.cluster().ask(&Dump::default()).await;
    connection.shutdown().await;
    Some(reply.map(|map| map.osds))
}
