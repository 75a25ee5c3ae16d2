//! What one request sees and changes. Nothing takes effect until it has run to its end: where
//! something is lacking, the view is dropped, and the request runs again once that is there.

mod defects;

pub use defects::Defect;

use crate::holds::Holds;
use crate::place::{CHUNK_INODES, Place, key};
use crate::record::{CountRecord, NameRecord, ROOT, is_directory};
use crate::table::{Rows, Table};
use crate::usage::{Accounting, Shortage};
use bytes::Bytes;
use nacre_types::mutant;
use nacre_wire::errno::{EIO, ENOENT, ENOTDIR, ESTALE};
use nacre_wire::messages::{FsHold, FsInode};
use prost::Message;
use siphasher::sip::SipHasher13;
use std::collections::BTreeMap;
use std::hash::Hasher;

/// Names in one fragment of a directory, about.
const FRAGMENT_NAMES: u64 = 4096;
/// Bits of a name's position. The kernel takes it as a signed number; 1 and 2 stand for `.` and
/// `..`.
const POSITION_BITS: u32 = 63;
const POSITION_MIN: u64 = 3;
/// Enough for eight billion names in a directory. An inode with more layers is damaged.
pub const LAYERS_MAX: u32 = 7;

/// Why a request did not run to its end.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Stop {
    /// It cannot be done.
    Errno(u32),
    /// Objects have to be read first.
    Load(Vec<Place>),
    /// The rows of these inodes have to be read first, or their chunks.
    LoadInodes(Vec<u64>),
    /// Others have to hold no more than that of an inode first.
    Recall { ino: u64, to: FsHold },
    /// The requester has to release an inode first, unless it has that open.
    RecallOwn(u64),
    /// Data past the end of a file has to go first.
    Cut(u64),
    /// The size of an abandoned file has to be recovered first.
    Size(u64),
    /// Unused reservations have to be taken back first.
    Quota(Shortage),
    /// Level 1 clients have to be excluded first. If they cannot be, it fails with this errno.
    Level(u32),
    /// All delegated directories have to be released first.
    Delegations,
}

/// The result of a part of a request: a value, or why the request stops there.
pub type Step<T> = Result<T, Stop>;

/// A name that was found, and where.
#[derive(Clone, Debug)]
pub struct Found {
    pub record: NameRecord,
    dir: u64,
    place: Place,
    key: Bytes,
}

/// A name in a listing: where it stands, and for what.
pub type Listed = (u64, Bytes, NameRecord);

/// What a request wants done to the table.
#[derive(Debug, Default)]
pub struct Outcome {
    /// Whose request it is; 0 for the server's own work.
    pub session: u64,
    pub rows: BTreeMap<Place, BTreeMap<Bytes, Option<Bytes>>>,
    /// Objects that begin with this request.
    pub begun: Vec<Place>,
    /// Objects nobody needs any more.
    pub ended: Vec<Place>,
}

/// The table as one request sees it. What it changes gathers in `outcome`, not in the table.
pub struct View<'a> {
    table: &'a Table,
    pub holds: &'a Holds,
    pub session: u64,
    /// Wall time in nanoseconds.
    pub now: i64,
    hash_key: [u8; 16],
    pub outcome: Outcome,
    /// The newest batch in which somebody else changed an inode that this request has read.
    pub batch: u64,
    /// A former server has answered this request: it has asked the other holders already.
    pub is_redo: bool,
    /// The client has queued this change, and has already reported its success.
    pub is_queued: bool,
    /// The tree is known to be damaged, so checks may read objects of their own.
    pub is_damaged: bool,
    /// The first damage that this request has run into.
    pub defect: Option<Defect>,
    /// The cluster refuses what needs space.
    pub is_full: bool,
    /// Files can have size stamps: this is the live tree, at level 2.
    pub has_stamps: bool,
    pub accounting: Accounting,
}

impl<'a> View<'a> {
    /// A view without changes for a request of `session`, 0 for the server's own work. `now` is
    /// wall time in nanoseconds.
    pub fn new(
        table: &'a Table,
        holds: &'a Holds,
        session: u64,
        now: i64,
        hash_key: [u8; 16],
    ) -> View<'a> {
        let outcome = Outcome { session, ..Outcome::default() };
        View {
            table,
            holds,
            session,
            now,
            hash_key,
            outcome,
            batch: 0,
            is_redo: false,
            is_queued: false,
            is_damaged: false,
            defect: None,
            is_full: false,
            has_stamps: false,
            accounting: Accounting::default(),
        }
    }

    /// The rows of an object as they were before this request.
    pub fn rows(&mut self, place: Place) -> Step<&'a Rows> {
        static NONE: Rows = Rows::new();
        match self.table.rows(place) {
            Some(rows) => Ok(rows),
            None if self.outcome.begun.contains(&place) => Ok(&NONE),
            None => Err(Stop::Load(vec![place])),
        }
    }

    /// Fails once for all objects that are not there.
    pub fn need(&self, places: impl IntoIterator<Item = Place>) -> Step<()> {
        let mut missing: Vec<Place> = places
            .into_iter()
            // Reading marks an object as used, which keeps it cached while the others load.
            .filter(|&place| {
                self.table.rows(place).is_none() && !self.outcome.begun.contains(&place)
            })
            .collect();
        missing.sort_unstable();
        missing.dedup();
        if missing.is_empty() { Ok(()) } else { Err(Stop::Load(missing)) }
    }

    /// Fails once for all inodes that [`View::listed_inode`] cannot tell of yet.
    pub fn need_listed(&self, inodes: impl IntoIterator<Item = u64>) -> Step<()> {
        let is_missing = |&ino: &u64| {
            let place = Place::of_inode(ino);
            let is_cached =
                self.table.cached(place).is_some_and(|rows| rows.contains_key(&key::inode(ino)));
            !is_cached && !self.table.is_loaded(place)
        };
        let missing: Vec<u64> = inodes.into_iter().filter(is_missing).collect();
        if missing.is_empty() { Ok(()) } else { Err(Stop::LoadInodes(missing)) }
    }

    /// Like [`View::inode`] for a request that changes nothing, without the rest of the chunk.
    pub fn listed_inode(&mut self, ino: u64) -> Step<FsInode> {
        assert!(self.outcome.rows.is_empty(), "a listing changes nothing");
        let rows = self.table.cached(Place::of_inode(ino));
        match rows.and_then(|rows| decode_inode(ino, rows.get(&key::inode(ino))?.clone())) {
            Some(inode) => {
                self.await_durable(ino);
                Ok(inode)
            }
            None => self.inode(ino),
        }
    }

    fn await_durable(&mut self, ino: u64) {
        if !mutant!(UndurableShown) {
            self.batch = self.batch.max(self.table.visible_from(ino, self.session));
        }
    }

    /// One row, with what this request has done to it. Stops with `Load` if its object has to be
    /// read.
    pub fn row(&mut self, place: Place, key: &Bytes) -> Step<Option<Bytes>> {
        if let Some(changed) = self.outcome.rows.get(&place).and_then(|rows| rows.get(key)) {
            return Ok(changed.clone());
        }
        Ok(self.rows(place)?.get(key).cloned())
    }

    /// Notes in the outcome that a row is set, or with `None` removed.
    pub fn set(&mut self, place: Place, key: Bytes, value: Option<Bytes>) {
        self.outcome.rows.entry(place).or_default().insert(key, value);
    }

    /// Like `set`, but leaves a row alone that has this value already.
    pub fn update(&mut self, place: Place, key: Bytes, value: Option<Bytes>) -> Step<()> {
        if self.row(place, &key)? != value {
            self.set(place, key, value);
        }
        Ok(())
    }

    /// How far the tree is counted. `None` at level 1, which has no totals and no back-links.
    pub fn count(&mut self) -> Option<CountRecord> {
        CountRecord::decode(self.row(Place::Main, &key::COUNT.into()).ok()??).ok()
    }

    /// The generation of the totals and back-links that count.
    pub fn generation(&mut self) -> Option<u64> {
        self.count().map(|count| count.generation)
    }

    /// Records that an inode has a name, or that it no longer has it.
    pub fn set_back_link(&mut self, ino: u64, dir: u64, name: &[u8], exists: bool) {
        if let Some(generation) = self.generation() {
            let value = exists.then(|| Bytes::copy_from_slice(&generation.to_be_bytes()));
            self.set(Place::of_inode(ino), key::back_link(ino, dir, name), value);
        }
    }

    fn number(&mut self, key: &Bytes) -> Step<Option<u64>> {
        Ok(self.row(Place::Main, key)?.as_deref().and_then(key::number))
    }

    fn set_number(&mut self, key: Bytes, number: u64) {
        self.set(Place::Main, key, Some(Bytes::copy_from_slice(&number.to_be_bytes())));
    }

    /// A number for a new session.
    pub fn next_session(&mut self) -> Step<u64> {
        let session = self.number(&key::NEXT_SESSION.into())?.unwrap_or(1);
        self.set_number(key::NEXT_SESSION.into(), session + 1);
        Ok(session)
    }

    /// The session's next inode number, unless its chunk is used up.
    pub fn own_number(&mut self) -> Step<Option<u64>> {
        let next = self.number(&key::numbers(self.session))?;
        Ok(next.filter(|next| !next.is_multiple_of(CHUNK_INODES)))
    }

    /// A number for a new inode. Each session counts through a chunk of its own, so that its
    /// requests get the same numbers when they are carried out again.
    pub fn next_inode(&mut self) -> Step<u64> {
        let ino = match self.own_number()? {
            Some(ino) => ino,
            None => {
                let ino = self.number(&key::NEXT_INODE.into())?.ok_or(Stop::Errno(EIO))?;
                self.set_number(key::NEXT_INODE.into(), (ino + 1).next_multiple_of(CHUNK_INODES));
                ino
            }
        };
        if ino.is_multiple_of(CHUNK_INODES) {
            self.outcome.begun.push(Place::of_inode(ino));
        }
        self.set_number(key::numbers(self.session), ino + 1);
        Ok(ino)
    }

    /// An inode, if there is one of that number; `EIO` if it does not decode. If another's change
    /// of it is not durable yet, the answer will wait for that batch (F1).
    pub fn find_inode(&mut self, ino: u64) -> Step<Option<FsInode>> {
        self.await_durable(ino);
        let Some(bytes) = self.row(Place::of_inode(ino), &key::inode(ino))? else {
            return if ino == ROOT { Err(self.fail_with(Defect::Inode(ino))) } else { Ok(None) };
        };
        // Damage is its own affair: everything else goes on.
        decode_inode(ino, bytes).map(Some).ok_or_else(|| self.fail_with(Defect::Inode(ino)))
    }

    /// An inode that has to exist, else `ESTALE`. Nobody is asked, so its writer may know better.
    pub fn inode(&mut self, ino: u64) -> Step<FsInode> {
        self.find_inode(ino)?.ok_or(Stop::Errno(ESTALE))
    }

    /// Notes in the outcome that the inode is like this from now on.
    pub fn set_inode(&mut self, inode: &FsInode) {
        let value = inode.encode_to_vec().into();
        self.set(Place::of_inode(inode.ino), key::inode(inode.ino), Some(value));
    }

    /// A directory to find names in.
    pub fn directory(&mut self, ino: u64) -> Step<FsInode> {
        let inode = self.inode(ino)?;
        if !is_directory(&inode) {
            return Err(Stop::Errno(ENOTDIR));
        }
        // A client must see the changes that another has queued there.
        let is_delegated = ![0, self.session].contains(&inode.writer) && self.session != 0;
        if is_delegated && !mutant!(DelegationIgnored) { self.current(ino) } else { Ok(inode) }
    }

    /// A directory whose names are about to change: it must exist, and nobody else keep it.
    pub fn directory_alone(&mut self, ino: u64) -> Step<FsInode> {
        let inode = self.directory(ino)?;
        if inode.nlink == 0 {
            return Err(Stop::Errno(ENOENT));
        }
        self.alone(ino)
    }

    /// An inode that is about to change: nobody else may keep it.
    pub fn alone(&mut self, ino: u64) -> Step<FsInode> {
        self.others(ino, FsHold::Open)
    }

    /// An inode as it is now: nobody else may know better than the server.
    pub fn current(&mut self, ino: u64) -> Step<FsInode> {
        self.others(ino, FsHold::Shared)
    }

    fn others(&mut self, ino: u64, to: FsHold) -> Step<FsInode> {
        if self.is_redo {
            return self.inode(ino);
        }
        if !self.holds.others_at_most(ino, self.session, to) {
            return Err(Stop::Recall { ino, to });
        }
        let inode = self.inode(ino)?;
        // Its writer has not come back yet since this server took over.
        if inode.writer != self.session && self.holds.is_absent(inode.writer) {
            return Err(Stop::Recall { ino, to });
        }
        if self.is_abandoned(&inode) { Err(Stop::Size(ino)) } else { Ok(inode) }
    }

    /// Whether a file's size is unknown until its stamps have been read.
    pub fn is_abandoned(&self, inode: &FsInode) -> bool {
        self.has_stamps && crate::stamps::is_abandoned(self.holds, inode)
    }

    /// Where a name stands in listings.
    pub fn position(&self, name: &[u8]) -> u64 {
        let mut hasher = SipHasher13::new_with_key(&self.hash_key);
        hasher.write(name);
        (hasher.finish() >> (u64::BITS - POSITION_BITS)).max(POSITION_MIN)
    }

    /// Looks a name up in all layers of a directory; `None` if it is not there, and `EIO` if it may
    /// be lost.
    pub fn find(&mut self, dir: &FsInode, name: &[u8]) -> Step<Option<Found>> {
        let position = self.position(name);
        let key = key::name(position, name);
        let places = (0..=dir.layers).map(|layer| fragment(dir.ino, layer, position));
        self.need(places.clone())?;
        for place in places {
            if let Some(value) = self.row(place, &key)? {
                let record = NameRecord::decode(&value);
                let record = record.ok_or_else(|| self.fail_with(Defect::Entries(dir.ino)))?;
                return Ok(Some(Found { record, dir: dir.ino, place, key }));
            }
        }
        self.require_all_names(dir).map(|()| None)
    }

    /// Adds a name that is not there, and counts it.
    pub fn add_name(&mut self, dir: &mut FsInode, name: &[u8], record: NameRecord) -> Step<()> {
        let mut layer = 0;
        while layer < LAYERS_MAX && dir.entries >= FRAGMENT_NAMES << (3 * layer) {
            layer += 1;
        }
        let position = self.position(name);
        let place = fragment(dir.ino, layer, position);
        if layer > dir.layers {
            dir.layers = layer;
            self.outcome.begun.push(place);
        }
        self.need([place])?;
        self.set(place, key::name(position, name), Some(record.encode()));
        self.set_back_link(record.ino, dir.ino, name, true);
        dir.entries += 1;
        Ok(())
    }

    /// Removes a name that was found, and counts that in `dir`, which the caller has to store.
    pub fn remove_name(&mut self, dir: &mut FsInode, found: &Found) {
        self.set(found.place, found.key.clone(), None);
        self.set_back_link(found.record.ino, found.dir, &found.key[8..], false);
        dir.entries = dir.entries.saturating_sub(1);
    }

    /// Puts something else under a name.
    pub fn replace_name(&mut self, found: &Found, record: NameRecord) {
        self.set(found.place, found.key.clone(), Some(record.encode()));
        self.set_back_link(found.record.ino, found.dir, &found.key[8..], false);
        self.set_back_link(record.ino, found.dir, &found.key[8..], true);
    }

    /// Names after a position in the order of their positions, at least `least` of them if there
    /// are so many; never some of a position without the others. Whether more follow.
    pub fn list(&mut self, dir: &FsInode, after: u64, least: usize) -> Step<(Vec<Listed>, bool)> {
        let mut names = Vec::new();
        let mut from = after.saturating_add(1).max(POSITION_MIN);
        if from >= 1 << POSITION_BITS {
            return Ok((names, false));
        }
        loop {
            // As far as one fragment of the last layer reaches.
            let shift = POSITION_BITS - 3 * dir.layers;
            let end = ((from >> shift) + 1) << shift;
            let places = (0..=dir.layers).map(|layer| fragment(dir.ino, layer, from));
            self.need(places.clone())?;
            let begun = names.len();
            for place in places {
                let range = key::inode(from)..key::inode(end);
                for (key, value) in self.rows(place)?.range(range) {
                    let Some((position, record)) = key::number(key).zip(NameRecord::decode(value))
                    else {
                        return Err(self.fail_with(Defect::Entries(dir.ino)));
                    };
                    names.push((position, key.slice(8..), record));
                }
            }
            names[begun..].sort_unstable_by(|a, b| (a.0, &a.1).cmp(&(b.0, &b.1)));
            let is_last = end >= 1 << POSITION_BITS;
            if names.len() > least || is_last {
                let mut keep = least.min(names.len());
                while keep > 0 && keep < names.len() && names[keep].0 == names[keep - 1].0 {
                    keep += 1;
                }
                let more = keep < names.len() || !is_last;
                names.truncate(keep);
                return Ok((names, more));
            }
            from = end;
        }
    }
}

/// Reads the row of an inode. `None` if it is damaged.
pub fn decode_inode(ino: u64, row: Bytes) -> Option<FsInode> {
    FsInode::decode(row).ok().filter(|inode| inode.ino == ino && inode.layers <= LAYERS_MAX)
}

/// The fragment of a layer that a position lies in: each layer has eight times as many as the one
/// before.
pub fn fragment(dir: u64, layer: u32, position: u64) -> Place {
    Place::Names { dir, layer, fragment: position >> (POSITION_BITS - 3 * layer) }
}

/// All objects of a directory's names.
pub fn fragments(dir: u64, layers: u32) -> impl Iterator<Item = Place> {
    (0..=layers).flat_map(move |layer| {
        (0..1_u64 << (3 * layer)).map(move |fragment| Place::Names { dir, layer, fragment })
    })
}
