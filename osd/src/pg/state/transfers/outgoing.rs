//! Sending one object to somebody who misses it: what to read, and the pieces it goes out in.
//!
//! The sender keeps the object from changing (operations on it wait), reads it piece by piece and
//! has a few pieces on their way at a time. The receiver acknowledges each once it is durable.

use crate::log::{PgLog, encode_version};
use crate::objects::ops::{INFO_ATTR, ObjectInfo};
use crate::objects::stored::stored_version;
use bytes::Bytes;
use nacre_store::{ObjectStore, StoreError};
use nacre_types::{BLOCK_U64, buggify, mutant};
use nacre_types::{EVersion, Epoch, Instant, ObjectId, OsdId, RangeSet};
use nacre_wire::messages::Push;
use nacre_wire::op::Extent;
use nacre_wire::transaction::Pair;
use nacre_wire::{Data, ObjectName};
use std::collections::{BTreeSet, VecDeque};

/// Data bytes per piece: as much as a client's operation may have to wait for at each of its steps.
pub const PIECE_BYTES_MAX: u64 = 256 << 10;
/// Extents per piece, so that a fragmented object does not make endless messages.
const PIECE_EXTENTS_MAX: usize = 128;
/// omap bytes and entries per piece.
const PIECE_OMAP_BYTES_MAX: usize = 256 << 10;
const PIECE_OMAP_ENTRIES_MAX: usize = 1000;
/// Changed omap keys that are sent alone, and bytes of them: they travel in one piece. Of more the
/// whole omap is sent.
const CHANGED_KEYS_MAX: usize = 4096;
const CHANGED_BYTES_MAX: usize = 1 << 20;
/// Pieces of one object on their way at once.
const PIECES_IN_FLIGHT_MAX: u32 = 2;
/// The low bits of a push's sequence number its piece, the high bits its transfer.
const PIECE_BITS: u32 = 20;

/// The sequence number of a push: its transfer, and its piece in the low `PIECE_BITS`.
pub fn sequence(transfer: u64, piece: u32) -> u64 {
    transfer << PIECE_BITS | u64::from(piece)
}

/// The transfer and the piece that a push's sequence number stands for.
pub fn split_sequence(sequence: u64) -> (u64, u32) {
    (sequence >> PIECE_BITS, (sequence & ((1 << PIECE_BITS) - 1)) as u32)
}

/// Why an object is sent; tells statistics apart.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u32)]
pub enum PushPurpose {
    Recovery = 0,
    Backfill = 1,
}

/// A related object that the receiver has, and what of the object is the same there.
#[derive(Debug)]
pub struct Origin {
    pub object: ObjectId,
    pub version: EVersion,
    pub same: RangeSet,
}

/// One object on its way out.
#[derive(Debug)]
pub struct Transfer {
    pub to: OsdId,
    pub object: ObjectId,
    pub version: EVersion,
    /// The version it has on the disk.
    pub stored: EVersion,
    pub purpose: u32,
    pub progress: Instant,
    pub bytes_sent: u64,
    size: u64,
    base: Option<EVersion>,
    /// What it is made of at the receiver, and in which version.
    pub origin: Option<(ObjectId, EVersion)>,
    /// Writes of the origin wait until the receiver has taken the first piece.
    pub(super) holds_origin: bool,
    /// Nothing is sent until the receiver has committed this write of the origin.
    pub(super) awaited: Option<EVersion>,
    attrs: Vec<Pair>,
    zeroes: Vec<Extent>,
    /// Ranges not yet read, ascending.
    ranges: VecDeque<(u64, u64)>,
    omap: Omap,
    piece: u32,
    in_flight: u32,
    reading: Option<Piece>,
    last_sent: bool,
}

#[derive(Debug)]
enum Omap {
    /// The receiver's is right but for these pairs, and these keys, which are gone. They go with
    /// the last piece.
    Changed(Vec<Pair>, Vec<Bytes>),
    /// What follows that key is to be sent.
    After(Option<Bytes>),
    Sent,
}

#[derive(Debug)]
struct Piece {
    extents: Vec<Extent>,
    data: Vec<Option<Data>>,
    /// Store tokens of this machine, in the order of `extents`.
    tokens: Vec<u64>,
}

/// What to do next for a transfer.
pub enum Next {
    /// These reads, under tokens given by [`Transfer::reading`].
    Read(Vec<Extent>),
    Send(Box<Push>, Data),
    /// Wait for reads or acknowledgements.
    Wait,
}

impl Transfer {
    /// Plans to send `object` as it is on this disk. With `base` only what changed since, if the
    /// log still knows; else, with an `origin`, only what differs from that.
    #[allow(clippy::too_many_arguments)]
    pub fn plan(
        store: &dyn ObjectStore,
        log: &PgLog,
        object: &ObjectId,
        base: EVersion,
        origin: Option<Origin>,
        to: OsdId,
        purpose: u32,
        now: Instant,
    ) -> Result<Option<Transfer>, StoreError> {
        let version = stored_version(store, object)?;
        let Some(stat) = store.stat(object)?.filter(|_| version != EVersion::ZERO) else {
            return Ok(None);
        };
        let size = stat.size;
        let attrs =
            store.attrs(object)?.into_iter().map(|(key, value)| Pair { key, value }).collect();
        let mut transfer = Transfer {
            to,
            object: object.clone(),
            version,
            stored: version,
            purpose,
            progress: now,
            bytes_sent: 0,
            size,
            base: None,
            origin: None,
            holds_origin: false,
            awaited: None,
            attrs,
            zeroes: Vec::new(),
            ranges: VecDeque::new(),
            omap: Omap::After(None),
            piece: 0,
            in_flight: 0,
            reading: None,
            last_sent: false,
        };
        match changed_since(log, object, base, size) {
            Some(changes) => {
                transfer.base = Some(base);
                if let Some(keys) = changes.omap_keys {
                    transfer.omap = omap_of(store, object, keys)?;
                }
                transfer.add(store, &changes.data)?;
            }
            None if let Some(origin) = origin => {
                let mut differs = RangeSet::new();
                differs.insert(0, size);
                origin.same.iter().for_each(|(start, end)| differs.remove(start, end));
                transfer.origin = Some((origin.object, origin.version));
                transfer.add(store, &differs)?;
            }
            None if size > 0 => transfer.ranges = store.extents(object, 0, size)?.into(),
            None => {}
        }
        Ok(Some(transfer))
    }

    /// Primary: makes sure that the first piece finds an origin of another family as planned.
    pub(crate) fn pin_origin(&mut self, is_uncommitted: impl Fn(&EVersion) -> bool) {
        if let Some((origin, version)) = &self.origin
            && origin.head() != self.object.head()
            && !mutant!(OriginNotHeld)
        {
            self.holds_origin = origin.snap.is_head();
            self.awaited = Some(*version).filter(is_uncommitted);
        }
    }

    /// The same under another number, if it is the version that is expected.
    pub fn renumbered(mut self, from: EVersion, to: EVersion) -> Option<Transfer> {
        let attr = self.attrs.iter_mut().find(|pair| pair.key == INFO_ATTR.as_bytes())?;
        let info = ObjectInfo::from_attr(&attr.value).filter(|_| self.version == from)?;
        attr.value = info.numbered(to).to_attr();
        self.attrs.retain(|pair| pair.key != crate::pg::state::recovery::NOTE_ATTR);
        self.version = to;
        Some(self)
    }

    /// Ranges to be sent: what is mapped, and that the rest of them is not.
    fn add(&mut self, store: &dyn ObjectStore, ranges: &RangeSet) -> Result<(), StoreError> {
        for (start, end) in ranges.iter() {
            let mut at = start;
            for (offset, length) in store.extents(&self.object, start, end - start)? {
                if offset > at {
                    self.zeroes.push(Extent { offset: at, length: offset - at });
                }
                self.ranges.push_back((offset, length));
                at = offset + length;
            }
            if at < end {
                self.zeroes.push(Extent { offset: at, length: end - at });
            }
        }
        Ok(())
    }

    /// A removal, whose only piece is on its way.
    pub fn removal(
        object: &ObjectId,
        version: EVersion,
        to: OsdId,
        purpose: u32,
        now: Instant,
    ) -> Transfer {
        Transfer {
            to,
            object: object.clone(),
            version,
            stored: version,
            purpose,
            progress: now,
            bytes_sent: 0,
            size: 0,
            base: None,
            origin: None,
            holds_origin: false,
            awaited: None,
            attrs: Vec::new(),
            zeroes: Vec::new(),
            ranges: VecDeque::new(),
            omap: Omap::Sent,
            piece: 1,
            in_flight: 1,
            reading: None,
            last_sent: true,
        }
    }

    /// Whether the last piece was sent and the receiver has made all of them durable.
    pub fn is_done(&self) -> bool {
        self.last_sent && self.in_flight == 0
    }

    /// The receiver has made one more piece durable.
    pub fn acknowledged(&mut self, now: Instant) {
        self.in_flight = self.in_flight.saturating_sub(1);
        self.progress = now;
    }

    /// The reads that [`Next::Read`] asked for were started under these tokens.
    pub fn reading(&mut self, tokens: Vec<u64>) {
        let piece = self.reading.as_mut().expect("reads follow a plan for them");
        assert_eq!(tokens.len(), piece.extents.len());
        piece.tokens = tokens;
    }

    /// Takes the data of one read for the next piece; a token that is not awaited is ignored.
    pub fn read_done(&mut self, token: u64, data: Data) {
        let Some(piece) = &mut self.reading else { return };
        if let Some(at) = piece.tokens.iter().position(|&t| t == token) {
            piece.data[at] = Some(data);
        }
    }

    /// Moves the transfer on by one step. A piece that is returned counts as sent; an error is the
    /// store's, in listing the omap.
    pub fn next(&mut self, store: &dyn ObjectStore, interval: Epoch) -> Result<Next, StoreError> {
        if self.last_sent || self.awaited.is_some() || self.in_flight >= PIECES_IN_FLIGHT_MAX {
            return Ok(Next::Wait);
        }
        if self.reading.is_none() {
            let extents = self.take_ranges();
            let data = vec![None; extents.len()];
            self.reading = Some(Piece { extents: extents.clone(), data, tokens: Vec::new() });
            if !extents.is_empty() {
                return Ok(Next::Read(extents));
            }
        }
        if self.reading.as_ref().is_some_and(|piece| piece.data.iter().any(Option::is_none)) {
            return Ok(Next::Wait);
        }
        let Some(piece) = self.reading.take() else { return Ok(Next::Wait) };
        let data: Vec<Data> = piece.data.into_iter().flatten().collect();
        let first = self.piece == 0;
        let omap_complete = !matches!(self.omap, Omap::Changed(..));
        let (omap, omap_removed) = self.take_omap(store)?;
        let last = self.ranges.is_empty() && !matches!(self.omap, Omap::After(_));
        let push = Push {
            interval: interval.0,
            object: Some(ObjectName::from(&self.object)),
            version: encode_version(self.version),
            size: self.size,
            extents: piece.extents,
            attrs: if first { std::mem::take(&mut self.attrs) } else { Vec::new() },
            omap,
            first,
            last,
            delete: false,
            base: self.base.and_then(encode_version),
            origin: self.origin.as_ref().map(|(object, _)| ObjectName::from(object)),
            origin_version: self.origin.as_ref().and_then(|(_, version)| encode_version(*version)),
            zeroes: if first { std::mem::take(&mut self.zeroes) } else { Vec::new() },
            omap_complete,
            omap_removed,
            // The transfer's number is put in by whoever keeps it.
            sequence: u64::from(self.piece),
            purpose: self.purpose,
        };
        let data = Data::concat(&data);
        self.bytes_sent += data.bytes.len() as u64;
        self.piece += 1;
        self.in_flight += 1;
        self.last_sent = last;
        Ok(Next::Send(Box::new(push), data))
    }

    /// Reads the rows that the next step would.
    pub(crate) fn rehearse(&self, store: &dyn ObjectStore) {
        if self.last_sent {
            return;
        }
        let _ = store.stat(&self.object);
        if let (Some(first), Some(last)) = (self.ranges.front(), self.ranges.back()) {
            store.rehearse_read(&self.object, first.0..last.0 + last.1);
        }
        if let Omap::After(after) = &self.omap {
            let _ = store.omap_list(&self.object, after.as_deref(), b"", PIECE_OMAP_ENTRIES_MAX);
        }
    }

    fn take_ranges(&mut self) -> Vec<Extent> {
        let most = if buggify("osd: small push") { BLOCK_U64 } else { PIECE_BYTES_MAX };
        let (mut extents, mut room) = (Vec::new(), most);
        while room > 0
            && extents.len() < PIECE_EXTENTS_MAX
            && let Some((offset, length)) = self.ranges.pop_front()
        {
            let now = length.min(room);
            extents.push(Extent { offset, length: now });
            room -= now;
            if now < length {
                self.ranges.push_front((offset + now, length - now));
            }
        }
        extents
    }

    /// The pairs of the next piece, and keys that are gone.
    fn take_omap(
        &mut self,
        store: &dyn ObjectStore,
    ) -> Result<(Vec<Pair>, Vec<Bytes>), StoreError> {
        let after = match &mut self.omap {
            Omap::After(after) => after,
            Omap::Changed(pairs, gone) if self.ranges.is_empty() => {
                return Ok((std::mem::take(pairs), std::mem::take(gone)));
            }
            Omap::Changed(..) | Omap::Sent => return Ok((Vec::new(), Vec::new())),
        };
        let most = if buggify("osd: small omap push") { 2 } else { PIECE_OMAP_ENTRIES_MAX };
        let (pairs, mut more) = store.omap_list(&self.object, after.as_deref(), b"", most)?;
        let (mut taken, mut bytes) = (Vec::new(), 0);
        for (key, value) in pairs {
            bytes += key.len() + value.len();
            if bytes > PIECE_OMAP_BYTES_MAX && !taken.is_empty() {
                more = true;
                break;
            }
            taken.push(Pair { key, value });
        }
        self.omap = match taken.last() {
            Some(last) if more => Omap::After(Some(last.key.clone())),
            _ => Omap::Sent,
        };
        Ok((taken, Vec::new()))
    }
}

/// What to send of an omap of which these keys changed.
fn omap_of(
    store: &dyn ObjectStore,
    object: &ObjectId,
    keys: BTreeSet<Bytes>,
) -> Result<Omap, StoreError> {
    if keys.len() > CHANGED_KEYS_MAX {
        return Ok(Omap::After(None));
    }
    let (mut pairs, mut gone, mut bytes) = (Vec::new(), Vec::new(), 0);
    for key in keys {
        bytes += key.len();
        match store.omap_get(object, &key)? {
            None => gone.push(key),
            Some(value) => {
                bytes += value.len();
                pairs.push(Pair { key, value });
            }
        }
        if bytes > CHANGED_BYTES_MAX {
            return Ok(Omap::After(None));
        }
    }
    Ok(Omap::Changed(pairs, gone))
}

/// How an object differs from an earlier version of it.
struct Changes {
    data: RangeSet,
    /// `None` if all of the omap may have changed.
    omap_keys: Option<BTreeSet<Bytes>>,
}

/// What the log says changed after `base`, in the object's first `size` bytes. `None` if all of it
/// has to be sent.
fn changed_since(log: &PgLog, object: &ObjectId, base: EVersion, size: u64) -> Option<Changes> {
    if base == EVersion::ZERO {
        return None;
    }
    // What was reverted to just that is what it was.
    let reverted =
        log.changes_of(object, base)?.filter(|entry| entry.is_revert() && entry.reverts_to == base);
    let reverted = reverted.map(|entry| entry.version).last();
    let mut changes = Changes { data: RangeSet::new(), omap_keys: Some(BTreeSet::new()) };
    let mut any = reverted.is_some();
    for entry in log.changes_of(object, reverted.unwrap_or(base))? {
        if entry.whole || entry.is_delete() || entry.makes_anew() {
            return None;
        }
        any = true;
        match &mut changes.omap_keys {
            Some(keys) if !entry.omap_changed => keys.extend(entry.omap_keys.iter().cloned()),
            keys => *keys = None,
        }
        for extent in &entry.extents {
            let end = extent.offset.saturating_add(extent.length);
            changes.data.insert(extent.offset.min(size), end.min(size));
        }
    }
    any.then_some(changes)
}
