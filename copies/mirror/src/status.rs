//! `nacre mirror status`. It reads this site's records, and the peer only to explain a split brain.

use crate::pairing::Session;
use crate::peer::{Records, Settings};
use anyhow::{Context as _, Result};
use nacre_admin::job::duration;
use nacre_admin::text::{Table, human_bytes, utc};
use nacre_client::Pool;
use nacre_mirroring::{Kind, Record, Role, Site, State};
use serde::Serialize;
use std::time::Duration;

const PEER_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Serialize)]
pub struct Status {
    name: String,
    kind: &'static str,
    role: &'static str,
    state: &'static str,
    /// The newest complete point on this site.
    point: Option<u64>,
    point_ms: Option<u64>,
    lag_seconds: Option<u64>,
    last_transfer_bytes: u64,
    last_transfer_ms: u64,
    /// Absent also if the peer cannot be read.
    split_brain: Option<SplitBrain>,
}

#[derive(Serialize)]
struct SplitBrain {
    common_point: Option<u64>,
    here: Side,
    peer: Side,
}

#[derive(Serialize)]
struct Side {
    role: &'static str,
    point: u64,
    point_ms: u64,
    /// Since the common point.
    changed_bytes: u64,
}

/// How much a failover would lose now. `None` until there is a copy.
pub fn lag_ms(record: &Record, now_ms: u64) -> Option<u64> {
    match record.state() {
        State::Promotable => Some(0),
        _ => (record.synced_ms > 0).then(|| now_ms.saturating_sub(record.synced_ms)),
    }
}

fn role(record: &Record) -> &'static str {
    match record.role() {
        Role::Primary => "primary",
        Role::Switching => "switching",
        Role::Demoted => "demoted",
        Role::Copy => "copy",
        Role::Leaving | Role::Discarded => "disabling",
    }
}

fn state(record: &Record) -> &'static str {
    match record.state() {
        State::Copying if record.is_resyncing() => "resyncing",
        State::Unknown => "starting",
        State::Copying => "copying",
        State::Following => "mirroring",
        State::Finishing => "sending last point",
        State::Promotable => "handed over",
        State::SplitBrain => "split brain",
        State::Unreachable => "peer unreachable",
        State::NoPrimary => "no primary",
    }
}

async fn side(site: &Site, record: &Record, common: Option<u64>) -> Result<Side> {
    let (newest, role) = (record.newest().context("it has no point")?, role(record));
    let changed_bytes = site.bytes_since(record, common).await?;
    Ok(Side { role, point: newest.number, point_ms: newest.as_of_ms, changed_bytes })
}

async fn explain(site: &Site, peer: &Site, id: &str) -> Result<SplitBrain> {
    let (own, theirs) = (site.get(id).await?, peer.get(id).await?);
    let (id, common_point) = own.common_point(&theirs).map(|it| (it.id, it.number)).unzip();
    let (here, peer) = (side(site, &own, id).await?, side(peer, &theirs, id).await?);
    Ok(SplitBrain { common_point, here, peer })
}

pub async fn gather(settings: &Settings, pool: &Pool, records: &Records) -> Vec<Status> {
    let is_split = |record: &Record| record.state() == State::SplitBrain;
    let (mut session, mut all) = (None, Vec::new());
    if records.values().any(is_split) {
        session = Session::to_peer(pool, PEER_TIMEOUT).await.ok().flatten();
    }
    for ((namespace, id), record) in records {
        let mut split_brain = None;
        if let Some(session) = session.as_ref().filter(|_| is_split(record)) {
            let [site, peer] = [pool, &session.pool].map(|pool| settings.site(pool, namespace));
            split_brain = explain(&site, &peer, id).await.ok();
        }
        all.push(Status {
            name: settings.path(namespace, &record.name),
            kind: match record.kind() {
                Kind::Image => "image",
                Kind::Group => "group",
                Kind::Subvolume => "subvolume",
            },
            role: role(record),
            state: state(record),
            point: record.newest().map(|point| point.number),
            point_ms: record.newest().map(|point| point.as_of_ms),
            lag_seconds: lag_ms(record, pool.cluster().wall_ms()).map(|ms| ms / 1000),
            last_transfer_bytes: record.sent_bytes,
            last_transfer_ms: record.sent_in_ms,
            split_brain,
        });
    }
    all.sort_by(|one, other| one.name.cmp(&other.name));
    all
}

pub fn text(all: &[Status]) -> String {
    if all.is_empty() {
        return "Nothing is mirrored.".into();
    }
    let mut table = Table::new(&["NAME", "KIND", "ROLE", "STATE", "POINT", "LAG", "LAST TRANSFER"]);
    let number = |point: Option<u64>| point.map_or("none".into(), |number| number.to_string());
    let mut notes = String::new();
    for one in all {
        let words = [&one.name, one.kind, one.role, one.state].map(String::from);
        let lag = one.lag_seconds.map_or("-".into(), duration);
        let figures = [number(one.point), lag, human_bytes(one.last_transfer_bytes)];
        table.row(words.into_iter().chain(figures));
        let Some(split) = &one.split_brain else { continue };
        notes +=
            &format!("\n{}: the last common point is {}", one.name, number(split.common_point));
        for (place, side) in [("here", &split.here), ("peer", &split.peer)] {
            let (time, bytes) = (utc(side.point_ms), human_bytes(side.changed_bytes));
            notes += &format!(
                "\n  {place}: {}, point {} of {time}, {bytes} changed",
                side.role, side.point
            );
        }
    }
    if !notes.is_empty() {
        notes += "\nOn the losing site, run `nacre mirror demote` and then `nacre mirror resync`.";
    }
    table.render() + &notes
}
