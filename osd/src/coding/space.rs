//! Keeps a coded pool from filling up with its own dead blocks.
//!
//! An overwrite takes new space, and the old block is freed only when a job has rewritten its
//! stripe, which takes space too. With the default ratios, the fullest OSD of a PG decides:
//!
//! ```text
//!  85 %  nearfull      stripes are rewritten for fewer and fewer dead blocks (`Pressure`)
//!  90 %  backfillfull  jobs that free space go first, and ignore the throttle
//!  94 %  `pace`        writes wait while space is being freed
//!  95 %  full          writes fail, unless space is being freed
//!  96.6  `any_gain`    the limit for a job that frees space on other OSDs
//!  98.3  `own_gain`    the limit for a job that frees space on this OSD
//! ```

use crate::objects::stripes::{Plan, Pressure, Recode, Rules};
use crate::pg::state::coding::Owner;
use crate::pg::{Pg, PgContext};
use nacre_maps::OsdMap;
use nacre_types::{EntityKind, Feature, Needs, OsdId, reached};
use std::time::Duration;

/// The monitors let writes resume this far below the full ratio.
const PACE_PERMILLE: u32 = 10;
/// A write waits no longer for space, because a guest may take its disk for dead after 30 s.
const WAIT_MAX: Duration = Duration::from_secs(20);
/// After the last progress, it takes this long to hear how full the holders are.
const PATIENCE: Duration = Duration::from_millis(1500);
/// A write that would fail also waits for the next survey, and for the monitors to hear of the space.
const PATIENCE_WHEN_FULL: Duration = Duration::from_secs(8);
/// Jobs may have written one part in so many of a disk before the shards that they replace are gone.
const OVERLAP_SHARE: u64 = 400;
/// The estimate of the space that those take is capped at this.
const OVERLAP_PERMILLE_MAX: u64 = 30;
/// From this estimate on, no job is forced. More would only take the room that is about to come free.
const FORCING_OVERLAP_PERMILLE: u32 = 10;
/// On a small disk, jobs start up to so far above the pace, and their shards may go twice as far. The
/// difference is for the jobs of other primaries, whose work would be wasted by a refusal.
const OVERLAP_ROOM_PERMILLE: u32 = 4;
/// After the pressure has risen by this much, a survey looks for the stripes that are worn now.
const PRESSURE_STEP: u32 = 100;
/// That can be a survey which is planned anyway, if it begins within this time.
const SURVEY_WAIT_MAX: Duration = Duration::from_secs(30);

/// The limits of the module's table, in permille.
#[derive(Clone, Copy)]
pub(crate) struct Limits {
    pace: u32,
    any_gain: u32,
    pub own_gain: u32,
}

impl Limits {
    pub fn of(map: &OsdMap) -> Limits {
        let full = map.ratios().full_permille;
        let rest = 1000_u32.saturating_sub(full);
        let pace = full.saturating_sub(PACE_PERMILLE);
        Limits { pace, any_gain: full + rest / 3, own_gain: full + rest * 2 / 3 }
    }
}

/// An estimate of the space that this OSD's jobs have replaced, and that is not free yet.
fn overlap_permille(ctx: &PgContext<'_>) -> u32 {
    let bytes = ctx.shared.reclaim.recent_bytes(ctx.now);
    let permille = (bytes * 1000).checked_div(ctx.store.usage().total_bytes);
    permille.unwrap_or(0).min(OVERLAP_PERMILLE_MAX) as u32
}

impl Pg {
    /// The fullest of the members and the targets that are up, with its permille.
    fn fullest(&self, ctx: &PgContext<'_>) -> (u32, OsdId) {
        let targets = self.coding.rules.iter().flat_map(|rules| &rules.targets);
        let osds = targets.chain(&self.members.acting).filter(|&&osd| ctx.map.is_up(osd));
        osds.map(|&osd| (ctx.used_permille(osd), osd)).max().unwrap_or((0, self.me))
    }

    pub(super) fn pressure(&self, ctx: &PgContext<'_>) -> Pressure {
        let (used, _) = self.fullest(ctx);

        // Shards that are about to go must not make stripes count as worn at once. On a small disk, their
        // recodes would add more such shards, and writers would wait until all stripes were recoded.
        // Under steady overwrites there are always some, so the trend makes room for them slowly.
        let lasting = used.saturating_sub(overlap_permille(ctx));
        let [now, later] = [used, lasting].map(|used| Pressure::at(used, ctx.map.ratios()));
        let trend = if now.is_tight { self.coding.trend.permille } else { 0 };
        let pressure = Pressure { permille: later.permille.max(trend), ..now };

        // Clients or a repair are refused, and any space may end that.
        let stops_clients = ctx.map.lacks_space(self.id.pool) && used >= Limits::of(&ctx.map).pace;
        let stops_repair = self.coding.too_full.is_some() && self.coding.backlog.has_repairs();
        if stops_clients || stops_repair && pressure.is_tight { Pressure::MAX } else { pressure }
    }

    /// Hashes that needed no job under a lower pressure may need one now.
    pub(super) fn follow_pressure(&mut self, ctx: &mut PgContext<'_>) {
        // Beyond the pace, waiting writes force the jobs that they need.
        let used = self.fullest(ctx).0.min(Limits::of(&ctx.map).pace);
        self.coding.trend.follow(ctx.now, Pressure::at(used, ctx.map.ratios()).permille);

        let Pressure { permille, is_tight } = self.pressure(ctx);
        let pressure = permille + PRESSURE_STEP * u32::from(is_tight);
        let lowest = self.coding.lowest_pressure;
        let has_risen = pressure >= lowest + PRESSURE_STEP || permille == 1000 && pressure > lowest;

        // Under overwrites the pressure goes up and down all the time. Those request surveys themselves,
        // and one that is near serves as well, unless the OSD is full.
        let is_near = self.coding.survey_at.is_some_and(|at| at <= ctx.now + SURVEY_WAIT_MAX);
        if has_risen && (permille == 1000 || !is_near) {
            self.survey_soon(ctx.now);
        }
        // Writes would fail before that survey has found what there is to free.
        if has_risen && permille == 1000 {
            self.suspend_deep_survey(ctx);
            ctx.shared.reclaim.note_progress(ctx.now);
        }
        self.coding.lowest_pressure = if has_risen { pressure } else { lowest.min(pressure) };

        // Nameless errors keep every hash from being recoded.
        if is_tight && self.scrub.has_nameless_errors() && !self.scrub.is_busy() {
            self.scrub.want(ctx.now, true, false);
        }
    }

    /// Tells the OSD's other PGs if this one is about to free space.
    pub(super) fn note_reclaiming(&self, ctx: &mut PgContext<'_>) {
        let garbage = &self.coding.garbage;
        let deletes = garbage.batch.is_some() || !garbage.condemned.is_empty();
        let recodes = self.coding.job.as_ref().is_some_and(|job| job.plan.gain_bytes() > 0);
        if recodes || deletes && !self.are_deletions_stuck(ctx.now) {
            ctx.shared.reclaim.note_progress(ctx.now);
        }
    }

    /// While space is being freed, keeps the figures of the OSDs fresh that writes and jobs wait for.
    pub(super) fn probe_full_osds(&self, ctx: &mut PgContext<'_>, rules: &Rules) {
        if ctx.shared.reclaim.has_progressed(ctx.now, PATIENCE) {
            let (pace, shared) = (Limits::of(&ctx.map).pace, &mut *ctx.shared);
            let osds = rules.targets.iter().chain(&self.members.acting).copied();
            shared.reclaim.probe(osds.filter(|&osd| shared.fullness.of(osd) >= pace));
        }
    }

    /// A write waits for space. If no job is pressing, waiting would not make one so, because only
    /// writes wear stripes. The worst stripe then goes early.
    pub(super) fn force_job(&mut self, ctx: &PgContext<'_>) {
        let coding = &mut self.coding;
        let has_work = coding.job.is_some() || coding.backlog.first_pressing(ctx.now).is_some();
        if has_work || overlap_permille(ctx) >= FORCING_OVERLAP_PERMILLE {
            return;
        }

        if let Some(hash) = coding.worn.take_worst() {
            reached("erasure: a job is forced");
            coding.backlog.force(hash);
            coding.wake(ctx.now);
        }
    }

    /// What a write waits for, if it would take space that jobs are still freeing.
    pub(super) fn wait_for_space(&self, ctx: &PgContext<'_>, id: u64) -> Option<Needs> {
        self.coding.rules.as_ref()?.profile?;
        let op = self.pipeline.get(id).filter(|op| op.write && !op.data.is_empty())?;

        // A write whose stripes are stored takes no more.
        let may_wait = op.from.entity.kind() == EntityKind::Client
            && !self.coding.uploads.contains_key(&Owner::Op(id))
            && ctx.now.since(op.received) < WAIT_MAX;
        let (used, osd) = self.fullest(ctx);
        let patience = match used {
            _ if ctx.map.lacks_space(self.id.pool) => PATIENCE_WHEN_FULL,
            _ if used >= ctx.map.ratios().full_permille => PATIENCE_WHEN_FULL,
            _ if used >= Limits::of(&ctx.map).pace => PATIENCE,
            _ => return None,
        };

        (may_wait && ctx.shared.reclaim.has_progressed(ctx.now, patience)).then(|| {
            reached("erasure: a write waits for space");
            Needs::Refusal(format!("recoding to free space on {osd}"))
        })
    }

    /// The limit for the shards of a write. Below the pace, they must not carry a holder beyond it.
    pub(super) fn limit_of_write(&self, ctx: &PgContext<'_>, id: u64) -> Option<u32> {
        let pace = Limits::of(&ctx.map).pace;
        let may_wait =
            self.pipeline.get(id).is_some_and(|op| ctx.now.since(op.received) < WAIT_MAX);
        (ctx.map.has(Feature::CodedUpkeep) && may_wait && self.fullest(ctx).0 < pace)
            .then_some(pace)
    }

    /// How full an OSD may be to take its part of a job. `None` if that follows from the ratios.
    pub(super) fn limit_of_job(&self, ctx: &PgContext<'_>, plan: &Plan, osd: OsdId) -> Option<u32> {
        let limits = ctx.map.has(Feature::CodedUpkeep).then(|| Limits::of(&ctx.map))?;
        let recode = match plan {
            Plan::Recode(recode) if recode.gain_bytes() > 0 => recode,
            // A target that lacks its own shards is only as full as the others once it has them.
            Plan::Replace { stripe, moves, .. } => {
                let is_in_place = moves.iter().all(|it| stripe.shards[it.at].holder() == it.to);
                return is_in_place
                    .then_some(limits.pace.max(ctx.map.ratios().backfillfull_permille));
            }
            Plan::Recode(_) => return None,
        };

        // Jobs that free space elsewhere must leave room for those that free it here.
        let gains_here = recode.gains.get(&osd).is_some_and(|&blocks| blocks > 0);
        let limit = if gains_here { limits.own_gain } else { limits.any_gain };
        Some(self.overlap_limit(ctx).map_or(limit, |start| start + OVERLAP_ROOM_PERMILLE))
    }

    /// On a small disk, old and new shards together could make the monitors stop the pool.
    fn overlap_limit(&self, ctx: &PgContext<'_>) -> Option<u32> {
        let overlaps = ctx.shared.reclaim.recent_bytes(ctx.now) * OVERLAP_SHARE
            > ctx.store.usage().total_bytes
            && !ctx.map.lacks_space(self.id.pool);
        overlaps.then(|| Limits::of(&ctx.map).pace + OVERLAP_ROOM_PERMILLE)
    }

    /// Whether jobs that free space have to wait until the shards of earlier ones are deleted.
    pub(super) fn awaits_deletions(&self, ctx: &PgContext<'_>) -> bool {
        self.overlap_limit(ctx).is_some_and(|limit| self.fullest(ctx).0 >= limit)
    }

    /// Whether a return to replicas has to wait until the members have reported what its last jobs
    /// took. On a small disk, the jobs of one second could carry them past the full ratio.
    pub(super) fn outruns_reports(
        &self,
        ctx: &PgContext<'_>,
        rules: &Rules,
        recode: &Recode,
    ) -> bool {
        // The primaries on the other members write to the same disks.
        let bytes = ctx.shared.reclaim.recent_bytes(ctx.now) * self.members.acting.len() as u64;
        let unreported = (bytes * 1000).checked_div(ctx.store.usage().total_bytes).unwrap_or(0);
        let limit = u64::from(ctx.map.ratios().backfillfull_permille);

        let takes_space = rules.profile.is_none() && !recode.is_rescue && recode.gain_bytes() == 0;
        takes_space && unreported > 0 && u64::from(self.fullest(ctx).0) + unreported >= limit
    }

    /// An OSD that is known to be too full for the job.
    pub(super) fn lacks_room_for(
        &self,
        ctx: &PgContext<'_>,
        rules: &Rules,
        plan: &Plan,
    ) -> Option<OsdId> {
        let ratios = ctx.map.ratios();
        let usual = match plan {
            // A rescue is small, and protects blocks that have no redundancy at all.
            Plan::Recode(Recode { is_rescue: true, .. }) => ratios.full_permille,
            Plan::Recode(Recode { profile: Some(_), .. }) if !plan.is_repair(rules) => {
                ratios.full_permille
            }
            // A move or a conversion that frees nothing must leave the last space to clients.
            _ => ratios.backfillfull_permille,
        };
        let limit = |osd: OsdId| self.limit_of_job(ctx, plan, osd).unwrap_or(usual);
        plan.receivers().into_iter().find(|&osd| ctx.used_permille(osd) >= limit(osd))
    }
}
