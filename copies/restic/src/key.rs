//! Encryption: `nonce | AES-256-CTR of the content | Poly1305-AES of that`.
//!
//! A key file has the repository's key, encrypted under one that scrypt derives from a password.

use crate::text::{base64, nanoseconds};
use aes::cipher::{BlockCipherEncrypt as _, KeyInit as _, KeyIvInit as _, StreamCipher as _};
use aes::{Aes128, Aes256};
use anyhow::{Context as _, Result, ensure};
use poly1305::universal_hash::UniversalHash as _;
use ring::rand::{SecureRandom as _, SystemRandom};
use serde::{Deserialize, Serialize};
use subtle::ConstantTimeEq as _;

const NONCE_BYTES: usize = 16;
const TAG_BYTES: usize = 16;
/// A key file is not authenticated, so its costs are a claim. Those of restic stay below 64 MiB.
const SCRYPT_BYTES_MAX: u128 = 256 << 20;

/// It has no `Debug`, so that it cannot end up in a log.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Key {
    mac: MacKey,
    #[serde(with = "base64")]
    encrypt: [u8; 32],
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct MacKey {
    #[serde(with = "base64")]
    k: [u8; 16],
    #[serde(with = "base64")]
    r: [u8; 16],
}

#[derive(Serialize, Deserialize)]
struct KeyFile {
    #[serde(default, with = "nanoseconds")]
    created: i64,
    kdf: String,
    #[serde(rename = "N")]
    n: u32,
    r: u32,
    p: u32,
    #[serde(with = "base64")]
    salt: Vec<u8>,
    #[serde(with = "base64")]
    data: Vec<u8>,
}

pub(crate) fn random<const N: usize>() -> Result<[u8; N]> {
    let mut bytes = [0; N];
    let filled = SystemRandom::new().fill(&mut bytes).ok();
    filled.map(|()| bytes).context("the system's random number generator failed")
}

impl KeyFile {
    fn derive(&self, password: &str) -> Result<Key> {
        let KeyFile { n, r, p, .. } = *self;
        let is_cheap = 128 * u128::from(n) * u128::from(r) <= SCRYPT_BYTES_MAX && r.max(p) <= 256;
        let unsupported = "its key derivation is not supported";
        ensure!(self.kdf == "scrypt" && n.is_power_of_two() && is_cheap, unsupported);
        let costs = scrypt::Params::new(n.ilog2() as u8, r, p).ok().context(unsupported)?;
        let mut bytes = [0; 64];
        let derived = scrypt::scrypt(password.as_bytes(), &self.salt, &costs, &mut bytes);
        derived.ok().map(|()| Key::of(bytes)).context(unsupported)
    }
}

impl Key {
    fn of(bytes: [u8; 64]) -> Key {
        let mut key = Key::default();
        key.encrypt.copy_from_slice(&bytes[..32]);
        key.mac.k.copy_from_slice(&bytes[32..48]);
        key.mac.r.copy_from_slice(&bytes[48..]);
        key
    }

    pub fn generate() -> Result<Key> {
        random().map(Key::of)
    }

    pub fn to_file(&self, password: &str, now_ns: i64) -> Result<Vec<u8>> {
        let (kdf, salt) = ("scrypt".into(), random::<64>()?.into());
        let mut file = KeyFile { created: now_ns, kdf, n: 1 << 15, r: 8, p: 3, salt, data: vec![] };
        file.data = file.derive(password)?.seal(&serde_json::to_vec(self)?)?;
        Ok(serde_json::to_vec(&file)?)
    }

    /// `None` if the file is for another password.
    pub fn from_file(file: &[u8], password: &str) -> Result<Option<Key>> {
        let file: KeyFile = serde_json::from_slice(file)?;
        let json = file.derive(password)?.open(&file.data).ok();
        Ok(json.map(|json| serde_json::from_slice(&json)).transpose()?)
    }

    fn apply_stream(&self, nonce: [u8; NONCE_BYTES], bytes: &mut [u8]) {
        ctr::Ctr128BE::<Aes256>::new(&self.encrypt.into(), &nonce.into()).apply_keystream(bytes);
    }

    fn tag(&self, nonce: [u8; NONCE_BYTES], encrypted: &[u8]) -> [u8; TAG_BYTES] {
        let (mut pad, mut key) = (aes::Block::from(nonce), [0; 32]);
        Aes128::new(&self.mac.k.into()).encrypt_block(&mut pad);
        key[..16].copy_from_slice(&self.mac.r);
        key[16..].copy_from_slice(&pad);
        let mut mac = poly1305::Poly1305::new(&key.into());
        // Only this call takes several blocks at a time.
        let (blocks, rest) = encrypted.split_at(encrypted.len() / 64 * 64);
        mac.update_padded(blocks);
        mac.compute_unpadded(rest).into()
    }

    pub fn seal(&self, content: &[u8]) -> Result<Vec<u8>> {
        let nonce = random::<NONCE_BYTES>()?;
        let mut sealed = [&nonce[..], content, &[0; TAG_BYTES]].concat();
        let (body, tag) = sealed[NONCE_BYTES..].split_at_mut(content.len());
        self.apply_stream(nonce, body);
        tag.copy_from_slice(&self.tag(nonce, body));
        Ok(sealed)
    }

    pub fn open(&self, sealed: &[u8]) -> Result<Vec<u8>> {
        let (nonce, rest) = sealed.split_first_chunk().context("it is truncated")?;
        let (body, tag) = rest.split_last_chunk::<TAG_BYTES>().context("it is truncated")?;
        ensure!(bool::from(self.tag(*nonce, body)[..].ct_eq(tag)), "it fails authentication");
        let mut content = body.to_vec();
        self.apply_stream(*nonce, &mut content);
        Ok(content)
    }
}
