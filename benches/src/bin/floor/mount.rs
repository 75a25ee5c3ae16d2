//! The least mount that can create files and make them durable at `close`. It has only one client.
//!
//! A new name takes one round trip to the server, and joins the next commit. Closing a file that has
//! data is one commit. The kernel caches everything, and nothing can be read back or listed.

use super::link::Link;
use super::{BATCH_BYTES, BLOCK, Head, IMAGE_BYTES, checksum};
use anyhow::{Result, anyhow};
use bytes::Bytes;
use nacre_fuse::MountOptions;
use nacre_fuse::protocol::{
    Attributes, BIG_WRITES, Entry, Errno, HANDLE_KILLPRIV_V2, InitReply, MAX_PAGES, Opened,
    Operation, REQUEST_BYTES_MAX, ROOT, Request, Stat, header, length,
};
use std::collections::HashMap;
use std::fs::File;
use std::io::{Read as _, Write as _};
use std::time::Duration;

const DIRECTORY: u32 = 0o040_000;
const VALID: Duration = Duration::from_secs(3600);

struct Mount {
    server: Link,
    /// The index of each is its node's number.
    inodes: Vec<Attributes>,
    names: HashMap<(u64, Bytes), u64>,
    /// The names and the data for the next commit.
    journal: Vec<u8>,
    has_data: bool,
    offset: usize,
}

fn call(server: &mut Link, offset: usize, data: &[u8]) -> Result<()> {
    checksum(data);
    let head = Head { is_write: !data.is_empty(), has_more: false, offset, bytes: data.len() };
    head.send(server, data)?;
    server.flush()?;
    Head::receive(server).map(drop)
}

impl Mount {
    fn entry(&self, node: u64) -> Vec<u8> {
        let attributes: Attributes = self.inodes[node as usize];
        Entry { node, attributes, entry_valid: VALID, attributes_valid: VALID }.encode().into()
    }

    fn create(&mut self, parent: u64, name: Bytes, mode: u32) -> Result<Vec<u8>> {
        call(&mut self.server, 0, &[])?;
        let inode: u64 = self.inodes.len() as u64;
        self.inodes.push(Attributes { inode, mode, links: 1, ..Attributes::default() });
        let entry: Vec<u8> = self.entry(inode);
        self.journal.extend(name.iter().chain(&entry));
        self.names.insert((parent, name), inode);
        Ok(entry)
    }

    fn commit(&mut self) -> Result<Vec<u8>> {
        self.journal.resize(self.journal.len().next_multiple_of(BLOCK), 0);
        for piece in self.journal.chunks(BATCH_BYTES) {
            call(&mut self.server, self.offset, piece)?;
            self.offset = (self.offset + piece.len()) % (IMAGE_BYTES - BATCH_BYTES);
        }
        self.journal.clear();
        self.has_data = false;
        Ok(Vec::new())
    }

    fn execute(&mut self, node: u64, operation: Operation) -> Result<Result<Vec<u8>, Errno>> {
        let opened: [u8; 16] = Opened::default().encode();
        Ok(Ok(match operation {
            Operation::Init(init) => {
                let flags: u64 = init.flags & (BIG_WRITES | MAX_PAGES | HANDLE_KILLPRIV_V2);
                InitReply { readahead_bytes_max: 0, flags, background_max: 64 }.encode().into()
            }
            Operation::Lookup { name } => match self.names.get(&(node, name)) {
                Some(&found) => self.entry(found),
                None => return Ok(Err(Errno::NOENT)),
            },
            Operation::GetAttributes { .. } | Operation::SetAttributes(_) => {
                Stat { attributes: self.inodes[node as usize], valid: VALID }.encode().into()
            }
            Operation::MakeDirectory { name, mode, .. } => {
                self.create(node, name, DIRECTORY | mode)?
            }
            Operation::Create { name, mode, .. } => {
                [&self.create(node, name, mode)?[..], &opened].concat()
            }
            Operation::Write(write) => {
                self.inodes[node as usize].size = write.offset + write.data.len() as u64;
                self.journal.extend_from_slice(&write.data);
                self.has_data = true;
                length(write.data.len() as u32).into()
            }
            Operation::Flush { .. } if self.has_data => self.commit()?,
            Operation::Sync { .. } | Operation::SyncDirectory { .. } => self.commit()?,
            Operation::OpenDirectory { .. } => opened.into(),
            Operation::Flush { .. }
            | Operation::Release { .. }
            | Operation::ReleaseDirectory { .. } => Vec::new(),
            _ => return Ok(Err(Errno::NOSYS)),
        }))
    }
}

pub fn serve(path: &str, server: &str) -> Result<()> {
    let root = Attributes { inode: ROOT, mode: DIRECTORY | 0o755, links: 1, ..Default::default() };
    let (server, (names, journal, has_data, offset)) = (Link::connect(server)?, Default::default());
    let mut mount = Mount { server, inodes: vec![root; 2], names, journal, has_data, offset };
    let mut device: File = nacre_fuse::mount(path.as_ref(), &MountOptions::default())?.into();
    let mut buffer: Vec<u8> = vec![0; REQUEST_BYTES_MAX];
    loop {
        let bytes: usize = device.read(&mut buffer)?;
        let request: Request = Request::decode(Bytes::copy_from_slice(&buffer[..bytes]))
            .map_err(|_| anyhow!("the kernel sent a malformed request"))?;
        if matches!(request.operation, Operation::Forget(_) | Operation::Interrupt { .. }) {
            continue;
        }
        device.write_all(&match mount.execute(request.node, request.operation)? {
            Ok(reply) => [&header(request.unique, 0, reply.len())[..], &reply].concat(),
            Err(errno) => header(request.unique, errno.code(), 0).into(),
        })?;
    }
}
