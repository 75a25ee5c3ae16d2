//! What is mounted where, as `/proc/self/mountinfo` has it (proc_pid_mountinfo(5)).

use nacre_os::mountinfo::{self, Mount};
use std::io;
use std::path::Path;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Mounted {
    pub kind: String,
    pub source: String,
    pub device_major: u32,
    pub device_minor: u32,
    /// Of the file system, not only of this bind mount.
    pub is_read_only: bool,
}

impl Mounted {
    /// The name of its connection in fusectl: the device number in the kernel's own form.
    pub fn connection(&self) -> u32 {
        self.device_major << 20 | self.device_minor
    }
}

/// The uppermost mount on exactly this path.
pub(super) fn find(path: &Path) -> io::Result<Option<Mounted>> {
    Ok(uppermost(mountinfo::read()?, path))
}

fn uppermost(table: Vec<Mount>, path: &Path) -> Option<Mounted> {
    // Later ones lie over earlier ones.
    let mount = table.into_iter().rfind(|mount| mount.target.as_os_str() == path.as_os_str())?;
    Some(Mounted {
        kind: mount.file_system,
        source: mount.source.to_string_lossy().into_owned(),
        device_major: mount.device.0,
        device_minor: mount.device.1,
        is_read_only: mount.super_options.split(',').next() == Some("ro"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_uppermost_of_a_path_is_found() {
        let uppermost =
            |table: &[u8], path| uppermost(mountinfo::parse(table).flatten().collect(), path);
        let table = b"22 1 8:1 / / rw - ext4 /dev/sda1 rw\n\
            40 22 0:51 / /mnt/a\\040b rw,nosuid shared:7 master:1 - fuse.other x rw\n\
            41 40 0:52 / /mnt/a\\040b rw - fuse.nacre my\\040files ro,user_id=0\n\
            42 40 0:53 / /mnt/a\\040b/c rw - tmpfs none rw\n";
        let mounted = Mounted {
            kind: "fuse.nacre".into(),
            source: "my files".into(),
            device_major: 0,
            device_minor: 52,
            is_read_only: true,
        };
        assert_eq!(uppermost(table, Path::new("/mnt/a b")), Some(mounted));
        assert_eq!(uppermost(table, Path::new("/mnt")), None);
        assert_eq!(uppermost(b"\n 1 2\n3 4 5 6 /mnt - -\n", Path::new("/mnt")), None);
    }
}
