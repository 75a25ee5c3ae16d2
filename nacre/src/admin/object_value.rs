//! The value of an extended attribute or an omap key, from the command line or a file.

use anyhow::{Context as _, ensure};
use clap::Args;
use nacre_wire::op::KEYS_BYTES_MAX;
use std::ffi::OsString;
use std::fs::File;
use std::io::Read;
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};

#[derive(Args)]
pub struct NewValue {
    /// New value. Put `--` before one that begins with `-` and is not a number.
    #[arg(allow_negative_numbers = true, required_unless_present = "file")]
    value: Option<OsString>,
    /// Read the value from this file, byte for byte, or from stdin for `-`.
    #[arg(long, conflicts_with = "value")]
    file: Option<PathBuf>,
}

impl NewValue {
    pub fn read(self) -> anyhow::Result<Vec<u8>> {
        let Some(path) = self.file else { return Ok(self.value.unwrap_or_default().into_vec()) };
        let failed = || format!("cannot read {}", path.display());
        let input: Box<dyn Read> = match path == Path::new("-") {
            true => Box::new(std::io::stdin()),
            false => Box::new(File::open(&path).with_context(failed)?),
        };
        let mut value = Vec::new();
        input.take(KEYS_BYTES_MAX as u64 + 1).read_to_end(&mut value).with_context(failed)?;
        ensure!(value.len() <= KEYS_BYTES_MAX, "the value is longer than {KEYS_BYTES_MAX} bytes");
        Ok(value)
    }
}
