//! The `crash` commands. A report is its sender's claim: only the entity is verified.

use super::{Context, Done, Failure, audit, upgrade};
use crate::draft::Draft;
use crate::health;
use crate::service::Service;
use crate::service::support::{Effect, StoredCrash};
use nacre_admin::crash::{Archive, Crash, Crashes, Info, Ls, Report};
use nacre_admin::text::printable;
use nacre_types::{Feature, mutant};
use nacre_wire::ErrorCode;
use nacre_wire::messages::LogLevel;

/// Beyond either limit the oldest archived report is removed, or else the second oldest.
const PER_ENTITY_MAX: usize = 10;
/// Of all daemons together, and as many of all clients.
const PER_KIND_MAX: usize = 100;

fn summary(id: &str, crash: &StoredCrash) -> Crash {
    let report = Report {
        crash_id: id.into(),
        timestamp_ms: crash.crashed_ms,
        process_name: crash.process.clone(),
        utsname_hostname: crash.host.clone(),
        version: crash.version.clone(),
        message: crash.message.clone(),
        ..Report::default()
    };
    Crash { entity_name: crash.entity.clone(), archived: crash.archived, report }
}

fn unknown(id: &str) -> Failure {
    let id = printable(id, 64);
    Failure::not_found(format!("there is no crash report '{id}': `nacre crash ls` lists them"))
}

pub(super) fn ls(state: &Service, context: &Context<'_>, asked: &Ls) -> Crashes {
    let wanted = state.support.crashes.iter().filter(|(_, crash)| !(asked.new && crash.archived));
    let mut crashes: Vec<Crash> = wanted.map(|(id, crash)| summary(id, crash)).collect();
    if !audit::sees_all_tenants(state, context.entity) {
        // A panic's message can quote another tenant's names.
        let reader = context.entity.to_string();
        for crash in crashes.iter_mut().filter(|crash| crash.entity_name != reader) {
            crash.report.message = "(hidden from this credential)".into();
        }
    }
    crashes.sort_by_key(|crash| crash.report.timestamp_ms);
    Crashes(crashes)
}

pub(super) fn info(state: &Service, context: &Context<'_>, asked: &Info) -> Result<Crash, Failure> {
    let stored = state.support.crashes.get(&asked.id).ok_or_else(|| unknown(&asked.id))?;
    let entity = context.entity;
    if stored.entity != entity.to_string() && !audit::sees_all_tenants(state, entity) {
        let text = format!(
            "{entity} may not read the logs of others: that needs mon 'allow rw', or osd 'allow r' on all pools"
        );
        return Err(Failure::new(ErrorCode::NotPermitted, text));
    }
    let lines = |text: &[u8]| String::from_utf8_lossy(text).lines().map(String::from).collect();
    let mut crash = summary(&asked.id, stored);
    (crash.report.backtrace, crash.report.log) = (lines(&stored.backtrace), lines(&stored.log));
    Ok(crash)
}

pub(super) fn post(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    report: &Report,
) -> Result<Done, Failure> {
    upgrade::require_finished(draft, Feature::CrashReports, "storing a crash report")?;
    if !report.has_valid_id() {
        return Err(Failure::invalid("a crash ID has 1 to 64 letters, digits and inner '-'"));
    }
    let (id, entity) = (&report.crash_id, context.entity.to_string());
    match draft.crashes().get(id.as_str()) {
        Some((known, _)) if known.entity != entity => {
            return Err(Failure::invalid(format!("crash ID {id} is taken by {}", known.entity)));
        }
        Some(_) if !mutant!(CrashReposted) => {
            return Ok(Done::new(format!("Crash report {id} is already stored.")));
        }
        _ => {}
    }
    let is_client = |entity: &str| entity.starts_with("client.");
    make_room(draft, PER_ENTITY_MAX, |other| other == entity);
    make_room(draft, PER_KIND_MAX, |other| is_client(other) == is_client(&entity));
    // A client could flood the cluster log.
    if !is_client(&entity) {
        draft.log(LogLevel::Warning, "mon", format!("crash report {id} received from {entity}"));
    }
    let report = report.bounded();
    let crash = StoredCrash {
        entity,
        received_ms: draft.at_ms,
        archived: false,
        crashed_ms: report.timestamp_ms.min(draft.at_ms),
        process: report.process_name,
        host: report.utsname_hostname,
        version: report.version,
        message: report.message,
        backtrace: report.backtrace.join("\n").into(),
        log: report.log.join("\n").into(),
    };
    draft.change_support(id, Effect::AddCrash(crash));
    health::crashes::end_mute(draft);
    Ok(Done::new(format!("Stored crash report {id}.")))
}

fn make_room(draft: &mut Draft<'_>, limit: usize, counts: impl Fn(&str) -> bool) {
    let mut group = draft.crashes();
    group.retain(|_, (crash, _)| counts(&crash.entity));
    let mut by_age: Vec<_> =
        group.iter().map(|(id, (crash, archived))| (!archived, crash.received_ms, *id)).collect();
    by_age.sort_unstable();
    if by_age.len() >= limit {
        // The first new report of a crash loop may be the cause of the others.
        let (is_new, ..) = by_age[0];
        let id = by_age[usize::from(is_new)].2.to_string();
        draft.change_support(&id, Effect::RemoveCrash(()));
    }
}

pub(super) fn archive(draft: &mut Draft<'_>, Archive { id }: &Archive) -> Result<Done, Failure> {
    upgrade::require_finished(draft, Feature::CrashReports, "archiving a crash report")?;
    if !draft.crashes().contains_key(id.as_str()) {
        return Err(unknown(id));
    }
    draft.change_support(id, Effect::ArchiveCrash(()));
    Ok(Done::new(format!("Archived crash report {id}.")))
}

pub(super) fn archive_all(draft: &mut Draft<'_>) -> Result<Done, Failure> {
    upgrade::require_finished(draft, Feature::CrashReports, "archiving a crash report")?;
    let new = draft.crashes().into_iter().filter(|(_, (_, archived))| !archived);
    let ids: Vec<String> = new.map(|(id, _)| id.into()).collect();
    ids.iter().for_each(|id| draft.change_support(id, Effect::ArchiveCrash(())));
    Ok(Done::new(format!(
        "Archived {}.",
        health::plural(ids.len(), "crash report", "crash reports")
    )))
}
