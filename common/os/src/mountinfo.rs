//! The kernel's mount table, in the format of proc_pid_mountinfo(5).
//!
//! Reading it touches no mounted file system, so it cannot hang on one that does not respond.

use std::ffi::OsString;
use std::io;
use std::os::unix::ffi::OsStringExt as _;
use std::path::PathBuf;

/// One line of the table, with its escapes decoded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Mount {
    pub id: u64,
    /// The ID of the mount that contains the mount point.
    pub parent: u64,
    /// The file system's major and minor device number.
    pub device: (u32, u32),
    /// The directory or file of the file system that is mounted.
    pub root: PathBuf,
    /// The mount point.
    pub target: PathBuf,
    /// The options of this mount, such as `rw,nosuid`.
    pub options: String,
    /// The type, such as `ext4` or `fuse.nacre`.
    pub file_system: String,
    /// A device's path, or any text. It can be empty.
    pub source: PathBuf,
    /// The options of the file system, which all its mounts share. They start with `ro` or `rw`.
    pub super_options: String,
}

/// The mounts that this process sees, in the kernel's order. Malformed lines are skipped.
pub fn read() -> io::Result<Vec<Mount>> {
    Ok(parse(&std::fs::read("/proc/self/mountinfo")?).flatten().collect())
}

/// Parses a table. Each malformed line yields an `InvalidData` error.
pub fn parse(table: &[u8]) -> impl Iterator<Item = io::Result<Mount>> {
    table.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()).map(|line| {
        parse_line(line).ok_or_else(|| {
            let line = String::from_utf8_lossy(line);
            io::Error::new(io::ErrorKind::InvalidData, format!("not a mount: '{line}'"))
        })
    })
}

/// Parses `36 35 98:0 /root /target rw,noatime master:1 - ext4 /dev/sda rw`.
fn parse_line(line: &[u8]) -> Option<Mount> {
    let path = |field| PathBuf::from(unescape(field));
    let text = |field| unescape(field).to_string_lossy().into_owned();
    let mut fields = line.split(|byte| *byte == b' ');
    let mut word = || str::from_utf8(fields.next()?).ok();
    let (id, parent) = (word()?.parse().ok()?, word()?.parse().ok()?);
    let (major, minor) = word()?.split_once(':')?;
    let (root, target, options) = (fields.next()?, fields.next()?, fields.next()?);
    // Any number of optional fields comes before the dash.
    fields.find(|field| *field == b"-")?;
    Some(Mount {
        id,
        parent,
        device: (major.parse().ok()?, minor.parse().ok()?),
        root: path(root),
        target: path(target),
        options: text(options),
        file_system: text(fields.next()?),
        source: path(fields.next()?),
        super_options: fields.next().map(text).unwrap_or_default(),
    })
}

/// The kernel writes a space, tab, newline or backslash as a backslash and three octal digits.
fn unescape(mut field: &[u8]) -> OsString {
    let mut bytes = Vec::with_capacity(field.len());
    loop {
        let (byte, rest) = match field {
            [b'\\', a @ b'0'..=b'3', b @ b'0'..=b'7', c @ b'0'..=b'7', rest @ ..] => {
                ((a - b'0') * 64 + (b - b'0') * 8 + (c - b'0'), rest)
            }
            [byte, rest @ ..] => (*byte, rest),
            [] => return OsString::from_vec(bytes),
        };
        bytes.push(byte);
        field = rest;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::any;
    use std::os::unix::ffi::OsStrExt as _;

    #[test]
    fn all_fields_are_parsed() {
        let line = b"41 40 0:52 /sub /a\\040b\\134040\xff rw,nosuid shared:7 master:1 - \
            fuse.nacre my\\011files ro,user_id=0\n";
        let mount = Mount {
            id: 41,
            parent: 40,
            device: (0, 52),
            root: "/sub".into(),
            target: OsString::from_vec(b"/a b\\040\xff".into()).into(),
            options: "rw,nosuid".into(),
            file_system: "fuse.nacre".into(),
            source: "my\tfiles".into(),
            super_options: "ro,user_id=0".into(),
        };
        assert_eq!(parse(line).map(Result::unwrap).collect::<Vec<_>>(), [mount]);
    }

    #[test]
    fn a_source_can_be_empty_or_a_dash() {
        for source in ["", "-"] {
            let mount = parse_line(format!("1 2 0:3 / /a rw - tmpfs {source} ro").as_bytes());
            let mount = mount.unwrap();
            assert_eq!((mount.source, &*mount.super_options), (source.into(), "ro"));
        }
    }

    #[test]
    fn incomplete_escapes_stay() {
        for text in ["\\", "\\04", "\\048", "\\400", "\\+12"] {
            assert_eq!(unescape(text.as_bytes()), text);
        }
    }

    #[test]
    fn a_malformed_line_does_not_hide_the_next() {
        for bad in ["x", "1 2 3:4 / /a rw", "1 2 3 / /a rw - ext4 /dev/a rw", "1 2 3:4 / /a rw -"] {
            let table = format!("{bad}\n1 2 3:4 / /a rw - ext4 /dev/a rw\n");
            let parsed: Vec<bool> = parse(table.as_bytes()).map(|mount| mount.is_ok()).collect();
            assert_eq!(parsed, [false, true], "{bad}");
        }
    }

    #[test]
    fn the_kernels_table_is_read() {
        assert!(read().unwrap().iter().any(|mount| mount.file_system == "proc"));
    }

    proptest::proptest! {
        #[test]
        fn each_line_of_any_bytes_is_a_mount_or_an_error(
            start in "(1 2 3:4 )?[ 0-7:\\\\\n-]{0,40}",
            rest in vec(any::<u8>(), 0..100),
        ) {
            let table = [start.as_bytes(), &rest].concat();
            let lines = table.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
            assert_eq!(parse(&table).count(), lines.count());
        }

        #[test]
        fn any_path_survives_the_kernels_escapes(path in vec(any::<u8>(), 0..100)) {
            let escape = |byte: &u8| match byte {
                b' ' | b'\t' | b'\n' | b'\\' => format!("\\{byte:03o}").into_bytes(),
                _ => vec![*byte],
            };
            let escaped: Vec<u8> = path.iter().flat_map(escape).collect();
            let line = [b"1 2 3:4 / ", &escaped[..], b" rw - ext4 /dev/a rw"].concat();
            let mount = parse(&line).next().unwrap().unwrap();
            assert_eq!(mount.target.as_os_str().as_bytes(), path);
        }
    }
}
