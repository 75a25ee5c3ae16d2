//! How a host gets the keys of its disks, and keeps their headers in step with the monitors.
//!
//! An OSD's own credential is on its encrypted disk. So the host has a second one for each disk,
//! in `.osd.N.unlock` beside the mount point, which gets that disk's key and nothing else.

use crate::disk::Encrypted;
use anyhow::{Context as _, Result};
use nacre_admin::Command;
use nacre_admin::keys::{BindDisk, ConfirmDiskKeys, CreateDiskKey};
use nacre_client::{ErrorCode, OpError};
use nacre_process::ready::Told;
use nacre_runtime::disk::Refusal;
use nacre_runtime::driver::{block_on, connect, osd_identity, refresh_volume, unmount_if_failed};
use nacre_runtime::tls::{Credentials, Identity};
use nacre_types::wording::Phrase;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(10);
/// A monitor may not know yet an entity that was created a moment ago.
const UNKNOWN_FOR: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// How often a running OSD asks whether its keys have changed.
const POLL_PERIOD: Duration = Duration::from_secs(5);

pub(crate) fn ask<C: Command>(credentials: &Credentials, command: &C) -> Result<C::Answer> {
    let began = Instant::now();
    loop {
        let reply = block_on(async {
            let connection = connect(credentials.clone(), TIMEOUT).await?;
            let reply = connection.cluster().ask(command).await;
            connection.shutdown().await;
            anyhow::Ok(reply)
        })??;
        match reply {
            Err(error)
                if Phrase::UnknownEntity.is_in(&error.message) && began.elapsed() < UNKNOWN_FOR =>
            {
                sleep(RETRY_PAUSE)
            }
            reply => return Ok(reply?),
        }
    }
}

/// Whether the monitors have given this error one of these codes.
pub fn has_code(error: &anyhow::Error, codes: &[ErrorCode]) -> bool {
    error.downcast_ref::<OpError>().is_some_and(|error| codes.contains(&error.code))
}

/// Whether a disk stays locked only until the monitors have a quorum.
pub fn awaits_monitors(error: &anyhow::Error) -> bool {
    has_code(error, &[ErrorCode::TimedOut, ErrorCode::NoQuorum, ErrorCode::TryAgain])
}

/// Where the host keeps the credential for the disk of the mount point `dir`.
pub fn credential_file(dir: &Path) -> PathBuf {
    dir.with_file_name(format!(".{}.unlock", dir.file_name().unwrap_or_default().display()))
}

/// Unlocks the disk of a mount point, if it is encrypted and attached.
pub fn unlock(dir: &Path) -> Result<()> {
    if !credential_file(dir).exists() {
        return Ok(());
    }
    unmount_if_failed(dir)?;
    let uuid: String = osd_identity(dir)?.uuid;
    if let Err(error) = crate::disk::close_detached(&uuid) {
        tracing::warn!("cannot remove the mapping of its unplugged disk: {error:#}");
    }
    refresh_volume(&uuid);
    let Some(disk) = Encrypted::find(&uuid)? else { return Ok(()) };
    if disk.plaintext().is_some() {
        return Ok(());
    }
    match disk.unlock(&Credentials::load_and_follow(&credential_file(dir))?) {
        Err(error)
            if has_code(&error, &[ErrorCode::NotFound])
                || [Phrase::UnknownEntity, Phrase::Revoked]
                    .iter()
                    .any(|it| it.is_in(&format!("{error:#}"))) =>
        {
            Err(error.context(Refusal::new(
                "it was removed from the cluster, or another host has taken it over. To take it \
                 back, run `nacre join TOKEN --disk DEVICE`",
            )))
        }
        Err(error) if has_code(&error, &[ErrorCode::NotPermitted]) => Err(error.context(
            "the monitors refuse this host. If it has missed a new CA, run `nacre ca renew`",
        )),
        unlocked => unlocked.map(drop),
    }
}

/// For a starting OSD. After a power cut, the monitors can come up much later than this host.
pub fn unlock_when_possible(dir: &Path) -> Result<()> {
    let mut told = Told::default();
    while let Err(error) = unlock(dir) {
        if !awaits_monitors(&error) {
            return Err(error);
        }
        tracing::warn!("{error:#}");
        told.tell(false, "waiting for the monitors to release its disk's key");
        sleep(RETRY_PAUSE);
    }
    Ok(())
}

/// Makes this host the one that gets the key of the disk which is mounted at `dir`, if that is
/// encrypted. The credential of its previous host is revoked.
pub fn bind(dir: &Path) -> Result<()> {
    if Encrypted::unlocked(&osd_identity(dir)?.uuid).is_none() {
        return Ok(());
    }
    let (own, identity) = (Credentials::load(&dir.join("keyring.nacre"))?, Identity::generate()?);
    // Monitors that were recovered from an older state may have no key for it.
    ask(&own, &CreateDiskKey { secret: crate::random_hex()? })?;
    let issued = ask(&own, &BindDisk { csr: identity.signing_request(&own.entity)? })?;
    let cert_pem = issued.cert.context("the monitors' reply contains no certificate")?;
    let (entity, ca_pem, key_pem) = (issued.entity.entity.0, issued.ca, identity.key_pem());
    Ok(Credentials { entity, ca_pem, cert_pem, key_pem, ..own }.save(&credential_file(dir))?)
}

/// Starts a thread that carries out rotations of an encrypted OSD's keys. A pod has the OSD's `own`
/// credential in a Secret, and needs no second one.
pub fn follow_keys(dir: &Path, own: &Credentials, is_in_pod: bool) -> Result<()> {
    let Some(disk) = Encrypted::unlocked(&osd_identity(dir)?.uuid) else { return Ok(()) };
    if let Err(error) = disk.grow() {
        tracing::warn!("cannot use the space that {} has gained: {error:#}", disk.path().display());
    }
    let (dir, own) = (dir.to_owned(), own.clone());
    let round = move || {
        if is_in_pod {
            return apply_next_change(&disk, &own, &own);
        }
        // Using the host's credential also renews it, and keeps its list of monitors current.
        let Ok(host) = Credentials::load_and_follow(&credential_file(&dir)) else {
            return bind(&dir);
        };
        match apply_next_change(&disk, &host, &own) {
            Err(error) if has_code(&error, &[ErrorCode::NotPermitted]) => bind(&dir),
            applied => applied,
        }
    };
    let run = move || loop {
        if let Err(error) = round() {
            tracing::warn!("cannot update the keys of its disk: {error:#}");
            sleep(POLL_PERIOD);
        }
        sleep(RETRY_PAUSE);
    };
    Ok(std::thread::Builder::new().name("disk-keys".into()).spawn(run).map(drop)?)
}

fn apply_next_change(disk: &Encrypted, asker: &Credentials, own: &Credentials) -> Result<()> {
    let question = disk.question()?;
    let keys = block_on(async {
        let connection = connect(asker.clone(), TIMEOUT).await?;
        let keys = loop {
            match connection.cluster().ask(&question).await {
                Ok(keys) if keys.unconfirmed.is_none() && keys.wrapped == question.wrapped => {
                    tokio::time::sleep(POLL_PERIOD).await
                }
                reply => break reply,
            }
        };
        connection.shutdown().await;
        anyhow::Ok(keys?)
    })??;
    if keys.passphrases.is_empty() {
        return ask(own, &CreateDiskKey { secret: crate::random_hex()? });
    }
    disk.header().update(&keys)?;
    keys.unconfirmed.map_or(Ok(()), |tag| ask(own, &ConfirmDiskKeys { tag }))
}
