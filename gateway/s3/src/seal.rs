//! Secrets of access keys as they are stored.
//!
//! A signature can only be checked by whoever has the secret, so it must be kept in a form that can
//! be undone. It is encrypted with a key that the monitors give only to gateways. A pool from before
//! level 3 contains its own key until it is resealed.

pub(crate) mod record;
pub(crate) mod reseal;

use crate::encryption::Secret;
use bytes::Bytes;
use nacre_client::Pool;
use record::{Record, root_keys};
use ring::aead::{Aad, LessSafeKey, NONCE_LEN, Nonce};
use ring::rand::{SecureRandom as _, SystemRandom};

/// The object that holds the key.
const OBJECT: &str = "seal";
const KEY_BYTES: usize = 32;

/// Why a pool's seal cannot be had, or a secret cannot be made or sealed.
#[derive(Debug, thiserror::Error)]
pub enum SealError {
    #[error(transparent)]
    Cluster(#[from] nacre_client::OpError),
    #[error("the system's random number generator failed")]
    Random,
    #[error("cannot decrypt secret keys: object '{OBJECT}' contains no valid encryption key")]
    Damaged,
}

/// The key, for AES-256-GCM, under which the secrets of a pool's access keys are stored.
pub struct Seal {
    key: LessSafeKey,
    /// The earlier ones may have leaked, so they open stored secrets but no session token.
    all_keys: Vec<LessSafeKey>,
    record: Record,
}

/// An access key and its secret, as a user gets them.
#[derive(Clone, PartialEq, Eq)]
pub struct KeyPair {
    pub access_key: String,
    pub secret_key: String,
}

impl KeyPair {
    /// Letters and digits only: others break somebody's signatures or shell.
    pub fn generate() -> Result<KeyPair, SealError> {
        let access_key = text(20, b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567")?;
        let letters = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789ab";
        Ok(KeyPair { access_key, secret_key: text(40, letters)? })
    }
}

fn random<const N: usize>() -> Result<[u8; N], SealError> {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).map_err(|_| SealError::Random)?;
    Ok(bytes)
}

/// Of letters of which there are a power of two.
fn text(length: usize, letters: &[u8]) -> Result<String, SealError> {
    assert!(letters.len().is_power_of_two() && length <= 64);
    let random: [u8; 64] = random()?;
    let letter = |byte: &u8| char::from(letters[usize::from(*byte) % letters.len()]);
    Ok(random.iter().take(length).map(letter).collect())
}

impl Seal {
    /// The seal of a pool, made by whoever needs it first.
    pub async fn open(pool: &Pool) -> Result<Seal, SealError> {
        let record = Record::load(pool).await?;
        let roots = if record.generation().is_some() { root_keys(pool).await? } else { Vec::new() };
        let all = roots.iter().map(|root| root.derive(OBJECT)).chain(record.own_key(&roots));
        let all_keys = Vec::from_iter(all.map(|key: Secret| key.cipher()));
        let key = all_keys.get(record.generation().unwrap_or(0)).ok_or(SealError::Damaged)?;
        Ok(Seal { key: key.clone(), all_keys, record })
    }

    /// Bound to its access key: it is of no use in another one's place.
    pub fn seal(&self, pair: &KeyPair) -> Result<Bytes, SealError> {
        let nonce: [u8; NONCE_LEN] = random()?;
        let mut sealed = pair.secret_key.clone().into_bytes();
        let (bound, of) =
            (Aad::from(pair.access_key.as_bytes()), Nonce::assume_unique_for_key(nonce));
        self.key
            .seal_in_place_append_tag(of, bound, &mut sealed)
            .map_err(|_| SealError::Damaged)?;
        Ok([&nonce[..], &sealed].concat().into())
    }

    /// Undoes `seal`. `None` if the bytes are damaged, or were sealed for another access key or
    /// under another seal.
    pub fn open_secret(&self, access_key: &str, sealed: &[u8]) -> Option<String> {
        self.all_keys.iter().rev().find_map(|key| Seal::open_with(key, access_key, sealed))
    }

    /// Like `open_secret`, for what a client sends.
    pub(crate) fn open_token(&self, access_key: &str, sealed: &[u8]) -> Option<String> {
        Seal::open_with(&self.key, access_key, sealed)
    }

    fn open_with(key: &LessSafeKey, access_key: &str, sealed: &[u8]) -> Option<String> {
        let (nonce, sealed) = sealed.split_at_checked(NONCE_LEN)?;
        let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
        let mut sealed = sealed.to_vec();
        let bound = Aad::from(access_key.as_bytes());
        let secret = key.open_in_place(nonce, bound, &mut sealed).ok()?;
        String::from_utf8(secret.to_vec()).ok()
    }
}
