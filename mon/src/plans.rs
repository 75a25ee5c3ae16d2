//! Plans, applies and reverts changes of placement, from level 2. See `docs/internals/movement.md`.
//!
//! A plan runs the command's own handler and the planner on a copy of the draft. Each of these
//! commands has a batch to itself, so `draft.state` is exactly the state before it.

mod command_line;
pub(crate) mod conversion;
mod forecast;
mod join;
mod layout;
mod lower_bound;
mod overhead;
pub(crate) mod progress;
mod records;
mod revert;
mod side_effects;
mod split;

pub(crate) use join::join;
pub(crate) use revert::revert;

use crate::balancer::{self, Usage};
use crate::commands::upgrade::require_finished;
use crate::commands::{self, Context, Done, Failure, Order, Parsed, Reply};
use crate::draft::Draft;
use crate::log_lines::Audited;
use crate::service::{AUDIT, Service};
use command_line::describe;
use layout::{Settings, Targets};
use nacre_admin::plan::{self, Apply, Entries, Forecast, Plan, Revert, Started};
use nacre_admin::table::LaterChange;
use nacre_admin::text::{human_bytes, printable};
use nacre_admin::{Change, Command as _};
use nacre_types::{Feature, mutant};
use nacre_wire::ErrorCode;
use nacre_wire::messages::LogLevel;
use records::{Entry, Proposal, State, Undo};

/// A plan is stale if it would now copy more than predicted by this much and by `DRIFT_BYTES`.
const DRIFT_PERCENT: u64 = 2;
const DRIFT_BYTES: u64 = 16 << 20;

/// Whether the command can change where replicas or primaries are. The CLI has the same list.
pub(crate) fn changes_placement(order: &Order) -> bool {
    use Change::*;
    let Some(order) = order.released() else {
        return matches!(order, Order::Later(LaterChange::Stretch(_)));
    };
    match order {
        PoolSet(set) => {
            ["size", "rule", "crush_rule", "pg_num", "pgp_num", "erasure", "erasure_rule"]
                .contains(&&*set.var)
        }
        OsdIn(_) | OsdOut(_) | OsdReweight(_) | OsdPrimaryAffinity(_) | OsdRm(_) => true,
        OsdDrain(_) | OsdUndrain(_) | HostDrain(_) | HostUndrain(_) | OsdReplace(_) => true,
        PgUpmap(_) | PgRmUpmap(_) | PgUpmapItems(_) | PgRmUpmapItems(_) | BalancerOn(_) => true,
        CrushSet(_) | CrushReweight(_) | CrushAdd(_) | CrushMove(_) | CrushRm(_) => true,
        CrushAddBucket(_) | CrushRuleCreate(_) | CrushRuleRm(_) | CrushSetDeviceClass(_) => true,
        _ => false,
    }
}

fn why_irreversible(order: &Order) -> Option<&'static str> {
    match order.released()? {
        Change::OsdRm(_) | Change::OsdReplace(_) => Some("the old disk cannot rejoin"),
        _ if split::pool_of(order).is_some() => Some(
            "it lets PGs split, and PGs cannot be merged. Earlier changes can be reverted by ID",
        ),
        _ => None,
    }
}

/// Whether the command must be the only work of its batch.
pub(crate) fn runs_alone(state: &Service, order: &Order) -> bool {
    let is_own = matches!(
        order.released(),
        Some(Change::Plan(_) | Change::PlanApply(_) | Change::PlanRevert(_))
    );
    state.osdmap.has(Feature::Plans) && (is_own || changes_placement(order))
}

/// The batch that finishes an upgrade has other work too, and does not count.
fn require_level(draft: &Draft<'_>, action: &str) -> Result<(), Failure> {
    require_finished(&Draft::new(draft.state, draft.at_ms), Feature::Plans, action)
}

fn usage<'a>(state: &Service, context: &Context<'a>) -> Usage<'a> {
    Usage::new(&state.osdmap, context.memory, context.now)
}

/// Parses a planned command, and checks that the sender may run it.
fn planned(state: &Service, context: &Context<'_>, json: &str) -> Result<Order, Failure> {
    let words = match Parsed::of(json)? {
        Parsed::Order(order)
            if changes_placement(&order)
                || matches!(order.released(), Some(Change::PlanRevert(_))) =>
        {
            commands::permit_change(state, context.entity, &order)?;
            return Ok(order);
        }
        Parsed::Order(Order::Released(Change::PoolSet(set), _)) => {
            format!("pool set {}", printable(&set.var, 60))
        }
        Parsed::Order(order) => order.rules().words.into(),
        Parsed::Question(question) => question.rules().words.into(),
        Parsed::LaterQuestion(question) => question.rules().words.into(),
    };
    Err(Failure::invalid(format!(
        "nothing was done: '{words}' does not change placement, so it has no plan. Run it without --plan"
    )))
}

/// Predicts what a draft moves in which `order` has run.
fn predict(
    draft: &Draft<'_>,
    context: &Context<'_>,
    order: &Order,
    with_bound: bool,
) -> Result<(Forecast, Targets), Failure> {
    if let Some(forecast) = split::forecast(draft, context, order)? {
        return Ok((forecast, balancer::targets(draft.state)));
    }
    let usage = usage(draft.state, context);
    let targets = balancer::plan(draft, &usage).targets;
    if let Some(Change::OsdReplace(replace)) = order.released()
        && let Some(forecast) = join::refill(draft.clone(), context, replace.id.0)?
    {
        return Ok((forecast, targets));
    }
    let figures = if with_bound { forecast::of } else { forecast::without_bound };
    let mut forecast = figures(draft, &usage, &targets, context.memory.progress.last_rate())?;
    if with_bound {
        forecast.warnings.extend(side_effects::warnings(draft, context)?);
    }
    Ok((forecast, targets))
}

fn damaged_pgs(context: &Context<'_>) -> u64 {
    let stats = context.memory.pgs.values().map(|report| &report.stat);
    stats.filter(|stat| stat.unfound > 0 || stat.scrub_errors > 0).count() as u64
}

fn require_reports(state: &Service, context: &Context<'_>) -> Result<(), Failure> {
    if usage(state, context).is_complete() {
        return Ok(());
    }
    let text =
        "nothing was done: not all PGs have reported their size. Try again, or see `nacre health`";
    Err(Failure::new(ErrorCode::Busy, text))
}

pub(crate) fn plan(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    asked: &Plan,
    input: &[u8],
) -> Result<Done<Forecast>, Failure> {
    require_level(draft, "planning a change")?;
    let mut command = asked.command.clone();
    let mut order = planned(draft.state, context, &command)?;
    if let Order::Released(Change::PlanRevert(revert @ Revert { id: None, .. }), _) = &mut order {
        // Another change may be the latest when the plan is applied.
        revert.id = Some(revert::latest(draft)?);
        command = revert.to_json();
    }
    let mut trial = draft.clone();
    commands::execute(&mut trial, context, &order, input)?;
    require_reports(draft.state, context)?;
    let (mut forecast, _) = predict(&trial, context, &order, true)?;
    (forecast.id, forecast.command) = (records::next_id(draft), describe(&order));
    forecast
        .warnings
        .extend(why_irreversible(&order).map(|why| format!("this cannot be reverted: {why}")));
    let proposal = Proposal {
        command,
        input: input.to_vec(),
        settings: Settings::of(draft),
        placement_hash: layout::placement_hash(draft.state),
        peak_ratio: forecast.peak_ratio,
        damaged_pgs: damaged_pgs(context),
    };
    draft.set_record(forecast.id, Some(proposal));
    let entry = Entry { command: describe(&order), bytes: forecast.bytes, ..Entry::default() };
    records::store(draft, context, forecast.id, entry, State::Planned);
    Ok(Done::new(format!("plan {} is stored", forecast.id)).with(forecast))
}

/// What has changed of the maps that a plan was made for.
fn why_stale(proposal: &Proposal, now: &Settings, placement_hash: u64) -> Option<String> {
    let then = &proposal.settings;
    then.difference(now).or_else(|| then.other_difference(now)).or_else(|| {
        (proposal.placement_hash != placement_hash).then(|| "PGs have been given other OSDs".into())
    })
}

pub(crate) fn apply(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    &Apply { id }: &Apply,
) -> Result<Done<Started>, Failure> {
    require_level(draft, "applying a plan")?;
    let entry = records::entry(draft, id)?;
    let Some(proposal) = draft.record::<Proposal>(id) else {
        return Err(Failure::invalid(format!("change {id} is already {}", entry.state().word())));
    };
    let order = planned(draft.state, context, &proposal.command)?;
    let stale = |why: String| {
        let text = format!(
            "plan {id} is stale: {why}. Nothing was changed. Run the command with --plan again"
        );
        Failure::new(ErrorCode::Busy, text)
    };
    let why = why_stale(&proposal, &Settings::of(draft), layout::placement_hash(draft.state));
    if let Some(why) = why.filter(|_| !mutant!(StalePlanApplied)) {
        return Err(stale(why));
    }
    require_reports(draft.state, context)?;
    if damaged_pgs(context) > proposal.damaged_pgs {
        return Err(stale("more PGs have unfound objects or scrub errors".into()));
    }
    let Reply { message, .. } = commands::execute(draft, context, &order, &proposal.input)?;
    let (Forecast { bytes, peak_ratio, .. }, _) = predict(draft, context, &order, false)?;
    if bytes.saturating_sub(entry.bytes) > DRIFT_BYTES.max(entry.bytes / 100 * DRIFT_PERCENT) {
        let [now, then] = [bytes, entry.bytes].map(human_bytes);
        return Err(stale(format!("it would now copy {now} instead of {then}")));
    }
    let nearfull = f64::from(draft.ratios().nearfull_permille) / 1000.0;
    if peak_ratio > nearfull.max(proposal.peak_ratio + DRIFT_PERCENT as f64 / 100.0) {
        return Err(stale(format!("an OSD would now be {:.1}% full", peak_ratio * 100.0)));
    }
    draft.set_record::<Proposal>(id, None);
    let arguments = format!("{} plan={id}", order.describe());
    let line = Audited::line(context.entity, order.rules().words, &arguments);
    draft.log(LogLevel::Info, AUDIT, line);
    remember(draft, context, id, &order, bytes);
    let text = format!("{message}\nplan {id} is applied. `nacre status` shows the progress");
    Ok(Done::new(text).with(Started { id, bytes }))
}

/// Adds a command that has run without a plan to the history, if it has changed anything.
pub(crate) fn record(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &Order,
) -> Result<(), Failure> {
    if !draft.state.osdmap.has(Feature::Plans) || !changes_placement(order) || draft.is_empty() {
        return Ok(());
    }
    let (forecast, targets) = predict(draft, context, order, false)?;
    let before = Draft::new(draft.state, draft.at_ms);
    let has_effect = why_irreversible(order).is_some()
        || Settings::of(&before).difference(&Settings::of(draft)).is_some()
        || before.record::<balancer::Off>(0) != draft.record(0)
        || layout::pins(&before) != layout::pins(draft)
        || targets != balancer::targets(draft.state);
    if has_effect {
        remember(draft, context, records::next_id(draft), order, forecast.bytes);
    }
    Ok(())
}

fn remember(draft: &mut Draft<'_>, context: &Context<'_>, id: u64, order: &Order, bytes: u64) {
    let (irreversible, is_revert) =
        (why_irreversible(order), matches!(order.released(), Some(Change::PlanRevert(_))));
    if irreversible.is_none() && !is_revert {
        draft.set_record(id, Some(Undo::of(draft)));
    }
    let irreversible = irreversible.map(String::from);
    let entry =
        Entry { command: describe(order), bytes, irreversible, is_revert, ..Entry::default() };
    records::store(draft, context, id, entry, State::Applied);
}

pub(crate) fn ls(draft: &Draft<'_>) -> Entries {
    let (settings, hash) = (Settings::of(draft), layout::placement_hash(draft.state));
    let entries = draft.records::<Entry>().into_iter().map(|(id, entry)| {
        let why = draft.record(id).and_then(|proposal| why_stale(&proposal, &settings, hash));
        let state = if why.is_some() { "stale" } else { entry.state().word() }.into();
        let Entry { stamp_ms, who, command, bytes, .. } = entry;
        plan::Entry { id, state, stamp_ms, who, command, bytes }
    });
    Entries(entries.collect())
}
