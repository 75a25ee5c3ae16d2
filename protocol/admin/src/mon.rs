//! The monitors themselves.

use crate::Answer;
use crate::text::{Table, outline};
use nacre_maps::MonMap;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Who is in the quorum, with the monmap.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct QuorumStatus {}

/// The answer to `quorum_status`: which monitors are in the quorum, and which of them leads.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Quorum {
    pub election_epoch: u64,
    /// Ranks.
    pub quorum: Vec<usize>,
    pub quorum_names: Vec<String>,
    pub quorum_leader_name: Option<String>,
    /// Seconds that the leader has led.
    pub quorum_age: u64,
    pub outside_quorum: Vec<String>,
    /// Those that do not vote yet.
    pub learners: Vec<String>,
    pub monmap: Mons,
}

impl Answer for Quorum {
    fn text(&self) -> String {
        outline(&serde_json::to_value(self).unwrap_or_default())
    }
}

/// The monmap.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Mons {
    pub epoch: u64,
    pub fsid: String,
    pub mons: Vec<Mon>,
    /// Names; told by `mon dump` alone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quorum: Option<Vec<String>>,
}

/// One monitor of the monmap; `addr` is `ip:port`, `raft_id` its number in the Raft group.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Mon {
    pub rank: usize,
    pub name: String,
    pub addr: String,
    pub raft_id: u64,
}

impl Answer for Mons {
    fn text(&self) -> String {
        let mut table = Table::new(&["NAME", "ADDRESS", "RANK"]);
        for mon in &self.mons {
            table.row([mon.name.clone(), mon.addr.clone(), mon.rank.to_string()]);
        }
        table.render()
    }
}

/// The quorum in a line.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Stat {}

/// The answer to `mon stat`: the monmap's epoch and size, the leader and the quorum.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Counts {
    pub epoch: u64,
    pub num_mons: usize,
    /// Empty if nobody leads.
    pub leader: String,
    pub quorum: Vec<String>,
    pub outside_quorum: Vec<String>,
    pub election_epoch: u64,
}

impl Answer for Counts {
    fn text(&self) -> String {
        let quorum = self.quorum.join(",");
        format!("e{}: {} mons, leader {}, quorum {quorum}", self.epoch, self.num_mons, self.leader)
    }
}

/// Shows the monmap.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Dump {}

/// Adds a monitor, which votes once it has caught up.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Add {
    pub name: String,
    /// IP:PORT.
    pub address: String,
}

/// The answer to `mon add`: the monmap with the new monitor in it, also encoded for its store.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Added {
    pub epoch: u64,
    pub fsid: String,
    /// Addresses by name.
    pub mons: BTreeMap<String, String>,
    pub monmap_hex: String,
}

impl Added {
    /// The answer that tells of `monmap`; `Added::monmap` reads the map back from it.
    pub fn new(monmap: &MonMap) -> Added {
        Added {
            epoch: monmap.epoch.0,
            fsid: monmap.fsid.clone(),
            mons: monmap
                .mons
                .iter()
                .map(|(name, info)| (name.clone(), info.address.clone()))
                .collect(),
            monmap_hex: monmap.encode().iter().map(|byte| format!("{byte:02x}")).collect(),
        }
    }

    /// What the new monitor's store begins with; `None` if it is damaged.
    pub fn monmap(&self) -> Option<MonMap> {
        let digit = |byte: u8| char::from(byte).to_digit(16).map(|digit| digit as u8);
        let pairs = self.monmap_hex.as_bytes().chunks(2);
        let bytes = pairs.map(|pair| Some(digit(pair[0])? << 4 | digit(*pair.get(1)?)?));
        MonMap::decode(&bytes.collect::<Option<Vec<u8>>>()?).ok()
    }
}

impl Answer for Added {}

/// Takes a monitor out of the monmap.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Rm {
    pub name: String,
}

/// Asks for an encrypted copy of the monitors' state, from which they can be rebuilt. For OSDs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RecoveryCopy {
    /// The tag of the copy that the sender has.
    #[serde(default)]
    pub have: String,
}

/// The copy itself is the reply's bulk output, unless the sender has it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CopyTag {
    pub tag: String,
    /// When to ask again.
    pub next_ms: u64,
}

impl Answer for CopyTag {
    fn text(&self) -> String {
        self.tag.clone()
    }
}
