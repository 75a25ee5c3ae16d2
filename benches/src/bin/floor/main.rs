//! The least work that a request needs, for `cargo xtask perf counts` and `perf peers`.
//!
//! ```text
//! floor serve FILE MIB ADDRESS [REPLICA]...
//! floor bench ADDRESS RW BYTES DEPTH SECONDS
//! floor gateway PORT ADDRESS
//! floor mount DIR ADDRESS
//! ```
//!
//! A request crosses TCP in records of the size and cipher of TLS 1.3, and each process checksums
//! its data once. A batch of reads is one call of io_uring. Writes that arrive together share one
//! flush on each replica. There is no handshake, index, placement, timer or recovery.
#![allow(unsafe_code)]

mod gateway;
mod link;
mod mount;

use anyhow::{Result, bail, ensure};
use io_uring::{IoUring, opcode, types};
use link::Link;
use nacre_types::Rng;
use std::fs::File;
use std::hint::black_box;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::time::Instant;

const BLOCK: usize = 4096;
/// The start of a server's file, which `bench` uses. The gateway's objects follow.
const IMAGE_BYTES: usize = 256 << 20;
/// The limit for a request. A batch ends at this size too, so that it stays in the CPU's cache.
const BATCH_BYTES: usize = 1 << 20;
const DEPTH_MAX: usize = 256;

/// The header of a request or reply. It has the size of a Nacre frame's.
#[derive(Clone, Copy)]
struct Head {
    is_write: bool,
    /// Another write follows, and this one need not be durable before that.
    has_more: bool,
    offset: usize,
    bytes: usize,
}

impl Head {
    fn send(self, link: &mut Link, data: &[u8]) -> Result<()> {
        let mut words: [[u8; 8]; 8] = Default::default();
        words[..4].copy_from_slice(
            &[self.is_write.into(), self.has_more.into(), self.offset, self.bytes]
                .map(|n| (n as u64).to_le_bytes()),
        );
        link.write(words.as_flattened())?;
        link.write(data)
    }

    fn receive(link: &mut Link) -> Result<Head> {
        let mut words: [[u8; 8]; 8] = Default::default();
        link.read_into(words.as_flattened_mut())?;
        let [is_write, has_more, offset, bytes, ..] =
            words.map(|word| u64::from_le_bytes(word) as usize);
        ensure!(bytes <= BATCH_BYTES, "a request of {bytes} bytes is too large");
        Ok(Head { is_write: is_write == 1, has_more: has_more == 1, offset, bytes })
    }
}

fn checksum(data: &[u8]) {
    for block in data.chunks(BLOCK) {
        black_box(crc32fast::hash(block));
    }
}

struct Server {
    file: File,
    ring: IoUring,
    /// Aligned for direct I/O. It is never freed, so it outlives every read.
    buffer: &'static mut [u8],
}

impl Server {
    fn new(path: &str) -> Result<Server> {
        let direct = rustix::fs::OFlags::DIRECT.bits() as i32;
        let file = File::options().read(true).write(true).create(true).custom_flags(direct).clone();
        let (file, buffer) = (file.open(path)?, vec![1; 2 * BATCH_BYTES + BLOCK].leak());
        let skipped = buffer.as_ptr().align_offset(BLOCK);
        let buffer = &mut buffer[skipped..];
        Ok(Server { file, ring: IoUring::new(DEPTH_MAX as u32)?, buffer })
    }

    /// The first write to a block would cost the file system a commit.
    fn fill(&self, bytes: u64) -> Result<()> {
        for offset in (self.file.metadata()?.len()..bytes).step_by(BATCH_BYTES) {
            self.file.write_all_at(&self.buffer[..BATCH_BYTES], offset)?;
        }
        Ok(self.file.sync_all()?)
    }

    /// Serves a client until it leaves. The requests that it has in flight are all reads, or all
    /// writes to consecutive offsets.
    fn serve(&mut self, mut client: Link, replicas: &mut [Link]) -> Result<()> {
        let (mut batch, mut written): (Vec<Head>, Vec<Head>) = Default::default();
        while client.wait()? {
            let mut used: usize = 0;
            batch.clear();
            while client.has_input() && used < BATCH_BYTES && batch.len() < DEPTH_MAX {
                let head = Head::receive(&mut client)?;
                if head.is_write {
                    let data = &mut self.buffer[used..][..head.bytes];
                    client.read_into(data)?;
                    checksum(data);
                    replicas.iter_mut().try_for_each(|replica| head.send(replica, data))?;
                }
                used += head.bytes;
                batch.push(head);
            }
            if batch[0].is_write {
                replicas.iter_mut().try_for_each(Link::flush)?;
                self.file.write_all_at(&self.buffer[..used], batch[0].offset as u64)?;
                written.extend(&batch);
                // All writes that have arrived share one flush.
                if batch[batch.len() - 1].has_more || used >= BATCH_BYTES && client.is_readable()? {
                    continue;
                }
                self.commit(&written, replicas)?;
                written.drain(..).try_for_each(|head| head.send(&mut client, &[]))?;
            } else if used == 0 {
                batch.iter().try_for_each(|head| head.send(&mut client, &[]))?;
            } else {
                self.read(&batch, &mut client)?;
            }
            client.flush()?;
        }
        Ok(())
    }

    fn commit(&mut self, batch: &[Head], replicas: &mut [Link]) -> Result<()> {
        self.file.sync_data()?;
        for replica in replicas {
            batch.iter().try_for_each(|_| Head::receive(replica).map(drop))?;
        }
        Ok(())
    }

    fn read(&mut self, batch: &[Head], client: &mut Link) -> Result<()> {
        let (file, mut used) = (types::Fd(self.file.as_raw_fd()), 0);
        for head in batch {
            let target = self.buffer[used..][..head.bytes].as_mut_ptr();
            let read =
                opcode::Read::new(file, target, head.bytes as u32).offset(head.offset as u64);
            // SAFETY: the buffer is never freed, and is not used until all reads have completed.
            unsafe { self.ring.submission().push(&read.build()) }?;
            used += head.bytes;
        }
        while self.ring.completion().len() < batch.len() {
            match self.ring.submit_and_wait(batch.len()) {
                Err(error) if error.kind() != std::io::ErrorKind::Interrupted => bail!(error),
                _ => {}
            }
        }
        let read: i32 = self.ring.completion().map(|done| done.result()).sum();
        ensure!(read as usize == used, "a read failed");
        let mut rest: &[u8] = self.buffer;
        for head in batch {
            checksum(&rest[..head.bytes]);
            head.send(client, &rest[..head.bytes])?;
            rest = &rest[head.bytes..];
        }
        Ok(())
    }
}

fn serve(path: &str, mib: u64, address: &str, replicas: &[&str]) -> Result<()> {
    Server::new(path)?.fill(mib << 20)?;
    Link::listen(address, |client| {
        let links = replicas.iter().map(|replica| Link::connect(replica));
        let (mut links, mut server) = (links.collect::<Result<Vec<Link>>>()?, Server::new(path)?);
        spawn(move || server.serve(client, &mut links));
        Ok(())
    })
}

/// Serves a connection on a thread of its own.
fn spawn(work: impl FnOnce() -> Result<()> + Send + 'static) {
    std::thread::spawn(|| work().unwrap_or_else(|error| eprintln!("floor: {error}")));
}

fn bench(address: &str, is_write: bool, bytes: usize, depth: usize, seconds: f64) -> Result<()> {
    ensure!(bytes.is_multiple_of(BLOCK) && bytes > 0, "BYTES must be a multiple of {BLOCK}");
    let (mut server, mut rng) = (Link::connect(address)?, Rng::new(1));
    let data: Vec<u8> = vec![7; if is_write { bytes } else { 0 }];
    let (began, mut sent, mut done) = (Instant::now(), 0, 0);
    loop {
        while sent < done + depth && (sent < depth || began.elapsed().as_secs_f64() < seconds) {
            // The last batch of writes may begin before the wrap, and end after it.
            let places: usize = (IMAGE_BYTES - 2 * BATCH_BYTES) / bytes;
            let place = if is_write { sent % places } else { rng.below(places as u64) as usize };
            let offset: usize = place * bytes;
            checksum(&data);
            Head { is_write, has_more: false, offset, bytes }.send(&mut server, &data)?;
            sent += 1;
        }
        if done == sent {
            let iops: f64 = done as f64 / began.elapsed().as_secs_f64();
            println!(r#"{{"ops": {done}, "iops": {iops}}}"#);
            return Ok(());
        }
        if !server.has_input() {
            server.flush()?;
        }
        Head::receive(&mut server)?;
        server.read(if is_write { 0 } else { bytes }, checksum)?;
        done += 1;
    }
}

fn main() -> Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match args.iter().map(String::as_str).collect::<Vec<&str>>()[..] {
        ["serve", path, mib, address, ref replicas @ ..] => {
            serve(path, mib.parse()?, address, replicas)
        }
        ["gateway", port, address] => gateway::serve(port.parse()?, address),
        ["mount", path, address] => mount::serve(path, address),
        ["bench", address, rw, bytes, depth, seconds] => {
            bench(address, rw.ends_with("write"), bytes.parse()?, depth.parse()?, seconds.parse()?)
        }
        _ => bail!(
            "usage: floor serve FILE MIB ADDRESS [REPLICA]... | bench ADDRESS RW BYTES DEPTH SECONDS \
             | gateway PORT ADDRESS | mount DIR ADDRESS"
        ),
    }
}
