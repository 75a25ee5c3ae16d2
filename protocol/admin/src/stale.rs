//! Reading the monitors' state without a quorum.

use crate::{Answer, Command};
use serde::{Deserialize, Serialize};

/// Wraps a question that needs only `allow r`, and has that question's reply. A monitor without a
/// leader replies at once from its own state, which can be out of date and has no PG statistics.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StaleRead {
    /// The question as JSON.
    pub question: String,
}

impl StaleRead {
    /// Wraps `question`.
    pub fn of(question: &impl Command) -> StaleRead {
        StaleRead { question: question.to_json() }
    }
}

/// The wrapped question's reply.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StaleReply(pub serde_json::Value);

impl Answer for StaleReply {}
