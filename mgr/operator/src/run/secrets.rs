//! The encoding of Secrets, and random values for them.

use anyhow::{Context as _, Result, anyhow};
use k8s_openapi::ByteString;
use nacre_bucket::hex;
use nacre_net::tls::Credentials;
use ring::rand::{SecureRandom as _, SystemRandom};
use serde::Deserialize as _;
use serde_json::{Value, json};

use super::api::name;
use crate::render::KEYRING_KEY;

/// `text` as a value in a Secret's `data`.
pub fn encode(text: &str) -> Value {
    json!(ByteString(text.into()))
}

/// The text under `key`.
pub fn read(secret: &Value, key: &str) -> Result<String> {
    let bytes = ByteString::deserialize(&secret["data"][key]).ok();
    let text = bytes.and_then(|bytes| String::from_utf8(bytes.0).ok());
    text.with_context(|| format!("the Secret {} has no text under the key {key}", name(secret)))
}

/// The credential in a Secret.
pub fn credentials(secret: &Value) -> Result<Credentials> {
    // The parser's message could quote the private key.
    Credentials::from_toml(&read(secret, KEYRING_KEY)?).map_err(|_| {
        anyhow!("{KEYRING_KEY} in the Secret {} is not a credential file", name(secret))
    })
}

pub fn random_hex(byte_count: usize) -> Result<String> {
    let mut bytes = vec![0; byte_count];
    SystemRandom::new()
        .fill(&mut bytes)
        .map_err(|_| anyhow!("the system has no random numbers"))?;
    Ok(hex(&bytes))
}

/// A version 4 UUID that starts with `prefix`, which has at most 8 hexadecimal digits.
pub fn random_uuid(prefix: &str) -> Result<String> {
    let digits = prefix.to_owned() + &random_hex(16)?;
    let [a, b, c, d, e] = [0..8, 8..12, 12..15, 15..18, 18..30].map(|group| &digits[group]);
    Ok(format!("{a}-{b}-4{c}-8{d}-{e}"))
}
