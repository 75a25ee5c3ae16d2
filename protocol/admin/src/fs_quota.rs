//! What a metadata server reports for `nacre fs quota`.

use crate::Answer;
use crate::text::{Table, human_bytes, printable};
use serde::{Deserialize, Serialize};

/// The quota and the recursive usage of a directory.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Quota {
    pub path: String,
    /// Includes files that are unlinked and still open.
    pub bytes: u64,
    pub max_bytes: Option<u64>,
    /// Files and directories together.
    pub files: u64,
    pub max_files: Option<u64>,
}

impl Answer for Quota {
    fn text(&self) -> String {
        vec![self.clone()].text()
    }
}

impl Answer for Vec<Quota> {
    fn text(&self) -> String {
        let mut table = Table::new(&["PATH", "USED", "MAX BYTES", "FILES", "MAX FILES"]);
        for one in self {
            table.row([
                printable(&one.path, 1000),
                human_bytes(one.bytes),
                one.max_bytes.map_or("-".into(), human_bytes),
                one.files.to_string(),
                one.max_files.map_or("-".into(), |max| max.to_string()),
            ]);
        }
        table.render()
    }
}
