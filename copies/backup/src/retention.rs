//! Which backups of a job stay. The rules count backups, never their age, so an outage loses none.

use crate::catalog::Backup;
use crate::repository::Repository;
use anyhow::Result;
use nacre_admin::retention::Keep;
use nacre_restic::Id;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use time::{Duration, OffsetDateTime};

#[derive(Clone, Default, clap::Args, Serialize, Deserialize)]
pub struct Retention {
    /// Number of newest backups to keep.
    #[arg(long = "keep-last", visible_alias = "keep", value_name = "COUNT")]
    #[arg(value_parser = nacre_console::times::not_a_duration::<u32>)]
    pub keep: u32,
    /// Also keep the last backup of this many days (UTC).
    #[arg(long, value_name = "COUNT", default_value_t = 0)]
    pub keep_daily: u32,
    /// Also keep the last backup of this many weeks.
    #[arg(long, value_name = "COUNT", default_value_t = 0)]
    pub keep_weekly: u32,
    /// Also keep the last backup of this many months.
    #[arg(long, value_name = "COUNT", default_value_t = 0)]
    pub keep_monthly: u32,
}

impl Retention {
    /// The times to keep, of those that are given newest first.
    fn kept(&self, times_ns: Vec<i64>) -> BTreeSet<i64> {
        let keep = Keep {
            newest: self.keep.into(),
            daily: self.keep_daily.into(),
            weekly: self.keep_weekly.into(),
            monthly: self.keep_monthly.into(),
        };
        let date = |ns| (OffsetDateTime::UNIX_EPOCH + Duration::nanoseconds(ns)).date();
        keep.select(&Vec::from_iter(times_ns.into_iter().map(|ns| (ns, date(ns)))))
    }

    /// Takes backups newest first. An incomplete one never displaces a complete one.
    pub(crate) fn expired<'a>(&self, all: &'a [Backup]) -> Vec<&'a Backup> {
        let time = |backup: &Backup| backup.snapshot.time;
        let mut kept = self.kept(all.iter().map(time).collect());
        kept.extend(self.kept(all.iter().filter(|one| one.is_complete()).map(time).collect()));
        all.iter().filter(|one| !kept.contains(&time(one))).collect()
    }
}

/// The backups that must stay, with the reason: for each source that `new` lacks, the last that has
/// any of it, and the last that has all of it. `all` is newest first.
pub async fn last_copies(
    repository: &Repository,
    new: &Backup,
    all: &[Backup],
) -> Result<BTreeMap<Id, String>> {
    let (mut kept, mut seen) = (BTreeMap::new(), BTreeSet::new());
    let manifest = new.manifest(repository).await?;
    if let Some(whole) = all.iter().find(|one| one.is_whole_cluster()) {
        kept.insert(whole.id, "it is the last of the whole cluster".to_string());
    }
    let has_gaps = manifest.has_unknown_gaps || !manifest.gaps.is_empty();
    for backup in all.iter().filter(|one| has_gaps || one.snapshot.paths != new.snapshot.paths) {
        let Ok(old) = backup.manifest(repository).await else {
            kept.insert(backup.id, "it cannot be read".to_string());
            continue;
        };
        for source in
            old.items.keys().filter(|source| manifest.lacks(source) || !new.may_have(source))
        {
            for is_whole in [false, !old.lacks(source)] {
                if seen.insert((source.clone(), is_whole)) {
                    kept.insert(backup.id, format!("later ones lack {source}"));
                }
            }
        }
    }
    Ok(kept)
}

#[cfg(test)]
mod tests {
    use super::*;
    use nacre_restic::Snapshot;

    #[test]
    fn failing_runs_displace_no_complete_backup() {
        const HOUR: i64 = 3_600_000_000_000;
        let rules = Retention { keep: 2, keep_daily: 2, ..Retention::default() };
        let mut all = Vec::new();
        for hour in 0..200 {
            let tags = Vec::from_iter((hour > 50).then(|| crate::catalog::INCOMPLETE_TAG.into()));
            let snapshot = Snapshot { time: hour * HOUR, tags, ..Snapshot::default() };
            all.insert(0, Backup { id: Id::of(&hour.to_le_bytes()), snapshot });
            let gone = Vec::from_iter(rules.expired(&all).iter().map(|one| one.id));
            all.retain(|one| !gone.contains(&one.id));
        }
        let hours = Vec::from_iter(all.iter().map(|one| one.snapshot.time / HOUR));
        assert_eq!(hours, [199, 198, 191, 50, 49, 47]);
    }
}
