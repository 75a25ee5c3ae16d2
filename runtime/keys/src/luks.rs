//! The LUKS2 header of an OSD, through `cryptsetup`.
//!
//! Nacre's passphrases are in the slots from 16, so that those of an operator stay. A token of the
//! type `nacre` has them again, encrypted with the recovery key.

use crate::secret::MemoryFile;
use anyhow::{Context as _, Result, ensure};
use nacre_admin::keys::DiskKeys;
use nacre_runtime::host::system_program;
use serde_json::{Value, json};
use std::path::Path;
use std::process::Output;

pub const HEADER_BYTES: u64 = nacre_runtime::disk::EncryptedLabel::HEADER_BYTES;
const CIPHER: &str = "--cipher aes-xts-plain64 --key-size 512";
/// A passphrase has 256 random bits, so a slow derivation would add nothing.
const KDF: &str = "--pbkdf pbkdf2 --pbkdf-force-iterations 1000";
const OWN_SLOTS: std::ops::Range<u32> = 16..32;
const TOKEN_TYPE: &str = "nacre";
const EXIT_WRONG_PASSPHRASE: i32 = 2;

/// `line` has no user's text. Devices are named by their nodes in `/dev`.
fn attempt(line: &str) -> Result<Output> {
    let mut command = system_program("cryptsetup");
    command.arg("--batch-mode").args(line.split_whitespace());
    // A pod has neither udev nor a writable directory for the locks.
    command.env("DM_DISABLE_UDEV", "1").env("LC_ALL", "C");
    if rustix::fs::access("/run", rustix::fs::Access::WRITE_OK).is_err() {
        command.arg("--disable-locks");
    }
    command.output().context("cannot run cryptsetup: install the package cryptsetup-bin")
}

fn checked(line: &str, output: Output) -> Result<Vec<u8>> {
    let (verb, said) = (line.split(' ').next(), String::from_utf8_lossy(&output.stderr));
    let said = said.trim().replace('\n', " ");
    ensure!(output.status.success(), "cryptsetup {}: {said}", verb.unwrap_or_default());
    Ok(output.stdout)
}

pub fn cryptsetup(line: &str) -> Result<Vec<u8>> {
    checked(line, attempt(line)?)
}

/// Fails unless this machine can map an encrypted device.
pub fn check_support() -> Result<()> {
    let probe = || {
        let (file, name) = (MemoryFile::new(vec![0; 1 << 20])?, crate::random_hex()?);
        let (file, name) = (file.path(), format!("nacre-probe-{name:.16}"));
        cryptsetup(&format!("open --type plain {CIPHER} --key-file {file} {file} {name}"))?;
        cryptsetup(&format!("close --deferred {name}"))
    };
    probe().map(drop).context(
        "this machine cannot encrypt disks, which needs root, cryptsetup 2.4 and the kernel module dm_crypt",
    )
}

/// A header, by the path of its device or file.
pub struct Header(pub String);

impl Header {
    /// Creates a header in memory. `names` are the options for its UUID and labels.
    pub fn create(names: &str, sector_bytes: u64, keys: &DiskKeys) -> Result<MemoryFile> {
        let key = MemoryFile::new(keys.passphrases.first().context("the monitors have no key")?)?;
        let file = MemoryFile::new([])?;
        file.0.set_len(2 * HEADER_BYTES)?;
        cryptsetup(&format!(
            "luksFormat {} --type luks2 {CIPHER} {KDF} {names} --sector-size {sector_bytes} \
             --luks2-metadata-size 16k --luks2-keyslots-size 4M --offset {} --key-slot {} --key-file {}",
            file.path(),
            HEADER_BYTES / 512,
            OWN_SLOTS.start,
            key.path()
        ))?;
        Header(file.path()).update(keys)?;
        Ok(file)
    }

    fn metadata(&self) -> Result<Value> {
        Ok(serde_json::from_slice(&cryptsetup(&format!(
            "luksDump --dump-json-metadata {}",
            self.0
        ))?)?)
    }

    /// The passphrases as the recovery key has encrypted them.
    pub fn wrapped(&self) -> Result<Vec<String>> {
        let metadata = self.metadata()?;
        let all = own_tokens(&metadata).filter_map(|(_, token)| token["wrapped"].as_array());
        Ok(all.flatten().filter_map(|one| Some(one.as_str()?.to_owned())).collect())
    }

    /// Runs `cryptsetup open`, and returns false if the passphrase is wrong.
    fn opens(arguments: &str, passphrase: &str) -> Result<bool> {
        let key = MemoryFile::new(passphrase)?;
        match attempt(&format!("open {arguments} --key-file {}", key.path()))? {
            output if output.status.code() == Some(EXIT_WRONG_PASSPHRASE) => Ok(false),
            output => checked("open", output).map(|_| true),
        }
    }

    /// Maps the device under `name`. Returns false if the passphrase is wrong.
    pub fn map(&self, device: &Path, name: &str, passphrase: &str) -> Result<bool> {
        let detached = if Path::new(&self.0) == device {
            String::new()
        } else {
            format!("--header {}", self.0)
        };
        // With the volume key in the kernel's keyring, a resize would need the passphrase.
        let options = "--allow-discards --disable-keyring";
        Header::opens(&format!("{} {name} {detached} {options}", device.display()), passphrase)
    }

    fn slot_of(&self, slots: &[u32], passphrase: &str) -> Result<Option<u32>> {
        for &slot in slots {
            if Header::opens(
                &format!("{} --test-passphrase --key-slot {slot}", self.0),
                passphrase,
            )? {
                return Ok(Some(slot));
            }
        }
        Ok(None)
    }

    /// Gives the header exactly these keys. Everything new is written before anything old goes, so
    /// the monitors and the recovery key can both open it after an interruption at any step.
    pub fn update(&self, keys: &DiskKeys) -> Result<()> {
        ensure!(!keys.passphrases.is_empty(), "the monitors have no key");
        let (path, before) = (&self.0, self.metadata()?);
        let (used, mut free): (Vec<u32>, Vec<u32>) =
            OWN_SLOTS.partition(|slot| before["keyslots"].get(slot.to_string()).is_some());
        let known = keys.passphrases.iter().chain(&keys.unwrapped);
        let mut opening = known.filter(|one| self.slot_of(&used, one).is_ok_and(|it| it.is_some()));
        let old = MemoryFile::new(opening.next().context("no known key opens its header")?)?;
        let mut kept = Vec::new();
        for passphrase in &keys.passphrases {
            let mut slot = self.slot_of(&used, passphrase)?;
            if slot.is_none() {
                let (new, free) =
                    (MemoryFile::new(passphrase)?, free.pop().context("no slot is free")?);
                let (new, old) = (new.path(), old.path());
                cryptsetup(&format!(
                    "luksAddKey {path} {new} {KDF} --key-slot {free} --key-file {old}"
                ))?;
                slot = self.slot_of(&[free], passphrase)?;
            }
            kept.push(slot.context("the new key was not added")?);
        }
        let token = json!({"type": TOKEN_TYPE, "keyslots": [], "wrapped": keys.wrapped});
        if own_tokens(&before).all(|(_, old)| *old != token) {
            let file = MemoryFile::new(token.to_string())?;
            cryptsetup(&format!("token import {path} --json-file {}", file.path()))?;
        }
        for (id, _) in own_tokens(&before).filter(|(_, old)| **old != token) {
            cryptsetup(&format!("token remove {path} --token-id {id}"))?;
        }
        let remaining = MemoryFile::new(&keys.passphrases[0])?;
        for slot in used.iter().filter(|slot| !kept.contains(slot)) {
            cryptsetup(&format!("luksKillSlot {path} {slot} --key-file {}", remaining.path()))?;
        }
        Ok(())
    }
}

fn own_tokens(metadata: &Value) -> impl Iterator<Item = (&String, &Value)> {
    let all = metadata["tokens"].as_object().into_iter().flatten();
    all.filter(|(_, token)| token["type"] == TOKEN_TYPE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rotation_leaves_the_new_key_and_an_operator_s_own() {
        let keys = |all: &[&str]| {
            let passphrases = Vec::from_iter(all.iter().map(ToString::to_string));
            DiskKeys {
                wrapped: passphrases.clone(),
                passphrases,
                unwrapped: Vec::new(),
                unconfirmed: None,
            }
        };
        let file = Header::create("", 4096, &keys(&["old"])).unwrap();
        let [old, own] = ["old", "own"].map(|key| MemoryFile::new(key).unwrap());
        let (header, path) = (Header(file.path()), file.path());
        cryptsetup(&format!("luksAddKey {path} {} {KDF} --key-file {}", own.path(), old.path()))
            .unwrap();
        let opens = |key| Header::opens(&format!("{path} --test-passphrase"), key).unwrap();
        assert!(header.update(&keys(&["new"])).is_err());
        header.update(&keys(&["new", "old"])).unwrap();
        assert_eq!(["old", "new", "own"].map(opens), [true; 3]);
        header.update(&keys(&["new"])).unwrap();
        assert_eq!(["old", "new", "own"].map(opens), [false, true, true]);
        assert_eq!(header.wrapped().unwrap(), ["new"]);
    }
}
