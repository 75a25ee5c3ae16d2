//! Encrypts the values of a sealed monitor's store.

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

/// ChaCha20-Poly1305 with random nonces. A sealed value is `nonce | ciphertext | tag`.
#[derive(Clone)]
pub struct Cipher(LessSafeKey);

impl Cipher {
    pub fn new(key: &[u8; 32]) -> Cipher {
        Cipher(LessSafeKey::new(
            UnboundKey::new(&CHACHA20_POLY1305, key).expect("it takes 32 bytes"),
        ))
    }

    /// The result opens only under the same `name`.
    pub fn seal(&self, name: &[u8], plain: &[u8]) -> Vec<u8> {
        let random = ring::rand::generate(&ring::rand::SystemRandom::new());
        let nonce: [u8; NONCE_LEN] = random.expect("the system has random numbers").expose();
        let (mut body, unique) = (plain.to_vec(), Nonce::assume_unique_for_key(nonce));
        let sealed = self.0.seal_in_place_append_tag(unique, Aad::from(name), &mut body);
        sealed.expect("a value is far below the cipher's limit");
        [&nonce[..], &body].concat()
    }

    /// `None` for another key, another name or damaged bytes.
    pub fn open(&self, name: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let (nonce, body) = sealed.split_first_chunk()?;
        let (nonce, mut body) = (Nonce::assume_unique_for_key(*nonce), body.to_vec());
        Some(self.0.open_in_place(nonce, Aad::from(name), &mut body).ok()?.to_vec())
    }
}
