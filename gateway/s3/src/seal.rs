//! Secrets of access keys as they are stored.
//!
//! A signature can only be checked by whoever has the secret, so it must be kept in a form that can
//! be undone. It is encrypted with a key that lies in the same pool: secrets are not seen in
//! listings, dumps and logs, and **whoever may read all of the pool can still get at them**, as at
//! every object in it.

use bytes::Bytes;
use nacre_client::{ErrorCode, ObjectRequest, Pool};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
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
        let object = pool.object(OBJECT);
        let key = match object.read(0, KEY_BYTES as u64).await {
            Err(error) if error.code == ErrorCode::NotFound => {
                let new = Bytes::copy_from_slice(&random::<KEY_BYTES>()?);
                let made = ObjectRequest::new().create(true).write_full(new.clone());
                match object.run(made).await {
                    Err(error) if error.code == ErrorCode::AlreadyExists => {
                        object.read(0, KEY_BYTES as u64).await?
                    }
                    result => result.map(|_| new)?,
                }
            }
            result => result?,
        };
        let key = UnboundKey::new(&AES_256_GCM, &key).map_err(|_| SealError::Damaged)?;
        Ok(Seal { key: LessSafeKey::new(key) })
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
        let (nonce, sealed) = sealed.split_at_checked(NONCE_LEN)?;
        let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
        let mut sealed = sealed.to_vec();
        let bound = Aad::from(access_key.as_bytes());
        let secret = self.key.open_in_place(nonce, bound, &mut sealed).ok()?;
        String::from_utf8(secret.to_vec()).ok()
    }
}
