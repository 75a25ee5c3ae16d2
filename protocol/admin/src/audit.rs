//! The audit log: who changed what, and when.

use crate::text::{Table, utc};
use crate::{Answer, Word};
use nacre_types::EntityName;
use serde::{Deserialize, Serialize};

/// The most entries that [`Ls`] returns.
pub const ENTRIES_MAX: u64 = 1_000;

/// Lists the newest entries that match.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Ls {
    /// 50 if absent.
    pub num: Option<u64>,
    pub who: Option<Word<EntityName>>,
    pub since_ms: Option<u64>,
    /// Only entries before this time.
    pub until_ms: Option<u64>,
}

/// The reply to [`Ls`], the oldest first.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Entries(pub Vec<Entry>);

/// One change. The monitors vouch for `stamp_ms` and `who`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Entry {
    pub stamp_ms: u64,
    pub who: String,
    pub command: String,
    pub arguments: String,
    /// The client says that it ran the command. Otherwise the monitors ran it.
    pub reported: bool,
}

impl Answer for Entries {
    fn text(&self) -> String {
        if self.0.is_empty() {
            return "No audit entries.".into();
        }
        let mut table = Table::new(&["TIME (UTC)", "WHO", "SOURCE", "COMMAND"]);
        for Entry { stamp_ms, who, command, arguments, reported } in &self.0 {
            let source = if *reported { "client" } else { "monitor" };
            table.row([
                utc(*stamp_ms),
                who.clone(),
                source.into(),
                format!("{command} {arguments}"),
            ]);
        }
        table.render()
    }
}

/// Records a change that the client made without the monitors, such as `image rm`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Report {
    pub command: String,
    pub arguments: String,
}
