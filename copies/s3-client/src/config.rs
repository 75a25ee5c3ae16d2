//! Where a store is, and the keys for it.

use crate::{Error, Result};
use serde::{Deserialize, Serialize};
use std::io::Read as _;
use std::path::{Path, PathBuf};

const FILE_BYTES_MAX: u64 = 1 << 20;

/// It has no `Debug`, so that it cannot end up in a log.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Config {
    /// `http://HOST[:PORT]` or `https://HOST[:PORT]`.
    pub endpoint: String,
    pub region: String,
    pub access_key: String,
    pub secret_key: String,
    pub session_token: Option<String>,
    /// The certificates to trust in place of the system's.
    pub ca_pem: Option<String>,
}

#[derive(clap::Args, Clone, Default)]
pub struct AccessArgs {
    /// Region of the S3 store. Default: AWS_REGION, AWS_DEFAULT_REGION or us-east-1.
    #[arg(long)]
    region: Option<String>,
    /// Trust these certificates, in PEM, for the S3 store. Default: the system's.
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// JSON file with the S3 store's access_key and secret_key. Default: AWS_ACCESS_KEY_ID and
    /// AWS_SECRET_ACCESS_KEY.
    #[arg(long, value_name = "FILE")]
    s3_key_file: Option<PathBuf>,
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn read(path: &Path) -> Result<String> {
    std::fs::File::open(path)
        .and_then(|file| std::io::read_to_string(file.take(FILE_BYTES_MAX)))
        .map_err(|error| Error::Invalid(format!("cannot read {}: {error}", path.display())))
}

impl AccessArgs {
    /// Reads the files and the environment.
    pub fn config(&self, endpoint: &str) -> Result<Config> {
        let keys: Config = match &self.s3_key_file {
            // The parser's message could quote the secret.
            Some(path) => serde_json::from_str(&read(path)?).unwrap_or_default(),
            None => Config {
                access_key: variable("AWS_ACCESS_KEY_ID").unwrap_or_default(),
                secret_key: variable("AWS_SECRET_ACCESS_KEY").unwrap_or_default(),
                session_token: variable("AWS_SESSION_TOKEN"),
                ..Config::default()
            },
        };
        if keys.access_key.is_empty() || keys.secret_key.is_empty() {
            let text = "the S3 store needs a key: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, \
                        or give --s3-key-file a JSON file with access_key and secret_key";
            return Err(Error::Invalid(text.into()));
        }
        let region = self.region.clone().or_else(|| variable("AWS_REGION"));
        Ok(Config {
            endpoint: parse_endpoint(endpoint)?,
            region: region.or_else(|| variable("AWS_DEFAULT_REGION")).unwrap_or("us-east-1".into()),
            ca_pem: self.ca_file.as_deref().map(read).transpose()?,
            ..keys
        })
    }
}

/// The message does not repeat the text, which may contain a password.
pub(crate) fn parse_endpoint(text: &str) -> Result<String> {
    let text = text.trim_end_matches('/');
    let host = text.strip_prefix("https://").or(text.strip_prefix("http://"));
    let is_plain = |host: &http::uri::Authority| {
        let port = host.port_u16().map(|port| format!(":{port}")).unwrap_or_default();
        host.as_str() == format!("{}{port}", host.host())
    };
    let advice = "write the S3 endpoint as https://HOST[:PORT] or http://HOST[:PORT]";
    let host = host.and_then(|host| host.parse().ok()).filter(is_plain);
    host.map(|_| text.into()).ok_or_else(|| Error::Invalid(advice.into()))
}

/// Splits `https://HOST/BUCKET/PREFIX` into the endpoint, the bucket and the prefix.
pub fn split_url(url: &str) -> Result<(String, String, String)> {
    let mut parts = url.splitn(5, '/');
    let endpoint = parse_endpoint(&parts.by_ref().take(3).collect::<Vec<_>>().join("/"))?;
    let Some(bucket) = parts.next().filter(|bucket| !bucket.is_empty()) else {
        return Err(Error::Invalid(format!("the URL names no bucket: write {endpoint}/BUCKET")));
    };
    Ok((endpoint, bucket.into(), parts.next().unwrap_or_default().trim_matches('/').into()))
}
