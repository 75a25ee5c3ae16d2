//! Temporary credentials. Nothing is stored: the session token is the session itself, encrypted.

use crate::error::custom;
use crate::seal::{KeyPair, Seal, SealError};
use base64_simd::URL_SAFE_NO_PAD;
use s3s::S3Result;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// What a session token says.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Session {
    /// The access key that asked for it.
    pub parent_key: String,
    /// Tells that key from a later one with the same ID.
    pub parent_created_ms: u64,
    pub secret_key: String,
    pub until_ms: u64,
    pub policy: Option<String>,
    /// The managed policies that limit it together with `policy`.
    pub policy_ids: Vec<String>,
    pub role: Option<RoleSession>,
    /// It stands for its key in the console, and so may also use IAM.
    pub is_console: bool,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct RoleSession {
    pub account: String,
    pub role_id: String,
    pub name: String,
    /// The name of the token's provider, and when the account registered that.
    pub provider: Option<(String, u64)>,
    /// Its tags and claims, by their condition keys in lower case.
    pub facts: BTreeMap<String, Vec<String>>,
}

/// No access key has a colon, so a token never opens as a stored secret, or the reverse.
fn binding(access_key: &str) -> String {
    format!("session:{access_key}")
}

impl Session {
    /// The statements of its own policy and of the managed ones as they are now, unless one is gone.
    pub fn whole_policy(&self, directory: &nacre_iam::Directory) -> Option<String> {
        let mut all = Vec::new();
        let managed = self.policy_ids.iter().map(|id| Some(directory.by_id(id)?.document()));
        for text in managed.chain(self.policy.as_deref().map(Some)) {
            match serde_json::from_str::<Value>(text?).ok()?["Statement"].take() {
                Value::Array(some) => all.extend(some),
                one => all.push(one),
            }
        }
        Some(serde_json::json!({"Statement": all}).to_string())
    }

    /// The token, which is valid only together with `access_key`.
    pub fn token(&self, seal: &Seal, access_key: &str) -> Result<String, SealError> {
        let policy = self.policy.as_deref().unwrap_or_default();
        let Session { parent_key, parent_created_ms, secret_key, until_ms, .. } = self;
        let text = format!("{parent_key} {parent_created_ms} {secret_key} {until_ms} {policy}");
        // Gateways of earlier releases can open only the first form.
        let pair = match self.role.is_none() && !self.is_console && self.policy_ids.is_empty() {
            true => KeyPair { access_key: binding(access_key), secret_key: text },
            false => KeyPair {
                access_key: format!("json:{access_key}"),
                secret_key: serde_json::to_string(self).expect("its keys are strings"),
            },
        };
        let sealed = seal.seal(&pair)?;
        Ok(URL_SAFE_NO_PAD.encode_to_string(sealed))
    }

    pub fn open(seal: &Seal, access_key: &str, token: &str, now_ms: u64) -> S3Result<Session> {
        let opened = || {
            let sealed = URL_SAFE_NO_PAD.decode_to_vec(token).ok()?;
            let Some(text) = seal.open_token(&binding(access_key), &sealed) else {
                return serde_json::from_str(
                    &seal.open_token(&format!("json:{access_key}"), &sealed)?,
                )
                .ok();
            };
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
                ..Session::default()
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
