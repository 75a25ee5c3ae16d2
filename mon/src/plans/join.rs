//! The forecast for new disks: their OSDs boot in a draft that is then dropped.

use super::overhead::Overhead;
use super::{forecast, require_level, require_reports, usage};
use crate::commands::replace::awaits_disk;
use crate::commands::{Context, Failure, osd};
use crate::draft::Draft;
use crate::leader::osd_work;
use crate::{balancer, failure_domain, placement};
use nacre_admin::growth::HostPlan;
use nacre_admin::osd::New;
use nacre_admin::plan::Forecast;
use nacre_admin::text::printable;
use nacre_maps::{Flag, OsdInfo};
use nacre_types::{Level, OsdId};
use nacre_wire::messages::OsdBoot;
use std::ops::RangeInclusive;

/// Each one copies the CRUSH map.
const DISKS_MAX: usize = 256;
const DISK_BYTES: RangeInclusive<u64> = 64 << 20..=1 << 50;

pub(crate) fn join(
    mut draft: Draft<'_>,
    context: &Context<'_>,
    asked: &HostPlan,
) -> Result<Forecast, Failure> {
    require_level(&draft, "planning a change")?;
    let disks = asked.names.len().saturating_mul(asked.disk_bytes.len());
    if !(1..=DISKS_MAX).contains(&disks) {
        return Err(Failure::invalid(format!("a plan adds 1 to {DISKS_MAX} disks, not {disks}")));
    }
    if let Some(bytes) = asked.disk_bytes.iter().find(|bytes| !DISK_BYTES.contains(bytes)) {
        let text = format!("a disk has 64 MiB to 1 PiB, not {bytes} bytes: give a size such as 4T");
        return Err(Failure::invalid(text));
    }
    require_reports(draft.state, context)?;
    let mut warnings = Vec::new();
    for flag in [Flag::NoUp, Flag::NoIn] {
        if draft.flags().contains(flag) {
            draft.step.flags = Some(draft.flags().without(flag));
            warnings.push(format!("new OSDs get no data while {} is set", flag.as_str()));
        }
    }
    let overhead = Overhead::of(&draft.state.osdmap, &usage(draft.state, context));
    for host in &asked.names {
        for &bytes in &asked.disk_bytes {
            add_osd(&mut draft, host, &asked.device_class, overhead.device_bytes(bytes))?;
        }
    }
    let mut forecast = after_boots(draft, context)?;
    forecast.command = format!("new disks on {}", asked.names.join(", "));
    forecast.warnings.extend(warnings);
    Ok(forecast)
}

/// The forecast for a replaced OSD that is out or drained: the first boot of its new disk marks it in.
pub(super) fn refill(
    mut draft: Draft<'_>,
    context: &Context<'_>,
    id: OsdId,
) -> Result<Option<Forecast>, Failure> {
    let stays_out = draft.flags().contains(Flag::NoIn);
    let Some(info) = draft.osd(id).filter(|info| !info.is_in() && !stays_out) else {
        return Ok(None);
    };
    let boot = first_boot(id.0, &info.uuid, &info.host, &info.device_class, info.capacity_bytes);
    draft.step.flags = Some(draft.flags().without(Flag::NoUp));
    // A refused boot must not prevent the replacement.
    if start(&mut draft, &boot).is_err() {
        return Ok(None);
    }
    let mut forecast = after_boots(draft, context)?;
    forecast.warnings.push(format!("{id} gets data again once its new disk starts, which is included for a disk of the same size"));
    Ok(Some(forecast))
}

fn after_boots(mut draft: Draft<'_>, context: &Context<'_>) -> Result<Forecast, Failure> {
    let usage = usage(draft.state, context);
    let mut warnings = failure_domain::widen_all(&mut draft, context.memory, &usage);
    warnings.extend(super::side_effects::warnings(&draft, context)?);
    let targets = balancer::plan(&draft, &usage).targets;
    let mut forecast = forecast::of(&draft, &usage, &targets, context.memory.progress.last_rate())?;
    forecast.warnings.extend(warnings);
    Ok(forecast)
}

fn add_osd(draft: &mut Draft<'_>, host: &str, class: &str, bytes: u64) -> Result<(), Failure> {
    let is_vacant =
        |info: &OsdInfo| awaits_disk(info) && info.host == host && info.device_class == class;
    if let Some((OsdId(id), _)) = draft.osds().find(|(_, info)| is_vacant(info)) {
        return Err(Failure::invalid(format!(
            "the next disk on {host} replaces that of osd.{id}, and gets its data. Plan further \
             disks once it has joined"
        )));
    }
    let uuid = format!("planned-{}-{}", draft.epoch().0, draft.step.osds.len());
    let id = osd::new(draft, &New { uuid: uuid.clone(), id: None })?.answer.osdid;
    let boot = first_boot(id, &uuid, host, class, bytes);
    // A boot only logs this error.
    placement::boot(draft, &boot).map_err(|error| {
        Failure::invalid(format!("cannot add a disk to '{}': {error}", printable(host, 64)))
    })?;
    start(draft, &boot)
}

fn first_boot(osd: u32, uuid: &str, host: &str, class: &str, bytes: u64) -> OsdBoot {
    OsdBoot {
        osd,
        address: uuid.into(),
        uuid: uuid.into(),
        host: host.into(),
        device_class: class.into(),
        capacity_bytes: bytes,
        version: Level::NEWEST.tag_version(""),
        ..OsdBoot::default()
    }
}

fn start(draft: &mut Draft<'_>, boot: &OsdBoot) -> Result<(), Failure> {
    match osd_work::boot(draft, boot) {
        osd_work::Booted::Refused(why) => Err(Failure::invalid(why)),
        _ => Ok(()),
    }
}
