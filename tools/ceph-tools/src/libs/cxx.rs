//! Finds the installed programs and libraries that import Ceph's C++ interface, which Nacre lacks.

use super::{LIBRARIES, machine};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

const MANGLED: [&[u8]; 4] = [b"_ZN8librados", b"_ZNK8librados", b"_ZN6librbd", b"_ZNK6librbd"];
const TABLE_BYTES_MAX: usize = 64 << 20;
const SECTION_HEADER_BYTES: usize = 64;
const SYMBOL_BYTES: usize = 24;
const SHT_DYNSYM: usize = 11;

pub fn users(loader_cache: &BTreeMap<String, String>) -> Vec<String> {
    let programs = machine::SYSTEM_PATH.split(':').flat_map(std::fs::read_dir).flatten().flatten();
    let libraries = loader_cache.values().map(PathBuf::from);
    let all: BTreeSet<_> =
        programs.map(|it| it.path()).chain(libraries).flat_map(std::fs::canonicalize).collect();
    let users = all.iter().filter(|path| path.is_file() && imports(path) == Some(true));
    users
        .map(|path| path.display().to_string())
        .filter(|path| !LIBRARIES.iter().any(|it| path.contains(it)))
        .collect()
}

pub fn notice(users: &[String]) -> String {
    format!(
        "These need Ceph's C++ interface, and fail while Nacre's libraries are enabled:\n  {}\n",
        users.join("\n  ")
    )
}

/// `None` for anything but a dynamic, 64-bit, little-endian ELF file.
fn imports(path: &Path) -> Option<bool> {
    let file = File::open(path).ok()?;
    let read = |offset: usize, length: usize| {
        let mut bytes = (length <= TABLE_BYTES_MAX).then(|| vec![0; length])?;
        file.read_exact_at(&mut bytes, offset as u64).ok().map(|()| bytes)
    };
    let number = |bytes: &[u8]| bytes.iter().rfold(0, |sum, &byte| sum << 8 | usize::from(byte));
    let content = |section: &[u8]| read(number(&section[24..32]), number(&section[32..40]));
    let header = read(0, 64).filter(|it| it.starts_with(b"\x7fELF\x02\x01"))?;
    let sections = read(number(&header[40..48]), number(&header[60..62]) * SECTION_HEADER_BYTES)?;
    let mut sections = sections.as_chunks::<SECTION_HEADER_BYTES>().0.iter();
    let table = sections.clone().find(|section| number(&section[4..8]) == SHT_DYNSYM)?;
    let (symbols, names) = (content(table)?, content(sections.nth(number(&table[40..44]))?)?);
    let undefined =
        symbols.as_chunks::<SYMBOL_BYTES>().0.iter().filter(|symbol| symbol[6..8] == [0, 0]);
    let mut imported = undefined.filter_map(|symbol| names.get(number(&symbol[..4])..));
    Some(imported.any(|name| MANGLED.iter().any(|prefix| name.starts_with(prefix))))
}
