//! One change of the replicated state as it stands in the Raft log: what changes, who asked, what
//! they are answered.
//!
//! A batch holds effects, not intentions, so that monitors of different versions agree on its
//! outcome, and it names the state it was made for: applied to any other it does nothing.

use super::catalogue::CatalogueChange;
use super::movement::MovementChange;
use super::support::SupportChange;
use bytes::Bytes;
use nacre_types::{ClientId, RequestId};
use nacre_wire::messages::{CommandReply, LogLine};
use std::collections::BTreeMap;

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Batch {
    /// [`super::Service::version`] of the state it was made for.
    #[prost(uint64, tag = "1")]
    pub base: u64,
    /// The leader's wall clock.
    #[prost(uint64, tag = "2")]
    pub at_ms: u64,
    /// Tells the proposer its own batch.
    #[prost(fixed64, tag = "3")]
    pub nonce: u64,
    /// Encoded `maps::Incremental`.
    #[prost(bytes = "bytes", optional, tag = "4")]
    pub osdmap: Option<Bytes>,
    #[prost(message, repeated, tag = "5")]
    pub auth: Vec<AuthChange>,
    #[prost(message, repeated, tag = "6")]
    pub config: Vec<ConfigChange>,
    #[prost(message, repeated, tag = "7")]
    pub log: Vec<LogLine>,
    /// Encoded `maps::MonMap`.
    #[prost(bytes = "bytes", optional, tag = "8")]
    pub monmap: Option<Bytes>,
    #[prost(message, repeated, tag = "9")]
    pub answers: Vec<Answer>,
    #[prost(message, repeated, tag = "10")]
    pub tokens: Vec<TokenChange>,
    /// Encoded `maps::FsMap`.
    #[prost(bytes = "bytes", optional, tag = "11")]
    pub fsmap: Option<Bytes>,
    /// The level that a monitor must know to apply it.
    #[prost(uint32, tag = "12")]
    pub level: u32,
    #[prost(message, repeated, tag = "13")]
    pub support: Vec<SupportChange>,
    #[prost(message, repeated, tag = "14")]
    pub catalogue: Vec<CatalogueChange>,
    #[prost(message, repeated, tag = "15")]
    pub movement: Vec<MovementChange>,
    #[prost(message, optional, tag = "16")]
    pub peers: Option<super::timeline::Peers>,
}

/// An absent token removes.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct TokenChange {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(message, optional, tag = "2")]
    pub token: Option<JoinToken>,
}

/// What lets a machine join. The secret itself is known only to whoever made it and uses it.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct JoinToken {
    /// SHA-256 of the secret, in hexadecimal digits.
    #[prost(string, tag = "1")]
    pub proof: String,
    #[prost(uint64, tag = "2")]
    pub until_ms: u64,
    /// Machines that may still use it.
    #[prost(uint64, tag = "3")]
    pub uses: u64,
    /// Whether the machine may become a monitor, too.
    #[prost(bool, tag = "4")]
    pub monitor: bool,
    #[prost(string, repeated, tag = "5")]
    pub used_by: Vec<String>,
}

/// An absent entry removes.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct AuthChange {
    #[prost(string, tag = "1")]
    pub entity: String,
    #[prost(message, optional, tag = "2")]
    pub entry: Option<AuthChangeEntry>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct AuthChangeEntry {
    #[prost(btree_map = "string, string", tag = "1")]
    pub caps: BTreeMap<String, String>,
    #[prost(uint64, tag = "2")]
    pub created_ms: u64,
    /// Set if the change creates the entity, from level 2: see `AuthMap::first_issues`.
    #[prost(uint64, tag = "3")]
    pub first_issue: u64,
}

/// An absent value removes.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ConfigChange {
    #[prost(string, tag = "1")]
    pub who: String,
    #[prost(string, tag = "2")]
    pub key: String,
    #[prost(string, optional, tag = "3")]
    pub value: Option<String>,
}

/// What a command was answered, kept so that its resend gets the same answer and has no second
/// effect.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Answer {
    #[prost(string, tag = "1")]
    pub entity: String,
    #[prost(fixed64, tag = "2")]
    client: u64,
    #[prost(uint64, tag = "3")]
    seq: u64,
    #[prost(message, optional, tag = "4")]
    pub reply: Option<CommandReply>,
}

impl Answer {
    /// The reply to a request of `entity`, as it is kept for resends.
    pub fn new(entity: &str, request: RequestId, reply: CommandReply) -> Answer {
        Answer {
            entity: entity.into(),
            client: request.client.number,
            seq: request.seq,
            reply: Some(reply),
        }
    }

    /// The request that was answered; the default id if its client gave none.
    pub fn request(&self) -> RequestId {
        RequestId { client: ClientId::claimed(self.client), seq: self.seq }
    }
}
