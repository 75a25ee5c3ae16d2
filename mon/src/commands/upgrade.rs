//! `versions` and the `upgrade` commands.

use super::{Context, Done, Failure, pool};
use crate::census::{Census, RECONNECT_TIME, shown_version};
use crate::draft::Draft;
use crate::service::Service;
use nacre_admin::status::AllRunning;
use nacre_admin::upgrade::{
    BEGUN_NOTE, Finished, Readiness, Release, RequireClients, outdated_note,
};
use nacre_types::{EntityName, Feature, Level};
use nacre_wire::ErrorCode;
use nacre_wire::messages::PeerRelease;
use std::collections::BTreeMap;

/// Names in one message.
const NAMED_MAX: usize = 20;

fn release(name: String, known: Option<(&str, Level)>) -> Release {
    let version = known.map(|(version, level)| shown_version(version, level));
    Release { name, version, level: known.map(|(_, level)| level.get()) }
}

fn known(peer: &PeerRelease) -> (&str, Level) {
    (&peer.version, Level::new(peer.level.into()))
}

/// All monitors, and the OSDs and metadata servers that are up.
fn daemons(draft: &Draft<'_>, census: &Census) -> Vec<Release> {
    let mons = draft.monmap().mons.iter().map(|(name, info)| {
        let heard = census.mons.get(&info.raft_id);
        release(format!("mon.{name}"), heard.map(|mon| (mon.version.as_str(), mon.level)))
    });
    let osds = draft.osds().filter(|(_, info)| info.up);
    let osds =
        osds.map(|(id, info)| release(id.to_string(), Some(Level::split_version(&info.version))));
    let servers = draft.fsmap().servers.iter().map(|(name, info)| {
        release(format!("mds.{name}"), census.mds(name, info.instance).map(known))
    });
    mons.chain(osds).chain(servers).collect()
}

pub(super) fn versions(state: &Service, context: &Context<'_>) -> AllRunning {
    let mut osd = BTreeMap::new();
    for (_, info) in state.osdmap.osds().filter(|(_, info)| info.up) {
        *osd.entry(Level::split_version(&info.version).0.to_string()).or_insert(0) += 1;
    }
    let census = &context.quorum.census;
    let client = |peer: &PeerRelease| release(peer.entity.clone(), Some(known(peer)));
    AllRunning {
        leader: context.version.into(),
        osd,
        level: state.osdmap.level().get(),
        client_level: state.osdmap.client_level().get(),
        daemons: daemons(&Draft::new(state, context.wall_ms), census),
        clients: census.clients().map(client).collect(),
    }
}

pub(super) fn readiness(draft: &Draft<'_>, census: &Census) -> Readiness {
    let (level, newest) = (draft.flags().level(), Level::NEWEST);
    let blocker = |daemon: Release| match (daemon.version, daemon.level) {
        (_, Some(known)) if known >= newest.get() => None,
        (Some(version), _) => Some(format!(
            "{} runs {version}: install {} and restart it",
            daemon.name,
            newest.release()
        )),
        (None, _) => Some(format!(
            "the version of {} is unknown: it, or the monitor that it uses, is down or not upgraded",
            daemon.name
        )),
    };
    let running = if level < newest { daemons(draft, census) } else { Vec::new() };
    let outdated = draft.osds().filter(|(_, info)| {
        !info.up && info.booted && Level::split_version(&info.version).1 < newest
    });
    Readiness {
        level: level.get(),
        newest_level: newest.get(),
        blockers: running.into_iter().filter_map(blocker).collect(),
        is_begun: census.mons.values().any(|mon| mon.store_level > level),
        outdated_osds: outdated.map(|(id, _)| id.to_string()).collect(),
    }
}

fn listed(mut items: Vec<String>, separator: &str) -> String {
    if items.len() > NAMED_MAX {
        let more = items.drain(NAMED_MAX..).count();
        items.push(format!("and {more} more"));
    }
    items.join(separator)
}

/// `Busy` below the feature's level, where monitors would drop what `action` stores.
pub(crate) fn require_finished(
    draft: &Draft<'_>,
    feature: Feature,
    action: &str,
) -> Result<(), Failure> {
    if draft.has(feature) {
        return Ok(());
    }
    let text = format!("{action} needs a finished upgrade: run `nacre upgrade finish` first");
    Err(Failure::new(ErrorCode::Busy, text))
}

/// `Busy` unless all daemons that run know the newest level.
pub(crate) fn check_ready(draft: &Draft<'_>, census: &Census) -> Result<(), Failure> {
    let Readiness { level, blockers, is_begun, .. } = readiness(draft, census);
    if blockers.is_empty() {
        return Ok(());
    }
    let mut text = format!("the cluster stays at level {level}: {}", listed(blockers, "; "));
    if is_begun {
        text = format!("{text}. {BEGUN_NOTE}");
    }
    Err(Failure::new(ErrorCode::Busy, text))
}

/// `Busy` unless the stores of all monitors are closed to older releases.
pub(crate) fn check_confirmed(draft: &Draft<'_>, census: &Census) -> Result<(), Failure> {
    let has_confirmed = |raft_id: u64| {
        census.mons.get(&raft_id).is_some_and(|mon| mon.store_level >= Level::NEWEST)
    };
    match draft.monmap().mons.iter().find(|(_, info)| !has_confirmed(info.raft_id)) {
        Some((name, _)) if draft.flags().level() < Level::NEWEST => {
            let text = format!("mon.{name} has not recorded the new level yet: repeat the command");
            Err(Failure::new(ErrorCode::Busy, text))
        }
        _ => Ok(()),
    }
}

pub(super) fn finish(draft: &mut Draft<'_>, census: &Census) -> Result<Done<Finished>, Failure> {
    check_ready(draft, census)?;
    check_confirmed(draft, census)?;
    let Readiness { level, newest_level, outdated_osds, .. } = readiness(draft, census);
    let mut text = format!("The cluster is at level {newest_level}.");
    if level < newest_level {
        draft.step.flags = Some(draft.flags().with_level(Level::NEWEST));
        if !draft.state.osdmap.has(Feature::Encryption) {
            text += "\nOSDs no longer keep the recovery key: save recovery.key from a monitor's \
                     directory outside the cluster. To end the secrets that their disks have had, \
                     run `nacre ca rotate`, and replace S3's access keys.";
        }
    }
    if !outdated_osds.is_empty() {
        text = format!("{text}\n{}", outdated_note(&outdated_osds));
    }
    Ok(Done::new(text).with(Finished { level: newest_level, outdated_osds }))
}

pub(super) fn require_clients(
    draft: &mut Draft<'_>,
    census: &Census,
    order: &RequireClients,
) -> Result<Done, Failure> {
    let (level, most) = (Level::new(order.level.into()), draft.flags().level());
    if !(1..=most.get()).contains(&order.level) {
        return Err(Failure::invalid(format!(
            "clients can be required to know a level from 1 to the cluster's own, which is {most}: \
             see `nacre upgrade check`"
        )));
    }
    let pool = order.pool.as_deref().map(|name| pool::find(draft, name)).transpose()?;
    let mons = &draft.monmap().mons;
    let knows_its_clients =
        |raft_id: u64| census.mons.get(&raft_id).is_some_and(|mon| mon.is_settled);
    // A gateway whose monitor is down moves to another, and S3's keys must be replaceable meanwhile.
    let is_s3 = pool
        .and_then(|id| draft.pool(id))
        .is_some_and(|it| it.applications.iter().any(|name| name == "rgw"));
    let is_known =
        is_s3 && level.has(Feature::Encryption) && census.mons.values().any(|mon| mon.is_settled);
    if level.has(Feature::Levels)
        && !is_known
        && let Some((name, _)) = mons.iter().find(|(_, mon)| !knows_its_clients(mon.raft_id))
    {
        let text = format!(
            "mon.{name} is down or has just started, so its clients are unknown: repeat this when it has \
             run for {} s",
            RECONNECT_TIME.as_secs()
        );
        return Err(Failure::new(ErrorCode::Busy, text));
    }
    refuse_older_clients(draft, census, order.level, order.pool.as_deref())?;
    let needs_level = |(id, fs): (u32, &nacre_maps::FileSystem)| {
        Some(fs.data_pool) == pool && draft.catalogue().trees().any(|tree| tree == id)
    };
    if !level.has(Feature::FsSnapshots) && draft.fsmap().without_subvolumes().any(needs_level) {
        return Err(Failure::invalid(
            "the level of this pool cannot be lowered: its file system has used snapshots, quotas or \
             ACLs, which older clients would break",
        ));
    }
    match pool.and_then(|id| draft.pool_mut(id)) {
        Some(pool)
            if level < pool.client_level()
                && pool.applications.iter().any(|name| name == "rgw") =>
        {
            return Err(Failure::invalid(
                "the level of an S3 pool cannot be lowered: older gateways would serve encrypted bytes, \
                 and ignore quotas and the policies of access keys",
            ));
        }
        Some(pool) => pool.set_client_level(level),
        None => draft.step.flags = Some(draft.flags().with_client_level(level)),
    }
    let place = order.pool.as_ref().map_or("the cluster".into(), |name| format!("pool '{name}'"));
    Ok(Done::new(format!("Clients of {place} must know level {level}.")))
}

/// Fails if connected clients that may use the pool, or any pool, do not know that level.
pub(super) fn refuse_older_clients(
    draft: &Draft<'_>,
    census: &Census,
    level: u32,
    pool: Option<&str>,
) -> Result<(), Failure> {
    let is_affected = |client: &&PeerRelease| {
        let entity: Option<EntityName> = client.entity.parse().ok();
        let caps = entity.as_ref().and_then(|entity| draft.state.auth.caps(entity, "osd"));
        let may_use = |name: &str| caps.is_some_and(|caps| caps.reach_pool(name));
        client.level < level && pool.is_none_or(may_use)
    };
    let older: Vec<String> =
        census.clients().filter(is_affected).map(|c| c.entity.clone()).collect();
    if !older.is_empty() {
        let text = format!(
            "older clients are connected, and would get I/O errors: {}. Upgrade them to {} first",
            listed(older, ", "),
            Level::new(level.into()).release()
        );
        return Err(Failure::new(ErrorCode::Busy, text));
    }
    Ok(())
}
