//! The CRUSH map: out and in as text, and edits.

use crate::text::outline;
use crate::{Answer, Word};
use nacre_types::OsdId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Where something lies or is to lie: `{"root": "default", "rack": "r1"}`.
pub type Location = BTreeMap<String, String>;

/// Gives out the map in crushtool's text form, beside the answer.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Get {}

/// The answer to `osd crush get`: the osdmap epoch whose CRUSH map is given out beside it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MapEpoch {
    pub epoch: u64,
}

impl Answer for MapEpoch {}

/// Replaces the map by the one that comes along, in crushtool's text form.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Set {
    /// Also if PGs then take no more writes.
    #[serde(default)]
    pub yes: bool,
}

/// The names of all rules.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RuleLs {}

/// The answer to `osd crush rule ls`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RuleNames(pub Vec<String>);

impl Answer for RuleNames {
    fn text(&self) -> String {
        self.0.join("\n")
    }
}

/// Shows a rule, or all.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RuleDump {
    pub name: Option<String>,
}

/// The answer to `osd crush rule dump`: the rule that was named, or all.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Rules(pub Vec<Rule>);

/// A CRUSH rule as `osd crush rule dump` shows it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Rule {
    pub rule_id: u32,
    pub rule_name: String,
    pub steps: Vec<Step>,
}

/// One step of a dumped rule. `op` names it; `Other` is any step that neither takes nor chooses.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Step {
    Take {
        op: String,
        item: i32,
        item_name: String,
        class: Option<String>,
    },
    Choose {
        op: String,
        num: i32,
        #[serde(rename = "type")]
        kind: String,
    },
    Other {
        op: String,
    },
}

impl Answer for Rules {
    fn text(&self) -> String {
        outline(&serde_json::to_value(self).unwrap_or_default())
    }
}

/// Makes a rule that spreads copies over buckets of a type below a root.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RuleCreate {
    pub name: String,
    /// `default` unless given.
    pub root: Option<String>,
    /// The failure domain; `host` unless given.
    #[serde(rename = "type")]
    pub failure_domain: Option<String>,
    /// Only devices of this class.
    pub class: Option<String>,
}

/// The answer to `osd crush rule create-replicated`: the number that the rule has.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RuleCreated {
    pub rule_id: u32,
}

impl Answer for RuleCreated {}

/// Removes a rule that no pool uses.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RuleRm {
    pub name: String,
}

/// Changes the weight of an OSD in the hierarchy.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Reweight {
    pub name: String,
    /// In TiB.
    pub weight: f64,
    #[serde(default)]
    pub yes: bool,
}

/// Puts an OSD into the hierarchy.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Add {
    pub id: Word<OsdId>,
    /// In TiB.
    pub weight: f64,
    #[serde(default)]
    pub location: Location,
}

/// Makes a bucket.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct AddBucket {
    pub name: String,
    #[serde(rename = "type")]
    pub kind: String,
    #[serde(default)]
    pub location: Location,
}

/// Moves an OSD or bucket. Buckets that are missing are made.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Move {
    pub name: String,
    #[serde(default)]
    pub location: Location,
    #[serde(default)]
    pub yes: bool,
}

/// Takes an OSD or an empty bucket out of the hierarchy.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Rm {
    pub name: String,
    #[serde(default)]
    pub yes: bool,
}

/// Says of what class OSDs are, such as `ssd`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SetDeviceClass {
    pub class: String,
    pub ids: Vec<Word<OsdId>>,
}
