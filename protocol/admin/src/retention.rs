//! Which of a series of snapshots or backups are kept.
//!
//! The rules count entries, never their age. After an outage or with a wrong clock, a run therefore
//! still removes only what its new entry displaces.

use std::collections::BTreeSet;
use time::Date;

/// An entry stays if any of the four rules keeps it.
#[derive(Clone, Copy, Debug)]
pub struct Keep {
    /// The newest entries. The last one stays even if this is 0.
    pub newest: u64,
    /// The days (UTC), weeks and months whose last entry stays. Those without one do not count.
    pub daily: u64,
    pub weekly: u64,
    pub monthly: u64,
}

impl Keep {
    /// The entries that stay, of those that are given with their dates.
    pub fn select<T: Copy + Ord>(self, newest_first: &[(T, Date)]) -> BTreeSet<T> {
        let newest = newest_first.iter().take(self.newest.max(1) as usize);
        let mut kept = BTreeSet::from_iter(newest.map(|(entry, _)| *entry));

        let mut keep_last_of = |count: u64, period: fn(Date) -> i32| {
            let mut seen = BTreeSet::new();
            let last = newest_first.iter().filter(|(_, date)| seen.insert(period(*date)));
            kept.extend(last.take(count as usize).map(|(entry, _)| *entry));
        };
        keep_last_of(self.daily, Date::to_julian_day);
        // Julian day 0 is a Monday.
        keep_last_of(self.weekly, |date| date.to_julian_day() / 7);
        keep_last_of(self.monthly, |date| date.year() * 12 + date.month() as i32);
        kept
    }
}
