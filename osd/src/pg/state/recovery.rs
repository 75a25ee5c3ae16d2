//! What the primary knows of the objects that somebody misses: which are on their way, and which
//! nobody has.

use super::gate::Gate;
use crate::log::Entry;
use crate::pg::fetching::Fetching;
use nacre_types::{EVersion, Instant, ObjectId, OsdId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// For so long reads of an object may fail everywhere before its clients are told so; until then
/// they wait.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);
/// Between tries: at first, and at most.
const PAUSE: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// Of one interval.
#[derive(Debug, Default)]
pub struct Recovery {
    /// Objects being recovered.
    pub active: BTreeMap<ObjectId, Active>,
    /// Sources that did not have an object after all.
    pub tried: BTreeMap<ObjectId, Tried>,
    /// Missing objects for which no source is left.
    pub unfound: BTreeSet<ObjectId>,
    /// What some members miss of which no client has seen the newest version: which that is, and
    /// which was seen.
    pub unseen: BTreeMap<ObjectId, (EVersion, EVersion)>,
    /// What a receiver would not make of another object of the family.
    pub in_full: BTreeSet<(OsdId, ObjectId)>,
    /// The head of an object that is always being written: further writes of it wait, so that its
    /// turn comes.
    pub draining: Option<ObjectId>,
    /// Heads that have started over for the sake of writes, and how often.
    pub ways_given: BTreeMap<ObjectId, u32>,
    /// Heads that have started over more often than is allowed where there is room. Background
    /// recovery leaves them alone until the next tick.
    pub resting: BTreeSet<ObjectId>,
    /// By hash: the head of the family that is pushed before its siblings.
    pub next_siblings: BTreeMap<u32, ObjectId>,
    /// Objects that are pushed at once, because clients wait for their clones.
    pub parents: BTreeSet<ObjectId>,
    pub gate: Gate,
    /// The fetch for the next object, and that for the next piece of a transfer.
    pub(crate) object_rows: Fetching,
    pub(crate) piece_rows: Fetching,
    pub next_tick: Instant,
    pub recovered_objects: u64,
    pub recovered_bytes: u64,
    pub was_done: bool,
    /// Since when this acting member refuses pushes because of the backfillfull ratio, and how full it
    /// was then, in permille.
    pub refusing: Option<(Instant, u32)>,
    /// Target: the size of the PG, while its primary has a slot here that backfillfull ends.
    pub filled_to: Option<u64>,
    /// Target: it has refused or revoked the slot of a PG that would grow here.
    pub is_backfill_full: bool,
}

/// One object the primary brings where it is missed.
#[derive(Debug)]
pub struct Active {
    pub stage: Stage,
    /// Takes a place in the OSD's throttle.
    pub counted: bool,
    pub progress: Instant,
}

/// Which way an object in recovery is going, and in which transfers.
#[derive(Debug)]
pub enum Stage {
    /// Its index rows are being fetched, and it then starts over.
    Rows,
    /// It comes here from a source.
    Pull { from: OsdId, transfer: u64, need: EVersion },
    /// It goes to whoever misses it.
    Push { transfers: BTreeMap<OsdId, u64> },
}

impl Recovery {
    /// Whether objects are on their way, so that it is no throttle that holds recovery.
    pub fn moves(&self) -> bool {
        !self.active.is_empty()
    }
}

/// What the primary tried to get a missing object.
#[derive(Debug, Default)]
pub struct Tried {
    /// They did not have it after all.
    pub sources: BTreeSet<OsdId>,
    /// They did not answer, and when that was noticed: others are asked first, and then they again.
    pub silent: BTreeMap<OsdId, Instant>,
    /// Somebody held it, damaged.
    pub damaged: bool,
    /// The cluster's log says that it is unfound.
    pub told: bool,
    unread: Option<Unread>,
    pub(crate) salvage: Salvage,
}

/// The xattr in which a copy notes its discarded writes, as a `SalvageOffer` with only its entries.
/// It goes when recovery replaces the copy.
pub(crate) const NOTE_ATTR: &[u8] = b"d";

/// The search for a copy of an unfound object that holds discarded writes.
#[derive(Debug, Default)]
pub(crate) struct Salvage {
    pub first_asked: Option<Instant>,
    pub replied: BTreeSet<OsdId>,
    pub offer: Option<Offer>,
}

/// A copy that holds discarded writes.
#[derive(Debug)]
pub(crate) struct Offer {
    pub holder: OsdId,
    pub version: EVersion,
    /// The oldest comes first, and there is at least one.
    pub writes: Vec<Entry>,
}

/// Disks gave no answer.
#[derive(Debug)]
struct Unread {
    first: Instant,
    last: Instant,
    pause: Duration,
}

impl Tried {
    /// A disk that holds the object could not read it just now.
    pub fn not_read(&mut self, now: Instant) {
        match &mut self.unread {
            // What failed once, long ago, was read since.
            Some(unread) if now.since(unread.last) <= PAUSE_MAX * 2 => {
                if now.since(unread.last) >= unread.pause {
                    unread.pause = (unread.pause * 2).min(PAUSE_MAX);
                }
                unread.last = now;
            }
            _ => self.unread = Some(Unread { first: now, last: now, pause: PAUSE }),
        }
    }

    /// Whether a copy was found damaged, or disks have failed to read it for `PATIENCE`.
    pub fn is_damaged(&self) -> bool {
        self.damaged
            || self
                .unread
                .as_ref()
                .is_some_and(|unread| unread.last.since(unread.first) >= PATIENCE)
    }

    /// Whether the pause after the last failed read is over, or no read has failed.
    pub fn may_ask_disks(&self, now: Instant) -> bool {
        self.unread.as_ref().is_none_or(|unread| now.since(unread.last) >= unread.pause)
    }
}
