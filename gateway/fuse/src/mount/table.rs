//! What is mounted where, as `/proc/self/mountinfo` has it (proc_pid_mountinfo(5)).

use std::ffi::OsString;
use std::io;
use std::os::unix::ffi::OsStringExt as _;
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
    Ok(uppermost(&std::fs::read("/proc/self/mountinfo")?, path))
}

fn uppermost(table: &[u8], path: &Path) -> Option<Mounted> {
    // Later ones lie over earlier ones.
    table.split(|byte| *byte == b'\n').rev().find_map(|line| {
        let mut fields = line.split(|byte| *byte == b' ');
        let device = fields.nth(2)?;
        if unescaped(fields.nth(1)?) != path.as_os_str() {
            return None;
        }
        // Any number of optional fields comes before the dash.
        fields.find(|field| *field == b"-")?;
        let text = |field| unescaped(field).to_string_lossy().into_owned();
        let (kind, source) = (text(fields.next()?), text(fields.next()?));
        let (major, minor) = str::from_utf8(device).ok()?.split_once(':')?;
        let (device_major, device_minor) = (major.parse().ok()?, minor.parse().ok()?);
        let is_read_only = text(fields.next()?).split(',').next() == Some("ro");
        Some(Mounted { kind, source, device_major, device_minor, is_read_only })
    })
}

/// Spaces and their like stand there as `\` and three octal digits.
fn unescaped(field: &[u8]) -> OsString {
    let mut text = Vec::with_capacity(field.len());
    let mut rest = field;
    while let [first, tail @ ..] = rest {
        let digits = tail.first_chunk::<3>().filter(|digits| {
            *first == b'\\' && digits.iter().all(|digit| (b'0'..b'8').contains(digit))
        });
        rest = tail;
        text.push(match digits {
            Some(digits) => {
                rest = &tail[3..];
                digits.iter().fold(0, |value: u8, digit| value.wrapping_mul(8) + (digit - b'0'))
            }
            None => *first,
        });
    }
    OsString::from_vec(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_uppermost_of_a_path_is_found() {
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
