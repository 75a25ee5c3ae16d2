//! The monitors' log and clock, for background tasks that delete data or fence nodes.

use nacre_admin::status::{Log, LogLast};
use nacre_client::{Cluster, Result};
use std::time::Instant;

/// Writes `text` to this process's log and to the cluster log. The monitors accept it only from a
/// credential with `mon=allow rw`; returns whether they did.
pub async fn report(cluster: &Cluster, text: &str) -> bool {
    tracing::warn!("{text}");
    let written = cluster.ask(&Log { text: text.into() }).await;
    written.inspect_err(|error| tracing::info!("not written to the cluster log: {error}")).is_ok()
}

/// The newest time stamp that the monitors have issued, in ms since 1970. Their clock is at least
/// this far; on an idle cluster it can be much further.
pub async fn newest_stamp_ms(cluster: &Cluster) -> Result<u64> {
    let map_ms = cluster.osdmap().await?.modified_ms();
    let lines = cluster.ask(&LogLast::default()).await?;
    Ok(lines.0.iter().map(|line| line.stamp_ms).fold(map_ms, u64::max))
}

/// A lower bound of the monitors' time: their newest stamp, plus the monotonic time since this
/// process first saw it. This machine's wall clock plays no part.
#[derive(Default)]
pub struct MonitorClock {
    anchor: Option<(u64, Instant)>,
}

impl MonitorClock {
    /// Takes a stamp that was read at `now` into account, and returns the bound.
    pub fn advance(&mut self, stamp_ms: u64, now: Instant) -> u64 {
        let carried = self.anchor.map(|(ms, at)| ms.saturating_add((now - at).as_millis() as u64));
        match carried {
            Some(carried_ms) if carried_ms >= stamp_ms => carried_ms,
            _ => self.anchor.insert((stamp_ms, now)).0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn the_bound_advances_on_an_idle_cluster_and_follows_newer_stamps() {
        let (mut clock, start) = (MonitorClock::default(), Instant::now());
        let at = |seconds: u64| start + Duration::from_secs(seconds);
        assert_eq!(clock.advance(5_000, at(0)), 5_000);
        assert_eq!(clock.advance(5_000, at(10)), 15_000);
        assert_eq!(clock.advance(90_000, at(20)), 90_000);
        assert_eq!(clock.advance(5_000, at(21)), 91_000);
    }
}
