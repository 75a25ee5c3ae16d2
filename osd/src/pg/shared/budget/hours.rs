//! The times at which an administrator permits background work.

use nacre_admin::text::utc;
use nacre_maps::ConfigMap;
use nacre_types::{EntityName, Needs};
use std::fmt;

const HOUR_MS: u64 = 3_600_000;

/// A pause, and the permitted hours of each day. The default permits work at all times.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Hours {
    pub paused_until_ms: u64,
    /// Work runs from the hour `begin` up to the hour `end`, in UTC. Equal hours mean all day.
    pub begin: u64,
    pub end: u64,
}

/// Why work that is not urgent has to wait.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Restriction {
    Paused { until_ms: u64 },
    OutsideHours { begin: u64 },
}

impl Hours {
    /// Reads an OSD's settings. The monitors have checked their ranges.
    pub fn of(config: &ConfigMap, osd: &EntityName) -> Hours {
        let number = |name| config.get(osd, name).and_then(|text| text.parse().ok()).unwrap_or(0);
        Hours {
            paused_until_ms: 1000_u64.saturating_mul(number("osd_background_paused_until")),
            begin: number("osd_background_begin_hour") % 24,
            end: number("osd_background_end_hour") % 24,
        }
    }

    pub fn restriction(&self, wall_ms: u64) -> Option<Restriction> {
        if wall_ms < self.paused_until_ms {
            return Some(Restriction::Paused { until_ms: self.paused_until_ms });
        }
        let since_begin = |hour: u64| (hour + 24 - self.begin) % 24;
        let is_open =
            self.begin == self.end || since_begin(wall_ms / HOUR_MS) < since_begin(self.end);
        (!is_open).then_some(Restriction::OutsideHours { begin: self.begin })
    }
}

impl Restriction {
    /// What `nacre explain` shows for the work that waits.
    pub fn needs(self) -> Needs {
        Needs::Refusal(format!("background work to be permitted: it is {self}"))
    }
}

impl fmt::Display for Restriction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Restriction::Paused { until_ms } => write!(f, "paused until {}", utc(until_ms)),
            Restriction::OutsideHours { begin } => {
                write!(f, "outside its hours until {begin:02}:00 UTC")
            }
        }
    }
}
