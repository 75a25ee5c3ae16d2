//! The least work that a block request needs, for comparison in `cargo xtask perf counts`.
//!
//! ```text
//! floor serve FILE PORT [REPLICA_PORT]...
//! floor bench PORT RW BYTES DEPTH SECONDS
//! ```
//!
//! A request crosses TCP in records of the size and cipher of TLS 1.3, and each process checksums
//! its data once. A batch of reads is one call of io_uring. A batch of writes is one write and one
//! flush on each replica. There is no handshake, index, placement, timer or recovery.
#![allow(unsafe_code)]

mod link;

use anyhow::{Result, bail, ensure};
use io_uring::{IoUring, opcode, types};
use link::Link;
use nacre_types::Rng;
use std::fs::File;
use std::hint::black_box;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::time::Instant;

const BLOCK: usize = 4096;
const FILE_BYTES: usize = 256 << 20;
/// The limit for a request. A batch ends at this size too, so that it stays in the CPU's cache.
const BATCH_BYTES: usize = 1 << 20;
const DEPTH_MAX: usize = 256;

/// The header of a request or reply. It has the size of a Nacre frame's.
#[derive(Clone, Copy)]
struct Head {
    is_write: bool,
    offset: usize,
    bytes: usize,
}

impl Head {
    fn send(self, link: &mut Link, data: &[u8]) -> Result<()> {
        let mut words: [[u8; 8]; 8] = Default::default();
        words[..3].copy_from_slice(
            &[self.is_write.into(), self.offset, self.bytes].map(|n| (n as u64).to_le_bytes()),
        );
        link.write(words.as_flattened())?;
        link.write(data)
    }

    fn receive(link: &mut Link) -> Result<Head> {
        let mut words: [[u8; 8]; 8] = Default::default();
        link.read_into(words.as_flattened_mut())?;
        let [is_write, offset, bytes, ..] = words.map(|word| u64::from_le_bytes(word) as usize);
        ensure!(bytes <= BATCH_BYTES, "a request of {bytes} bytes is too large");
        Ok(Head { is_write: is_write == 1, offset, bytes })
    }
}

fn checksum(data: &[u8]) {
    for block in data.chunks(BLOCK) {
        black_box(crc32fast::hash(block));
    }
}

fn connect(port: &str) -> Result<Link> {
    Link::new(TcpStream::connect((Ipv4Addr::LOCALHOST, port.parse()?))?)
}

struct Server {
    file: File,
    ring: IoUring,
    /// Aligned for direct I/O. It is never freed, so it outlives every read.
    buffer: &'static mut [u8],
    journal_end: usize,
}

impl Server {
    fn new(path: &str) -> Result<Server> {
        let direct = rustix::fs::OFlags::DIRECT.bits() as i32;
        let file = File::options().read(true).write(true).create(true).custom_flags(direct).clone();
        let (file, buffer) = (file.open(path)?, vec![1; 2 * BATCH_BYTES + BLOCK].leak());
        let skipped = buffer.as_ptr().align_offset(BLOCK);
        let buffer = &mut buffer[skipped..];
        for offset in (file.metadata()?.len()..FILE_BYTES as u64).step_by(BATCH_BYTES) {
            file.write_all_at(&buffer[..BATCH_BYTES], offset)?;
        }
        file.sync_all()?;
        Ok(Server { file, ring: IoUring::new(DEPTH_MAX as u32)?, buffer, journal_end: 0 })
    }

    /// Serves a client that only reads or only writes, until it leaves.
    fn serve(&mut self, mut client: Link, replicas: &mut [Link]) -> Result<()> {
        let mut batch: Vec<Head> = Vec::new();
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
                self.commit(used, batch.len(), replicas)?;
                batch.iter().try_for_each(|head| head.send(&mut client, &[]))?;
            } else {
                self.read(&batch, &mut client)?;
            }
            client.flush()?;
        }
        Ok(())
    }

    fn commit(&mut self, bytes: usize, requests: usize, replicas: &mut [Link]) -> Result<()> {
        replicas.iter_mut().try_for_each(Link::flush)?;
        if self.journal_end + bytes > FILE_BYTES {
            self.journal_end = 0;
        }
        self.file.write_all_at(&self.buffer[..bytes], self.journal_end as u64)?;
        self.file.sync_data()?;
        self.journal_end += bytes;
        for replica in replicas {
            (0..requests).try_for_each(|_| Head::receive(replica).map(drop))?;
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

fn serve(path: &str, port: &str, replicas: &[&str]) -> Result<()> {
    let mut server = Server::new(path)?;
    for client in TcpListener::bind((Ipv4Addr::LOCALHOST, port.parse()?))?.incoming() {
        let mut links = replicas.iter().map(|port| connect(port)).collect::<Result<Vec<Link>>>()?;
        server.serve(Link::new(client?)?, &mut links)?;
    }
    Ok(())
}

fn bench(port: &str, is_write: bool, bytes: usize, depth: usize, seconds: f64) -> Result<()> {
    ensure!(bytes.is_multiple_of(BLOCK) && bytes > 0, "BYTES must be a multiple of {BLOCK}");
    let (mut server, mut rng) = (connect(port)?, Rng::new(1));
    let data: Vec<u8> = vec![7; if is_write { bytes } else { 0 }];
    let (began, mut sent, mut done) = (Instant::now(), 0, 0);
    loop {
        while sent < done + depth && (sent < depth || began.elapsed().as_secs_f64() < seconds) {
            let offset = rng.below((FILE_BYTES / bytes) as u64) as usize * bytes;
            checksum(&data);
            Head { is_write, offset, bytes }.send(&mut server, &data)?;
            sent += 1;
        }
        if done == sent {
            println!(r#"{{"ops": {done}}}"#);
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
        ["serve", path, port, ref replicas @ ..] => serve(path, port, replicas),
        ["bench", port, rw, bytes, depth, seconds] => {
            bench(port, rw.ends_with("write"), bytes.parse()?, depth.parse()?, seconds.parse()?)
        }
        _ => bail!(
            "usage: floor serve FILE PORT [REPLICA_PORT]... | bench PORT RW BYTES DEPTH SECONDS"
        ),
    }
}
