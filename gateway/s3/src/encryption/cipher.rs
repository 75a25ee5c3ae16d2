//! AES-256-GCM keys, and encrypting one key under another.

use bytes::Bytes;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;
use ring::rand::{SecureRandom as _, SystemRandom};

/// A 256-bit key. It has no `Debug`, so that it cannot end up in a log.
#[derive(Clone)]
pub struct Secret([u8; 32]);

/// `None` if the system's generator fails.
pub fn random<const N: usize>() -> Option<[u8; N]> {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).ok().map(|()| bytes)
}

impl Secret {
    pub fn new(bytes: [u8; 32]) -> Secret {
        Secret(bytes)
    }

    pub fn generate() -> Option<Secret> {
        random().map(Secret)
    }

    /// An independent key for one purpose.
    pub fn derive(&self, purpose: &str) -> Secret {
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.0), purpose.as_bytes());
        Secret(*tag.as_ref().first_chunk().expect("SHA-256 has 32 bytes"))
    }

    pub fn cipher(&self) -> LessSafeKey {
        LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &self.0).expect("it takes 32 bytes"))
    }

    /// `nonce | ciphertext | tag` of `inner`, which only opens with the same `binding`.
    pub fn wrap(&self, inner: &Secret, binding: &[u8]) -> Option<Bytes> {
        let (nonce, mut sealed) = (random::<NONCE_LEN>()?, inner.0.to_vec());
        self.cipher()
            .seal_in_place_append_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::from(binding),
                &mut sealed,
            )
            .ok()?;
        Some([&nonce[..], &sealed].concat().into())
    }

    /// `None` for another key, another binding, or damaged bytes.
    pub fn unwrap(&self, wrapped: &[u8], binding: &[u8]) -> Option<Secret> {
        let (nonce, sealed) = wrapped.split_first_chunk()?;
        let mut sealed = sealed.to_vec();
        let inner = self
            .cipher()
            .open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(binding), &mut sealed)
            .ok()?;
        <[u8; 32]>::try_from(&*inner).ok().map(Secret)
    }
}
