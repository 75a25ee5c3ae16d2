//! The file systems that volumes can have, and the programs that make, check and grow them.

use crate::program::run;
use crate::{Device, Kind, Refusal};
use std::fmt;
use std::path::Path;
use std::str::FromStr;

/// A kind of file system that a volume can be formatted with and mounted as.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum FileSystem {
    #[default]
    Ext4,
    Xfs,
    Btrfs,
}

impl FileSystem {
    /// Every kind there is; names are parsed by looking through them.
    pub const ALL: [FileSystem; 3] = [FileSystem::Ext4, FileSystem::Xfs, FileSystem::Btrfs];

    /// The word for it in `mount -t`, in the table of mounts, and in the parameter `fstype`.
    pub fn name(self) -> &'static str {
        match self {
            FileSystem::Ext4 => "ext4",
            FileSystem::Xfs => "xfs",
            FileSystem::Btrfs => "btrfs",
        }
    }
}

impl fmt::Display for FileSystem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for FileSystem {
    type Err = Refusal;

    fn from_str(name: &str) -> Result<FileSystem, Refusal> {
        FileSystem::ALL.into_iter().find(|kind| kind.name() == name).ok_or_else(|| {
            let message = format!("'{name}' is no file system for volumes: ext4, xfs or btrfs");
            Refusal::new(Kind::Invalid, message)
        })
    }
}

/// What lies on a device.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Found {
    /// No signature that is known. The device need not be blank.
    Nothing,
    FileSystem(FileSystem),
    /// Something else, in words.
    Other(String),
}

/// Looks for signatures on a device. An answer that could mean two things is an error, and so is
/// one that did not come about.
pub(super) async fn identify(device: &Path) -> Result<Found, Refusal> {
    let output = run("blkid", ["-p", "-o", "export", path(device)?]).await?;
    let value =
        |name: &str| output.out.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
    match output.code {
        // A device that cannot be read ends like one without signatures, but not in silence.
        2 if output.err.trim().is_empty() => Ok(Found::Nothing),
        0 => Ok(match (value("TYPE"), value("PTTYPE")) {
            (Some(name), _) => match name.parse() {
                Ok(kind) => Found::FileSystem(kind),
                Err(_) => Found::Other(name.to_owned()),
            },
            (None, Some(kind)) => Found::Other(format!("partition table ({kind})")),
            (None, None) => Found::Other("signature of an unknown kind".to_owned()),
        }),
        8 => Err(Refusal::new(
            Kind::Invalid,
            format!(
                "{} has signatures of more than one file system: 'wipefs {0}' lists them, and \
                 removes the one that is wrong",
                device.display()
            ),
        )),
        _ => Err(output.refusal()),
    }
}

/// Makes a file system. `blank`: nothing was ever written to the volume, so that zeroes need not be
/// written either.
pub(super) async fn make(kind: FileSystem, device: &Path, blank: bool) -> Result<(), Refusal> {
    let node = path(device)?;
    let output = match kind {
        FileSystem::Ext4 => {
            let ext4 = |how: &'static str| {
                // No blocks for root alone; a damaged file system takes no more writes.
                run("mkfs.ext4", ["-q", "-F", "-m", "0", "-e", "remount-ro", "-E", how, node])
            };
            let lazy = "nodiscard,lazy_itable_init=1,lazy_journal_init=1";
            if blank {
                let output = ext4("nodiscard,assume_storage_prezeroed=1").await?;
                // Before e2fsprogs 1.47.
                if output.err.contains("Bad option") { ext4(lazy).await? } else { output }
            } else {
                ext4(lazy).await?
            }
        }
        FileSystem::Xfs => run("mkfs.xfs", ["-q", "-f", "-K", node]).await?,
        FileSystem::Btrfs => run("mkfs.btrfs", ["-q", "-f", "-K", node]).await?,
    };
    output.success()?;
    run("sync", [node]).await?.success().map(drop)
}

/// Mends what can be mended without a person. xfs and btrfs do that when they are mounted.
pub(super) async fn check(kind: FileSystem, device: &Path) -> Result<(), Refusal> {
    if kind != FileSystem::Ext4 {
        return Ok(());
    }
    let output = run("e2fsck", ["-p", path(device)?]).await?;
    match output.code {
        0 => Ok(()),
        // 1: mended. 2: mended, and to be mounted anew, as it will be.
        1..4 => {
            tracing::warn!("'{}' mended the file system: {}", output.line, output.out.trim());
            Ok(())
        }
        code if code & 4 != 0 => Err(Refusal::new(
            Kind::Internal,
            format!(
                "the file system on {} is damaged, and needs a person: take a snapshot of the \
                 volume, then run 'e2fsck {0}'. It said: {}",
                device.display(),
                output.out.trim().replace('\n', " ")
            ),
        )),
        _ => Err(output.refusal()),
    }
}

/// Options that `mount` always gets.
pub(super) fn options(kind: FileSystem, read_only: bool) -> &'static [&'static str] {
    match (kind, read_only) {
        (FileSystem::Ext4 | FileSystem::Btrfs, false) => &[],
        (FileSystem::Ext4 | FileSystem::Btrfs, true) => &["ro"],
        // A clone beside its source has the same UUID.
        (FileSystem::Xfs, false) => &["nouuid"],
        (FileSystem::Xfs, true) => &["nouuid", "ro"],
    }
}

/// Makes a mounted file system as large as its device. One that is changes nothing.
pub(super) async fn grow(kind: FileSystem, device: &Device, target: &Path) -> Result<(), Refusal> {
    let output = match kind {
        FileSystem::Ext4 => run("resize2fs", [path(&device.path)?]).await?,
        FileSystem::Xfs => run("xfs_growfs", ["-d", path(target)?]).await?,
        FileSystem::Btrfs => run("btrfs", ["filesystem", "resize", "max", path(target)?]).await?,
    };
    output.success().map(drop)
}

/// Programs get paths as words.
pub(super) fn path(path: &Path) -> Result<&str, Refusal> {
    path.to_str().ok_or_else(|| {
        Refusal::new(Kind::Invalid, format!("{}: a path must be UTF-8", path.display()))
    })
}
