//! A memory file in which the server of a mount keeps what its successor needs.
//!
//! ```text
//!  0       header: magic, format, start and end of the log
//!  64 KiB  inbox: the kernel copies each request straight into it
//!  2 MiB   log of rows; what lies before its start is a hole
//! ```
//!
//! A request is in the inbox or in a row from the moment the kernel hands it out, so a successor
//! needs no `FUSE_NOTIFY_RESEND`. It asks the kernel which of them still wait for a reply.

mod inbox;
mod log;

use crate::protocol::{Operation, Request, header};
use bytes::Bytes;
use inbox::Inbox;
use log::Log;
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::io::Errno;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::rc::Rc;

/// A table, and two numbers that name a row in it. Tables below 8 belong to this crate.
pub type RowKey = (u8, u64, u64);

/// By its number: a request as the kernel sent it.
pub(crate) const REQUESTS: u8 = 1;
/// By node and marked handle: the owners of locks that were taken through an open file.
pub(crate) const LOCK_OWNERS: u8 = 2;

/// The memory file of one mount. Only one process may use it at a time.
pub struct Handoff {
    file: Rc<File>,
    inbox: RefCell<Inbox>,
    log: RefCell<Log>,
}

impl Handoff {
    /// An empty one, for a new mount.
    pub fn create() -> io::Result<Handoff> {
        let file = Rc::new(File::from(memfd_create("nacre-mount", MemfdFlags::CLOEXEC)?));
        let log = Log::create(file.clone())?.into();
        Ok(Handoff { inbox: Inbox::map(&file)?.into(), log, file })
    }

    /// Opens what the dead server of `device` has left. `Unsupported` if a later release wrote it,
    /// `InvalidData` if it is incomplete.
    pub fn open(file: OwnedFd, device: BorrowedFd<'_>) -> io::Result<Handoff> {
        let file = Rc::new(File::from(file));
        let log = Log::open(file.clone())?.into();
        let handoff = Handoff { inbox: Inbox::map(&file)?.into(), log, file };
        let last = handoff.inbox.borrow().last();
        handoff.save_request(&last);
        for unique in handoff.unanswered() {
            if !awaits_reply(device, unique)? {
                handoff.remove((REQUESTS, unique, 0));
            }
        }
        handoff.commit();
        Ok(handoff)
    }

    /// The numbers of the requests that were read and have no reply.
    pub fn unanswered(&self) -> BTreeSet<u64> {
        self.commit();
        self.log.borrow().keys(REQUESTS).map(|(_, unique, _)| unique).collect()
    }

    /// Stages a row.
    pub fn put(&self, key: RowKey, value: &[u8]) {
        self.log.borrow_mut().stage(key, Some(value));
    }

    /// Stages a row of numbers.
    pub fn put_numbers(&self, key: RowKey, numbers: &[u64]) {
        self.put(key, &numbers.iter().flat_map(|one| one.to_le_bytes()).collect::<Vec<u8>>());
    }

    /// Stages the removal of a row.
    pub fn remove(&self, key: RowKey) {
        self.log.borrow_mut().stage(key, None);
    }

    /// Applies the staged changes atomically. The server does so before each reply. If memory runs
    /// out, the mount goes on and the file is marked as incomplete.
    pub fn commit(&self) {
        self.log.borrow_mut().commit();
    }

    /// The committed rows of a table, ordered by key.
    pub fn rows(&self, table: u8) -> Vec<(RowKey, Bytes)> {
        self.log.borrow().rows(table)
    }

    /// The same for rows of numbers.
    pub fn number_rows(&self, table: u8) -> Vec<(RowKey, Vec<u64>)> {
        let numbers =
            |row: Bytes| row.as_chunks().0.iter().map(|n| u64::from_le_bytes(*n)).collect();
        self.rows(table).into_iter().map(|(key, row)| (key, numbers(row))).collect()
    }

    /// Reads the next request, and saves it.
    pub(crate) fn receive(&self, device: BorrowedFd<'_>) -> rustix::io::Result<Bytes> {
        let message = self.inbox.borrow_mut().receive(device)?;
        self.save_request(&message);
        Ok(message)
    }

    fn save_request(&self, message: &Bytes) {
        let unique = match Request::decode(message.clone()) {
            Ok(Request {
                operation: Operation::Forget(_) | Operation::Interrupt { .. }, ..
            }) => None,
            Ok(request) => Some(request.unique),
            Err(malformed) => malformed.unique,
        };
        if let Some(unique) = unique {
            self.put((REQUESTS, unique, 0), message);
            self.commit();
        }
    }
}

impl AsFd for Handoff {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}

/// Asks the kernel to repeat the request's INTERRUPT, which a dead server may have swallowed. The
/// result shows whether it still knows the request.
fn awaits_reply(device: BorrowedFd<'_>, unique: u64) -> io::Result<bool> {
    const INTERRUPT_BIT: u64 = 1;
    let again = header(unique | INTERRUPT_BIT, Errno::AGAIN.raw_os_error() as u32, 0);
    match rustix::io::write(device, &again) {
        // `EINVAL`: it was not interrupted.
        Ok(_) | Err(Errno::INVAL) => Ok(true),
        Err(Errno::NOENT | Errno::NODEV | Errno::PERM) => Ok(false),
        Err(error) => Err(error.into()),
    }
}
