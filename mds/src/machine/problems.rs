//! Clients that block others right now, and known damage, for the cluster's health.

use super::Mds;
use crate::paths::Paths;
use std::collections::BTreeMap;
use std::time::Duration;

/// A client that has not released a recalled capability after this long is reported.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(30);
/// Clients that are reported for each kind of problem.
const CLIENTS_MAX: usize = 50;

/// The present problems of one file system, one sentence each.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Problems {
    /// Clients whose fence the monitors refuse.
    pub unfenced: Vec<String>,
    /// Clients that do not release a recalled capability.
    pub unreleased: Vec<String>,
    /// Damage that a scrub has found and not repaired, and files whose size cannot be recovered.
    pub damaged: Vec<String>,
}

impl Mds {
    /// What an operator should know now.
    pub fn problems(&self) -> Problems {
        let refusals = self.evictions.iter().filter_map(|(&id, eviction)| {
            Some(format!("cannot fence {}: {}", self.describe(id), eviction.refusal.as_ref()?))
        });
        // By session: the first late inode, and how many there are.
        let mut late: BTreeMap<u64, (u64, usize)> = BTreeMap::new();
        for (ino, id, since) in self.holds.recalls() {
            let is_late = self.now >= since.max(self.available_since) + RELEASE_TIMEOUT;
            if is_late && !self.evictions.contains_key(&id) {
                late.entry(id).or_insert((ino, 0)).1 += 1;
            }
        }
        let named = late.values().take(CLIENTS_MAX).filter(|_| !self.hides_names());
        let paths = Paths::find(&self.table, named.map(|one| one.0));
        let sentence = |(&id, &(ino, count)): (&u64, &(u64, usize))| {
            let (client, file) = (self.describe(id), paths.file(ino).label());
            let more = if count > 1 { format!(" and {} more", count - 1) } else { String::new() };
            format!(
                "{client} has not released {file}{more} for over {} s",
                RELEASE_TIMEOUT.as_secs()
            )
        };
        Problems {
            unfenced: refusals.take(CLIENTS_MAX).collect(),
            unreleased: late.iter().take(CLIENTS_MAX).map(sentence).collect(),
            damaged: self.damage().into_iter().chain(self.describe_unknown_sizes()).collect(),
        }
    }
}
