//! Why an extension is not sent or not accepted.

use crate::Kind;
use nacre_types::{EntityKind, Level};
use nacre_wire::messages::Refused;
use nacre_wire::{ErrorCode, Message};

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    #[error(
        "extension {number} is unknown to this version; upgrade the receiver or downgrade the sender"
    )]
    Unknown { number: u32 },
    #[error("{} may not send the extension {kind:?} to {}", noun(*from), noun(*to))]
    WrongSender { kind: Kind, from: EntityKind, to: EntityKind },
    #[error("the extension {kind:?} does not belong in {place}")]
    Misplaced { kind: Kind, place: &'static str },
    #[error("the extension {kind:?} does not decode: {reason}")]
    Malformed { kind: Kind, reason: String },
    #[error("the payload of {message} is damaged: {reason}")]
    Damaged { message: &'static str, reason: String },
    #[error("this receiver has no use for the extension {kind:?}")]
    Unhandled { kind: Kind },
    #[error(
        "the extension {kind:?} needs level {required}, and the receiver knows level {known}: \
         upgrade it to {}",
        required.release()
    )]
    PeerTooOld { kind: Kind, required: Level, known: Level },
}

impl Error {
    /// The reply to the message that has caused it.
    pub fn refusal(&self, message: &Message) -> Refused {
        // Peers take `NotPermitted` to be about themselves. A client gives up its subscription, so
        // damage must not have that code. A monitor concludes that it was removed, and ends its
        // sessions, so it never gets it.
        let code = match self {
            Error::WrongSender { from: EntityKind::Mon, .. } => ErrorCode::NotSupported,
            Error::WrongSender { .. } => ErrorCode::NotPermitted,
            Error::Unknown { .. } | Error::Unhandled { .. } | Error::PeerTooOld { .. } => {
                ErrorCode::NotSupported
            }
            Error::Misplaced { .. } | Error::Malformed { .. } | Error::Damaged { .. } => {
                ErrorCode::InvalidArgument
            }
        };
        Refused { code: code as i32, message: self.to_string(), kind: message.kind().into() }
    }
}

fn noun(kind: EntityKind) -> &'static str {
    match kind {
        EntityKind::Mon => "a monitor",
        EntityKind::Osd => "an OSD",
        EntityKind::Mds => "a metadata server",
        EntityKind::Client => "a client",
    }
}
