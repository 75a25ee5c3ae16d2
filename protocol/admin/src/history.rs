//! Choosing a history after stores have gone back in time.
//!
//! The command is outside the table, because it works while the monitors accept no change.

use crate::arguments::Arguments;
use crate::{Command, Misread};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// One of two histories.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase", try_from = "String")]
#[non_exhaustive]
pub enum Side {
    /// The one that the monitors' quorum has.
    Current,
    /// The one of the daemons that `MON_ROLLED_BACK` names.
    Other,
}

impl TryFrom<String> for Side {
    type Error = &'static str;

    fn try_from(word: String) -> Result<Side, &'static str> {
        match word.as_str() {
            "current" => Ok(Side::Current),
            "other" => Ok(Side::Other),
            _ => Err("the side must be 'current' or 'other'"),
        }
    }
}

/// Goes on with one history, and gives up the changes that only the other has.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Keep {
    pub side: Side,
    /// Without it, the command fails and says what it would do.
    #[serde(default)]
    pub yes: bool,
}

impl Command for Keep {
    type Answer = ();
    const WORDS: &'static str = "history keep";
}

impl Keep {
    /// The command with these arguments.
    pub fn new(side: Side, yes: bool) -> Keep {
        Keep { side, yes }
    }

    /// Reads the command as it is sent. `None` if it is another one.
    pub fn parse(json: &str) -> Option<Result<Keep, Misread>> {
        let json = Some(json).filter(|json| json.contains(Keep::WORDS))?;
        let mut given: Map<String, Value> = serde_json::from_str(json).ok()?;
        given.remove("format");
        (given.remove("prefix")? == Keep::WORDS)
            .then(|| Keep::deserialize(Arguments { words: Keep::WORDS, given: &given }))
    }
}
