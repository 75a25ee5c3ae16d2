//! The ways to protect the key of a sealed monitor's store.

use crate::secret::{MemoryFile, random};
use anyhow::{Context as _, Result, ensure};
use base64_simd::STANDARD;
use nacre_runtime::driver::block_on;
use nacre_runtime::host::system_program;
use nacre_runtime::kv::Cipher;
use nacre_vault::Vault;
use serde::{Deserialize, Serialize};

/// With scrypt's usual block size, this takes 128 MiB.
const SCRYPT_COST: u8 = 17;
/// An attempt on a TPM that hangs ends after this time, so that it is reported and repeated.
const TPM_TIMEOUT: &str = "60s";
const PASSPHRASE_BYTES: std::ops::RangeInclusive<usize> = 12..=1024;

pub enum Method {
    Passphrase(String),
    /// systemd's credentials, with this TPM device.
    Tpm(String),
    /// A transit key, as `MOUNT/NAME`.
    Vault(Vault, String),
}

/// What is stored in place of the key.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Wrapped {
    Passphrase { salt: String },
    Tpm { device: String, credential: String },
    Vault { server: Vault, key: String, ciphertext: String },
}

/// Reads a passphrase as editors and `echo` leave it.
pub fn read_passphrase(file: &std::path::Path) -> Result<String> {
    let opened = std::fs::File::open(file).map(|it| std::io::Read::take(it, 8 << 10));
    let text = opened
        .and_then(nacre_os::text::read)
        .with_context(|| format!("cannot read {}", file.display()))?;
    let text = text.trim_end_matches(['\r', '\n']);
    ensure!(PASSPHRASE_BYTES.contains(&text.len()), "a passphrase has 12 to 1,024 bytes");
    Ok(text.into())
}

pub(crate) fn derive(passphrase: &str, salt: &str) -> Result<[u8; 32]> {
    let (params, mut key) = (scrypt::Params::new(SCRYPT_COST, 8, 1), [0; 32]);
    let derived = params
        .ok()
        .and_then(|it| scrypt::scrypt(passphrase.as_bytes(), salt.as_bytes(), &it, &mut key).ok());
    derived.map(|()| key).context("cannot derive a key from the passphrase")
}

/// The key is bound to a PCR that no boot changes: a firmware update would otherwise lock out all
/// monitors in turn. systemd 252 cannot decrypt a key that is bound to none.
fn systemd_creds(verb: &str, device: &str, input: &str) -> Result<String> {
    let input = MemoryFile::new(input)?;
    let output = system_program("timeout")
        .args([
            "--verbose",
            "--signal=KILL",
            TPM_TIMEOUT,
            "systemd-creds",
            "--name=nacre-mon",
            "--with-key=tpm2",
            "--tpm2-pcrs=23",
            &format!("--tpm2-device={device}"),
        ])
        .args([verb, &input.path(), "-"])
        .output()
        .context("cannot run `timeout systemd-creds`")?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success(),
        "the TPM cannot {verb} the key: {}",
        said.lines().last().unwrap_or_default()
    );
    Ok(String::from_utf8(output.stdout)?)
}

impl Method {
    /// Creates a key, and proves that it can be had again.
    pub(crate) fn new_key(&self) -> Result<(Cipher, Wrapped)> {
        let wrapped = match self {
            Method::Passphrase(passphrase) => {
                let salt = crate::random_hex()?;
                return Ok((
                    Cipher::new(&derive(passphrase, &salt)?),
                    Wrapped::Passphrase { salt },
                ));
            }
            Method::Tpm(device) => {
                let credential =
                    systemd_creds("encrypt", device, &STANDARD.encode_to_string(random()?))?;
                Wrapped::Tpm { device: device.clone(), credential }
            }
            Method::Vault(server, key) => {
                ensure!(
                    server.token_file.is_some(),
                    "set VAULT_TOKEN_FILE to a file that has a token whenever the monitor starts"
                );
                let ciphertext = block_on(server.encrypt(key, &random()?))??;
                Wrapped::Vault { server: server.clone(), key: key.clone(), ciphertext }
            }
        };
        Ok((wrapped.unwrap_unattended()?.context("it needs no passphrase")?, wrapped))
    }
}

impl Wrapped {
    /// `None` if it needs a passphrase.
    pub fn unwrap_unattended(&self) -> Result<Option<Cipher>> {
        let key = match self {
            Wrapped::Passphrase { .. } => return Ok(None),
            Wrapped::Tpm { device, credential } => STANDARD
                .decode_to_vec(systemd_creds("decrypt", device, credential)?.trim())
                .unwrap_or_default(),
            Wrapped::Vault { server, key, ciphertext } => {
                block_on(server.decrypt(key, ciphertext))??
            }
        };
        Ok(Some(Cipher::new(&key.try_into().ok().context("the stored key is damaged")?)))
    }
}
