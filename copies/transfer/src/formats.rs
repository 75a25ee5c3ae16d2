//! The files and streams that hold a disk, decoded into one sequence of records.
//!
//! A decoder reads only the file that it is given, and checks each length before it allocates.

mod disk_file;
mod qcow2;
pub(crate) mod rbd;
mod vmdk;

use crate::files::Input;
use anyhow::{Context as _, Result};
use disk_file::DiskFile;
use nacre_client::image::Metadata;
use std::path::Path;
use tokio::sync::mpsc;

/// The most data in one record.
pub(crate) const RECORD_BYTES: u64 = 4 << 20;
const RECORDS_AHEAD: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub enum Format {
    Raw,
    Qcow2,
    Vmdk,
    Rbd,
}

/// What export format 2 says about an image as a whole.
#[derive(Clone, Default, PartialEq, Debug)]
pub struct Properties {
    pub order: Option<u32>,
    pub features: Option<u64>,
    pub labels: Metadata,
}

/// The step from one state of an image to the next.
#[derive(Clone, Default, PartialEq, Debug)]
pub(crate) struct Step {
    /// Without a snapshot, the step starts at an empty image.
    pub from: Option<String>,
    /// The snapshot to take at the end.
    pub to: Option<String>,
    pub is_protected: bool,
    pub size: u64,
}

/// A file has its properties and then its steps. Each step has `Begin`, its changes and `End`.
/// The last `End` comes only once the whole file has proved sound.
#[derive(PartialEq, Debug)]
pub(crate) enum Record {
    Properties(Properties),
    Begin(Step),
    Write { offset: u64, data: Vec<u8> },
    Zero { offset: u64, length: u64 },
    End,
}

type Emit<'a> = &'a mut dyn FnMut(Record) -> Result<()>;

/// The output of a decoder. It has its own thread, because leases must be renewed while it waits.
pub(crate) struct Records(mpsc::Receiver<Result<Record>>);

impl Records {
    pub fn of_image(path: &Path, format: Format) -> Result<Records> {
        Records::start(path, move |input, emit| match format {
            Format::Qcow2 => qcow2::decode(DiskFile::new(input.file, input.size, emit)?),
            Format::Vmdk => vmdk::decode(DiskFile::new(input.file, input.size, emit)?),
            Format::Rbd => rbd::decode_image(&mut &input.file, emit),
            Format::Raw => anyhow::bail!("raw data has no records"),
        })
    }

    pub fn of_diff(path: &Path) -> Result<Records> {
        Records::start(path, |input, emit| rbd::decode_diff(&mut &input.file, emit))
    }

    fn start(
        path: &Path,
        decode: impl FnOnce(Input, Emit<'_>) -> Result<()> + Send + 'static,
    ) -> Result<Records> {
        let input = Input::open(path)?;
        let (sender, receiver) = mpsc::channel(RECORDS_AHEAD);
        std::thread::spawn(move || {
            let failed = format!("cannot import {}", input.name);
            let send = |record| sender.blocking_send(record).ok().context("the import has ended");
            if let Err(error) = decode(input, &mut |record| send(Ok(record))) {
                let _ = send(Err(error.context(failed)));
            }
        });
        Ok(Records(receiver))
    }

    pub async fn next(&mut self) -> Result<Record> {
        self.0.recv().await.context("the input thread exited unexpectedly")?
    }

    pub async fn next_step(&mut self) -> Result<Step> {
        match self.next().await? {
            Record::Begin(step) => Ok(step),
            _ => anyhow::bail!("the decoder's records are out of order"),
        }
    }
}

/// What a file that starts with these bytes is, and how to import it, unless it looks raw.
pub(crate) fn recognize(start: &[u8]) -> Option<String> {
    const CONVERT: &str = "convert it with `qemu-img convert -O raw` first";
    const UNPACK: &str = "decompress it first";
    let known: [(&[u8], &str, &str); 12] = [
        (qcow2::MAGIC, "a qcow2 file", "use `nacre image import --format qcow2`"),
        (vmdk::MAGIC, "a VMDK file", "use `nacre image import --format vmdk`"),
        (rbd::IMAGE, "Ceph's export format 2", "use `nacre image import --format rbd`"),
        (rbd::DIFF_V1, "a diff in Ceph's format", "use `nacre image import-diff`"),
        (b"# Disk Descr", "a VMDK descriptor, whose data is in other files", CONVERT),
        (b"vhdxfile", "a VHDX file", CONVERT),
        (b"conectix", "a VHD file", CONVERT),
        (b"<<< ", "a VDI file", CONVERT),
        (b"\xfd7zXZ\0", "an xz file", UNPACK),
        (b"\x1f\x8b\x08", "a gzip file", UNPACK),
        (b"\x28\xb5\x2f\xfd", "a zstd file", UNPACK),
        (b"BZh9", "a bzip2 file", UNPACK),
    ];
    let (_, what, advice) = known.iter().find(|(magic, ..)| start.starts_with(magic))?;
    Some(format!("it looks like {what}: {advice}"))
}

fn check_magic(start: &[u8], magic: &[u8], what: &str) -> Result<()> {
    let hint = || recognize(start).map(|hint| format!("; {hint}")).unwrap_or_default();
    anyhow::ensure!(start.starts_with(magic), "it is not {what}{}", hint());
    Ok(())
}

pub(crate) fn is_zero(data: &[u8]) -> bool {
    static ZEROES: [u8; 4096] = [0; 4096];
    data.chunks(ZEROES.len()).all(|chunk| ZEROES.starts_with(chunk))
}

#[cfg(test)]
mod tests;
