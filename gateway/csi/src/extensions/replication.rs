//! csi-addons' `replication.Controller`, which serves `VolumeReplication` resources.
//!
//! For a primary, its controller calls enable and promote, and forces the promotion at once if that
//! fails with `FailedPrecondition`. For a secondary, it repeats demote and resync until the volume
//! is ready, with `force` if the user has asked for a resync.

use super::copies;
use crate::controller::Controller;
use crate::proto::{Map, Timestamp};
use crate::refused::Refused;
use crate::{check, words};
use nacre_node::{MirrorChange, Volumes};
use prost::Message;
use std::sync::Arc;
use std::time::Duration;
use time::OffsetDateTime;
use time::format_description::well_known::Iso8601;
use tonic::Code;

const INTERVAL: &str = "schedulingInterval";
const MODE: &str = "mirroringMode";
const START: &str = "schedulingStartTime";
/// A clone is mirrored without being flattened.
const PARAMETERS: [&str; 4] = [INTERVAL, MODE, START, "flattenMode"];
const HEALTHY: i32 = 1;
const DEGRADED: i32 = 2;

/// Each field is a message whose only field is an ID.
#[derive(Message)]
struct Source {
    #[prost(message, optional, tag = "1")]
    volume: Option<String>,
    #[prost(message, optional, tag = "2")]
    group: Option<String>,
}

/// Enables or disables.
#[derive(Message)]
pub struct SwitchRequest {
    #[prost(string, tag = "1")]
    volume: String,
    #[prost(btree_map = "string, string", tag = "2")]
    parameters: Map,
    #[prost(message, optional, tag = "5")]
    source: Option<Source>,
}

/// Promotes, demotes or resyncs.
#[derive(Message)]
pub struct RoleRequest {
    #[prost(string, tag = "1")]
    volume: String,
    #[prost(bool, tag = "2")]
    force: bool,
    #[prost(message, optional, tag = "6")]
    source: Option<Source>,
}

#[derive(Message)]
pub struct InfoRequest {
    #[prost(string, tag = "1")]
    volume: String,
    #[prost(message, optional, tag = "4")]
    source: Option<Source>,
}

#[derive(Message)]
pub struct Info {
    #[prost(message, optional, tag = "1")]
    last_sync_time: Option<Timestamp>,
    /// A duration has the same fields as a time.
    #[prost(message, optional, tag = "2")]
    last_sync_duration: Option<Timestamp>,
    #[prost(int64, tag = "3")]
    last_sync_bytes: i64,
    #[prost(int32, tag = "4")]
    status: i32,
    #[prost(string, tag = "5")]
    status_message: String,
}

/// Older sidecars send the ID by itself, and newer ones in a source.
fn volume(id: String, source: Option<Source>) -> Result<String, Refused> {
    let Source { volume, group } = source.unwrap_or_default();
    if group.is_some() {
        let text = "VolumeGroupReplication is not supported: use `nacre mirror` for groups";
        return Err(Refused::new(Code::Unimplemented, text));
    }
    let id = volume.unwrap_or(id);
    check::text("volume_id", &id).map(|()| id)
}

fn interval(text: &str) -> Result<Duration, Refused> {
    let seconds =
        [('m', 60), ('h', 3600), ('d', 86_400)].into_iter().find_map(|(unit, seconds)| {
            let count: u32 = text.strip_suffix(unit)?.parse().ok()?;
            (count > 0).then_some(u64::from(count) * seconds)
        });
    let wrong = || Refused::invalid(format!("{INTERVAL} must be like 5m, 2h or 1d, not {text:?}"));
    seconds.map(Duration::from_secs).ok_or_else(wrong)
}

/// The seconds after midnight UTC of a time in ISO 8601.
fn time_of_day(text: &str) -> Option<u32> {
    let zone = if text.contains(['Z', '+', '-']) { "" } else { "Z" };
    let time = OffsetDateTime::parse(&format!("1970-01-02T{text}{zone}"), &Iso8601::PARSING);
    u32::try_from(time.ok()?.unix_timestamp() % 86_400).ok()
}

async fn change(controller: &Controller, id: &str, change: MirrorChange) -> Result<(), Refused> {
    let (volume, what) = (id.to_owned(), format!("changing the mirror of {id}: {change:?}"));
    let work =
        |volumes: Arc<dyn Volumes>| async move { copies(&*volumes)?.mirror(volume, change).await };
    Ok(controller.change(id, &what, work).await?)
}

pub async fn enable(controller: Arc<Controller>, request: SwitchRequest) -> Result<(), Refused> {
    let parameters = words::of_class(&request.parameters, &PARAMETERS.map(String::from))?;
    if parameters.get(MODE).is_some_and(|mode| mode != "snapshot") {
        return Err(Refused::invalid(format!("{MODE} must be snapshot")));
    }
    let id = volume(request.volume, request.source)?;
    let every = parameters.get(INTERVAL).map(|text| interval(text)).transpose()?;
    let start = match parameters.get(START).filter(|time| !time.is_empty()) {
        None => 0,
        Some(time) => every.and(time_of_day(time)).ok_or_else(|| {
            Refused::invalid(format!("{START} must be like 14:00:00-05:00, and needs {INTERVAL}"))
        })?,
    };
    change(&controller, &id, MirrorChange::Enable(every.zip(Some(start)))).await
}

pub async fn disable(controller: Arc<Controller>, request: SwitchRequest) -> Result<(), Refused> {
    change(&controller, &volume(request.volume, request.source)?, MirrorChange::Disable).await
}

pub async fn promote(controller: Arc<Controller>, request: RoleRequest) -> Result<(), Refused> {
    let promote = if request.force { MirrorChange::ForcePromote } else { MirrorChange::Promote };
    change(&controller, &volume(request.volume, request.source)?, promote).await
}

pub async fn demote(controller: Arc<Controller>, request: RoleRequest) -> Result<(), Refused> {
    change(&controller, &volume(request.volume, request.source)?, MirrorChange::Demote).await
}

/// The reply's only field says whether the volume is ready.
pub async fn resync(controller: Arc<Controller>, request: RoleRequest) -> Result<bool, Refused> {
    let id = volume(request.volume, request.source)?;
    if request.force {
        change(&controller, &id, MirrorChange::Resync).await?;
    }
    Ok(copies(&*controller.volumes)?.mirror_status(id).await?.problem.is_none())
}

pub async fn info(controller: Arc<Controller>, request: InfoRequest) -> Result<Info, Refused> {
    let id = volume(request.volume, request.source)?;
    let status = copies(&*controller.volumes)?.mirror_status(id).await?;
    let time = |ms: u64| {
        let (seconds, nanos) = (check::signed(ms / 1000), (ms % 1000) as i32 * 1_000_000);
        (status.synced_ms > 0).then_some(Timestamp { seconds, nanos })
    };
    Ok(Info {
        last_sync_time: time(status.synced_ms),
        last_sync_duration: time(status.sent_in_ms),
        last_sync_bytes: check::signed(status.sent_bytes),
        status: if status.problem.is_none() { HEALTHY } else { DEGRADED },
        status_message: status.problem.unwrap_or("the copy follows its primary".into()),
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_start_time_is_converted_to_utc() {
        let times = ["14:00:00-05:00", "00:30+01:00", "00:01", "25:00", "noon"];
        let expected = [Some(19 * 3600), Some(84_600), Some(60), None, None];
        assert_eq!(times.map(super::time_of_day), expected);
    }
}
