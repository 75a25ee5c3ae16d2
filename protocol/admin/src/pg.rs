//! PGs: where they lie, how they are, pins.

use crate::text::{Table, human_bytes, list, outline};
use crate::{Answer, Word};
use nacre_types::{OsdId, PgId};
use serde::{Deserialize, Serialize};

/// Lists PGs, one page at a time.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Ls {
    pub pool: Option<String>,
    /// Only those of this OSD.
    pub osd: Option<Word<OsdId>>,
    /// Only those in all of these states.
    #[serde(default)]
    pub states: Vec<String>,
    /// The last PG of the page before.
    pub after: Option<Word<PgId>>,
}

/// The answer to `pg ls`: one page of the PGs that were asked for.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Page {
    pub pg_stats: Vec<Pg>,
    /// What the next page comes after, if there is one.
    pub next_after: Option<Word<PgId>>,
}

impl Answer for Page {
    fn text(&self) -> String {
        table(&self.pg_stats)
    }
}

/// A PG as its primary last reported it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Pg {
    pub pgid: Word<PgId>,
    /// Words with `+` between.
    pub state: String,
    pub up: Vec<u32>,
    pub acting: Vec<u32>,
    /// -1 if there is none.
    pub up_primary: i64,
    pub acting_primary: i64,
    pub reported_epoch: u64,
    pub reported_seq: u64,
    pub version: String,
    pub log_size: u64,
    pub last_scrub_ms: u64,
    pub last_deep_scrub_ms: u64,
    pub waiting_for: String,
    pub stat_sum: Sums,
}

impl Pg {
    /// Whether `state`, one word such as `clean`, is among the words of the PG's state.
    pub fn is(&self, state: &str) -> bool {
        self.state.split('+').any(|word| word == state)
    }
}

/// What a PG holds and has done, as its primary counts it, under Ceph's names.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Sums {
    pub num_objects: u64,
    pub num_bytes: u64,
    pub num_objects_degraded: u64,
    pub num_objects_misplaced: u64,
    pub num_objects_unfound: u64,
    pub num_scrub_errors: u64,
    pub num_read: u64,
    pub num_write: u64,
    pub num_objects_recovered: u64,
    pub num_bytes_recovered: u64,
}

/// PGs for people.
pub fn table(pgs: &[Pg]) -> String {
    let mut table = Table::new(&["PG", "OBJECTS", "SIZE", "UP", "ACTING", "STATE"]);
    for pg in pgs {
        table.row([
            pg.pgid.to_string(),
            pg.stat_sum.num_objects.to_string(),
            human_bytes(pg.stat_sum.num_bytes),
            list(&pg.up),
            list(&pg.acting),
            pg.state.clone(),
        ]);
    }
    table.render()
}

/// All PGs in Ceph's form, one page at a time.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Dump {
    pub after: Option<Word<PgId>>,
}

/// The answer to `pg dump`, nested as Ceph's is.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Dumped {
    pub pg_map: PgMap,
}

/// One page of all PGs, with the space of all OSDs. `next_after` is absent on the last page.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PgMap {
    pub version: u64,
    pub pg_stats: Vec<Pg>,
    pub next_after: Option<Word<PgId>>,
    pub osd_stats_sum: OsdSums,
}

/// The space of all OSDs together, in KiB.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct OsdSums {
    pub kb: u64,
    pub kb_used: u64,
    pub kb_avail: u64,
}

impl Answer for Dumped {
    fn text(&self) -> String {
        table(&self.pg_map.pg_stats)
    }
}

/// Where a PG lies.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Map {
    pub pgid: Word<PgId>,
}

/// The answer to `pg map`: a PG's up and acting sets at that osdmap epoch.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Place {
    pub epoch: u64,
    pub raw_pgid: Word<PgId>,
    pub pgid: Word<PgId>,
    pub up: Vec<u32>,
    pub acting: Vec<u32>,
}

impl Answer for Place {
    fn text(&self) -> String {
        format!("{} is up on {} and served by {}", self.pgid, list(&self.up), list(&self.acting))
    }
}

/// How many PGs are in each state.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Stat {}

/// The answer to `pg stat`: how many PGs are in each state, and the bytes of data in all of them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct States {
    pub num_pgs: u64,
    pub num_pg_by_state: Vec<InState>,
    pub num_bytes: u64,
}

/// How many PGs are in one state, such as `active+clean`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct InState {
    pub name: String,
    pub num: u64,
}

impl Answer for States {
    fn text(&self) -> String {
        let states: Vec<String> = self
            .num_pg_by_state
            .iter()
            .map(|state| format!("{} {}", state.num, state.name))
            .collect();
        format!("{} pgs: {}; {} bytes data", self.num_pgs, states.join(", "), self.num_bytes)
    }
}

/// Where an object would lie.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Locate {
    pub pool: String,
    pub object: String,
    #[serde(default)]
    pub namespace: String,
}

/// The answer to `osd map`: the PG and the OSDs of an object's name, whether the object exists or
/// not.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Located {
    pub epoch: u64,
    pub pool: String,
    pub pool_id: u32,
    pub objname: String,
    pub pgid: Word<PgId>,
    pub up: Vec<u32>,
    /// -1 if there is none.
    pub up_primary: i64,
    pub acting: Vec<u32>,
    pub acting_primary: i64,
}

impl Answer for Located {
    fn text(&self) -> String {
        outline(&serde_json::to_value(self).unwrap_or_default())
    }
}

/// Begins a PG anew, empty, of which no copy exists any more.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ForceCreate {
    pub pgid: Word<PgId>,
    #[serde(default)]
    pub yes: bool,
}

/// Pins a PG to OSDs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Upmap {
    pub pgid: Word<PgId>,
    pub ids: Vec<Word<OsdId>>,
}

/// Takes such a pin away.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RmUpmap {
    pub pgid: Word<PgId>,
}

/// Has OSDs take the place of others in a PG: from, to, from, to, ...
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct UpmapItems {
    pub pgid: Word<PgId>,
    pub ids: Vec<Word<OsdId>>,
}

/// Takes such pins away.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RmUpmapItems {
    pub pgid: Word<PgId>,
}
