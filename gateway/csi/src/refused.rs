//! Why a call was refused, in the protocol's codes.

use nacre_node::{Kind, Refusal};
use tonic::{Code, Status};

/// Longest sentence that is sent: it travels in a header, and ends up as an event of 1,024 bytes.
const MESSAGE_BYTES_MAX: usize = 1000;

/// A code, by which the orchestrator decides whether to try again, and a sentence for people.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Refused {
    pub code: Code,
    pub message: String,
}

impl Refused {
    /// A refusal with a gRPC code. Its message is cut after 1,000 bytes when it is sent.
    pub fn new(code: Code, message: impl Into<String>) -> Refused {
        Refused { code, message: message.into() }
    }

    /// The request makes no sense, whatever the state of things.
    pub fn invalid(message: impl Into<String>) -> Refused {
        Refused::new(Code::InvalidArgument, message)
    }
}

impl From<Refusal> for Refused {
    fn from(refusal: Refusal) -> Refused {
        let code = match refusal.kind {
            Kind::NotFound => Code::NotFound,
            Kind::Exists => Code::AlreadyExists,
            Kind::InUse => Code::FailedPrecondition,
            Kind::Invalid => Code::InvalidArgument,
            Kind::OutOfRange => Code::OutOfRange,
            Kind::Full => Code::ResourceExhausted,
            // Sidecars and the kubelet take it for "may still be going on", and ask again.
            Kind::Unavailable => Code::Unavailable,
            Kind::Unsupported => Code::Unimplemented,
            Kind::Internal => Code::Internal,
        };
        Refused::new(code, refusal.message)
    }
}

impl From<Refused> for Status {
    fn from(refused: Refused) -> Status {
        let mut message = refused.message;
        if message.len() > MESSAGE_BYTES_MAX {
            message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
            message.push_str("...");
        }
        Status::new(refused.code, message)
    }
}
