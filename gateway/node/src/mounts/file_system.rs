//! The file systems that volumes can have, and the programs that make, check and grow them.

use super::offline_resize;
use crate::program::{Output, run};
use crate::{Device, Kind, Refusal};
use std::fmt;
use std::path::Path;
use std::str::FromStr;

// Every feature of a new file system is named, because the defaults of mkfs follow the newest
// kernels, and a volume must mount on Linux 5.10.
const EXT4_FEATURES: &str = "none,has_journal,ext_attr,resize_inode,dir_index,filetype,extent,\
    64bit,flex_bg,sparse_super,large_file,huge_file,dir_nlink,extra_isize,metadata_csum";
const XFS_FEATURES: &[(&str, &str)] = &[
    ("-m", "crc=1"),
    ("-m", "finobt=1"),
    ("-m", "reflink=1"),
    ("-m", "rmapbt=0"),
    ("-m", "bigtime=1"),
    ("-m", "inobtcount=1"),
    ("-m", "metadir=0"),
    ("-i", "sparse=1"),
    ("-i", "nrext64=0"),
    ("-i", "exchange=0"),
    ("-n", "parent=0"),
];
const BTRFS_FEATURES: &[(&str, &str)] = &[
    // Before version 6.7 the default is the page size, which a node with smaller pages cannot mount.
    ("-s", "4096"),
    ("-O", "extref"),
    ("-O", "skinny-metadata"),
    ("-O", "no-holes"),
    ("-O", "^block-group-tree"),
    ("-O", "^raid-stripe-tree"),
    ("-O", "^squota"),
];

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

    /// The size of the smallest volume that can be formatted with it.
    pub fn bytes_min(self) -> u64 {
        match self {
            FileSystem::Ext4 => 1 << 20,
            FileSystem::Xfs => 300 << 20,
            FileSystem::Btrfs => 109 << 20,
        }
    }

    /// `OutOfRange` if a volume of this size is too small to be formatted with it.
    pub fn check_size(self, bytes: u64) -> Result<(), Refusal> {
        if bytes >= self.bytes_min() {
            return Ok(());
        }
        let message: String = format!(
            "{self} needs a volume of at least {} MiB, not {bytes} bytes: use a larger size, or \
             another file system",
            self.bytes_min() >> 20
        );
        Err(Refusal::new(Kind::OutOfRange, message))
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
            let message =
                format!("'{name}' is not a supported file system: use ext4, xfs or btrfs");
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
                let fixed = ["-q", "-F", "-m", "0", "-e", "remount-ro", "-O", EXT4_FEATURES];
                run("mkfs.ext4", fixed.into_iter().chain(["-E", how, node]))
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
        FileSystem::Xfs => mkfs("mkfs.xfs", XFS_FEATURES, node).await?,
        FileSystem::Btrfs => mkfs("mkfs.btrfs", BTRFS_FEATURES, node).await?,
    };
    output.success()?;
    run("sync", [node]).await?.success().map(drop)
}

/// Runs `mkfs.xfs` or `mkfs.btrfs` with those features that it knows. An older version rejects a
/// newer feature by name before it writes anything, and could not have enabled it.
async fn mkfs(program: &str, features: &[(&str, &str)], node: &str) -> Result<Output, Refusal> {
    let mut features: Vec<(&str, &str)> = features.to_vec();
    loop {
        let named = features.iter().flat_map(|(flag, feature)| [*flag, *feature]);
        let arguments: Vec<&str> = named.chain(["-q", "-f", "-K", node]).collect();
        let mut output: Output = run(program, &arguments).await?;
        if output.code != 0 && output.err.contains("cannot check mount status") {
            output = run_without_mount_table(program, &arguments).await?;
        }
        let said: &str = output.err.lines().next().unwrap_or_default();
        let unknown: bool = said.contains("unknown option") || said.contains("nrecognized");
        match features.iter().position(|(_, feature)| said.contains(feature)) {
            Some(rejected) if output.code != 0 && unknown => drop(features.remove(rejected)),
            _ => return Ok(output),
        }
    }
}

/// `mkfs.btrfs` examines the device of every mount, and gives up if another volume's is dead. With
/// an empty table it still opens its device exclusively, which the kernel refuses for a mounted one.
async fn run_without_mount_table(program: &str, arguments: &[&str]) -> Result<Output, Refusal> {
    let script: &str = r#"mount --bind /dev/null /proc/$$/mounts && exec "$0" "$@""#;
    let words: [&str; 6] = ["--mount", "--propagation=slave", "sh", "-c", script, program];
    run("unshare", words.iter().chain(arguments)).await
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
            tracing::warn!("'{}' repaired the file system: {}", output.line, output.out.trim());
            Ok(())
        }
        code if code & 4 != 0 => Err(Refusal::new(
            Kind::Internal,
            format!(
                "the file system on {} is damaged, and needs manual repair: take a snapshot of the \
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
    // After a refusal of this kind, the kubelet still mounts the volume for new pods.
    if output.code != 0 && output.err.contains("Permission denied to resize") {
        return Err(Refusal::new(Kind::InUse, offline_resize::advice(device).await?));
    }
    let advice = "the next mount tries again";
    let refusal =
        |failure: Refusal| Refusal::new(Kind::InUse, format!("{}: {advice}", failure.message));
    output.success().map(drop).map_err(refusal)
}

/// Programs get paths as words.
pub(super) fn path(path: &Path) -> Result<&str, Refusal> {
    path.to_str().ok_or_else(|| {
        Refusal::new(Kind::Invalid, format!("{}: a path must be UTF-8", path.display()))
    })
}
