//! Temporary credentials. Nothing is stored: the session token is the session itself, encrypted.

use crate::error::custom;
use crate::seal::{KeyPair, Seal, SealError};
use base64_simd::URL_SAFE_NO_PAD;
use s3s::S3Result;

/// What a session token says.
pub struct Session {
    /// The access key that asked for it.
    pub parent_key: String,
    /// Tells that key from a later one with the same ID.
    pub parent_created_ms: u64,
    pub secret_key: String,
    pub until_ms: u64,
    pub policy: Option<String>,
}

/// No access key has a colon, so a token never opens as a stored secret, or the reverse.
fn binding(access_key: &str) -> String {
    format!("session:{access_key}")
}

impl Session {
    /// The token, which is valid only together with `access_key`.
    pub fn token(&self, seal: &Seal, access_key: &str) -> Result<String, SealError> {
        let policy = self.policy.as_deref().unwrap_or_default();
        let Session { parent_key, parent_created_ms, secret_key, until_ms, .. } = self;
        let text = format!("{parent_key} {parent_created_ms} {secret_key} {until_ms} {policy}");
        let sealed = seal.seal(&KeyPair { access_key: binding(access_key), secret_key: text })?;
        Ok(URL_SAFE_NO_PAD.encode_to_string(sealed))
    }

    pub fn open(seal: &Seal, access_key: &str, token: &str, now_ms: u64) -> S3Result<Session> {
        let opened = || {
            let text =
                seal.open_token(&binding(access_key), &URL_SAFE_NO_PAD.decode_to_vec(token).ok()?)?;
            let [parent_key, parent_created_ms, secret_key, until_ms, policy] =
                text.splitn(5, ' ').collect::<Vec<_>>()[..]
            else {
                return None;
            };
            Some(Session {
                parent_key: parent_key.into(),
                parent_created_ms: parent_created_ms.parse().ok()?,
                secret_key: secret_key.into(),
                until_ms: until_ms.parse().ok()?,
                policy: Some(policy.to_string()).filter(|policy| !policy.is_empty()),
            })
        };
        let invalid = "the session token does not belong to this access key; with a permanent key, unset AWS_SESSION_TOKEN";
        let session = opened().ok_or_else(|| custom("InvalidToken", 400, invalid.into()))?;
        match now_ms < session.until_ms {
            true => Ok(session),
            false => Err(custom("ExpiredToken", 400, "the session token has expired".into())),
        }
    }
}
