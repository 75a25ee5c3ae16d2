//! The cluster at a glance.

use super::{Context, Done, Failure, capacity, fs, margin, mon, osd, pg};
use crate::balancer::Usage;
use crate::draft::Draft;
use crate::erasure::user_pools;
use crate::health;
use crate::leader::PoolUse;
use crate::service::Service;
use nacre_admin::erasure::{CodedPool, FullSpace, setting, ungrouped_rule};
use nacre_admin::follow::LogFrom;
use nacre_admin::full_status::FullOverview;
use nacre_admin::space::CompressedPool;
use nacre_admin::status::{
    Finding, Findings, Health, InState, Level, Line, Log, LogLast, LogLine, LogLines, Mons, Osds,
    Overview, Pgs, PoolSpace, PoolStats, Space, Summary, Totals,
};
use nacre_maps::Pool;
use nacre_wire::messages::{self, LogLevel};

const LOG_DEFAULT: u64 = 20;
const LOG_MAX: u64 = 1_000;

fn findings(checks: Vec<health::Check>, detail: bool) -> Findings {
    let status = health::overall(&checks);
    let mutes = checks.iter().filter(|check| check.muted).map(|check| check.code.into()).collect();
    let finding = |check: health::Check| {
        let lines = check.items.into_iter().map(|message| Line { message });
        let finding = Finding {
            severity: check.severity,
            summary: Summary { message: check.summary, count: check.count },
            fix: check.fix.into(),
            muted: check.muted,
            detail: detail.then(|| lines.collect()),
        };
        (check.code.to_string(), finding)
    };
    Findings { status, checks: checks.into_iter().map(finding).collect(), mutes }
}

pub(super) fn health(state: &Service, context: &Context<'_>, asked: &Health) -> Findings {
    findings(health::checks(state, context), asked.detail)
}

pub(super) fn status(state: &Service, context: &Context<'_>) -> FullOverview {
    let mut full = FullOverview::from(overview(state, context));
    full.next_failure = margin::next_failure(state, context, &full.health);
    full.movement = crate::plans::progress::report(state, context.memory, context.now);
    full.splits = crate::pg_count::splits(&state.osdmap, context.memory);
    full.coded_pools = coded_pools(state, context);
    full.copies = nacre_admin::job::Summary::of(&super::job::ls(state, context.wall_ms));
    full
}

fn raw_bytes(pool: &Pool, used: &PoolUse) -> u64 {
    let replica = used.allocated.saturating_sub(used.saved);
    replica.saturating_mul(pool.size.into()).saturating_add(used.shard_bytes)
}

fn coded_pools(state: &Service, context: &Context<'_>) -> Vec<CodedPool> {
    let usage = std::cell::LazyCell::new(|| context.memory.pool_use());
    let coded = state.osdmap.pools().filter(|(_, pool)| pool.shard_pool().is_some());
    let rows = coded.map(|(id, pool)| {
        let (used, mut row) = (usage.get(&id).copied().unwrap_or_default(), CodedPool::default());
        let shards = pool.shard_pool().and_then(|shards| state.osdmap.pool(shards));
        let rule = shards.and_then(|shards| state.osdmap.crush().rule(shards.rule));
        let per_host = rule.map_or(1, |rule| ungrouped_rule(&rule.name).1);
        row.erasure = pool.erasure().map_or("none".into(), |it| setting(&it.to_string(), per_host));
        (row.pool, row.raw_bytes) = (pool.name.clone(), raw_bytes(pool, &used));
        (row.coded_bytes, row.replicated_bytes) = (used.coded, used.bytes - used.coded);
        (row.dead_bytes, row.backlog_bytes) = (used.dead_bytes, used.backlog_bytes);
        row
    });
    rows.collect()
}

fn overview(state: &Service, context: &Context<'_>) -> Overview {
    let (map, view) = (&state.osdmap, &context.quorum);
    let (num_osds, num_up_osds, num_in_osds) = osd::counts(map);
    let states = pg::states(context, map);
    let usage = context.memory.pool_use();
    let sum = |field: fn(&PoolUse) -> u64| usage.values().map(field).sum::<u64>();
    let (used, total) = context.memory.space();
    let io = context.memory.rate(context.now);
    let health = findings(health::checks(state, context), false);
    Overview {
        fsid: state.fsid().into(),
        health,
        election_epoch: view.term,
        quorum: mon::ranks(state, view),
        quorum_names: view.in_quorum.clone(),
        quorum_leader_name: view.leader.clone(),
        quorum_age: view.leading_ms / 1000,
        monmap: Mons { epoch: state.monmap.epoch.0, num_mons: state.monmap.mons.len() },
        osdmap: Osds {
            epoch: map.epoch().0,
            num_osds,
            num_up_osds,
            num_in_osds,
            num_remapped_pgs: states
                .iter()
                .filter(|(s, _)| s.contains("remapped"))
                .map(|(_, n)| n)
                .sum(),
        },
        fsmap: fs::overview(&state.fsmap),
        pgmap: Pgs {
            num_pgs: states.values().sum(),
            pgs_by_state: states
                .into_iter()
                .map(|(state_name, count)| InState { state_name, count })
                .collect(),
            num_pools: user_pools(map).count(),
            num_objects: sum(|u| u.objects),
            data_bytes: sum(|u| u.bytes),
            bytes_used: used,
            bytes_avail: total.saturating_sub(used),
            bytes_total: total,
            degraded_objects: sum(|u| u.degraded),
            misplaced_objects: sum(|u| u.misplaced),
            unfound_objects: sum(|u| u.unfound),
            read_bytes_sec: io.read_bytes,
            read_op_per_sec: io.read_ops,
            write_bytes_sec: io.write_bytes,
            write_op_per_sec: io.write_ops,
            recovering_bytes_per_sec: io.recovered_bytes,
            recovering_objects_per_sec: io.recovered_objects,
        },
    }
}

pub(super) fn df(state: &Service, context: &Context<'_>) -> FullSpace {
    let (used, total) = context.memory.space();
    let avail = total.saturating_sub(used);
    let usage = context.memory.pool_use();
    let by_pg = Usage::new(&state.osdmap, context.memory, context.now);
    let pools = user_pools(&state.osdmap).map(|(id, pool)| {
        let used = usage.get(&id).copied().unwrap_or_default();
        PoolSpace {
            name: pool.name.clone(),
            id: id.0,
            stats: PoolStats {
                stored: used.bytes,
                objects: used.objects,
                bytes_used: raw_bytes(pool, &used),
                max_avail: capacity::free_bytes(&state.osdmap, (context.memory, &by_pg), id, pool)
                    .unwrap_or(avail / u64::from(pool.size.max(1))),
                quota_bytes: pool.quota_bytes_max,
                quota_objects: pool.quota_objects_max,
            },
        }
    });
    let stats = Totals { total_bytes: total, total_avail_bytes: avail, total_used_bytes: used };
    let mut full =
        FullSpace::new(Space { stats, pools: pools.collect() }, coded_pools(state, context));
    full.compressed_pools = user_pools(&state.osdmap)
        .filter_map(|(id, pool)| compressed_pool(pool, usage.get(&id).copied().unwrap_or_default()))
        .collect();
    full
}

/// A pool stays listed after `compression_mode none`, until its compressed data is gone.
fn compressed_pool(pool: &Pool, used: PoolUse) -> Option<CompressedPool> {
    let mut row = CompressedPool::default();
    row.pool = pool.name.clone();
    row.algorithm = pool.compression().or((used.saved > 0).then_some("none"))?.into();
    (row.plain_bytes, row.saved_bytes) = (used.allocated, used.saved);
    Some(row)
}

fn level(kept: i32) -> Level {
    match LogLevel::try_from(kept).unwrap_or(LogLevel::Info) {
        LogLevel::Debug => Level::Debug,
        LogLevel::Info => Level::Info,
        LogLevel::Warning => Level::Warning,
        LogLevel::Error => Level::Error,
    }
}

pub(super) fn log_last(state: &Service, asked: &LogLast) -> LogLines {
    let num = asked.num.unwrap_or(LOG_DEFAULT).min(LOG_MAX) as usize;
    let least = asked.level.map_or(Level::Debug, |level| level.0);
    let wanted = state.newest_lines().filter(|line| level(line.level) >= least).take(num);
    oldest_first(wanted)
}

pub(super) fn log_from(state: &Service, asked: &LogFrom) -> LogLines {
    let wanted = || state.newest_lines().take_while(|line| line.seq >= asked.seq);
    oldest_first(wanted().skip(wanted().count().saturating_sub(LOG_MAX as usize)))
}

fn oldest_first<'a>(wanted: impl Iterator<Item = &'a messages::LogLine>) -> LogLines {
    let mut lines: Vec<LogLine> = wanted
        .map(|line| LogLine {
            seq: line.seq,
            stamp_ms: line.at_ms,
            who: line.who.clone(),
            priority: level(line.level).into(),
            message: line.text.clone(),
        })
        .collect();
    lines.reverse();
    LogLines(lines)
}

pub(super) fn log(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &Log,
) -> Result<Done, Failure> {
    draft.log(LogLevel::Info, &context.entity.to_string(), &order.text);
    Ok(Done::new("logged"))
}
