//! What a disk holds, so that nothing is overwritten that nobody has named.
//!
//! `wipefs` lists all signatures that util-linux knows, at both ends of a device (`blkid -p` would
//! name one, and none where there are several). To that come what partitions hold, stores of
//! Nacre's own, a partition table whose first copy is gone, and data that nothing recognizes: an
//! encrypted disk without a header looks like noise.

use super::devices::{BlockDevice, loop_device_of, read_partitions_again};
use super::signature::NAME_PREFIX;
use super::{EncryptedLabel, FileDisk, Label, OpenDiskError};
use crate::host::system_program;
use nacre_store::{OpenError, inspect};
use std::collections::BTreeSet;
use std::fmt;
use std::fs::{File, OpenOptions};
use std::io::{self, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

/// What is wiped at each end: every signature that is known lies there.
const WIPED_BYTES: u64 = 8 << 20;
/// What is looked at, at each end, for data of no known kind.
const LOOKED_AT_BYTES: u64 = 1 << 20;

/// One thing found on a disk.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Content {
    /// Type and label, in letters that no shell minds: `ext4:backup`.
    pub name: String,
    /// The same for people, with what else is known.
    pub about: String,
}

/// All that was found on a disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Contents {
    pub path: PathBuf,
    pub found: Vec<Content>,
}

impl Contents {
    /// Looks, and changes nothing.
    pub fn of(path: &Path) -> Result<Contents, OpenDiskError> {
        let mut found = signatures(path, u64::MAX)?;
        for partition in BlockDevice::at(path).map(|device| device.partitions()).unwrap_or_default()
        {
            let at = partition.path();
            let store = match own_store(&at)? {
                OwnStore::Whole(store) => Some(store),
                OwnStore::None | OwnStore::Unfinished => None,
            };
            for content in signatures(&at, u64::MAX)?.into_iter().chain(store) {
                let about = format!("{} on {}", content.about, at.display());
                found.insert(Content { about, ..content });
            }
        }
        if is_being_encrypted(path) {
            found.retain(|it| {
                !it.name.starts_with("crypto_LUKS") && !it.name.starts_with(NAME_PREFIX)
            });
        }
        match own_store(path)? {
            OwnStore::Whole(store) => {
                found.insert(store);
            }
            // Whoever began to format it has looked before.
            OwnStore::Unfinished => {}
            OwnStore::None if found.is_empty() => found.extend(unknown_data(path)?),
            OwnStore::None => {}
        }
        if found.iter().any(|content| content.name.starts_with("nacre")) {
            // A store's signature is part of it.
            found.retain(|content| !content.name.starts_with(NAME_PREFIX));
        }
        Ok(Contents { path: path.into(), found: found.into_iter().collect() })
    }

    /// Whether nothing was found, so that the disk may be used without naming anything.
    pub fn is_empty(&self) -> bool {
        self.found.is_empty()
    }

    /// What somebody must say who wants it gone.
    pub fn name(&self) -> String {
        let names: BTreeSet<&str> =
            self.found.iter().map(|content| content.name.as_str()).collect();
        names.into_iter().collect::<Vec<_>>().join(",")
    }

    /// Refuses unless nothing is there, or all of it was named.
    pub fn check(&self, named: Option<&str>) -> Result<(), OpenDiskError> {
        if self.is_empty() || named == Some(&self.name()) {
            return Ok(());
        }
        let (path, contents, name) = (self.path.clone(), self.to_string(), self.name());
        Err(OpenDiskError::Holds { path, contents, name })
    }
}

impl fmt::Display for Contents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let about: Vec<&str> = self.found.iter().map(|content| content.about.as_str()).collect();
        f.write_str(&about.join("; "))
    }
}

impl FileDisk {
    /// Wipes what the disk holds if `named` names all of it; refuses if it does not.
    pub fn clear(&mut self, named: Option<&str>) -> Result<(), OpenDiskError> {
        self.clear_to(named, &[])
    }

    /// Like [`FileDisk::clear`], and the same write leaves `head` at the disk's start.
    pub fn clear_to(&mut self, named: Option<&str>, head: &[u8]) -> Result<(), OpenDiskError> {
        let path = self.path.canonicalize().unwrap_or_else(|_| self.path.clone());
        if let Some(device) = loop_device_of(&path) {
            let holder = device.path().display().to_string();
            return Err(OpenDiskError::InUse { path, holder });
        }
        let contents = Contents::of(&path)?;
        contents.check(named)?;
        // An interrupted format leaves a label, and perhaps a store that was never used.
        if contents.is_empty()
            && Label::read(self).is_none()
            && head.is_empty()
            && !is_being_encrypted(&path)
        {
            return self.release_reservation();
        }
        if Label::read(self).is_some() {
            self.check_no_heartbeat()?;
        } else if super::EncryptedLabel::of(&path).is_some_and(|label| label.ready) {
            self.check_no_encrypted_heartbeat()?;
        }
        self.release_reservation()?;
        let failed = |source| OpenDiskError::Open { path: path.clone(), source };
        wipe_ends(&path, head).map_err(failed)?;
        read_partitions_again(&self.file);
        // Whatever were left would come back to life one day.
        let left = Contents::of(&path)?;
        match left.is_empty() {
            true => Ok(()),
            false => Err(failed(io::Error::other(format!("it was wiped, but still holds {left}")))),
        }
    }
}

/// By the plain file, whose last sectors need not fill a block.
fn wipe_ends(path: &Path, head: &[u8]) -> io::Result<()> {
    let mut file = OpenOptions::new().read(true).write(true).open(path)?;
    let length = file.seek(SeekFrom::End(0))?;
    let zeros = vec![0; WIPED_BYTES.min(length) as usize];
    for offset in [length - zeros.len() as u64, 0] {
        file.seek(SeekFrom::Start(offset))?;
        let head = if offset == 0 { head } else { &[] };
        file.write_all(&[head, &zeros[head.len()..]].concat())?;
        file.sync_all()?;
    }
    Ok(())
}

/// What util-linux finds before the offset `end`.
pub(super) fn signatures(path: &Path, end: u64) -> Result<BTreeSet<Content>, OpenDiskError> {
    let failed = |reason: String| OpenDiskError::Look { path: path.into(), reason };
    let output = system_program("wipefs")
        .args(["--noheadings", "--parsable", "--output", "OFFSET,TYPE,UUID,LABEL", "--"])
        .arg(path)
        .env("LC_ALL", "C.UTF-8")
        .output()
        .map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => {
                failed("the program wipefs is missing; install the package util-linux".into())
            }
            _ => failed(format!("cannot run wipefs: {error}")),
        })?;
    if !output.status.success() {
        return Err(failed(String::from_utf8_lossy(&output.stderr).trim().to_string()));
    }
    let text = String::from_utf8_lossy(&output.stdout);
    let is_behind = |offset: &str| {
        u64::from_str_radix(offset.trim_start_matches("0x"), 16).is_ok_and(|offset| offset >= end)
    };
    let lines = text.lines().filter_map(|line| line.split_once(','));
    let lines = lines.filter(|(offset, _)| !is_behind(offset));
    let mut found: BTreeSet<Content> = lines.filter_map(|(_, line)| signature(line)).collect();
    if found.iter().any(|content| content.name == "gpt") {
        // Written beside each GPT, to keep old programs off.
        found.retain(|content| content.name != "PMBR");
    }
    Ok(found)
}

/// One line of wipefs: `ext4,20047d69-8cf4,my\x20backup`.
fn signature(line: &str) -> Option<Content> {
    let mut fields = line.splitn(3, ',').map(unescape);
    let kind = fields.next().filter(|kind| !kind.is_empty())?;
    let (uuid, label) = (fields.next().unwrap_or_default(), fields.next().unwrap_or_default());
    let name = match label.is_empty() {
        true => plain(&kind),
        false => format!("{}:{}", plain(&kind), plain(&label)),
    };
    let label = if label.is_empty() { String::new() } else { format!(" {label:?}") };
    let uuid = if uuid.is_empty() { String::new() } else { format!(" (uuid {uuid})") };
    Some(Content { name, about: format!("{kind}{label}{uuid}") })
}

/// wipefs writes bytes that would break its lines as `\x20`.
fn unescape(field: &str) -> String {
    let mut parts = field.split("\\x");
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        match part.get(..2).and_then(|digits| u8::from_str_radix(digits, 16).ok()) {
            Some(byte) => {
                bytes.push(byte);
                bytes.extend_from_slice(&part.as_bytes()[2..]);
            }
            None => bytes.extend_from_slice(format!("\\x{part}").as_bytes()),
        }
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

/// A label may hold anything: here it gets letters that can be typed, and none that separates.
fn plain(text: &str) -> String {
    text.chars()
        .map(|c| if c.is_ascii_alphanumeric() || "._-".contains(c) { c } else { '_' })
        .collect()
}

fn is_being_encrypted(path: &Path) -> bool {
    EncryptedLabel::of(path).is_some_and(|label| !label.ready)
}

enum OwnStore {
    None,
    /// Formatting began and did not end: there is nothing in it yet.
    Unfinished,
    Whole(Content),
}

fn own_store(path: &Path) -> Result<OwnStore, OpenDiskError> {
    let whole = |name: String, about: String| Ok(OwnStore::Whole(Content { name, about }));
    let mut disk = FileDisk::look(path)?;
    let label = Label::read(&mut disk);
    if label.as_ref().is_some_and(|label| !label.ready) || is_being_encrypted(path) {
        return Ok(OwnStore::Unfinished);
    }
    match inspect(&mut disk) {
        Ok(store) => {
            let osd = store.osd_id();
            let parts = if label.is_some() { "store, index and keys" } else { "store" };
            whole(
                format!("nacre:{osd}"),
                format!("the {parts} of {osd} of the Nacre cluster {}", store.fsid),
            )
        }
        Err(OpenError::NotNacre { .. }) => Ok(OwnStore::None),
        Err(OpenError::HalfFormatted { .. }) => Ok(OwnStore::Unfinished),
        // Too small for a superblock, or damaged: reading the ends tells.
        Err(OpenError::Disk(_)) => Ok(OwnStore::None),
        Err(error) => whole("nacre".into(), format!("a Nacre store ({error})")),
    }
}

/// Data at either end that no signature belongs to. What a device gives back for blocks without
/// data is one byte all over.
fn unknown_data(path: &Path) -> Result<Option<Content>, OpenDiskError> {
    const GPT: &[u8] = b"EFI PART";
    let failed = |error| OpenDiskError::Look {
        path: path.into(),
        reason: format!("cannot read it: {error}"),
    };
    let ends = read_ends(path).map_err(failed)?;
    // Its header is in the second sector, its copy in the last; sectors have 512 or 4096 bytes.
    if ends.iter().any(|end| end.chunks(512).any(|sector| sector.starts_with(GPT))) {
        return Ok(Some(Content {
            name: "gpt".into(),
            about: "a damaged partition table (gpt)".into(),
        }));
    }
    let data = ends.iter().any(|end| end.iter().any(|byte| Some(byte) != end.first()));
    Ok(data.then(|| Content { name: "data".into(), about: "data of no known kind".into() }))
}

/// To the last byte, which need not fill a block.
fn read_ends(path: &Path) -> io::Result<[Vec<u8>; 2]> {
    let mut file = File::open(path)?;
    let length = file.seek(SeekFrom::End(0))?;
    let mut ends = [0, 1].map(|_| vec![0; LOOKED_AT_BYTES.min(length) as usize]);
    file.read_exact_at(&mut ends[0], 0)?;
    file.read_exact_at(&mut ends[1], length - LOOKED_AT_BYTES.min(length))?;
    Ok(ends)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_read_whole_and_named_in_letters_that_can_be_typed() {
        let content = signature(r#"swap,9f4d7b84,a,b\x20"$(rm)"\xc3\xa9"#).unwrap();
        assert_eq!(content.name, "swap:a_b____rm___");
        assert_eq!(content.about, r#"swap "a,b \"$(rm)\"é" (uuid 9f4d7b84)"#);
        assert_eq!(
            signature("dos,,").unwrap(),
            Content { name: "dos".into(), about: "dos".into() }
        );
        assert_eq!(signature(""), None);
    }
}
