//! Pools, and the self-managed snapshots in them.

use crate::text::{Table, cell};
use crate::{Answer, Word};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// Makes a replicated pool. Asked again for one that exists, the answer is that pool.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Create {
    pub pool: String,
    /// Copies of each object.
    pub size: Option<u32>,
    /// Copies without which no write is taken.
    pub min_size: Option<u32>,
    /// Chosen by the monitors unless given.
    pub pg_num: Option<u32>,
    /// CRUSH rule, by name or number.
    pub rule: Option<String>,
    pub application: Option<String>,
}

/// The answer to `osd pool create`, for a new pool or one that was there.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Created {
    pub pool_id: u32,
    /// Told only of a new pool, as is `size`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pg_num: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size: Option<u32>,
}

impl Answer for Created {}

/// Lists pools.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Ls {
    #[serde(default)]
    pub detail: bool,
}

/// The answer to `osd pool ls`: whole pools with `detail`, else their names.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Pools {
    Details(Vec<Pool>),
    Names(Vec<String>),
}

impl Answer for Pools {
    fn text(&self) -> String {
        let pools = match self {
            Pools::Details(pools) => pools,
            Pools::Names(names) => return names.join("\n"),
        };
        let mut table = Table::new(&["POOL", "ID", "SIZE", "MIN_SIZE", "PGS", "RULE", "PG_TARGET"]);
        for pool in pools {
            table.row([
                pool.pool_name.clone(),
                pool.pool_id.to_string(),
                match pool.options.get("erasure") {
                    Some(profile) => format!("{},{profile}", pool.size),
                    None => pool.size.to_string(),
                },
                pool.min_size.to_string(),
                pool.pg_num.to_string(),
                pool.crush_rule_name.clone().unwrap_or_else(|| "-".into()),
                pool.options.get("pg_num_target").cloned().unwrap_or_else(|| "auto".into()),
            ]);
        }
        table.render()
    }
}

/// A pool as the osdmap has it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Pool {
    pub pool_id: u32,
    pub pool_name: String,
    pub size: u32,
    pub min_size: u32,
    pub pg_num: u32,
    pub pg_placement_num: u32,
    pub crush_rule: u32,
    pub crush_rule_name: Option<String>,
    #[serde(rename = "type")]
    pub kind: String,
    pub create_epoch: u64,
    pub application_metadata: Vec<String>,
    pub quota_max_bytes: u64,
    pub quota_max_objects: u64,
    pub snap_seq: u64,
    /// First and how many, of each run of them.
    pub removed_snaps: Vec<(u64, u64)>,
    pub full: bool,
    pub options: BTreeMap<String, String>,
}

impl Pool {
    /// A setting by the name that `osd pool set` and `get` know it by.
    pub fn setting(&self, var: &str) -> Option<Value> {
        let name = match var {
            "crush_rule" | "rule" => "crush_rule_name",
            "pgp_num" => "pg_placement_num",
            other => other,
        };
        let all = serde_json::to_value(self).ok()?;
        let option = || self.options.get(name).map(|value| value.as_str().into());
        let default = || match var {
            "erasure" | "compression_mode" => Some("none".into()),
            "confirm_reads" => Some("false".into()),
            "compression_algorithm" => Some("lz4".into()),
            _ => None,
        };
        all.get(name).cloned().or_else(option).or_else(default)
    }
}

/// Shows a setting of a pool, or all of them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Get {
    pub pool: String,
    /// `all` unless given.
    pub var: Option<String>,
}

/// The answer to `osd pool get`: the whole pool, or the one setting that was named.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Settings {
    All(Box<Pool>),
    One {
        pool: String,
        pool_id: u32,
        /// The one setting, by the name that was asked for.
        #[serde(flatten)]
        setting: BTreeMap<String, Value>,
    },
}

impl Answer for Settings {
    fn text(&self) -> String {
        let all = serde_json::to_value(self).unwrap_or_default();
        let line = |(name, value): (&String, &Value)| format!("{name}: {}\n", cell(value));
        all.as_object().into_iter().flatten().map(line).collect()
    }
}

/// Changes a setting of a pool.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Set {
    pub pool: String,
    pub var: String,
    pub val: Word<String>,
    /// Also where one failure can then lose data, or PGs take no more writes.
    #[serde(default)]
    pub yes: bool,
}

/// Limits what a pool may hold.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SetQuota {
    pub pool: String,
    /// `max_bytes` or `max_objects`.
    pub field: String,
    /// 0 for no limit.
    pub val: u64,
}

/// Gives a pool another name.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Rename {
    pub pool: String,
    pub to: String,
}

/// Removes a pool with everything in it.
///
/// The client library refuses it while an image is open for writing. See [`Rm::even_if_in_use`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Rm {
    pub pool: String,
    /// The name once more.
    pub pool2: Option<String>,
    #[serde(default)]
    pub yes: bool,
}

/// Says what a pool is for.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct EnableApplication {
    pub pool: String,
    /// `rbd`, `cephfs`, `rgw`, or another name.
    pub app: String,
}

/// Makes a self-managed snapshot: nothing is preserved until writers have it in their context.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SnapCreate {
    pub pool: String,
    /// Only who may write in this namespace can remove the snapshot.
    #[serde(default)]
    pub namespace: String,
}

/// The answer to `selfmanaged-snap create`: the id that writers put into their snapshot context.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Snap {
    pub snapid: u64,
}

impl Answer for Snap {}

/// Removes a self-managed snapshot; the OSDs trim what only it needed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SnapRm {
    pub pool: String,
    /// The one that the snapshot was made for.
    #[serde(default)]
    pub namespace: String,
    pub snapid: u64,
}
