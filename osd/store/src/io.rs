//! Disk requests on their way, by token.

use crate::DiskRequest;
use bytes::Bytes;
use nacre_types::SequenceMap;
use std::collections::VecDeque;

/// What a request was for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Purpose {
    /// A part of the record in flight, from that byte of it on.
    Journal {
        at: u64,
    },
    JournalFlush,
    /// Data for fresh blocks, of the record with that number.
    Direct {
        seq: u64,
    },
    WriteBack,
    CheckpointFlush,
    Read {
        read: u64,
        run: usize,
    },
    Merge {
        merge: u64,
    },
    Discard,
    Superblock {
        copy: usize,
    },
    SuperblockFlush {
        copy: usize,
    },
}

#[derive(Debug, Default)]
pub(crate) struct Io {
    requests: VecDeque<DiskRequest>,
    purposes: SequenceMap<Purpose>,
    next_token: u64,
}

impl Io {
    fn token(&mut self, purpose: Purpose) -> u64 {
        self.next_token += 1;
        self.purposes.insert(self.next_token, purpose);
        self.next_token
    }

    /// Queues a write of the segments, one after the other, at byte `offset` of the device.
    pub fn write(&mut self, purpose: Purpose, offset: u64, segments: Vec<Bytes>) {
        let token = self.token(purpose);
        self.requests.push_back(DiskRequest::Write { token, offset, segments });
    }

    /// Queues a read of `length` bytes at byte `offset` of the device.
    pub fn read(&mut self, purpose: Purpose, offset: u64, length: usize) {
        let token = self.token(purpose);
        self.requests.push_back(DiskRequest::Read { token, offset, length });
    }

    /// Queues a flush of the device, behind the requests queued so far.
    pub fn flush(&mut self, purpose: Purpose) {
        let token = self.token(purpose);
        self.requests.push_back(DiskRequest::Flush { token });
    }

    /// Queues a discard of `length` bytes at byte `offset` of the device.
    pub fn discard(&mut self, offset: u64, length: u64) {
        let token = self.token(Purpose::Discard);
        self.requests.push_back(DiskRequest::Discard { token, offset, length });
    }

    /// Every request has been taken.
    pub fn is_drained(&self) -> bool {
        self.requests.is_empty()
    }

    /// Takes the oldest queued request for the device. Its purpose is kept until `ended`.
    pub fn next_request(&mut self) -> Option<DiskRequest> {
        self.requests.pop_front()
    }

    /// `None` for a token that this mount has not given out.
    pub fn ended(&mut self, token: u64) -> Option<Purpose> {
        self.purposes.remove(&token)
    }

    /// Whether no request is queued or with the device.
    pub fn is_idle(&self) -> bool {
        self.purposes.is_empty()
    }
}
