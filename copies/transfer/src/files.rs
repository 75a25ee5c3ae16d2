//! Files that commands read and write. A name may mean a regular file, a block device, a pipe such
//! as `<(zcat x.gz)`, or `-` for stdin and stdout.
//!
//! A regular file that is written gets its name when it is whole: until then it is a hidden
//! neighbour, which is all that a command leaves behind that is killed.

use anyhow::Context as _;
use nacre_os::file::{Access, Replacement};
use std::fs::{File, Metadata, OpenOptions};
use std::io::{ErrorKind, Read, Seek, SeekFrom, Write};
use std::os::fd::AsFd as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::Path;
use tokio::sync::mpsc;

/// Pieces that are read ahead of whoever uses them.
const PIECES_AHEAD: usize = 4;
static ZEROES: [u8; 64 << 10] = [0; 64 << 10];

fn is_stdio(path: &Path) -> bool {
    path == Path::new("-")
}

pub struct Input {
    pub(crate) file: File,
    pub(crate) name: String,
    /// Bytes from here to the end; `None` where only the end tells, as with pipes.
    pub size: Option<u64>,
}

impl Input {
    pub fn open(path: &Path) -> anyhow::Result<Input> {
        let (name, file) = match is_stdio(path) {
            true => ("stdin".into(), std::io::stdin().as_fd().try_clone_to_owned().map(File::from)),
            false => (path.display().to_string(), File::open(path)),
        };
        let mut file = file.with_context(|| format!("cannot read {name}"))?;
        let size = size_left(&mut file).with_context(|| format!("cannot read {name}"))?;
        Ok(Input { file, name, size })
    }

    /// All of it: refused, without having read more, where it has more than `bytes_max`.
    pub fn read_all(self, bytes_max: u64, what: &str) -> anyhow::Result<Vec<u8>> {
        let mut data = Vec::new();
        if self.size.is_none_or(|size| size <= bytes_max) {
            let read = self.file.take(bytes_max + 1).read_to_end(&mut data);
            read.with_context(|| format!("cannot read {}", self.name))?;
        }
        let size = self.size.unwrap_or(0).max(data.len() as u64);
        anyhow::ensure!(
            size <= bytes_max,
            "{} is larger than {what}, {bytes_max} bytes",
            self.name
        );
        Ok(data)
    }

    /// Reads on a thread of its own: a pipe may say nothing for minutes, and the leases in the
    /// cluster must be renewed.
    pub fn pieces(mut self, bytes: u64) -> Pieces {
        let (sender, receiver) = mpsc::channel(PIECES_AHEAD);
        let name = self.name.clone();
        std::thread::spawn(move || {
            loop {
                let mut piece = Vec::new();
                let read = (&mut self.file).take(bytes).read_to_end(&mut piece).map(|_| piece);
                let last = read.as_ref().map_or(true, Vec::is_empty);
                // Nobody receives any more once the command has failed.
                if sender.blocking_send(read).is_err() || last {
                    return;
                }
            }
        });
        Pieces { receiver, name }
    }
}

/// What is left to read of a regular file or block device.
fn size_left(file: &mut File) -> std::io::Result<Option<u64>> {
    let kind = file.metadata()?.file_type();
    if kind.is_dir() {
        return Err(std::io::Error::new(ErrorKind::IsADirectory, "it is a directory"));
    }
    if !kind.is_file() && !kind.is_block_device() {
        return Ok(None);
    }
    let at = file.stream_position()?;
    let end = file.seek(SeekFrom::End(0))?;
    file.seek(SeekFrom::Start(at))?;
    // Files of /proc have no size and yet a content.
    Ok(Some(end.saturating_sub(at)).filter(|&size| size > 0))
}

pub struct Pieces {
    receiver: mpsc::Receiver<std::io::Result<Vec<u8>>>,
    name: String,
}

impl Pieces {
    /// The next piece, as long as asked for unless it is the last; `None` at the end.
    pub async fn next(&mut self) -> anyhow::Result<Option<Vec<u8>>> {
        let piece = self.receiver.recv().await.context("the input thread exited unexpectedly")?;
        let piece = piece.with_context(|| format!("cannot read {}", self.name))?;
        Ok(Some(piece).filter(|piece| !piece.is_empty()))
    }
}

enum Target {
    /// Gets its name when it is whole.
    New(Replacement),
    Device,
    Stream,
}

pub struct Output {
    file: File,
    name: String,
    target: Target,
    /// Zeroes that are owed: a hole in a regular file, bytes elsewhere.
    zeroes: u64,
}

impl Output {
    /// For `size` bytes, written in order.
    pub fn create(path: &Path, size: u64) -> anyhow::Result<Output> {
        let name = if is_stdio(path) { "stdout".into() } else { path.display().to_string() };
        let failed = || format!("cannot write {name}");
        if is_stdio(path) {
            let file =
                File::from(std::io::stdout().as_fd().try_clone_to_owned().with_context(failed)?);
            return Ok(Output { file, name, target: Target::Stream, zeroes: 0 });
        }
        let there = match std::fs::metadata(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            found => Some(found.with_context(failed)?),
        };
        match &there {
            Some(there) if !there.is_file() => {
                let mut file = OpenOptions::new().write(true).open(path).with_context(failed)?;
                if !there.file_type().is_block_device() {
                    return Ok(Output { file, name, target: Target::Stream, zeroes: 0 });
                }
                let room = file.seek(SeekFrom::End(0)).with_context(failed)?;
                anyhow::ensure!(room >= size, "{name} has {room} bytes, {size} are needed");
                file.rewind().with_context(failed)?;
                Ok(Output { file, name, target: Target::Device, zeroes: 0 })
            }
            there => Output::create_new(path, there.as_ref()).with_context(failed),
        }
    }

    fn create_new(path: &Path, there: Option<&Metadata>) -> std::io::Result<Output> {
        // Where a link leads, the file is to be replaced and not the link.
        let path = if there.is_some() { path.canonicalize()? } else { path.to_path_buf() };
        let access = there.map_or(Access::Umask, |there| Access::Mode(there.mode()));
        let new = Replacement::create(&path, access)?;
        let (file, name) = (new.file().try_clone()?, path.display().to_string());
        Ok(Output { file, name, target: Target::New(new), zeroes: 0 })
    }

    pub fn write(&mut self, bytes: &[u8]) -> anyhow::Result<()> {
        self.settle().and_then(|()| self.file.write_all(bytes)).with_context(|| self.failed())
    }

    pub fn write_zeroes(&mut self, length: u64) {
        self.zeroes += length;
    }

    fn settle(&mut self) -> std::io::Result<()> {
        let mut left = std::mem::take(&mut self.zeroes);
        if let Target::New(_) = self.target {
            return self.file.seek_relative(left as i64);
        }
        while left > 0 {
            let length = left.min(ZEROES.len() as u64);
            self.file.write_all(&ZEROES[..length as usize])?;
            left -= length;
        }
        Ok(())
    }

    fn failed(&self) -> String {
        format!("cannot write {}", self.name)
    }

    /// Everything is written: makes it durable, and gives a new file its name.
    pub fn finish(mut self) -> anyhow::Result<()> {
        let failed = self.failed();
        let finish = move || {
            self.settle()?;
            match self.target {
                Target::Stream => Ok(()),
                Target::Device => self.file.sync_all(),
                Target::New(new) => {
                    let end = self.file.stream_position()?;
                    self.file.set_len(end)?;
                    new.commit()
                }
            }
        };
        finish().context(failed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::PathBuf;

    fn folder(name: &str) -> PathBuf {
        let folder =
            std::env::temp_dir().join(format!("nacre-files-{name}-{}", std::process::id()));
        let _ = std::fs::remove_dir_all(&folder);
        std::fs::create_dir_all(&folder).unwrap();
        folder
    }

    fn read(path: &Path) -> Vec<u8> {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let mut pieces = Input::open(path).unwrap().pieces(3);
        let mut all = Vec::new();
        while let Some(piece) = runtime.block_on(pieces.next()).unwrap() {
            assert!(piece.len() <= 3);
            all.extend(piece);
        }
        all
    }

    #[test]
    fn a_file_gets_its_name_when_it_is_whole() {
        let folder = folder("whole");
        let path = folder.join("file");
        std::fs::write(&path, "before").unwrap();
        let mut output = Output::create(&path, 10).unwrap();
        output.write(b"half").unwrap();
        drop(output);
        assert_eq!(std::fs::read(&path).unwrap(), b"before");
        assert_eq!(std::fs::read_dir(&folder).unwrap().count(), 1, "nothing else is left");
        let mut output = Output::create(&path, 10).unwrap();
        output.write_zeroes(2);
        output.write(b"data").unwrap();
        output.write_zeroes(4);
        output.finish().unwrap();
        assert_eq!(read(&path), b"\0\0data\0\0\0\0");
        assert!(Output::create(&folder, 1).is_err() && Input::open(&folder).is_err());
        std::fs::remove_dir_all(folder).unwrap();
    }

    #[test]
    fn pipes_are_read_to_their_end_and_written() {
        let folder = folder("pipes");
        let pipe = folder.join("pipe");
        let made = std::process::Command::new("mkfifo").arg(&pipe).status().unwrap();
        assert!(made.success());
        let writer = std::thread::spawn({
            let pipe = pipe.clone();
            move || {
                let mut output = Output::create(&pipe, 8).unwrap();
                output.write(b"ab").unwrap();
                output.write_zeroes(5);
                output.write(b"c").unwrap();
                output.finish().unwrap();
            }
        });
        assert_eq!(read(&pipe), b"ab\0\0\0\0\0c");
        writer.join().unwrap();
        std::fs::remove_dir_all(folder).unwrap();
    }

    #[test]
    fn what_is_too_large_is_refused() {
        let folder = folder("large");
        let path = folder.join("file");
        std::fs::write(&path, "12345").unwrap();
        let all = |bytes_max| Input::open(&path).unwrap().read_all(bytes_max, "the largest object");
        assert_eq!(all(5).unwrap(), b"12345");
        let error = all(4).unwrap_err().to_string();
        assert!(error.ends_with("is larger than the largest object, 4 bytes"), "{error}");
        std::fs::remove_dir_all(folder).unwrap();
    }
}
