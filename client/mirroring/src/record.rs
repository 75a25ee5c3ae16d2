//! What a site stores about one mirror. Storing it is the only step that decides anything.

use nacre_client::image::GROUP_IMAGES_MAX;
use nacre_client::{ErrorCode, OpError, Result};
use prost::{Enumeration, Message};

/// Raise it for a change that a peer of an older release must not ignore.
const FORMAT: u32 = 0;
const BYTES_MAX: usize = 16 << 10;
pub(crate) const POINTS_MAX: usize = 6;
/// A point from before so many promotions is no longer known to be an ancestor.
pub(crate) const TERMS_MAX: usize = 64;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Enumeration)]
pub enum Kind {
    Image = 0,
    Group = 1,
    Subvolume = 2,
}

/// A site's part in a mirror. Clients write only to a primary, and a transfer only to a copy.
///
/// ```text
///                    demote                  sealed, and the
///   enable         ---------->               last point taken
///  -------> Primary            Switching ------------------------> Demoted
///                  <----------   ^   ^                               | |
///                   unsealed     |   +------- promote --force -------+ | the peer's history
///                                |                                     v includes this site's
///                                +------------- promote ------------- Copy <------- first sync
///
///  Primary ---------------- disable -------------------> Leaving ----+
///  Primary, Demoted, Copy - all members are removed ---> Leaving     +--> the record is removed
///  Demoted, Copy ---------- disable, without a point --> Discarded --+
///  Copy ------------------- the source is gone --------> Discarded
/// ```
///
/// No arrow leads from `Primary` to `Copy`: nothing that a peer says makes a primary give up data.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Enumeration)]
pub enum Role {
    Primary = 0,
    /// A promotion or a demotion is under way. If it is interrupted, the site becomes the primary.
    Switching = 1,
    /// The former primary. Its newest point is final, and the peer may take over from there.
    Demoted = 2,
    /// It is sealed, and receives the peer's points.
    Copy = 3,
    /// Mirroring is being disabled.
    Leaving = 4,
    /// The same for a copy whose source is gone. It goes to the trash.
    Discarded = 5,
}

impl Role {
    /// Whether the diagram has this arrow. `from` is `None` for a new record.
    pub(crate) fn may_follow(self, from: Option<Role>) -> bool {
        use Role::{Copy, Demoted, Discarded, Leaving, Primary, Switching};
        match from {
            Some(same) if same == self => true,
            None => matches!(self, Primary | Copy),
            Some(Primary) => matches!(self, Switching | Leaving),
            Some(Switching) => matches!(self, Primary | Demoted),
            Some(Demoted) => matches!(self, Copy | Switching | Leaving | Discarded),
            Some(Copy) => matches!(self, Switching | Leaving | Discarded),
            Some(Leaving | Discarded) => false,
        }
    }
}

/// The result of the last comparison with the peer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Enumeration)]
pub enum State {
    Unknown = 0,
    /// The copy has no point of this lineage yet.
    Copying = 1,
    /// The copy has a point of the primary, and receives the later ones.
    Following = 2,
    /// The primary is demoted, and the copy lacks its last point.
    Finishing = 3,
    /// The primary is demoted, and the copy has all of its data.
    Promotable = 4,
    /// Neither site may replace its data with the other's, until a user decides.
    SplitBrain = 5,
    Unreachable = 6,
    /// This is a copy, and the peer has nothing to follow.
    NoPrimary = 7,
}

/// A consistent state of all members.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Point {
    /// Random. It names the snapshots on both sites.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    #[prost(fixed64, tag = "2")]
    pub term: u64,
    /// One more than that of the point before.
    #[prost(uint64, tag = "3")]
    pub number: u64,
    /// It has every write that was acknowledged before this time, on the primary's clock.
    #[prost(uint64, tag = "4")]
    pub as_of_ms: u64,
}

/// The time from one promotion to the next.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
pub(crate) struct Term {
    #[prost(uint64, tag = "1")]
    pub number: u64,
    #[prost(fixed64, tag = "2")]
    pub id: u64,
    /// The number of the point that it continues from.
    #[prost(uint64, tag = "3")]
    pub after: u64,
}

/// The ID of an image or a subvolume on its site.
pub type Member = String;

/// A transfer that has begun. The members' heads are undefined while there is one.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct Partial {
    /// The point that is being received.
    #[prost(fixed64, tag = "1")]
    pub point: u64,
    /// The newest point that both sites had when it began. Only the differences from it are sent.
    #[prost(fixed64, optional, tag = "2")]
    pub base: Option<u64>,
    /// The heads must first be set to the base.
    #[prost(bool, tag = "3")]
    pub must_revert: bool,
    #[prost(message, optional, tag = "4")]
    pub cursor: Option<Cursor>,
}

/// A member's head is on its way between two of the peer's snapshots, and is done below `position`.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct Cursor {
    #[prost(uint32, tag = "1")]
    pub member: u32,
    #[prost(uint64, optional, tag = "2")]
    pub from: Option<u64>,
    #[prost(uint64, tag = "3")]
    pub to: u64,
    #[prost(uint64, tag = "4")]
    pub position: u64,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct Record {
    #[prost(uint32, tag = "1")]
    pub(crate) format: u32,
    /// The same on both sites.
    #[prost(string, tag = "2")]
    pub id: String,
    #[prost(enumeration = "Kind", tag = "3")]
    pub kind: i32,
    #[prost(string, tag = "4")]
    pub name: String,
    /// In the same order on both sites.
    #[prost(string, repeated, tag = "5")]
    pub members: Vec<Member>,
    #[prost(enumeration = "Role", tag = "6")]
    pub role: i32,
    #[prost(enumeration = "State", tag = "7")]
    pub state: i32,
    /// The lineage, oldest first.
    #[prost(message, repeated, tag = "8")]
    pub(crate) terms: Vec<Term>,
    /// The complete points that this site keeps, oldest first.
    #[prost(message, repeated, tag = "9")]
    pub points: Vec<Point>,
    #[prost(message, optional, tag = "10")]
    pub(crate) partial: Option<Partial>,
    /// The point that the peer is receiving.
    #[prost(fixed64, optional, tag = "11")]
    pub(crate) pinned: Option<u64>,
    /// Of names, sizes, labels and snapshots at the newest point. Absent until a copy has them.
    #[prost(fixed32, optional, tag = "12")]
    pub(crate) digest: Option<u32>,
    /// The members' seals and snapshots may not match `points` yet.
    #[prost(bool, tag = "13")]
    pub(crate) must_prune: bool,
    /// The peer's term at the last comparison.
    #[prost(fixed64, tag = "14")]
    pub(crate) peer_term: u64,
    /// The user has decided the split brain in favour of `peer_term`.
    #[prost(bool, tag = "15")]
    pub(crate) resync: bool,
    /// The last point that was kept as the losing side of a split brain.
    #[prost(fixed64, optional, tag = "16")]
    pub(crate) kept: Option<u64>,
    /// The cluster that a copy comes from.
    #[prost(string, tag = "17")]
    pub(crate) source: String,
    /// Both sites have the data as of this time. 0 if they never had.
    #[prost(uint64, tag = "18")]
    pub synced_ms: u64,
    /// The size and the duration of the last transfer, or of its part since it was resumed.
    #[prost(uint64, tag = "19")]
    pub sent_bytes: u64,
    #[prost(uint64, tag = "20")]
    pub sent_in_ms: u64,
    /// The mirror's own interval on this site. It counts if it is shorter than the pool's.
    #[prost(uint64, optional, tag = "21")]
    pub every_seconds: Option<u64>,
    #[prost(uint64, tag = "22")]
    pub(crate) peer_term_number: u64,
    /// Intervals are counted from so many seconds after midnight UTC of 1 January 1970.
    #[prost(uint32, tag = "23")]
    pub start_seconds: u32,
    /// The primary's site mirrors everything in the pool, also what is created later.
    #[prost(bool, tag = "24")]
    pub is_pool_wide: bool,
}

impl Record {
    /// Decodes a record, which may be the peer's.
    pub(crate) fn parse(key: &[u8], bytes: &[u8]) -> Result<Record> {
        match (bytes.len() <= BYTES_MAX).then(|| Record::decode(bytes)) {
            Some(Ok(record)) if record.format > FORMAT => {
                let text = "a mirror was set up by a newer release: upgrade this cluster";
                Err(OpError::new(ErrorCode::NotSupported, text))
            }
            Some(Ok(record)) if record.id.as_bytes() == key && record.is_sound() => Ok(record),
            _ => Err(OpError::new(ErrorCode::Io, "the record of a mirror is damaged")),
        }
    }

    /// The protocol relies on these bounds, also in a record that a peer has written.
    fn is_sound(&self) -> bool {
        let is_id =
            |id: &String| (1..=16).contains(&id.len()) && id.bytes().all(|c| c.is_ascii_hexdigit());
        let has_valid_names = self.members.iter().chain([&self.id]).all(is_id)
            && self.name.len().max(self.source.len()) <= 255
            && !self.name.contains(char::is_control);
        let has_known_values =
            Kind::try_from(self.kind).is_ok() && Role::try_from(self.role).is_ok();

        // A new copy is recorded before its members are created, but it has them before a point.
        let members_min = if self.points.is_empty() { 0 } else { 1 };
        let members_max = if self.kind() == Kind::Group { GROUP_IMAGES_MAX } else { 1 };
        let is_bounded = (members_min..=members_max).contains(&self.members.len())
            && self.terms.len() <= TERMS_MAX
            && self.points.len() <= POINTS_MAX;

        let points_ascend = self.points.is_sorted_by(|older, newer| older.number < newer.number);
        let has_next_number = self.newest().is_none_or(|point| point.number < u64::MAX);

        has_valid_names && has_known_values && is_bounded && points_ascend && has_next_number
    }

    /// Numbers the intervals. A point is due whenever this changes.
    pub fn slot(&self, now_ms: u64, pool_seconds: u64) -> u64 {
        let seconds = (now_ms / 1000).saturating_sub(self.start_seconds.into());
        let own = self.every_seconds.unwrap_or(pool_seconds).max(1);

        // A longer interval than the pool's adds its points to those of the pool.
        seconds / own + if own > pool_seconds { seconds / pool_seconds } else { 0 }
    }

    pub fn is_primary(&self) -> bool {
        self.role() == Role::Primary
    }

    /// Whether clients may write now, or as soon as an interrupted command is cleared up.
    pub(crate) fn is_writable(&self) -> bool {
        matches!(self.role(), Role::Primary | Role::Switching)
    }

    pub(crate) fn is_leaving(&self) -> bool {
        matches!(self.role(), Role::Leaving | Role::Discarded)
    }

    pub fn is_resyncing(&self) -> bool {
        self.resync
    }

    /// Whether an interrupted step waits for [`Site::advance`](crate::Site::advance).
    pub fn is_interrupted(&self) -> bool {
        self.must_prune || self.is_leaving() || self.role() == Role::Switching
    }

    pub fn newest(&self) -> Option<Point> {
        self.points.last().copied()
    }

    pub(crate) fn newest_id(&self) -> Option<u64> {
        self.newest().map(|point| point.id)
    }

    pub(crate) fn point(&self, id: u64) -> Option<Point> {
        self.points.iter().find(|point| point.id == id).copied()
    }

    pub(crate) fn error(&self, code: ErrorCode, problem: &str) -> OpError {
        OpError::new(code, format!("'{}' {problem}", self.name))
    }
}
