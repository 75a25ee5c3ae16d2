//! A client of the transit engine of OpenBao and Vault, which encrypts with keys that it never
//! gives out.
//!
//! This crate is internal: its items can change in any release.

use anyhow::{Context as _, Result, bail, ensure};
use base64_simd::STANDARD;
use http::Request;
use nacre_http_client::{Call, Client, is_confidential};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use std::path::PathBuf;

use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(5);

/// Where the server is. Files are read for each request, so an agent can renew the token.
#[derive(Clone, Serialize, Deserialize)]
pub struct Vault {
    address: String,
    /// Without it, the token is in the environment.
    pub token_file: Option<PathBuf>,
    ca_file: Option<PathBuf>,
    namespace: Option<String>,
}

fn variable(name: &str) -> Option<String> {
    let value = |prefix| std::env::var_os(format!("{prefix}_{name}"))?.into_string().ok();
    ["BAO", "VAULT"].into_iter().filter_map(value).find(|value| !value.is_empty())
}

fn read(file: &std::path::Path) -> Result<String> {
    nacre_os::text::read_file(file).with_context(|| format!("cannot read {}", file.display()))
}

impl Vault {
    /// Reads the variables that `vault` and `bao` use, and `VAULT_TOKEN_FILE`.
    pub fn from_env() -> Result<Vault> {
        let address = variable("ADDR").context("set VAULT_ADDR to the key server's URL")?;
        ensure!(
            is_confidential(&address),
            "VAULT_ADDR must be an https:// URL, or an http:// URL of this host"
        );
        let file = |name| variable(name).map(std::path::absolute).transpose();
        let (address, namespace) = (address.trim_end_matches('/').into(), variable("NAMESPACE"));
        Ok(Vault { address, token_file: file("TOKEN_FILE")?, ca_file: file("CACERT")?, namespace })
    }

    /// `key` is `MOUNT/NAME`. Fails unless the result can be decrypted again.
    pub fn encrypt<'a>(&'a self, key: &'a str, plain: &'a [u8]) -> Call<'a, String> {
        Box::pin(async move {
            let body = json!({"plaintext": STANDARD.encode_to_string(plain)});
            let sealed = self.call("encrypt", key, body, "ciphertext").await?;
            ensure!(
                self.decrypt(key, &sealed).await? == plain,
                "the key server returns another key"
            );
            Ok(sealed)
        })
    }

    pub fn decrypt<'a>(&'a self, key: &'a str, sealed: &'a str) -> Call<'a, Vec<u8>> {
        Box::pin(async move {
            let text =
                self.call("decrypt", key, json!({"ciphertext": sealed}), "plaintext").await?;
            STANDARD.decode_to_vec(text).ok().context("the key server's reply is not base64")
        })
    }

    async fn call(&self, verb: &str, key: &str, body: Value, field: &str) -> Result<String> {
        let is_name = |part: &str| {
            part.starts_with(|c: char| c.is_ascii_alphanumeric())
                && part.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
        };
        let parts = key.rsplit_once('/').filter(|_| key.split('/').all(is_name));
        let (mount, name) = parts.context("write the key as MOUNT/NAME, such as transit/nacre")?;
        let reply =
            tokio::time::timeout(TIMEOUT, self.post(format!("{mount}/{verb}/{name}"), body));
        let reply = reply.await.ok().context("it does not reply").flatten();
        let value = |reply: Value| Some(reply["data"][field].as_str()?.to_owned());
        let value = reply.and_then(|reply| value(reply).context("that is no transit engine"));
        value.with_context(|| format!("the key server {} cannot {verb} with {key}", self.address))
    }

    async fn post(&self, path: String, body: Value) -> Result<Value> {
        let token = self.token_file.as_deref().map(read).transpose()?.or_else(|| variable("TOKEN"));
        let token = token.context("set VAULT_TOKEN_FILE or VAULT_TOKEN")?;
        let mut request = Request::post(format!("{}/v1/{path}", self.address))
            .header("x-vault-request", "true")
            .header("x-vault-token", token.trim());
        if let Some(namespace) = &self.namespace {
            request = request.header("x-vault-namespace", namespace);
        }
        let ca_pem = self.ca_file.as_deref().map(read).transpose()?;
        let reply = Client::new(&self.address, ca_pem.as_deref())?
            .send(request.body(body.to_string())?)
            .await?;
        let (status, body) = (reply.status(), reply.into_body());
        let reply: Value = serde_json::from_slice(&body).unwrap_or_default();
        if !status.is_success() {
            let words = reply["errors"][0].as_str().unwrap_or_default().split_whitespace();
            bail!("it replies {status} {:.300}", Vec::from_iter(words).join(" "));
        }
        Ok(reply)
    }
}
