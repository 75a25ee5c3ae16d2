//! Limits on the IOPS and bandwidth of a pool, or of a part of it.

use crate::Answer;
use crate::text::{Table, human_bytes};
use nacre_maps::ConfigMap;
use nacre_types::parse_size;
use serde::{Deserialize, Serialize};

/// The section of the central configuration in which the limits reach the OSDs.
pub const SECTION: &str = "qos";
/// Below these, an ordinary queue of requests takes longer than clients wait.
const IOPS_MIN: u64 = 10;
const BANDWIDTH_MIN: u64 = 1 << 20;
const IOPS_MAX: u64 = 10_000_000;
const BANDWIDTH_MAX: u64 = 100 << 30;
const BURST_SECONDS_MAX: u64 = 3600;

/// The limits of one scope. A rate of 0 is unlimited.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Limit {
    pub pool_id: u32,
    /// If it and `group` are empty, the scope is the whole pool.
    pub namespace: String,
    /// An object group, such as the ID of an image. If it is empty, the scope is the namespace.
    pub group: String,
    /// What the scope was called when the limit was set, such as `image rbd/vm1`.
    pub name: String,
    pub iops: u64,
    pub bytes_per_second: u64,
    /// For how long unused rate is saved up.
    pub burst_seconds: u64,
    /// The entity that has set it last.
    pub set_by: String,
}

impl Limit {
    /// Its key in [`SECTION`].
    pub fn key(&self) -> String {
        format!("{}/{}/{}", self.pool_id, self.group, self.namespace)
    }

    /// All limits of a cluster.
    pub fn all(config: &ConfigMap) -> Vec<Limit> {
        let stored = config.sections.get(SECTION).into_iter().flat_map(|section| section.values());
        stored.filter_map(|json| serde_json::from_str(json).ok()).collect()
    }
}

/// Lists all limits.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Ls {}

impl Answer for Vec<Limit> {
    fn text(&self) -> String {
        let mut table = Table::new(&["LIMIT OF", "IOPS", "BANDWIDTH", "BURST", "SET BY"]);
        let cell = |value: u64, text: String| if value == 0 { "-".into() } else { text };
        for Limit { name, iops, bytes_per_second: bytes, burst_seconds, set_by, .. } in self {
            table.row([
                name.clone(),
                cell(*iops, iops.to_string()),
                cell(*bytes, format!("{}/s", human_bytes(*bytes))),
                cell(*burst_seconds, format!("{burst_seconds} s")),
                set_by.clone(),
            ]);
        }
        table.render()
    }
}

/// Changes the values of a [`Limit`] that are given. One without any rate is removed.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Set {
    pub pool_id: u32,
    pub namespace: String,
    pub group: String,
    pub name: String,
    pub iops: Option<u64>,
    pub bytes_per_second: Option<u64>,
    pub burst_seconds: Option<u64>,
}

impl Set {
    /// A command for this scope that changes nothing yet.
    pub fn of(pool_id: u32, namespace: &str, group: &str, name: String) -> Set {
        Set { pool_id, namespace: namespace.into(), group: group.into(), name, ..Set::default() }
    }

    /// The same with these values, in the order of the fields.
    pub fn to(self, [iops, bytes_per_second, burst_seconds]: [Option<u64>; 3]) -> Set {
        Set { iops, bytes_per_second, burst_seconds, ..self }
    }

    /// Refuses values that are out of range.
    pub fn check(&self) -> Result<(), String> {
        let fits = |value: Option<u64>, min, max| {
            value.is_none_or(|value| value == 0 || (min..=max).contains(&value))
        };
        if !fits(self.iops, IOPS_MIN, IOPS_MAX) {
            return Err(format!("a limit on IOPS must be from {IOPS_MIN} to {IOPS_MAX}"));
        }
        if !fits(self.bytes_per_second, BANDWIDTH_MIN, BANDWIDTH_MAX) {
            return Err("a limit on bandwidth must be from 1M to 100G, in bytes per second".into());
        }
        if !fits(self.burst_seconds, 1, BURST_SECONDS_MAX) {
            return Err(format!("a burst must be from 1s to {BURST_SECONDS_MAX}s"));
        }
        if self.burst_seconds > Some(0) && [self.iops, self.bytes_per_second] == [Some(0); 2] {
            return Err("a burst needs a limit on IOPS or bandwidth".into());
        }
        Ok(())
    }
}

/// Reads `none` as 0, and refuses a written 0, which some systems take for no limit.
fn value(text: &str, read: impl Fn(&str) -> Option<u64>, form: &str) -> Result<u64, String> {
    match (text.trim(), read(text.trim())) {
        ("none", _) => Ok(0),
        ("0", _) | (_, Some(0)) => Err("0 would allow nothing: for no limit, write `none`".into()),
        (_, value) => value.ok_or_else(|| format!("write {form}, or `none`")),
    }
}

/// Reads a limit on IOPS as users write it.
pub fn parse_iops(text: &str) -> Result<u64, String> {
    value(text, |text| text.parse().ok(), "a whole number of operations per second, such as 500")
}

/// Reads a limit on bandwidth. It needs a unit, and `Mb` is refused because it suggests bits.
pub fn parse_bandwidth(text: &str) -> Result<u64, String> {
    let read = |text: &str| {
        let size = text.strip_suffix("/s").unwrap_or(text);
        let has_unit = size.ends_with(|c: char| c.is_ascii_alphabetic() && c != 'b');
        parse_size(size.strip_suffix('i').unwrap_or(size)).ok().filter(|_| has_unit)
    };
    value(text, read, "bytes per second with a unit, such as 100M for 100 MiB/s")
}

/// Reads the length of a burst, and returns seconds.
pub fn parse_burst(text: &str) -> Result<u64, String> {
    let read = |text: &str| {
        let with =
            |(unit, seconds)| text.strip_suffix(unit)?.parse::<u64>().ok()?.checked_mul(seconds);
        [('s', 1), ('m', 60), ('h', 3600)].into_iter().find_map(with)
    };
    value(text, read, "a time with a unit, such as 30s or 5m")
}
