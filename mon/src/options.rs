//! The settings of the central configuration: names, types, defaults, meanings, in one table. A
//! name that is not in it is an error when set, so that no setting silently does nothing.

use nacre_maps::ConfigMap;
use nacre_types::EntityName;

/// Which values a setting takes.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Kind {
    /// Whole number between the bounds.
    Number {
        min: u64,
        max: u64,
    },
    /// Between the bounds, in thousandths when read by [`number`].
    Fraction {
        min: f64,
        max: f64,
    },
    Bool,
    Choice(&'static [&'static str]),
}

/// One known setting.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct ConfigOption {
    pub name: &'static str,
    /// Kinds of daemon that read it.
    pub services: &'static [&'static str],
    pub kind: Kind,
    pub default: &'static str,
    pub description: &'static str,
}

macro_rules! options {
    ($($name:ident $services:tt $kind:expr, $default:literal, $description:literal;)*) => {
        &[$(ConfigOption {
            name: stringify!($name),
            services: &$services,
            kind: $kind,
            default: $default,
            description: $description,
        }),*]
    };
}

const fn number(min: u64, max: u64) -> Kind {
    Kind::Number { min, max }
}

const DAY: u64 = 86_400;

/// Every setting that the central configuration knows.
pub const OPTIONS: &[ConfigOption] = options! {
    mon_osd_down_out_interval ["mon"] number(0, 30 * DAY), "600",
        "Seconds that an OSD stays down before the monitors mark it out, which rebuilds its data \
         elsewhere. 0 disables this.";
    mon_osd_down_out_subtree_limit ["mon"] Kind::Choice(&["host", "chassis", "rack", "row", "pdu", "pod", "room",
        "datacenter", "zone", "region", "root"]), "rack",
        "OSDs are not marked out automatically while a whole CRUSH subtree of this type or larger \
         is down.";
    mon_osd_min_in_ratio ["mon"] Kind::Fraction { min: 0.0, max: 1.0 }, "0.5",
        "OSDs are not marked out automatically if less than this fraction of all OSDs would remain \
         in.";
    mon_osd_min_up_ratio ["mon"] Kind::Fraction { min: 0.0, max: 1.0 }, "0.3",
        "Failure reports from peers do not mark an OSD down if less than this fraction of all OSDs \
         would remain up. Applies while more than two are up.";
    mon_osd_min_down_reporters ["mon"] number(1, 10), "2",
        "Number of hosts whose OSDs must report an unresponsive peer before it is marked down. If \
         fewer hosts are up, OSDs are counted instead.";
    mon_osd_report_timeout ["mon"] number(30, DAY), "120",
        "Seconds without a report from an OSD after which the monitors mark it down, even if no \
         peer reports a failure.";
    mon_osd_slow_latency_ms ["mon"] number(20, 60_000), "50",
        "Milliseconds for a request above which a disk is slow, if it also takes four times as long \
         as its peers. Doubled for the device class hdd.";
    mon_osd_slow_isolate ["mon"] Kind::Bool, "true",
        "Keep an OSD with a slow disk down while its PGs can spare the replica. If false, health \
         only reports OSD_SLOW.";
    mon_link_slow_isolate ["mon"] Kind::Bool, "true",
        "Keep the OSDs of a host with a slow or lossy link down while their PGs can spare the \
         replicas. If false, health only reports LINK_SLOW.";
    mon_warn_on_udp_blocked ["mon"] Kind::Bool, "true",
        "Show UDP_BLOCKED in health while a daemon can be reached only over TCP.";
    mon_allow_pool_delete ["mon"] Kind::Bool, "false",
        "Allow deleting pools.";
    mon_allow_pool_size_one ["mon"] Kind::Bool, "false",
        "Allow creating a pool with a single replica, or reducing a pool to one.";
    mon_max_pg_per_osd ["mon"] number(1, 10_000), "1000",
        "Maximum average number of PG replicas per OSD. Limits the autoscaler, and the counts that \
         users give.";
    mon_pg_autoscale ["mon"] Kind::Bool, "true",
        "Raise the PG count of pools as the cluster, their data and their load grow. Does not apply \
         to a pool whose count was given.";
    mon_balancer_max_deviation ["mon"] Kind::Fraction { min: 0.005, max: 0.5 }, "0.03",
        "Fraction by which an OSD's data may differ from its share before the balancer moves PGs.";
    mon_balancer_max_moves_per_osd ["mon"] number(1, 64), "1",
        "Maximum number of PGs that the balancer moves into an OSD concurrently, and out of one. A \
         PG below 128 MiB counts in proportion to its size, at least as a sixteenth.";
    mon_balancer_max_moving_ratio ["mon"] Kind::Fraction { min: 0.001, max: 1.0 }, "0.05",
        "Maximum fraction of all data that the balancer has under way. One PG, or 256 MiB, is \
         always allowed. While clients are busy, small PGs get a tenth of the limit.";
    mon_balancer_interval ["mon"] number(1, DAY), "60",
        "Seconds between the balancer's checks for uneven growth. Changes to the cluster are \
         planned at once.";
    mon_mds_standby_wanted ["mon"] number(0, 100), "1",
        "Number of standby metadata servers below which health shows MDS_INSUFFICIENT_STANDBY. 0 \
         disables the warning.";
    osd_pool_default_size ["mon"] number(1, 10), "3",
        "Number of replicas (size) of a new pool.";
    osd_pool_default_min_size ["mon"] number(0, 10), "0",
        "Number of replicas below which a new pool's PGs stop serving I/O (min_size). 0 means a \
         majority of its size.";
    osd_pool_default_pg_num ["mon"] number(0, 65_536), "0",
        "Number of PGs of a new pool. 0 leaves it to the autoscaler.";
    osd_heartbeat_interval_ms ["osd"] number(100, 60_000), "1000",
        "Milliseconds between an OSD's heartbeats to each peer. Must be at most half of \
         osd_heartbeat_grace_ms, or OSDs ignore the new configuration.";
    osd_heartbeat_grace_ms ["osd", "mon"] number(3600, 600_000), "4000",
        "Milliseconds without a heartbeat reply after which an OSD reports a peer as failed. The \
         minimum keeps it above the read lease of 3200 ms. Monitors ignore reports below their own \
         value, so set it for global.";
    osd_stats_interval_ms ["osd"] number(100, 600_000), "1500",
        "Milliseconds between an OSD's statistics reports to the monitors.";
    osd_max_backfills ["osd"] number(1, 64), "3",
        "Maximum number of PGs that an OSD recovers or backfills concurrently as primary. The same \
         limit applies separately as replica.";
    osd_recovery_max_active ["osd"] number(1, 256), "16",
        "Maximum number of objects that an OSD recovers concurrently. It recovers fewer while \
         client requests are waiting.";
    osd_shared_depth ["osd"] number(0, 4096), "128",
        "Requests that an OSD works on at once while several tenants use it. The rest wait, and \
         tenants take turns. 0 disables fair sharing.";
    osd_quiet_depth ["osd"] number(1, 4096), "4",
        "Replaces osd_shared_depth while a tenant steadily sends one or two requests at a time. \
         Lower values favour its latency, and higher ones the other tenants' throughput.";
    osd_quiet_gap ["osd"] number(0, 100), "10",
        "On a host that is short of CPU, and while a quiet tenant sends one request after the \
         other, each request of the busy tenants is followed by a gap of up to this many times its \
         duration. 0 leaves no gaps, which favours their throughput.";
    osd_scrub_interval ["osd"] number(0, 365 * DAY), "86400",
        "Seconds between scheduled scrubs of a PG, plus a random delay of up to half that. 0 \
         disables scheduled scrubs, deep ones included.";
    osd_scrub_auto_repair ["osd"] Kind::Bool, "true",
        "Whether a deep scrub replaces a replica that fails its checksums by a good one. Other \
         inconsistencies need `nacre pg repair`.";
    mon_osd_warn_num_repaired ["mon"] number(1, 1_000_000), "10",
        "Reads with a failed checksum on one OSD from which health shows OSD_TOO_MANY_REPAIRS.";
    osd_deep_scrub_interval ["osd"] number(0, 365 * DAY), "604800",
        "Seconds after a PG's last deep scrub from which its next scheduled scrub is deep. 0 \
         disables scheduled deep scrubs.";
    osd_background_begin_hour ["osd"] number(0, 23), "0",
        "Hour in UTC from which snapshot trimming, PG removal, rebalancing and scheduled scrubs may \
         run. If it equals osd_background_end_hour, they may run all day.";
    osd_background_end_hour ["osd"] number(0, 23), "0",
        "Hour in UTC at which that work stops, unless it is urgent. It may be on the next day.";
    osd_background_paused_until ["osd"] number(0, 9_999_999_999), "0",
        "Unix time in seconds until which that work is paused. `nacre background pause` sets it.";
    osd_auto_defragment ["osd"] Kind::Choice(&["hdd", "all", "none"]), "hdd",
        "Which OSDs rewrite the fragmented objects that a deep scrub finds: those of the device class \
         hdd, all, or none.";
    osd_op_complaint_time_ms ["osd"] number(100, 3_600_000), "5000",
        "Milliseconds after which an OSD reports a pending request as slow.";
};

/// The setting of exactly that name; `None` if there is none.
pub fn find(name: &str) -> Option<&'static ConfigOption> {
    OPTIONS.iter().find(|option| option.name == name)
}

impl ConfigOption {
    /// The value in its one spelling, or why it is none.
    pub fn parse(&self, text: &str) -> Result<String, String> {
        let wrong = |wanted: String| {
            format!("'{text}' is not a valid value for {}: give {wanted}", self.name)
        };
        match self.kind {
            Kind::Number { min, max } => match text.parse::<u64>() {
                Ok(value) if (min..=max).contains(&value) => Ok(value.to_string()),
                _ => Err(wrong(format!("a whole number from {min} to {max}"))),
            },
            Kind::Fraction { min, max } => match text.parse::<f64>() {
                Ok(value) if (min..=max).contains(&value) => Ok(value.to_string()),
                _ => Err(wrong(format!("a number from {min} to {max}"))),
            },
            Kind::Bool => match text {
                "true" | "yes" | "on" | "1" => Ok("true".into()),
                "false" | "no" | "off" | "0" => Ok("false".into()),
                _ => Err(wrong("true or false".into())),
            },
            Kind::Choice(choices) if choices.contains(&text) => Ok(text.into()),
            Kind::Choice(choices) => Err(wrong(format!("one of {}", choices.join(", ")))),
        }
    }
}

/// A setting's value for the monitors: whole numbers as they are, fractions in thousandths, bools
/// as 0 and 1.
pub(crate) fn mon_number(config: &ConfigMap, mon: &EntityName, name: &str) -> u64 {
    let option = find(name).expect("only settings of the table are asked for");
    let text = config.get(mon, name).unwrap_or(option.default);
    match option.kind {
        Kind::Bool => u64::from(text == "true"),
        Kind::Fraction { .. } => text.parse::<f64>().map_or(0, |value| (value * 1000.0) as u64),
        _ => text.parse().unwrap_or(0),
    }
}

pub(crate) fn mon_text<'a>(config: &'a ConfigMap, mon: &EntityName, name: &str) -> &'a str {
    let option = find(name).expect("only settings of the table are asked for");
    config.get(mon, name).unwrap_or(option.default)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_default_is_a_value_and_names_are_unique() {
        for (at, option) in OPTIONS.iter().enumerate() {
            assert_eq!(
                option.parse(option.default).as_deref(),
                Ok(option.default),
                "{}",
                option.name
            );
            assert!(OPTIONS[..at].iter().all(|other| other.name != option.name));
            assert!(option.parse("nonsense").is_err());
        }
    }
}
