//! Why a call about a volume was refused: a kind for programs, a sentence for people.

use serde::{Deserialize, Serialize};
use std::fmt;

/// What a caller can make of a refusal. Each door has its own codes for them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Kind {
    NotFound,
    /// There is one of that name, and it is not what was asked for.
    Exists,
    /// Somebody uses it; the message says who and where.
    InUse,
    /// The request makes no sense, whatever the state of things.
    Invalid,
    /// A size, or a number of things, beyond what there can be.
    OutOfRange,
    /// No space is left.
    Full,
    /// Later it may work: the cluster does not answer, or the work goes on.
    Unavailable,
    /// This installation cannot do it.
    Unsupported,
    /// Something broke that should not have.
    Internal,
}

/// A refusal. The message names what is in the way and what to do; it is shown as it is.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Refusal {
    pub kind: Kind,
    pub message: String,
}

impl Refusal {
    /// A refusal whose `message` people will read as it is: it should say what to do.
    pub fn new(kind: Kind, message: impl Into<String>) -> Refusal {
        Refusal { kind, message: message.into() }
    }

    /// An `Internal` refusal that reads "what: error", for failures that the caller can do nothing
    /// about.
    pub fn internal(what: &str, error: impl fmt::Display) -> Refusal {
        Refusal::new(Kind::Internal, format!("{what}: {error}"))
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Refusal {}
