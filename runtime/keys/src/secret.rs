//! Creating secrets, passing them to programs, and erasing them.

use anyhow::{Context as _, Result};
use data_encoding::HEXLOWER;
use rustix::fs::{MemfdFlags, memfd_create};
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::AsRawFd as _;
use std::path::{Path, PathBuf};

pub(crate) fn random() -> Result<[u8; 32]> {
    let bytes = ring::rand::generate(&ring::rand::SystemRandom::new());
    Ok(bytes.ok().context("the system has no random numbers")?.expose())
}

/// 256 random bits in hexadecimal digits.
pub fn random_hex() -> Result<String> {
    Ok(HEXLOWER.encode(&random()?))
}

/// A file in memory, which a child process can open by its path.
pub(crate) struct MemoryFile(pub File);

impl MemoryFile {
    pub fn new(content: impl AsRef<[u8]>) -> io::Result<MemoryFile> {
        let mut file = File::from(memfd_create("nacre", MemfdFlags::CLOEXEC)?);
        file.write_all(content.as_ref()).map(|()| MemoryFile(file))
    }

    pub fn path(&self) -> String {
        let process = std::fs::read_link("/proc/self").unwrap_or_else(|_| PathBuf::from("self"));
        format!("/proc/{}/fd/{}", process.display(), self.0.as_raw_fd())
    }
}

pub(crate) fn overwrite(mut file: File) -> io::Result<()> {
    io::copy(&mut io::repeat(0).take(file.metadata()?.len()), &mut file)?;
    file.sync_all()
}

/// Removes a file or directory, and overwrites it first: its blocks would keep the content.
pub fn shred(path: &Path) -> io::Result<()> {
    let kind = path.symlink_metadata()?.file_type();
    if kind.is_dir() {
        std::fs::read_dir(path)?.try_for_each(|entry| shred(&entry?.path()))?;
        return std::fs::remove_dir(path);
    } else if !kind.is_file() {
        return std::fs::remove_file(path);
    }
    let overwritten = File::options().write(true).open(path).and_then(overwrite);
    std::fs::remove_file(path).and(overwritten)
}
