//! The objects of a PG that cannot be read, in a form from which their users can be found.

use super::OsdCommand;
use crate::{Misread, Word};
use nacre_types::PgId;
use serde::{Deserialize, Serialize};

/// `list_unreadable`: one page of them, from the PG's primary.
/// It is not in the table of commands, whose released enum cannot grow.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListUnreadable {
    pub pgid: Word<PgId>,
    /// The `next` of the page before. It is empty for the first.
    pub after: Vec<u8>,
}

impl OsdCommand for ListUnreadable {
    type Answer = UnreadablePage;
    const WORDS: &'static str = "list_unreadable";
}

impl ListUnreadable {
    /// Refuses unknown arguments.
    pub fn parse(json: &str) -> Result<ListUnreadable, Misread> {
        let text = || format!("'{}' takes pgid and after", ListUnreadable::WORDS);
        serde_json::from_str(json).map_err(|_| Misread(text()))
    }
}

/// The reply to [`ListUnreadable`]. A page may be empty although others follow.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct UnreadablePage {
    pub objects: Vec<Unreadable>,
    pub next: Option<Vec<u8>>,
    /// The primary does not know the state of all its stripes yet, so further objects may be lost.
    pub is_partial: bool,
}

/// A head or a clone of which some bytes cannot be read.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Unreadable {
    pub namespace: String,
    pub name: String,
    /// Only snapshots have this content.
    pub is_clone: bool,
    /// The ID of that clone.
    pub clone_id: Option<u64>,
    /// The start and the end of each range. `None` stands for the whole object.
    pub ranges: Option<Vec<(u64, u64)>>,
    /// OSDs that are down may still have the data.
    pub may_return: bool,
}
