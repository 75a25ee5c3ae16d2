//! `health mute` and `health unmute`.

use super::{Context, Done, Failure, upgrade};
use crate::draft::Draft;
use crate::health::{self, codes};
use crate::service::support::{Effect, StoredMute};
use nacre_admin::mute::{Mute, Unmute};
use nacre_admin::text::{printable, utc};
use nacre_types::Feature;

const DAYS_MAX: u64 = 365;

fn known(code: &str) -> Result<&'static str, Failure> {
    let found = codes::ALL.iter().find(|known| known.name.eq_ignore_ascii_case(code));
    found.map(|code| code.name).ok_or_else(|| {
        let code = printable(code, 60);
        Failure::not_found(format!(
            "'{code}' is not a health code: `nacre health` shows the codes of the failing checks"
        ))
    })
}

pub(super) fn mute(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &Mute,
) -> Result<Done, Failure> {
    let code = known(&order.code)?;
    upgrade::require_finished(draft, Feature::HealthMutes, "muting a health check")?;
    if !(1..=DAYS_MAX * 86_400).contains(&order.seconds) {
        return Err(Failure::invalid(format!("a mute lasts from 1 second to {DAYS_MAX} days")));
    }
    let checks = health::checks(draft.state, context);
    let check = checks.iter().find(|check| check.code == code).ok_or_else(|| {
        Failure::not_found(format!("{code} is not failing: mute it when `nacre health` shows it"))
    })?;
    let until_ms = draft.at_ms.saturating_add(order.seconds * 1000);
    let (by, term) = (context.entity.to_string(), context.quorum.term);
    draft.change_support(
        code,
        Effect::Mute(StoredMute {
            by,
            until_ms,
            extent: check.extent,
            term,
            subjects: check.subjects.clone(),
        }),
    );
    Ok(Done::new(format!("Muted {code} until {} UTC, or until it gets worse.", utc(until_ms))))
}

pub(super) fn unmute(draft: &mut Draft<'_>, order: &Unmute) -> Result<Done, Failure> {
    let code = known(&order.code)?;
    if draft.mute(code).is_none() {
        return Ok(Done::new(format!("{code} is not muted.")));
    }
    draft.change_support(code, Effect::Unmute(()));
    Ok(Done::new(format!("Unmuted {code}.")))
}
