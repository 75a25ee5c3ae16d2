//! The kernel's table of mounts, `/proc/PID/mountinfo`: what lies on a path now.
//!
//! Nothing else is believed about a path. A line that cannot be read is an error, never "not
//! mounted".

use crate::{Device, Kind, Refusal};
use nacre_os::mountinfo;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::{fs, io};

/// One mount.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Mount {
    pub id: u64,
    /// The mount that this one lies on.
    pub parent: u64,
    /// The file system's device number. btrfs has made-up ones: see [`Mount::shows`].
    pub number: (u32, u32),
    /// Which folder or file of the file system is mounted.
    pub root: PathBuf,
    pub target: PathBuf,
    /// Options of this mount, not of its file system: `rw,nosuid,relatime`.
    pub options: String,
    pub file_system: String,
    pub source: PathBuf,
}

impl Mount {
    /// Whether this is the file system on a device.
    pub fn shows(&self, device: (u32, u32)) -> bool {
        self.number == device || (self.number.0 == 0 && number_of(&self.source) == Some(device))
    }

    /// The device that keeps this mount busy, and is kept busy by it: of the file system, or the
    /// one whose node is mounted.
    pub(crate) fn device(&self) -> (u32, u32) {
        let node = || Path::new("/dev").join(self.root.strip_prefix("/").unwrap_or(&self.root));
        let of_node = (self.file_system == "devtmpfs").then(|| number_of(&node())).flatten();
        of_node.unwrap_or(self.number)
    }

    /// Whether it shows a device's file system or the device itself.
    pub(crate) fn uses(&self, device: (u32, u32)) -> bool {
        self.shows(device) || self.device() == device
    }

    /// Whether this mount has the option `ro`. The file system below it may be read-only without
    /// that.
    pub fn read_only(&self) -> bool {
        self.options.split(',').any(|option| option == "ro")
    }

    /// What it is, for a refusal.
    pub fn described(&self) -> String {
        format!("{} of {}", self.file_system, self.source.display())
    }
}

/// The number of the block device at a path below `/dev`. Looks nowhere else: another path may lie
/// on a file system that does not answer.
fn number_of(path: &Path) -> Option<(u32, u32)> {
    if !path.starts_with("/dev") {
        return None;
    }
    let meta = fs::metadata(path).ok().filter(|meta| meta.file_type().is_block_device())?;
    Some((rustix::fs::major(meta.rdev()), rustix::fs::minor(meta.rdev())))
}

/// All mounts of one mount namespace.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Table(Vec<Mount>);

impl Table {
    /// The mounts that this process sees.
    pub fn read() -> Result<Table, Refusal> {
        let text = fs::read("/proc/self/mountinfo")
            .map_err(|error| Refusal::internal("cannot read the mount table", error))?;
        Table::parse(&text).map_err(|error| Refusal::internal("/proc/self/mountinfo", error))
    }

    /// The mounts that another process sees.
    pub fn of_process(process: u32) -> io::Result<Table> {
        Table::parse(&fs::read(format!("/proc/{process}/mountinfo"))?)
    }

    /// Reads the text of a `mountinfo` file. `InvalidData` if any line is no mount.
    pub fn parse(text: &[u8]) -> io::Result<Table> {
        mountinfo::parse(text).map(|line| line.map(mount)).collect::<io::Result<_>>().map(Table)
    }

    /// All mounts in the kernel's order, those included that others cover.
    pub fn mounts(&self) -> &[Mount] {
        &self.0
    }

    /// All that lies on this very path, one above the other.
    pub fn layers(&self, path: &Path) -> impl Iterator<Item = &Mount> {
        self.0.iter().filter(move |mount| mount.target == path)
    }

    /// What somebody sees who goes to this path: the layer that no other one lies on.
    pub fn top(&self, path: &Path) -> Option<&Mount> {
        let covered = |mount: &Mount| {
            self.layers(path).any(|other| other.parent == mount.id && other.id != mount.id)
        };
        self.layers(path).filter(|mount| !covered(mount)).last()
    }

    /// The mount that a path lies in.
    pub fn containing(&self, path: &Path) -> Option<&Mount> {
        path.ancestors().find_map(|folder| self.top(folder))
    }

    /// Mounts on folders below a path.
    pub fn below(&self, path: &Path) -> impl Iterator<Item = &Mount> {
        self.0.iter().filter(move |mount| mount.target != path && mount.target.starts_with(path))
    }

    /// A writable mount of a device's whole file system that no other mount covers.
    pub(super) fn writable(&self, device: (u32, u32)) -> Option<&Mount> {
        let whole = self.0.iter().filter(|mount| mount.shows(device) && !mount.read_only());
        let visible = whole.filter(|mount| self.top(&mount.target) == Some(*mount));
        // The root of a btrfs subvolume is not `/`.
        visible.min_by_key(|mount| mount.root.as_os_str().len())
    }

    /// Refuses unless a path shows a device's file system.
    pub(super) fn expect(&self, path: &Path, device: &Device) -> Result<&Mount, Refusal> {
        let name = &device.name;
        match self.top(path) {
            Some(mount) if mount.shows(device.number) => Ok(mount),
            Some(mount) => Err(Refusal::new(
                Kind::InUse,
                format!(
                    "{} does not show volume '{name}' but {}: unmount that first",
                    path.display(),
                    mount.described()
                ),
            )),
            None => Err(Refusal::new(
                Kind::NotFound,
                format!("volume '{name}' is not mounted on {}", path.display()),
            )),
        }
    }
}

fn mount(line: mountinfo::Mount) -> Mount {
    let mountinfo::Mount { id, parent, device, root, target, options, file_system, source, .. } =
        line;
    Mount { id, parent, number: device, root, target, options, file_system, source }
}

/// Whether a path is the same place as another one, seen from a root that lies above it, as in a
/// container that shows its host's files at `/host`.
pub(super) fn ends_with(path: &Path, place: &Path) -> bool {
    path.as_os_str().as_bytes().ends_with(place.as_os_str().as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &str = "\
28 1 254:0 / / rw,relatime - ext4 /dev/vda rw,discard
40 28 7:0 / /srv/a\\040b\\134c rw,relatime shared:7 master:1 - ext4 /dev/loop0 rw
41 40 7:1 / /srv/a\\040b\\134c ro,nosuid propagate_from:2 - xfs /dev/loop1 rw,nouuid
42 41 7:2 /sub /srv/a\\040b\\134c/below rw - ext4 /dev/loop2 rw
43 28 0:44 / /empty rw - tmpfs  rw
";

    #[test]
    fn a_path_shows_its_uppermost_layer() {
        let table = Table::parse(TABLE.as_bytes()).unwrap();
        let path = Path::new("/srv/a b\\c");
        assert_eq!(table.layers(path).count(), 2);
        let top = table.top(path).unwrap();
        assert_eq!((top.number, top.read_only()), ((7, 1), true));
        assert_eq!(top.file_system, "xfs");
        let below: Vec<_> = table.below(path).map(|mount| mount.root.clone()).collect();
        assert_eq!(below, [Path::new("/sub")]);
        assert!(table.top(Path::new("/srv")).is_none());
        assert_eq!(table.containing(Path::new("/srv/x")).unwrap().number, (254, 0));
        assert_eq!(table.containing(&path.join("file")).unwrap().number, (7, 1));
    }

    #[test]
    fn the_order_of_lines_does_not_decide_which_layer_is_uppermost() {
        let mut lines: Vec<&str> = TABLE.lines().collect();
        lines.reverse();
        let table = Table::parse(lines.join("\n").as_bytes()).unwrap();
        assert_eq!(table.top(Path::new("/srv/a b\\c")).unwrap().number, (7, 1));
    }

    #[test]
    fn a_line_that_is_no_mount_is_an_error() {
        for bad in ["x", "1 2 3:4 / /a rw", "1 2 3 / /a rw - ext4 /dev/a rw", "1 2 3:4 / /a rw -"] {
            assert!(Table::parse(bad.as_bytes()).is_err(), "{bad}");
        }
    }

    proptest::proptest! {
        #[test]
        fn any_bytes_are_a_table_or_an_error(bytes: Vec<u8>) {
            let _ = Table::parse(&bytes);
        }
    }
}
