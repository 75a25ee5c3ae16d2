//! The calls of the change log. They need level 3, and `legacy.rs` has their encoding.

use super::{Amend, Call, Done, Effect, Event, EventPage, Request, Stored};
use bytes::Bytes;

/// What has happened to one version since a reader last acknowledged it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct LogEntry {
    /// It is not stored, because the row's name has it.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(uint64, tag = "2")]
    pub order: u64,
    /// It grows with each change of the key.
    #[prost(uint64, tag = "3")]
    pub sequence: u64,
    /// The time of the first of these changes.
    #[prost(uint64, tag = "4")]
    pub since_ms: u64,
    /// A set of [`LogEntry::CREATED`] and the other bits.
    #[prost(uint32, tag = "5")]
    pub events: u32,
    /// The reader has tried, and failed.
    #[prost(bool, tag = "6")]
    pub failed: bool,
    /// The sequence of the last change of each of [`LogEntry::AMENDMENTS`]. Empty without any.
    #[prost(uint64, repeated, tag = "7")]
    pub(crate) amended: Vec<u64>,
}

impl LogEntry {
    pub const CREATED: u32 = 1;
    pub const TAGGED: u32 = 2;
    pub const RETAINED: u32 = 4;
    pub const HELD: u32 = 8;
    /// It is a delete marker that a lifecycle rule created.
    pub const EXPIRED: u32 = 16;
    /// [`Enqueue`] has added it.
    pub const ENQUEUED: u32 = 32;
    /// The `extra` of a lifecycle rule's marker, which outlasts its entry. It is field 7 to gateways.
    pub(crate) const EXPIRED_EXTRA: &[u8] = b"\x38\x01";
    const AMENDMENTS: [u32; 3] = [LogEntry::TAGGED, LogEntry::RETAINED, LogEntry::HELD];

    /// Whether any of these has happened.
    pub fn has(&self, events: u32) -> bool {
        self.events & events != 0
    }

    /// The sequence of the last change of the tags, the retention or the hold.
    pub fn sequence_of(&self, event: u32) -> u64 {
        let mut all = LogEntry::AMENDMENTS.iter().zip(&self.amended);
        all.find(|(one, _)| **one == event).map_or(self.sequence, |(_, sequence)| *sequence)
    }

    pub(crate) fn add(&mut self, events: u32, sequence: u64) {
        self.events |= events;
        if LogEntry::AMENDMENTS.iter().any(|&event| self.has(event)) {
            let last = |event| if events & event == 0 { self.sequence_of(event) } else { sequence };
            self.amended = LogEntry::AMENDMENTS.map(last).into();
        }
        self.sequence = sequence;
    }
}

/// The reply to [`ReadLog`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct LogPage {
    /// By key, and the oldest version first.
    #[prost(message, repeated, tag = "1")]
    pub entries: Vec<LogEntry>,
    /// This range has more after the last entry.
    #[prost(bool, tag = "2")]
    pub more: bool,
    /// Where the next range begins. It is empty in the last.
    #[prost(bytes = "bytes", tag = "3")]
    pub high: Bytes,
    #[prost(bool, tag = "4")]
    pub is_on: bool,
}

/// The reply to [`GetLogged`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct Logged {
    #[prost(message, optional, tag = "1")]
    pub entry: Option<LogEntry>,
    /// Where the reader has copied the version, in its own words.
    #[prost(string, tag = "2")]
    pub copy: String,
    /// The order of the key's newest version that has a copy, or 0.
    #[prost(uint64, tag = "3")]
    pub newest_copied: u64,
}

macro_rules! log_calls {
    ($($(#[$doc:meta])* $name:ident = $tag:tt $effect:ident -> $answer:ident {
        $(#[prost $encoding:tt] $field:ident: $type:ty,)*
    })*) => {
        #[doc(hidden)]
        #[derive(Clone, PartialEq, prost::Oneof)]
        pub enum LogAsk {
            $(#[prost(message, tag = $tag)] $name($name),)*
        }

        impl LogAsk {
            pub(crate) fn effect(&self) -> Effect {
                match self {
                    $(LogAsk::$name(_) => Effect::$effect,)*
                }
            }
        }

        $($(#[$doc])*
        #[derive(Clone, PartialEq, Eq, prost::Message)]
        #[non_exhaustive]
        pub struct $name {
            $(#[prost $encoding] pub(crate) $field: $type,)*
        }

        impl $name {
            pub fn new($($field: $type),*) -> $name {
                $name { $($field),* }
            }
        }

        impl From<$name> for Call {
            fn from(call: $name) -> Call {
                LogAsk::$name(call).into_call()
            }
        }

        impl Request for $name {
            type Answer = $answer;
        })*
    };
}

log_calls! {
    /// Reads the entries that follow this version, in the range of its key.
    ReadLog = "1" Reads -> LogPage {
        #[prost(bytes = "bytes", tag = "1")] key: Bytes,
        #[prost(uint64, tag = "2")] order: u64,
    }
    /// Reads the entry and the copy of one version.
    GetLogged = "2" Reads -> Logged {
        #[prost(bytes = "bytes", tag = "1")] key: Bytes,
        #[prost(uint64, tag = "2")] order: u64,
    }
    /// Turns the log on or off in the range of a key. Refused with `Overtaken` unless the range
    /// ends at `high`, and with `NotNow` while keys move.
    SwitchLog = "3" Frees -> Done {
        #[prost(bytes = "bytes", tag = "1")] key: Bytes,
        #[prost(bytes = "bytes", tag = "2")] high: Bytes,
        #[prost(bool, tag = "3")] is_on: bool,
    }
    /// Adds an entry for an existing version, and forgets its copy.
    Enqueue = "4" Frees -> Done {
        #[prost(bytes = "bytes", tag = "1")] key: Bytes,
        #[prost(uint64, tag = "2")] order: u64,
    }
    /// Records a version's copy, if one is given. Unless the version has changed again, it removes
    /// the entry, or marks it if that says `failed`.
    Acknowledge = "5" Frees -> Done {
        #[prost(message, required, tag = "1")] entry: LogEntry,
        #[prost(string, tag = "2")] copy: String,
    }
    /// A change that was replicated from elsewhere, and so is not logged.
    AmendReplica = "6" Frees -> Stored {
        #[prost(message, required, tag = "1")] amend: Amend,
    }
    /// A change that is refused with `ConditionFailed` unless the version has this `extra`.
    AmendIfExtra = "7" Frees -> Stored {
        #[prost(message, required, tag = "1")] amend: Amend,
        #[prost(bytes = "bytes", tag = "2")] extra: Bytes,
    }
    /// Reads the events that follow this one, in the range of its key.
    ReadEvents = "8" Reads -> EventPage {
        #[prost(bytes = "bytes", tag = "1")] key: Bytes,
        #[prost(uint64, tag = "2")] sequence: u64,
    }
    /// Chooses the kinds of event that a range records, unless a later subscription has. It is
    /// refused like [`SwitchLog`].
    RecordEvents = "9" Frees -> Done {
        #[prost(bytes = "bytes", tag = "1")] key: Bytes,
        #[prost(bytes = "bytes", tag = "2")] high: Bytes,
        #[prost(uint32, tag = "3")] kinds: u32,
        #[prost(uint64, tag = "4")] subscription: u64,
    }
    /// Adds the receipts' marks to their events, and removes each that has all wanted ones. Events
    /// outside the range of the first one stay as they are.
    SettleEvents = "10" Frees -> Done {
        #[prost(message, repeated, tag = "1")] events: Vec<Event>,
    }
}
