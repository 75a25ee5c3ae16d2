//! The audit log: the commands that the monitors ran, merged with those that clients report.

use super::{Context, Done, Failure, upgrade};
use crate::draft::Draft;
use crate::log_lines::Audited;
use crate::service::support::{Claim, Effect};
use crate::service::{AUDIT, Service};
use nacre_admin::audit::{ENTRIES_MAX, Entries, Entry, Ls, Report};
use nacre_admin::text::printable;
use nacre_maps::Access;
use nacre_types::{EntityName, Feature};

const ENTRIES_DEFAULT: u64 = 50;
const COMMAND_BYTES_MAX: usize = 40;
const ARGUMENTS_BYTES_MAX: usize = 500;
const WRITE: Access = Access { read: false, write: true, execute: false };

pub(super) fn is_admin(state: &Service, entity: &EntityName) -> bool {
    state.auth.caps(entity, "mon").is_some_and(|caps| caps.allow_anywhere(WRITE))
}

/// Daemons, and clients that may write some data. A read-only credential stores nothing.
pub(super) fn may_report(state: &Service, entity: &EntityName) -> bool {
    !matches!(entity, EntityName::Client(_))
        || state.auth.caps(entity, "osd").is_some_and(|caps| caps.allow_somewhere(WRITE))
}

/// Whether the entity may learn the names of all tenants' images, buckets and objects.
pub(super) fn sees_all_tenants(state: &Service, entity: &EntityName) -> bool {
    is_admin(state, entity)
        || state.auth.caps(entity, "osd").is_some_and(|caps| caps.allow_anywhere(Access::READ))
}

pub(super) fn report(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    report: &Report,
) -> Result<Done, Failure> {
    upgrade::require_finished(draft, Feature::ClientAudit, "recording a client's change")?;
    let claim = Claim {
        entity: context.entity.to_string(),
        at_ms: draft.at_ms,
        by_admin: is_admin(draft.state, context.entity),
        command: printable(&report.command, COMMAND_BYTES_MAX),
        arguments: printable(&report.arguments, ARGUMENTS_BYTES_MAX),
    };
    draft.change_support("", Effect::AddClaim(claim));
    Ok(Done::new("Recorded."))
}

pub(super) fn ls(state: &Service, context: &Context<'_>, asked: &Ls) -> Result<Entries, Failure> {
    let num = asked.num.unwrap_or(ENTRIES_DEFAULT);
    if num > ENTRIES_MAX {
        return Err(Failure::invalid(format!(
            "at most {ENTRIES_MAX} entries can be listed at once"
        )));
    }
    // Only the leader writes lines of `AUDIT`.
    let ran = state.newest_lines().filter(|line| line.who == AUDIT).filter_map(|line| {
        let Audited { who, command, arguments } = Audited::parse(&line.text)?;
        Some((line.at_ms, who, command, arguments, false))
    });
    let mut rows: Vec<_> = ran.collect();
    rows.reverse();
    let (reader, sees_all) = (context.entity.to_string(), sees_all_tenants(state, context.entity));
    for claim in state.support.claims().filter(|claim| sees_all || claim.entity == reader) {
        rows.push((claim.at_ms, &claim.entity, &claim.command, &claim.arguments, true));
    }
    let period = asked.since_ms.unwrap_or(0)..asked.until_ms.unwrap_or(u64::MAX);
    let wanted = asked.who.as_ref().map(ToString::to_string);
    rows.retain(|(at_ms, who, ..)| {
        period.contains(at_ms) && wanted.as_ref().is_none_or(|wanted| wanted == who)
    });
    rows.sort_by_key(|(at_ms, ..)| *at_ms);
    let newest = rows[rows.len().saturating_sub(num as usize)..].iter();
    let entries = newest.map(|&(stamp_ms, who, command, arguments, reported)| Entry {
        stamp_ms,
        who: who.into(),
        command: command.into(),
        arguments: arguments.into(),
        reported,
    });
    Ok(Entries(entries.collect()))
}
