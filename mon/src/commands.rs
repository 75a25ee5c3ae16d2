//! Commands: what people and programs ask of the monitors. The types are `nacre_admin`'s; here is
//! what each does.

mod audit;
pub(crate) mod auth;
mod balancer;
mod capacity;
pub(crate) mod compression;
mod config;
mod crash;
mod crush;
pub(crate) mod disk_keys;
pub(crate) mod drain;
pub(crate) mod fence;
mod fs;
pub(crate) mod host;
pub(crate) mod job;
pub(crate) mod maintenance;
mod margin;
mod mon;
mod mute;
mod order;
pub(crate) mod osd;
mod osd_perf;
mod pg;
mod placement_guard;
pub(crate) mod pool;
pub(crate) mod qos;
pub(crate) mod replace;
mod reply;
pub(crate) mod rotation;
mod s3;
mod schedule;
mod status;
mod stretch;
pub(crate) mod subvolume;
pub(crate) mod upgrade;

pub(crate) use order::{Order, Parsed, Query};
pub(crate) use reply::{Done, Failure, Reply};

use crate::census::Census;
use crate::draft::Draft;
use crate::leader::Memory;
use crate::plans;
use crate::service::Service;
use nacre_admin::crush::MapEpoch;
use nacre_admin::status::{ClusterId, Running};
use nacre_admin::table::{LaterChange, LaterQuestion};
use nacre_admin::{Change, Command, Question, Request, Rules};
use nacre_maps::Access;
use nacre_types::wording::Phrase;
use nacre_types::{EntityName, Instant};
use nacre_wire::ErrorCode;
use nacre_wire::frame::BODY_BYTES_MAX;
use nacre_wire::messages::CommandReply;
use prost::Message as _;
use std::sync::Arc;
use subvolume::{access, control, create, removal, serving, snapshots};

/// Longest answer. The rest of a message's body is for what another monitor wraps it in.
const ANSWER_BYTES_MAX: usize = BODY_BYTES_MAX - (64 << 10);
/// Longest command without its input.
const JSON_BYTES_MAX: usize = 1 << 20;
/// Most that a command may bring along, its input included: a CRUSH map of 4 MiB is the largest
/// there is.
pub(crate) const COMMAND_BYTES_MAX: usize = 5 << 20;

/// What a handler may look at besides the state.
pub(crate) struct Context<'a> {
    pub now: Instant,
    pub wall_ms: u64,
    /// What this leader knows from reports.
    pub memory: &'a Memory,
    pub quorum: QuorumView,
    pub version: &'a str,
    /// Who asks.
    pub entity: &'a EntityName,
    /// A certificate made for this command, if it asked for one.
    pub cert_pem: Option<&'a str>,
}

/// Who leads and who is there, by name.
#[derive(Clone, Debug, Default)]
pub(crate) struct QuorumView {
    pub me: String,
    pub leader: Option<String>,
    pub term: u64,
    pub in_quorum: Vec<String>,
    pub silent: Vec<String>,
    /// On the leader: the silent monitors, and those that run but do not respond to heartbeats.
    pub unresponsive: Vec<String>,
    pub learners: Vec<String>,
    /// Milliseconds this leader has led.
    pub leading_ms: u64,
    pub census: Arc<Census>,
}

pub(crate) fn parse(command: &nacre_wire::messages::Command) -> Result<Parsed, Failure> {
    if command.json.len() > JSON_BYTES_MAX {
        return Err(Failure::new(ErrorCode::TooLarge, "the command is longer than 1 MiB"));
    }
    Parsed::of(&command.json)
}

/// A question's answer, of the type that belongs to it.
fn told<C: Command>(_: &C, answer: &C::Answer) -> Result<Reply, Failure> {
    Reply::of(answer)
}

/// The same of a change, with what it says to people.
fn did<C: Command>(_: &C, done: Result<Done<C::Answer>, Failure>) -> Result<Reply, Failure> {
    let done = done?;
    Ok(Reply { message: done.message, ..Reply::of(&done.answer)? })
}

/// Answers a question.
pub(crate) fn look(
    state: &Service,
    context: &Context<'_>,
    question: &Question,
) -> Result<Reply, Failure> {
    let (map, view) = (&state.osdmap, &context.quorum);
    let draft = || Draft::new(state, context.wall_ms);
    match question {
        Question::Status(_) => Reply::of(&status::status(state, context)),
        Question::Health(asked) => told(asked, &status::health(state, context, asked)),
        Question::Df(_) => Reply::of(&status::df(state, context)),
        Question::Fsid(asked) => told(asked, &ClusterId { fsid: state.fsid().into() }),
        Question::Version(asked) => told(asked, &Running { version: context.version.into() }),
        Question::Versions(asked) => told(asked, &upgrade::versions(state, context)),
        Question::UpgradeCheck(asked) => told(asked, &upgrade::readiness(&draft(), &view.census)),
        Question::LogLast(asked) => told(asked, &status::log_last(state, asked)),
        Question::LogFrom(asked) => told(asked, &status::log_from(state, asked)),
        Question::AuditLs(asked) => told(asked, &audit::ls(state, context, asked)?),
        Question::ScheduleLs(asked) => told(asked, &schedule::ls(state, context)),
        Question::CrashLs(asked) => told(asked, &crash::ls(state, context, asked)),
        Question::CrashInfo(asked) => told(asked, &crash::info(state, context, asked)?),
        Question::StaleRead(asked) => look(state, context, &plain_question(&asked.question)?),
        Question::Explain(asked) => told(asked, &crate::explain::explain(state, context, asked)),
        Question::QuorumStatus(asked) => told(asked, &mon::quorum_status(state, view)),
        Question::MonStat(asked) => told(asked, &mon::stat(state, view)),
        Question::MonDump(asked) => told(asked, &mon::dump(state, view)),
        Question::RecoveryCopy(asked) => {
            let (tag, output) = crate::recovery::offer(state, context.wall_ms, asked);
            Ok(Reply { output, ..told(asked, &tag)? })
        }
        Question::OsdTree(asked) => told(asked, &osd::tree(map)),
        Question::OsdDf(_) => Reply::of(&osd::df(state, context)),
        Question::BalancerStatus(asked) => told(asked, &balancer::report(&draft(), context)),
        Question::OsdPerf(asked) => told(asked, &osd_perf::latencies(state, context)),
        Question::OsdStat(asked) => told(asked, &osd::stat(map)),
        Question::OsdDump(asked) => told(asked, &osd::dump(state, asked)?),
        Question::OsdLs(asked) => told(asked, &osd::ls(map)),
        Question::OsdFind(asked) => told(asked, &osd::find(map, asked)?),
        Question::OsdOkToStop(asked) => told(asked, &osd::ok_to_stop(state, context, &asked.ids)?),
        Question::OsdSafeToDestroy(asked) => {
            told(asked, &osd::safe_to_destroy(state, context, &asked.ids)?)
        }
        Question::Blocklist(asked) => told(asked, &fence::ls(map)),
        Question::PoolLs(asked) => told(asked, &pool::ls(state, asked)),
        Question::PoolGet(asked) => told(asked, &pool::get(state, asked)?),
        Question::HostPlan(asked) => told(asked, &plans::join(draft(), context, asked)?),
        Question::PlanLs(asked) => told(asked, &plans::ls(&draft())),
        Question::PgLs(asked) => Reply::of(&pg::ls(state, context, asked)?),
        Question::PgDump(asked) => told(asked, &pg::dump(state, context, asked)),
        Question::PgMap(asked) => told(asked, &pg::map(map, asked)?),
        Question::PgStat(asked) => told(asked, &pg::stat(state, context)),
        Question::Locate(asked) => told(asked, &pg::locate(map, asked)?),
        Question::CrushGet(asked) => {
            let reply = told(asked, &MapEpoch { epoch: map.epoch().0 })?;
            Ok(Reply { output: map.crush().to_text().into(), ..reply })
        }
        Question::CrushRuleLs(asked) => told(asked, &crush::rule_ls(map.crush())),
        Question::CrushRuleDump(asked) => told(asked, &crush::rule_dump(map.crush(), asked)?),
        Question::ConfigGet(asked) => told(asked, &config::get(state, asked)?),
        Question::ConfigDump(asked) => told(asked, &config::dump(state)),
        Question::ConfigLs(asked) => told(asked, &config::ls()),
        Question::ConfigHelp(asked) => told(asked, &config::help(asked)?),
        Question::AuthLs(asked) => told(asked, &auth::ls(state)),
        Question::AuthGet(asked) => told(asked, &auth::get(state, asked)?),
        Question::HostLs(asked) => told(asked, &host::ls(state)),
        Question::FsLs(asked) => told(asked, &fs::ls(state)),
        Question::FsStatus(asked) => told(asked, &fs::status(state, context, asked)?),
        Question::SubvolumeLs(asked) => told(asked, &subvolume::ls(&draft(), context, asked)?),
        Question::SubvolumeInfo(asked) => told(asked, &subvolume::info(&draft(), context, asked)?),
        Question::SubvolumeSnapshots(asked) => {
            told(asked, &snapshots::ls(&draft(), context, asked)?)
        }
        Question::TreeGet(asked) => Reply::of(&control::get(&draft(), context, asked)?),
        // The leader has taken it in by now: see `Leader::hear`.
        Question::MdsBeacon(asked) => told(asked, &()),
        Question::MdsReport(asked) => told(asked, &()),
        Question::S3Report(asked) => told(asked, &()),
        Question::S3RootKey(asked) => told(asked, &s3::root_key(state, asked)?),
    }
}

/// The question inside a `stale-read`, whose sender is only known to have `allow r`.
fn plain_question(json: &str) -> Result<Question, Failure> {
    use Question::{MdsBeacon, MdsReport, StaleRead};
    match Request::parse(json).map_err(|misread| Failure::invalid(misread.to_string()))? {
        Request::Question(question)
            if question.rules().access == Access::READ
                && !matches!(question, StaleRead(_) | MdsBeacon(_) | MdsReport(_)) =>
        {
            Ok(question)
        }
        _ => Err(Failure::invalid("'stale-read' takes a read-only command that needs 'allow r'")),
    }
}

/// Does what a command changes; `input` came along with it.
pub(crate) fn change(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &Order,
    input: &[u8],
) -> Result<Reply, Failure> {
    let reply = execute(draft, context, order, input)?;
    plans::record(draft, context, order)?;
    Ok(reply)
}

/// Like [`change`], without an entry in the history of placement changes.
pub(crate) fn execute(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &Order,
    input: &[u8],
) -> Result<Reply, Failure> {
    let is_revert = matches!(order.released(), Some(Change::PlanRevert(_)));
    let before = (is_revert || plans::changes_placement(order)).then(|| draft.clone());
    let reply = match order {
        Order::Released(order, _) => dispatch(draft, context, order, input),
        Order::Later(order) => dispatch_later(draft, context, order),
    }?;
    if let Some(before) = before {
        crate::erasure::check(&before, draft, context, placement_guard::is_confirmed(order))?;
        placement_guard::check(&before, draft, order)?;
    }
    crate::shared_disks::check(draft).map_err(Failure::invalid)?;
    Ok(reply)
}

fn look_later(
    state: &Service,
    context: &Context<'_>,
    question: &LaterQuestion,
) -> Result<Reply, Failure> {
    match question {
        LaterQuestion::JobLs(asked) => told(asked, &job::ls(state, context.wall_ms)),
        LaterQuestion::QosLs(asked) => told(asked, &qos::ls(state, context.entity)),
        LaterQuestion::KeyStatus(asked) => told(asked, &rotation::status(state, context.entity)),
        LaterQuestion::GetDiskKeys(asked) => {
            told(asked, &disk_keys::get(state, context.entity, asked)?)
        }
        LaterQuestion::GetRootKeys(asked) => told(asked, &s3::root_keys(state, &asked.pool)?),
        LaterQuestion::S3ReportEvents(asked) => told(asked, &()),
        LaterQuestion::ReportDeadMounts(asked) => told(asked, &()),
        LaterQuestion::GetRecoveryKey(asked) => {
            let key = crate::RecoveryKey::of(state.authority().1).to_string();
            told(asked, &nacre_admin::keys::RecoveryKeyText::new(key))
        }
        LaterQuestion::RemoteLs(asked) => told(asked, &job::remotes(state)),
        LaterQuestion::RemoteGet(asked) => told(asked, &job::remote(state, context, &asked.id)?),
        _ => Err(Failure::invalid(format!(
            "'{}' {}",
            question.rules().words,
            Phrase::UnknownCommand
        ))),
    }
}

fn dispatch_later(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &LaterChange,
) -> Result<Reply, Failure> {
    match order {
        LaterChange::Stretch(order) => did(order, stretch::stretch(draft, context, order)),
        LaterChange::TreeLimitSnapshots(order) => did(order, control::limit(draft, order)),
        LaterChange::TreeSetReadOnly(order) => did(order, control::set_read_only(draft, order)),
        LaterChange::TreeRename(order) => did(order, control::rename(draft, order)),
        LaterChange::TreeRollback(order) => did(order, control::rollback(draft, context, order)),
        LaterChange::TreeFlatten(order) => did(order, control::flatten(draft, context, order)),
        LaterChange::TreeRenameSnapshot(order) => {
            did(order, snapshots::rename(draft, context, order))
        }
        LaterChange::TreeRewritten(order) => did(order, control::rewritten(draft, context, order)),
        LaterChange::EnterMaintenance(order) => {
            did(order, maintenance::enter(draft, context, order))
        }
        LaterChange::CreateCoded(order) => {
            did(order, crate::erasure::create(draft, context, order))
        }
        LaterChange::ExitMaintenance(order) => did(order, maintenance::exit(draft, order)),
        LaterChange::JobAdd(order) => did(order, job::add(draft, context, order)),
        LaterChange::JobRm(order) => did(order, job::rm(draft, &order.id)),
        LaterChange::JobPause(order) => did(order, job::pause(draft, &order.id)),
        LaterChange::JobStart(order) => did(order, job::start(draft, &order.id)),
        LaterChange::JobReport(order) => did(order, job::report(draft, order)),
        LaterChange::RemoteSet(order) => did(order, job::set_remote(draft, context, order)),
        LaterChange::RemoteRm(order) => did(order, job::rm_remote(draft, &order.id)),
        LaterChange::QosSet(order) => did(order, qos::set(draft, context, order)),
        LaterChange::RotateCa(order) => did(order, rotation::rotate_ca(draft, order)),
        LaterChange::FinishCa(order) => did(order, Ok(rotation::finish_ca(draft))),
        LaterChange::RotateCredential(order) => {
            did(order, rotation::rotate_credential(draft, order))
        }
        LaterChange::CreateDiskKey(order) => {
            did(order, disk_keys::create(draft, context, &order.secret))
        }
        LaterChange::ConfirmDiskKeys(order) => {
            did(order, disk_keys::confirm(draft, context, &order.tag))
        }
        LaterChange::BindDisk(order) => did(order, disk_keys::bind(draft, context)),
        LaterChange::RotateDiskKeys(order) => did(order, disk_keys::rotate(draft, order)),
        LaterChange::RaiseBarrier(order) => did(order, fence::raise_barrier(draft, context, order)),
        _ => Err(Failure::invalid(format!("'{}' {}", order.rules().words, Phrase::UnknownCommand))),
    }
}

fn dispatch(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &Change,
    input: &[u8],
) -> Result<Reply, Failure> {
    match order {
        Change::Log(order) => did(order, status::log(draft, context, order)),
        Change::AuditReport(order) => did(order, audit::report(draft, context, order)),
        Change::ScheduleAdd(order) => did(order, schedule::add(draft, context, order)),
        Change::ScheduleRm(order) => did(order, schedule::rm(draft, order)),
        Change::ScheduleReport(order) => did(order, schedule::report(draft, order)),
        Change::CrashPost(order) => did(order, crash::post(draft, context, order)),
        Change::CrashArchive(order) => did(order, crash::archive(draft, order)),
        Change::CrashArchiveAll(order) => did(order, crash::archive_all(draft)),
        Change::BalancerOn(order) => did(order, balancer::switch(draft, true)),
        Change::BalancerOff(order) => did(order, balancer::switch(draft, false)),
        Change::HealthMute(order) => did(order, mute::mute(draft, context, order)),
        Change::HealthUnmute(order) => did(order, mute::unmute(draft, order)),
        Change::UpgradeFinish(order) => did(order, upgrade::finish(draft, &context.quorum.census)),
        Change::RequireClients(order) => {
            did(order, upgrade::require_clients(draft, &context.quorum.census, order))
        }
        Change::MonAdd(order) => did(order, mon::add(draft, context, order)),
        Change::MonRm(order) => did(order, mon::rm(draft, context, order)),
        Change::OsdNew(order) => did(order, osd::new(draft, order)),
        Change::OsdIn(order) => did(order, osd::mark_in(draft, &order.ids)),
        Change::OsdOut(order) => did(order, osd::mark_out(draft, &order.ids)),
        Change::OsdDown(order) => did(order, osd::mark_down(draft, &order.ids)),
        Change::OsdLost(order) => did(order, osd::lost(draft, order)),
        Change::OsdRm(order) => did(order, osd::rm(draft, order)),
        Change::OsdDrain(order) => did(order, drain::osds(draft, context, order)),
        Change::OsdUndrain(order) => did(order, drain::undo_osds(draft, order)),
        Change::HostDrain(order) => did(order, drain::hosts(draft, context, order)),
        Change::HostUndrain(order) => did(order, drain::undo_hosts(draft, order)),
        Change::OsdReplace(order) => did(order, replace::replace(draft, context, order)),
        Change::OsdReweight(order) => did(order, osd::reweight(draft, order)),
        Change::OsdPrimaryAffinity(order) => did(order, osd::primary_affinity(draft, order)),
        Change::OsdSet(order) => did(order, osd::set_flag(draft, &order.key)),
        Change::OsdUnset(order) => did(order, osd::unset_flag(draft, &order.key)),
        Change::OsdSetNearfull(order) => {
            did(order, osd::set_ratio(draft, order.ratio, |ratios| &mut ratios.nearfull_permille))
        }
        Change::OsdSetBackfillfull(order) => did(
            order,
            osd::set_ratio(draft, order.ratio, |ratios| &mut ratios.backfillfull_permille),
        ),
        Change::OsdSetFull(order) => {
            did(order, osd::set_ratio(draft, order.ratio, |ratios| &mut ratios.full_permille))
        }
        Change::FenceAdd(order) => did(order, fence::add(draft, order)),
        Change::FenceRm(order) => did(order, fence::rm(draft, order)),
        Change::PoolCreate(order) => did(order, pool::create(draft, context, order)),
        Change::PoolSet(order) => did(order, pool::set(draft, context, order)),
        Change::PoolSetQuota(order) => did(order, pool::set_quota(draft, order)),
        Change::PoolRename(order) => did(order, pool::rename(draft, order)),
        Change::PoolRm(order) => did(order, pool::rm(draft, context, order)),
        Change::PoolEnableApplication(order) => did(order, pool::enable_application(draft, order)),
        Change::FsCreate(order) => did(order, fs::create(draft, context, order)),
        Change::FsRm(order) => did(order, fs::rm(draft, order)),
        Change::SubvolumeCreate(order) => did(order, create::create(draft, order)),
        Change::SubvolumeResize(order) => did(order, subvolume::resize(draft, order)),
        Change::SubvolumeSetMetadata(order) => did(order, subvolume::set_metadata(draft, order)),
        Change::SubvolumeAuthorize(order) => did(order, access::authorize(draft, order)),
        Change::SubvolumeDeauthorize(order) => did(order, access::deauthorize(draft, order)),
        Change::SubvolumeRm(order) => did(order, removal::rm(draft, context, order)),
        Change::SubvolumeSnapshot(order) => did(order, snapshots::create(draft, order)),
        Change::SubvolumeRmSnapshot(order) => did(order, snapshots::rm(draft, order)),
        Change::SubvolumeClone(order) => did(order, create::clone(draft, order)),
        Change::SubvolumeRestore(order) => did(order, removal::restore(draft, order)),
        Change::SubvolumePurge(order) => did(order, removal::purge(draft, context, order)),
        Change::TreeOpen(order) => did(order, serving::open(draft, context, order)),
        Change::TreeUpdate(order) => did(order, serving::update(draft, context, order)),
        Change::TreeSetSize(order) => did(order, serving::set_size(draft, context, order)),
        Change::TreePurged(order) => did(order, removal::purged(draft, context, order)),
        Change::TreeRequireLevel(order) => {
            did(order, serving::require_level(draft, context, order))
        }
        Change::TreeBeginSnapshot(order) => did(order, snapshots::begin(draft, context, order)),
        Change::TreeCommitSnapshot(order) => did(order, snapshots::commit(draft, context, order)),
        Change::TreeDropSnapshot(order) => did(order, snapshots::discard(draft, context, order)),
        Change::SnapCreate(order) => did(order, pool::snap_create(draft, order)),
        Change::SnapRm(order) => did(order, pool::snap_rm(draft, order)),
        Change::PgForceCreate(order) => did(order, pg::force_create(draft, context, order)),
        Change::PgUpmap(order) => did(order, pg::upmap(draft, order)),
        Change::PgRmUpmap(order) => did(order, pg::rm_upmap(draft, order)),
        Change::PgUpmapItems(order) => did(order, pg::upmap_items(draft, order)),
        Change::PgRmUpmapItems(order) => did(order, pg::rm_upmap_items(draft, order)),
        Change::CrushSet(order) => did(order, crush::set(draft, input)),
        Change::CrushRuleCreate(order) => did(order, crush::rule_create(draft, order)),
        Change::CrushRuleRm(order) => did(order, crush::rule_rm(draft, order)),
        Change::CrushReweight(order) => did(order, crush::reweight(draft, order)),
        Change::CrushAdd(order) => did(order, crush::add(draft, order)),
        Change::CrushAddBucket(order) => did(order, crush::add_bucket(draft, order)),
        Change::CrushMove(order) => did(order, crush::move_item(draft, order)),
        Change::CrushRm(order) => did(order, crush::rm(draft, order)),
        Change::CrushSetDeviceClass(order) => did(order, crush::set_device_class(draft, order)),
        Change::Plan(order) => did(order, plans::plan(draft, context, order, input)),
        Change::PlanApply(order) => did(order, plans::apply(draft, context, order)),
        Change::PlanRevert(order) => did(order, plans::revert(draft, context, order)),
        Change::ConfigSet(order) => did(order, config::set(draft, order)),
        Change::ConfigRm(order) => did(order, config::rm(draft, order)),
        Change::AuthGetOrCreate(order) => did(order, auth::get_or_create(draft, context, order)),
        Change::AuthRenew(order) => did(order, auth::renew(draft, context)),
        Change::AuthCaps(order) => did(order, auth::caps(draft, context, order)),
        Change::AuthRm(order) => did(order, auth::rm(draft, context, order)),
        Change::HostAdd(order) => did(order, host::add(draft, order)),
        Change::HostWithdraw(order) => did(order, host::withdraw(draft, order)),
        Change::HostJoin(order) => did(order, host::join(draft, context, order)),
        Change::HostJoined(order) => did(order, host::joined(draft, context)),
        Change::S3RequireLevel(order) => did(order, s3::require_level(draft, context, order)),
        Change::S3Certify(order) => did(order, s3::certify(draft, context, order)),
    }
}

/// Whether an entity may ask a question.
pub(crate) fn permit_question(
    service: &Service,
    entity: &EntityName,
    question: &Question,
) -> Result<(), Failure> {
    let rules = question.rules();
    let is_own = match question {
        Question::RecoveryCopy(_) => matches!(entity, EntityName::Osd(_)),
        Question::S3Report(report) => s3::is_gateway(service, entity, &report.pool),
        // Not for daemons, whatever their caps: see `is_gateway`.
        Question::S3RootKey(_) if !matches!(entity, EntityName::Client(_)) => {
            return Err(refused(entity, rules));
        }
        Question::S3RootKey(asked) => s3::is_gateway(service, entity, &asked.pool),
        _ => false,
    };
    if has_right(service, entity, rules)? || is_own { Ok(()) } else { Err(refused(entity, rules)) }
}

/// Whether an entity may order a change.
pub(crate) fn permit_change(
    service: &Service,
    entity: &EntityName,
    order: &Order,
) -> Result<(), Failure> {
    let rules = order.rules();
    let allowed = has_right(service, entity, rules)?;
    let order = match order {
        Order::Released(order, _) => order,
        Order::Later(order) => {
            let draft = Draft::new(service, service.at_ms);
            let allowed = allowed
                || match order {
                    LaterChange::QosSet(order) => qos::permits(service, entity, order),
                    LaterChange::RaiseBarrier(order) => fence::may_raise(service, entity, order),
                    LaterChange::CreateDiskKey(_)
                    | LaterChange::ConfirmDiskKeys(_)
                    | LaterChange::BindDisk(_) => matches!(entity, EntityName::Osd(_)),
                    _ => access::permits_later(&draft, entity, order)?,
                };
            return if allowed { Ok(()) } else { Err(refused(entity, rules)) };
        }
    };
    if let Change::HostJoin(order) = order {
        host::knows(service, order)?;
    }
    // Clients of object storage allocate snapshots in the namespaces they may write to.
    let write = Access { read: true, write: true, execute: false };
    let may_write = |pool, namespace| {
        service.auth.caps(entity, "osd").is_some_and(|caps| caps.allow(write, pool, namespace))
    };
    let as_client = || match order {
        Change::SnapCreate(order) => Ok(may_write(&order.pool, &order.namespace)),
        Change::SnapRm(order) => Ok(may_write(&order.pool, &order.namespace)),
        Change::FenceAdd(order) => fence::permits(service, entity, order),
        Change::AuthRenew(_) => Ok(true),
        Change::AuditReport(_) | Change::CrashPost(_) => Ok(audit::may_report(service, entity)),
        Change::S3RequireLevel(order) => Ok(s3::is_gateway(service, entity, &order.pool)),
        Change::S3Certify(order) => Ok(s3::is_gateway(service, entity, &order.pool)),
        _ => access::permits(&Draft::new(service, service.at_ms), entity, order),
    };
    if allowed || host::permits(service, entity, order) || as_client()? {
        Ok(())
    } else {
        Err(refused(entity, rules))
    }
}

/// Whether an entity may give a command that needs `allow *`.
pub(crate) fn permit_administrator(
    service: &Service,
    entity: &EntityName,
    words: &'static str,
) -> Result<(), Failure> {
    let rules = Rules { words, access: Access::ALL, audited: true };
    if has_right(service, entity, rules)? { Ok(()) } else { Err(refused(entity, rules)) }
}

/// Whether its cap for the monitors allows a command; an error if nobody knows the entity.
fn has_right(service: &Service, entity: &EntityName, rules: Rules) -> Result<bool, Failure> {
    if !service.auth.contains(entity) {
        let text =
            format!("{entity} {}: it was removed, or was never created", Phrase::UnknownEntity);
        return Err(Failure::new(ErrorCode::NotPermitted, text));
    }
    Ok(service.auth.caps(entity, "mon").is_some_and(|caps| caps.allow_anywhere(rules.access)))
}

fn refused(entity: &EntityName, rules: Rules) -> Failure {
    let needed = match rules.access {
        access if access == Access::ALL => "allow *",
        access if access.write => "allow rw",
        _ => "allow r",
    };
    Failure::new(
        ErrorCode::NotPermitted,
        format!(
            "{entity} may not '{}': that needs mon '{needed}'; an administrator grants it with `nacre auth caps {entity}`",
            rules.words
        ),
    )
}

/// The answer as it is sent: one that does not fit into a message, also if another monitor hands it
/// on, is an error.
pub(crate) fn reply_of(result: Result<Reply, Failure>) -> CommandReply {
    match result {
        Ok(reply) => {
            let answer = CommandReply {
                code: ErrorCode::Ok as i32,
                message: reply.message,
                json: reply.json.map_or_else(String::new, |json| json.to_string()),
                output: reply.output.into(),
                epoch: 0,
            };
            match answer.encoded_len() {
                length if length <= ANSWER_BYTES_MAX => answer,
                length => reply_of(Err(Failure::new(
                    ErrorCode::TooLarge,
                    format!(
                        "the answer has {length} bytes, and {ANSWER_BYTES_MAX} fit into a message: narrow the request"
                    ),
                ))),
            }
        }
        Err(failure) => CommandReply {
            code: failure.code as i32,
            message: failure.message,
            ..CommandReply::default()
        },
    }
}
