//! The names of scheduled snapshots, and which of them have expired.

use nacre_admin::retention::Keep;
use nacre_admin::schedule::Add;
use std::collections::BTreeMap;
use time::format_description::BorrowedFormatItem;
use time::macros::format_description;
use time::{Date, OffsetDateTime, PrimitiveDateTime};

const NAME: &[BorrowedFormatItem<'_>] =
    format_description!("scheduled-[year]-[month]-[day]-[hour][minute]Z");

/// The name of the snapshot of the interval that starts at `slot_ms`.
pub fn name(slot_ms: u64) -> anyhow::Result<String> {
    Ok(OffsetDateTime::from_unix_timestamp((slot_ms / 1000).try_into()?)?.format(NAME)?)
}

fn date(name: &str) -> Option<Date> {
    let time = PrimitiveDateTime::parse(name, NAME).ok()?;
    (time.format(NAME).ok()? == name).then(|| time.date())
}

/// The snapshots to remove, oldest first. Other names, and those after `current`, are left alone.
pub fn expired(rules: &Add, current: &str, names: impl Iterator<Item = String>) -> Vec<String> {
    let past = names.filter(|name| name.as_str() <= current);
    let own: BTreeMap<String, Date> =
        past.filter_map(|name| date(&name).map(|date| (name, date))).collect();

    let keep = Keep {
        newest: rules.keep,
        daily: rules.keep_daily,
        weekly: rules.keep_weekly,
        monthly: rules.keep_monthly,
    };
    let kept = keep.select(&Vec::from_iter(own.iter().rev().map(|(name, date)| (name, *date))));
    own.keys().filter(|name| !kept.contains(name)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use nacre_admin::Word;

    fn rules([keep, keep_daily, keep_weekly, keep_monthly]: [u64; 4]) -> Add {
        let (target, name) = (Word("subvolume/f/1".parse().unwrap()), String::new());
        Add { target, name, every_minutes: 60, keep, keep_daily, keep_weekly, keep_monthly }
    }

    #[test]
    fn hourly_runs_leave_the_last_snapshot_of_each_period() {
        let ms = |time: OffsetDateTime| time.unix_timestamp() as u64 * 1000;
        let hours = ms(time::macros::datetime!(2026-10-01 0:00 UTC))
            ..=ms(time::macros::datetime!(2027-01-06 5:00 UTC));
        let mut names = Vec::new();
        for slot_ms in hours.step_by(3_600_000) {
            let current = name(slot_ms).unwrap();
            names.push(current.clone());
            let gone = expired(&rules([2, 2, 3, 3]), &current, names.iter().cloned());
            names.retain(|name| !gone.contains(name));
        }
        let kept = [
            "2026-11-30-23",
            "2026-12-27-23",
            "2026-12-31-23",
            "2027-01-03-23",
            "2027-01-05-23",
            "2027-01-06-04",
            "2027-01-06-05",
        ];
        assert_eq!(names, kept.map(|hour| format!("scheduled-{hour}00Z")));
    }

    #[test]
    fn other_names_and_future_snapshots_neither_go_nor_count() {
        let names = [
            "scheduled-2001-01-01-0000Z",
            "scheduled-2002-01-01-0000Z",
            "scheduled-2026-01-01-0000Z",
            "scheduled-2099-01-01-0000Z",
            "scheduled-2000-01-01-0000Z-keep",
            "scheduled-+2000-01-01-0000Z",
            "before-upgrade",
        ];
        assert_eq!(
            expired(&rules([2, 0, 0, 0]), names[2], names.into_iter().map(String::from)),
            [names[0]]
        );
    }
}
