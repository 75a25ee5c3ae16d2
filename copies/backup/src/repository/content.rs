//! The content of files. It is split at fixed offsets, so an unchanged chunk keeps its blob unread.

use super::packer::RECORDS_SLOT;
use super::{Repository, blocking};
use crate::pacer::Pacer;
use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _, stream};
use nacre_restic::{BLOB_BYTES_MAX, BlobKind, Id, Node};
use nacre_transfer::files::Output;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::ops::Range;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::rc::Rc;
use tokio::sync::{Semaphore, SemaphorePermit};

const CHUNK_BYTES_MIN: u64 = 1 << 20;
const CHUNK_BYTES_MAX: u64 = 16 << 20;
/// Chunks grow to stay below this count, because a file's list of blobs is one piece of JSON.
const CHUNKS_WANTED: u64 = 1 << 18;
const FILE_BYTES_MAX: u64 = 64 << 40;
const CHUNKS_AT_ONCE: usize = 8;
static ZEROES: [u8; 64 << 10] = [0; 64 << 10];

pub struct Buffers {
    /// The bytes of chunks in flight, over all files.
    room: Semaphore,
    /// The IDs of whole chunks of zeroes, by their length.
    zeroes: RefCell<BTreeMap<u64, Id>>,
}

impl Default for Buffers {
    fn default() -> Buffers {
        Buffers { room: Semaphore::new(CHUNK_BYTES_MAX as usize), zeroes: RefCell::default() }
    }
}

/// This is a part of the stored format: a restore computes offsets with it.
fn chunk_bytes(size: u64) -> u64 {
    size.div_ceil(CHUNKS_WANTED).next_power_of_two().clamp(CHUNK_BYTES_MIN, CHUNK_BYTES_MAX)
}

fn chunk_range(size: u64, number: usize) -> Range<u64> {
    let start = number as u64 * chunk_bytes(size);
    start..size.min(start + chunk_bytes(size))
}

/// The blob that `old` has for exactly this chunk of a file of `size` bytes.
fn same_chunk(old: &Node, size: u64, number: usize) -> Option<Id> {
    let is_aligned = chunk_range(old.size, number) == chunk_range(size, number);
    old.content.get(number).copied().filter(|_| is_aligned)
}

/// The parts of a chunk that are not zeroes, with their offsets, so that a restore stays sparse.
pub fn data_runs(offset: u64, bytes: &Bytes) -> Vec<(u64, Bytes)> {
    let mut runs: Vec<Range<usize>> = Vec::new();
    for (start, block) in (0..).step_by(ZEROES.len()).zip(bytes.chunks(ZEROES.len())) {
        match runs.last_mut() {
            _ if ZEROES.starts_with(block) => {}
            Some(run) if run.end == start => run.end += block.len(),
            _ => runs.push(start..start + block.len()),
        }
    }
    runs.into_iter().map(|run| (offset + run.start as u64, bytes.slice(run))).collect()
}

#[derive(Clone, Copy)]
enum Chunk {
    Zero,
    Unread,
    Known(Id),
}

/// What is known of a file's chunks before any is read.
pub struct Chunks {
    size: u64,
    chunks: Vec<Chunk>,
}

impl Chunks {
    /// Whether [`Chunks::new`] can build on `old`.
    pub fn fit(size: u64, old: &Node) -> bool {
        chunk_bytes(size) == chunk_bytes(old.size)
    }

    /// A file that equals `old`, followed by zeroes.
    pub fn new(size: u64, old: Option<&Node>) -> Result<Chunks> {
        ensure!(size <= FILE_BYTES_MAX, "it exceeds 64 TiB, which is the limit for a backup");
        let chunk = |number| match old.filter(|old| chunk_range(size, number).start < old.size) {
            Some(old) => same_chunk(old, size, number).map_or(Chunk::Unread, Chunk::Known),
            None => Chunk::Zero,
        };
        Ok(Chunks {
            size,
            chunks: (0..size.div_ceil(chunk_bytes(size)) as usize).map(chunk).collect(),
        })
    }

    pub fn mark_changed(&mut self, range: Range<u64>) {
        let (bytes, end) = (chunk_bytes(self.size), range.end.min(self.size));
        if range.start < end {
            let numbers = (range.start / bytes) as usize..end.div_ceil(bytes) as usize;
            self.chunks[numbers].fill(Chunk::Unread);
        }
    }
}

/// Saves content that can only be read in order.
#[derive(Default)]
pub struct ChunkWriter {
    buffer: Vec<u8>,
    content: Vec<Id>,
    size: u64,
}

impl ChunkWriter {
    pub async fn push(&mut self, repository: &Rc<Repository>, mut bytes: &[u8]) -> Result<()> {
        self.size += bytes.len() as u64;
        while let Some(part) = bytes.split_off(..CHUNK_BYTES_MIN as usize - self.buffer.len()) {
            self.buffer.extend_from_slice(part);
            self.content.push(repository.save_data(std::mem::take(&mut self.buffer).into()).await?);
        }
        self.buffer.extend_from_slice(bytes);
        Ok(())
    }

    pub async fn finish(mut self, repository: &Rc<Repository>) -> Result<Node> {
        if !self.buffer.is_empty() {
            self.content.push(repository.save_data(self.buffer.into()).await?);
        }
        Ok(Node::file(b"", self.size, self.content))
    }
}

/// A new file that only its owner can read, or stdout for `-`.
fn private_output(path: &Path, size: u64) -> Result<Output> {
    if path == "-" {
        return Output::create(path, size);
    }
    let name = path.display();
    ensure!(path.symlink_metadata().is_err(), "{name} already exists: choose another name");
    // An output takes the mode of the file that it finds in its place.
    let model = File::options().write(true).create_new(true).mode(0o600).open(path);
    model.with_context(|| format!("cannot write {name}"))?;
    let output = Output::create(path, size);
    fs::remove_file(path)?;
    output
}

impl Repository {
    pub async fn save_data(self: &Rc<Self>, bytes: Bytes) -> Result<Id> {
        self.content_bytes.update(|sum| sum + bytes.len() as u64);
        self.save(BlobKind::Data, bytes).await
    }

    pub async fn load_data(&self, id: Id) -> Result<Bytes> {
        let bytes = self.load(BlobKind::Data, id).await?;
        self.content_bytes.update(|sum| sum + bytes.len() as u64);
        Ok(bytes.into())
    }

    /// Waits until the caller may buffer this much content.
    pub async fn room(&self, bytes: u64) -> Result<SemaphorePermit<'_>> {
        Ok(self.buffers.room.acquire_many(bytes.min(CHUNK_BYTES_MAX) as u32).await?)
    }

    fn zero_id(&self, length: u64) -> Option<Id> {
        let hash = || Id::of(&vec![0; length as usize]);
        let cached = || *self.buffers.zeroes.borrow_mut().entry(length).or_insert_with(hash);
        length.is_multiple_of(CHUNK_BYTES_MIN).then(cached)
    }

    /// Returns a file's blobs. `read` takes an offset and a length.
    pub async fn save_chunks(
        self: &Rc<Self>,
        file: Chunks,
        pacer: &Pacer,
        read: impl AsyncFn(u64, u64) -> Result<Bytes>,
    ) -> Result<Vec<Id>> {
        let content = RefCell::new(vec![Id::default(); file.chunks.len()]);
        let save = async |(number, chunk): (usize, Chunk)| -> Result<()> {
            let Range { start, end } = chunk_range(file.size, number);
            let known = match chunk {
                Chunk::Known(id) => Some(id),
                Chunk::Zero => self.zero_id(end - start),
                Chunk::Unread => None,
            };
            let id = match known.filter(|id| self.has(BlobKind::Data, *id)) {
                Some(id) => id,
                None => {
                    let _room = self.room(end - start).await?;
                    let bytes = pacer.read(start, end - start, &read).await?;
                    ensure!(bytes.len() as u64 == end - start, "it is shorter than its size");
                    self.save_data(bytes).await?
                }
            };
            content.borrow_mut()[number] = id;
            tokio::task::coop::consume_budget().await;
            Ok(())
        };
        let chunks = stream::iter(file.chunks.iter().copied().enumerate());
        chunks.map(Ok).try_for_each_concurrent(CHUNKS_AT_ONCE, &save).await?;
        Ok(content.take())
    }

    /// Calls `write` with each chunk in which `file` differs from `old` followed by zeroes.
    pub async fn load_chunks(
        &self,
        file: &Node,
        old: Option<&Node>,
        write: impl AsyncFn(u64, Bytes) -> Result<()>,
    ) -> Result<()> {
        let invalid = "the backup is damaged: a file's blobs do not match its size";
        ensure!(file.content.len() as u64 == file.size.div_ceil(chunk_bytes(file.size)), invalid);
        let load = async |(number, id): (usize, Id)| -> Result<()> {
            let Range { start, end } = chunk_range(file.size, number);
            let present = match old.filter(|old| start < old.size) {
                Some(old) => same_chunk(old, file.size, number),
                None => self.zero_id(end - start),
            };
            if present != Some(id) {
                let _room = self.room(end - start).await?;
                let bytes = self.load_data(id).await?;
                ensure!(bytes.len() as u64 == end - start, invalid);
                write(start, bytes).await?;
            }
            tokio::task::coop::consume_budget().await;
            Ok(())
        };
        let chunks = stream::iter(file.content.iter().copied().enumerate());
        chunks.map(Ok).try_for_each_concurrent(CHUNKS_AT_ONCE, &load).await
    }

    pub fn stream<'a>(
        &'a self,
        content: &'a [Id],
    ) -> impl Stream<Item = Result<Bytes>> + Unpin + 'a {
        stream::iter(content).map(|id| self.load_data(*id)).buffered(3)
    }

    /// Writes a new local file, or `-` for stdout.
    pub async fn export(&self, file: &Node, path: &Path) -> Result<()> {
        ensure!(file.is_file(), "--output takes one regular file: `restic restore` writes trees");
        let (mut output, mut size) = (private_output(path, file.size)?, 0);
        let mut chunks = self.stream(&file.content);
        while let Some(bytes) = chunks.try_next().await? {
            size += bytes.len() as u64;
            let write = move || {
                match data_runs(0, &bytes).is_empty() {
                    true => output.write_zeroes(bytes.len() as u64),
                    false => output.write(&bytes)?,
                }
                Ok(output)
            };
            output = blocking(write).await?;
        }
        ensure!(size == file.size, "the backup is damaged: a file's blobs do not match its size");
        blocking(|| output.finish()).await
    }

    pub async fn save_json(self: &Rc<Self>, name: &str, value: &impl Serialize) -> Result<Node> {
        let (json, mut content) = (Bytes::from(serde_json::to_vec_pretty(value)?), Vec::new());
        for chunk in json.chunks(CHUNK_BYTES_MIN as usize) {
            content.push(self.save_to(RECORDS_SLOT, BlobKind::Data, json.slice_ref(chunk)).await?);
        }
        Ok(Node::file(name.as_bytes(), json.len() as u64, content))
    }

    pub async fn load_json<T: DeserializeOwned>(&self, tree: Id, path: &str) -> Result<T> {
        let mut json = Vec::new();
        for id in self.node(tree, path).await?.content {
            json.append(&mut self.load(BlobKind::Data, id).await?);
            ensure!(json.len() <= BLOB_BYTES_MAX / 4, "the backup's {path} exceeds 256 MiB");
        }
        Ok(serde_json::from_slice(&json)?)
    }
}
