//! Calls on the rows of one range, and how they are answered.
//!
//! The table below is the index of everything that can be asked. A change answers at most 1 KiB:
//! that is what an OSD's log keeps for a request that is sent again.

mod backlog;
mod events;
mod expire;
mod garbage;
mod log;
mod moves;
mod objects;
mod quota;
mod range;
mod uploads;

pub use backlog::*;
pub use events::*;
pub use expire::*;
pub use garbage::*;
pub use log::*;
pub use moves::*;
pub use objects::*;
pub use quota::*;
pub use range::*;
pub use uploads::*;

use crate::check::{Checked, Invalid};
use crate::header::{Filling, Header};
use crate::record::Upload;
use bytes::Bytes;
use prost::Message;

/// What a call does to its range.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Effect {
    /// Changes nothing.
    Reads,
    /// Changes rows, and may take space.
    Takes,
    /// Changes rows, and runs on a full cluster: it gives space back, or is needed for that.
    Frees,
}

/// A call whose answer has a type.
pub trait Request: Into<Call> {
    type Answer: Message + Default + std::fmt::Debug;
}

macro_rules! calls {
    ($tags:literal $($tag:tt $name:ident $effect:ident -> $answer:ident,)*) => {
        /// One call on a range, as an object operation carries it. `ask` is absent if this version
        /// does not know the call.
        #[derive(Clone, PartialEq, prost::Message)]
        pub struct Call {
            #[prost(oneof = "Ask", tags = $tags)]
            pub ask: Option<Ask>,
        }

        /// Every call there is. Tags are never used again.
        #[allow(clippy::large_enum_variant, reason = "a call lies in a box while it waits")]
        #[derive(Clone, PartialEq, prost::Oneof)]
        pub enum Ask {
            $(#[prost(message, tag = $tag)] $name($name),)*
        }

        impl Call {
            /// What the call does to its range. An unknown one counts as a read; `check` refuses
            /// it.
            pub fn effect(&self) -> Effect {
                match &self.ask {
                    $(Some(Ask::$name(_)) => Effect::$effect,)*
                    None => Effect::Reads,
                }
            }

            /// Refuses what no caller may send, whatever the rows are.
            pub fn check(&self) -> Result<(), Invalid> {
                match &self.ask {
                    $(Some(Ask::$name(call)) => call.check(),)*
                    None => Err(Invalid("this version does not know the call".into())),
                }
            }

            /// Parts of which there may be many.
            pub fn parts(&self) -> usize {
                match &self.ask {
                    $(Some(Ask::$name(call)) => call.parts(),)*
                    None => 0,
                }
            }
        }

        $(impl From<$name> for Call {
            fn from(call: $name) -> Call {
                Call { ask: Some(Ask::$name(call)) }
            }
        }

        impl Request for $name {
            type Answer = $answer;
        })*
    };
}

calls! {
    "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31, 32, 33, 34, 35, 36, 37, 38"
    // The range itself.
    "1" CreateRange Takes -> Done,
    "2" StatRange Reads -> Header,
    "3" CloseRange Frees -> Done,
    // Objects and their versions.
    "4" Get Reads -> Got,
    "5" Put Takes -> Stored,
    "6" Delete Frees -> Deleted,
    "7" List Reads -> Listed,
    "8" Amend Frees -> Stored,
    "9" Share Frees -> Shared,
    "10" Intend Takes -> Done,
    "11" Renew Frees -> Done,
    "12" Abandon Frees -> Done,
    // Multipart uploads.
    "13" StartUpload Takes -> Done,
    "14" GetUpload Reads -> Upload,
    "15" AbortUpload Frees -> Done,
    "16" Seal Takes -> Sealed,
    "17" GetSealed Reads -> SealedParts,
    "18" Prune Frees -> Pruned,
    // What is left to be done.
    "19" Sweep Frees -> Swept,
    "20" ListGarbage Reads -> GarbageList,
    "21" Forget Frees -> Done,
    // Moving keys to another range: asked of the one that has them.
    "22" OfferKeys Takes -> Done,
    "23" ExportRows Reads -> Page,
    "24" GetNotes Reads -> Notes,
    "25" ClearNotes Frees -> Done,
    "26" HandOver Frees -> Done,
    "27" Tidy Frees -> Tidied,
    // Asked of the one that gets them.
    "28" FillRange Frees -> Filling,
    "29" ImportRows Takes -> Done,
    "30" OpenRange Frees -> Done,
    // Asked of both.
    "31" Withdraw Frees -> Done,
    // From level 2: quotas and lifecycle rules.
    "32" ChargedPut Takes -> Stored,
    "33" Recount Frees -> Recounted,
    "34" Expire Frees -> Done,
    // From level 2: moves that do not throttle writers.
    "35" OfferUnthrottled Takes -> Done,
    "36" GetBacklog Reads -> Notes,
    "37" ClearBacklog Frees -> Done,
    "38" HandOverBacklog Frees -> Done,
}

/// Why a range did not do what it was asked for. Nothing was changed then.
#[derive(Clone, Copy, PartialEq, Eq, Debug, prost::Enumeration)]
#[repr(i32)]
pub enum Reason {
    Unknown = 0,
    /// There is no such range, or none any more.
    NoRange = 1,
    /// Another range answers for the key: `range` is it, or is nearer to it.
    Elsewhere = 2,
    /// The key is on its way here from `range`. Once that one has handed it over, whoever waits may
    /// finish the move.
    Filling = 3,
    /// Its tree is to be removed.
    Closed = 4,
    NotFound = 5,
    ConditionFailed = 6,
    /// The version is under retention or legal hold.
    Locked = 7,
    /// The blob's intent is gone: it took too long, or was given up.
    NoIntent = 8,
    NoUpload = 9,
    /// `part` is not there, or has another ETag.
    BadPart = 10,
    /// `part` does not follow the one before it.
    PartOrder = 11,
    /// `part` is too small for one that is not the last.
    SmallPart = 12,
    /// Another mover has taken over, or the move is over.
    Overtaken = 13,
    /// Something else has to end first.
    NotNow = 14,
    NotEmpty = 15,
    /// The version would have more headers, metadata and tags than one may have.
    TooLarge = 16,
    /// The key is being copied to another range, and changes faster than that: ask again soon.
    Moving = 17,
    /// A recount has cancelled the put's charge to a quota: charge it again.
    StaleCharge = 18,
    /// The put would add more than was charged.
    OverCharge = 19,
}

/// A range's refusal of a call: a `Reason`, with the range or the part that the reason speaks of.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Refused {
    #[prost(enumeration = "Reason", tag = "1")]
    pub reason: i32,
    #[prost(uint64, tag = "2")]
    pub range: u64,
    #[prost(uint32, tag = "3")]
    pub part: u32,
}

impl From<Reason> for Refused {
    fn from(reason: Reason) -> Refused {
        Refused { reason: reason as i32, ..Refused::default() }
    }
}

/// The answer to a call.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Reply {
    /// Absent where nobody knows any more what was answered.
    #[prost(oneof = "Outcome", tags = "1, 2")]
    pub outcome: Option<Outcome>,
}

/// How a call ended: refused, with nothing changed, or answered.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Outcome {
    #[prost(message, tag = "1")]
    Refused(Refused),
    /// The answer that belongs to the call, encoded.
    #[prost(bytes = "bytes", tag = "2")]
    Answer(Bytes),
}

impl Reply {
    /// The answer to a request of that type, or why the range refused it; `None` if this is
    /// neither.
    pub fn to<R: Request>(&self) -> Option<Result<R::Answer, Refused>> {
        match &self.outcome {
            Some(Outcome::Refused(refused)) => Some(Err(*refused)),
            Some(Outcome::Answer(answer)) => R::Answer::decode(answer.clone()).ok().map(Ok),
            None => None,
        }
    }
}

/// It is done, and there is nothing to say about it.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Done {}
