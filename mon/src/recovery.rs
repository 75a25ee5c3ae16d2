//! The copy of the monitors' state that every OSD keeps, for the loss of all monitors.
//!
//! It contains the CA's private key, so it is encrypted and authenticated (ChaCha20-Poly1305) under
//! a recovery key. That key is derived from the CA's, so every monitor knows it.
//!
//! ```text
//! "NRC1" | nonce, 12 bytes | a checkpoint's state, encrypted | tag, 16 bytes
//! ```

use crate::error::OpenError;
use crate::service::Service;
use crate::service::keys::split_pem;
use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use nacre_admin::mon::{CopyTag, RecoveryCopy};
use nacre_maps::MonMap;
use nacre_types::Level;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;
use std::fmt;

const MAGIC: &[u8] = b"NRC1";
const KEY_PREFIX: &str = "nacre-recovery-1.";
/// OSDs have the osdmap anyway, but a copy must know their addresses. It follows this often.
const OSDMAP_PERIOD_MS: u64 = 60_000;
const POLL_MS_MIN: u64 = 2_000;
/// All OSDs together ask no more often.
const POLL_MS_PER_OSD: u64 = 50;

/// Opens a cluster's [`StateCopy`]. Whoever has both controls the cluster.
#[derive(Clone, PartialEq, Eq)]
pub struct RecoveryKey([u8; 32]);

pub(crate) fn derive<const N: usize>(secret: &[u8], parts: &[&[u8]]) -> [u8; N] {
    let mut context = hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, secret));
    parts.iter().for_each(|part| context.update(part));
    *context.sign().as_ref().first_chunk().expect("SHA-256 has 32 bytes")
}

/// A secret of 64 hexadecimal digits.
pub(crate) fn derive_hex(secret: &str, purpose: &str) -> String {
    HEXLOWER.encode(&derive::<32>(secret.as_bytes(), &[purpose.as_bytes()]))
}

impl RecoveryKey {
    /// The key of the cluster whose CA has this private key. Of several, the first counts.
    pub fn of(ca_key_pem: &str) -> RecoveryKey {
        RecoveryKey(derive(split_pem(ca_key_pem).0.as_bytes(), &[KEY_PREFIX.as_bytes()]))
    }

    /// Finds the key among the words of a text.
    pub fn find(text: &str) -> Option<RecoveryKey> {
        let (_, digits) = text.split_once(KEY_PREFIX)?;
        let key = HEXLOWER_PERMISSIVE.decode(digits.as_bytes().get(..64)?).ok()?;
        key.try_into().ok().map(RecoveryKey)
    }

    /// Finds all keys of a text.
    pub fn find_all(text: &str) -> Vec<RecoveryKey> {
        text.match_indices(KEY_PREFIX)
            .filter_map(|(at, _)| RecoveryKey::find(&text[at..]))
            .collect()
    }

    /// Each disk has a key of its own, because the monitors decrypt whatever its host sends them.
    fn of_disk(&self, disk: &str) -> RecoveryKey {
        RecoveryKey(derive(&self.0, &[b"disk:", disk.as_bytes()]))
    }

    pub(crate) fn wrap_disk_key(&self, disk: &str, passphrase: &str) -> String {
        HEXLOWER.encode(&self.of_disk(disk).seal(passphrase.as_bytes()))
    }

    /// Decrypts a passphrase from the LUKS header with the UUID `disk`.
    pub fn unwrap_disk_key(&self, disk: &str, wrapped: &str) -> Option<String> {
        let sealed = HEXLOWER_PERMISSIVE.decode(wrapped.as_bytes()).ok()?;
        String::from_utf8(self.of_disk(disk).unseal(&sealed)?).ok()
    }

    fn cipher(&self) -> LessSafeKey {
        let key: [u8; 32] = derive(&self.0, &[b"cipher"]);
        LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, &key).expect("it takes 32 bytes"))
    }

    /// The nonce is derived from the content, so only equal contents share one.
    fn seal(&self, plain: &[u8]) -> Vec<u8> {
        let nonce: [u8; NONCE_LEN] = derive(&self.0, &[b"nonce:", plain]);
        let mut body = plain.to_vec();
        self.cipher()
            .seal_in_place_append_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::from(MAGIC),
                &mut body,
            )
            .expect("the state is far below the cipher's limit");
        [MAGIC, &nonce, &body].concat()
    }

    fn unseal(&self, sealed: &[u8]) -> Option<Vec<u8>> {
        let (nonce, body) = sealed.strip_prefix(MAGIC)?.split_first_chunk()?;
        let (nonce, mut body) = (Nonce::assume_unique_for_key(*nonce), body.to_vec());
        Some(self.cipher().open_in_place(nonce, Aad::from(MAGIC), &mut body).ok()?.to_vec())
    }
}

impl fmt::Display for RecoveryKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{KEY_PREFIX}{}", HEXLOWER.encode(&self.0))
    }
}

/// The tag of the present copy, and the copy unless the asker has it.
pub(crate) fn offer(state: &Service, wall_ms: u64, asked: &RecoveryCopy) -> (CopyTag, Vec<u8>) {
    let epochs = [state.monmap.epoch, state.auth.epoch, state.config.epoch, state.fsmap.epoch];
    let booted = state.osdmap.osds().map(|(_, info)| info.up_from()).max().unwrap_or_default();
    let jobs = state.support.jobs.values();
    let jobs = jobs
        .flat_map(|job| [job.added_ms, job.every_seconds, job.offset_seconds, job.paused.into()]);
    let keys = Vec::from_iter(state.support.keys.values().map(String::as_bytes));
    let keys = (!keys.is_empty()).then(|| u64::from_le_bytes(derive(b"tag", &keys)));
    let catalogue = jobs
        .chain(keys)
        .fold(state.catalogue.digest(), |digest, word| digest.rotate_left(7) ^ word);
    let prefix = format!("{:?} {} {catalogue:x} ", epochs.map(|epoch| epoch.0), booted.0);
    let (epoch, period) =
        (format!("{} ", state.osdmap.epoch().0), (wall_ms / OSDMAP_PERIOD_MS).to_string());
    let rest = asked.have.strip_prefix(&prefix);
    let next_ms = POLL_MS_MIN.max(state.osdmap.osds().count() as u64 * POLL_MS_PER_OSD);
    let is_current = rest.is_some_and(|rest| rest.starts_with(&epoch) || rest.ends_with(&period));
    // A recovery from a copy without any OSD's address could not find the later osdmaps.
    if is_current || !state.osdmap.osds().any(|(_, info)| info.booted) {
        return (CopyTag { tag: asked.have.clone(), next_ms }, Vec::new());
    }
    let sealed = RecoveryKey::of(state.authority().1).seal(&state.essentials().encode());
    (CopyTag { tag: prefix + &epoch + &period, next_ms }, sealed)
}

/// A decrypted copy. [`crate::Survivor::from_copy`] makes a monitor of it.
pub struct StateCopy(pub(crate) Service);

impl StateCopy {
    /// Fails if the copy is damaged, of another cluster than the key, or of a later release.
    pub fn open(sealed: &[u8], key: &RecoveryKey) -> Result<StateCopy, OpenError> {
        let refused = || {
            OpenError::Config("it is damaged, or the recovery key is of another cluster, or from before `nacre ca rotate`".into())
        };
        let plain = key.unseal(sealed).ok_or_else(refused)?;
        let service = Service::decode(plain.into()).map_err(OpenError::Config)?;
        if service.osdmap.level() > Level::NEWEST {
            return Err(OpenError::Format {
                found: service.osdmap.level().get(),
                known: Level::NEWEST.get(),
            });
        }
        Ok(StateCopy(service))
    }

    /// A later copy of the same cluster has a higher one.
    pub fn version(&self) -> u64 {
        self.0.version
    }

    /// The cluster's level.
    pub fn level(&self) -> Level {
        self.0.osdmap.level()
    }

    /// Wall time of the last change in it.
    pub fn changed_ms(&self) -> u64 {
        self.0.at_ms
    }

    /// The monitors that the cluster had.
    pub fn monmap(&self) -> &MonMap {
        &self.0.monmap
    }
}
