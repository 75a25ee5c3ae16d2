//! Runs the backlog, one job at a time: plan, read, upload, and switch the maps.

use super::POLL;
use crate::objects::stored::usable_version;
use crate::objects::stripes::{Plan, Rules, plan};
use crate::pg::state::coding::{Fetch, Gather, Job, Owner};
use crate::pg::{Pg, PgContext};
use nacre_erasure::digest;
use nacre_maps::Flag;
use nacre_store::StoreError;
use nacre_types::{EVersion, ObjectId};
use nacre_wire::Data;
use std::time::Duration;

/// The hashes that one turn looks at.
const PLANS_MAX: usize = 16;
const TIME_MAX: Duration = Duration::from_secs(30);
const RETRY: Duration = Duration::from_secs(5);

impl Pg {
    pub(super) fn advance_job(
        &mut self,
        ctx: &mut PgContext<'_>,
        rules: &Rules,
    ) -> Result<(), StoreError> {
        let result = self.finish_job(ctx, rules).and_then(|()| self.start_job(ctx, rules));
        let Err(StoreError::Corrupt(_)) = result else { return result };
        // A scrub reports the object. It must not keep the others waiting.
        let running = self.coding.job.as_ref().map(|job| job.hash);
        if let Some(hash) = running.or(self.coding.backlog.first().map(|(_, hash)| hash)) {
            self.coding.backlog.take(hash);
        }
        self.drop_job(ctx);
        self.coding.wake(ctx.now + POLL);
        Ok(())
    }

    fn start_job(&mut self, ctx: &mut PgContext<'_>, rules: &Rules) -> Result<(), StoreError> {
        if self.coding.backlog.take_overflow() {
            self.survey_soon(ctx.now);
        }
        for _ in 0..PLANS_MAX {
            let first = self.coding.backlog.first().filter(|_| self.coding.job.is_none());
            let Some((due, hash)) = first.filter(|(due, _)| *due <= ctx.now) else {
                first.into_iter().for_each(|(due, _)| self.coding.wake(due));
                if ctx.shared.jobs.withdraw(self.id) {
                    ctx.requests.kick.extend(ctx.shared.jobs.next());
                }
                return Ok(());
            };
            let is_throttled = ctx.shared.may_start_job(self.id, due, ctx.now);
            // Coding what clients overwrite is part of the cost of their writes, and must keep up.
            let hash = match self.coding.backlog.first_pressing(ctx.now) {
                _ if is_throttled => hash,
                Some(pressing) if ctx.shared.jobs.may_overtake(due) => pressing,
                _ => break,
            };
            if self.misses_hash(hash) {
                self.coding.backlog.set_due(hash, ctx.now + RETRY / 10);
                continue;
            }
            match self.plan_for(ctx, rules, hash)? {
                Some(plan) if self.may_run_plan(ctx, rules, &plan) => {
                    self.begin_job(ctx, hash, plan, is_throttled)
                }
                Some(_) => self.coding.backlog.set_due(hash, ctx.now + RETRY),
                None => self.dequeue(ctx, hash),
            }
        }
        self.coding.wake(ctx.now + POLL);
        Ok(())
    }

    fn plan_for(
        &mut self,
        ctx: &mut PgContext<'_>,
        rules: &Rules,
        hash: u32,
    ) -> Result<Option<Plan>, StoreError> {
        let Some((sharers, entry)) =
            self.sharers(ctx, hash)?.zip(self.coding.backlog.get_mut(hash))
        else {
            return Ok(None);
        };
        entry.written = 0;
        match plan(ctx.store, (&ctx.map, rules), &sharers, &entry.lost) {
            Err(StoreError::Corrupt(_)) => Ok(None),
            planned => planned,
        }
    }

    /// After the last repair, a survey shows that the PG is clean.
    fn dequeue(&mut self, ctx: &PgContext<'_>, hash: u32) {
        let was_repair = self.coding.backlog.take(hash).is_some_and(|entry| entry.is_repair);
        if was_repair && !self.coding.backlog.has_repairs() {
            self.survey_within(ctx.now, self.coding.survey_took);
        }
    }

    fn may_run_plan(&mut self, ctx: &PgContext<'_>, rules: &Rules, plan: &Plan) -> bool {
        let coding = &self.coding;
        let full = coding.too_full.filter(|_| ctx.now < coding.too_full_until);
        let lacks_room = match plan {
            Plan::Replace { moves, .. } => moves.iter().any(|(_, osd)| Some(*osd) == full),
            // It leaves garbage, which must not pile up while the monitors are away.
            Plan::Recode(_)
                if !coding.condemned.is_empty() && ctx.now > coding.deleted_at + TIME_MAX =>
            {
                true
            }
            Plan::Recode(recode) => {
                recode.profile.is_some() && full.is_some_and(|osd| rules.targets.contains(&osd))
            }
        };
        if lacks_room {
            return false;
        }
        if matches!(plan, Plan::Recode(recode) if recode.profile.is_none()) {
            let mut members = self.replicas().into_iter().map(Some).chain([None]);
            if let Some(full) = members.find(|&osd| ctx.is_too_full_to_lead(osd)) {
                self.coding.too_full = full.or(Some(self.me));
                return false;
            }
        }
        // This copy may be the wrong one, and a recode would put it in place of all others.
        if matches!(plan, Plan::Recode(_)) && self.scrub.errors() > 0 {
            return false;
        }
        let flags: &[Flag] = match plan {
            Plan::Replace { is_degraded: false, .. } => &[Flag::NoBackfill, Flag::NoRebalance],
            _ => &[Flag::NoRecover],
        };
        !flags.iter().any(|&flag| ctx.map.flags().contains(flag))
    }

    fn begin_job(&mut self, ctx: &mut PgContext<'_>, hash: u32, plan: Plan, is_throttled: bool) {
        let (user, local, fetches) = match &plan {
            Plan::Replace { user, stripe, moves, .. } => {
                let wanted = moves.iter().map(|(shard, _)| *shard).collect();
                (user, Vec::new(), vec![Fetch::new(stripe, 0..stripe.rows(), wanted)])
            }
            Plan::Recode(recode) => {
                let fetches = recode.stripes.iter().flat_map(|it| Fetch::of_blocks(it, it.used));
                (&recode.user, recode.replicated.ranges(recode.window).collect(), fetches.collect())
            }
        };
        self.gather(ctx, (Owner::Job, 0), user, local, fetches);
        ctx.shared.jobs.started(self.id);
        ctx.requests.kick.extend(ctx.shared.jobs.next());
        if is_throttled {
            ctx.shared.throttle.object_started(ctx.now);
        }
        let (read_at, expires) = (self.log.head(), ctx.now + TIME_MAX);
        self.coding.job = Some(Job { hash, plan, is_throttled, read_at, data: None, expires });
    }

    pub(super) fn on_job_read(&mut self, ctx: &mut PgContext<'_>, gather: &Gather) {
        let Some((job, rules)) = self.coding.job.as_mut().zip(self.coding.rules.clone()) else {
            return;
        };
        // Reading around bad sectors can take long.
        job.expires = ctx.now + TIME_MAX;
        let (owner, data) =
            ((Owner::Job, &gather.object), job.data.insert(gather.packed()).clone());
        match job.plan.clone() {
            Plan::Replace { stripe, moves, .. } => {
                let fetch = &gather.fetches[0];
                // If no parity shard was read, any new one was computed from the data shards.
                let of_data = (0..stripe.k).filter_map(|at| fetch.data(at)).flat_map(|it| &it.crcs);
                let data_crcs: Vec<u32> = match fetch.data_crcs.is_empty() {
                    true => of_data.copied().collect(),
                    false => fetch.data_crcs.clone(),
                };
                let put = |(at, osd)| Some((at, osd, Data::clone(fetch.data(at)?)));
                let puts = Vec::from_iter(moves.into_iter().filter_map(put));
                let is_right = |(at, _, data): &(usize, _, Data)| {
                    digest(&data.crcs) == stripe.shards[*at].digest
                        && (*at < stripe.k || data_crcs.len() == stripe.k * stripe.rows())
                };
                if !puts.iter().all(is_right) {
                    return self.fail_job(ctx);
                }
                self.upload(ctx, &rules, owner, stripe, puts, &data_crcs);
            }
            Plan::Recode(recode) if recode.profile.is_some() => {
                let blocks = (recode.window, recode.blocks());
                if self.upload_stripe(ctx, &rules, owner, blocks, &data).is_none() {
                    self.fail_job(ctx);
                }
            }
            Plan::Recode(_) => self.kick(ctx),
        }
    }

    pub(super) fn job_read_failed(
        &mut self,
        ctx: &mut PgContext<'_>,
        object: &ObjectId,
        error: &StoreError,
    ) {
        let version = usable_version(ctx.store, object).unwrap_or_default();
        let is_same = self.coding.job.as_ref().is_some_and(|job| version <= job.read_at);
        self.fail_job(ctx);
        if is_same && version != EVersion::ZERO && self.pipeline.queue(&object.head()).is_none() {
            self.recover_bad_copy(ctx, object, error);
        }
    }

    fn finish_job(&mut self, ctx: &mut PgContext<'_>, rules: &Rules) -> Result<(), StoreError> {
        let is_uploading =
            self.coding.uploads.get(&Owner::Job).is_some_and(|it| !it.pending.is_empty());
        let Some(job) = self.coding.job.as_ref().filter(|job| job.data.is_some() && !is_uploading)
        else {
            return Ok(());
        };
        let hash = job.hash;
        // Recovery may need the place in the throttle that this job has.
        if ctx.now >= job.expires || self.misses_hash(hash) {
            self.fail_job(ctx);
            return Ok(());
        }
        let entry = self.coding.backlog.get_mut(hash).cloned().unwrap_or_default();
        if !self.switch_maps(ctx)? {
            self.coding.wake(ctx.now + POLL);
            return Ok(());
        }
        self.drop_job(ctx);
        self.coding.too_full = None;
        // There may be more to do, but an object that is being written waits as usual.
        let next = self.plan_for(ctx, rules, hash)?;
        if !(entry.is_repair && next.as_ref().is_some_and(|plan| plan.is_repair(rules))) {
            self.dequeue(ctx, hash);
            match ctx.map.pool(self.id.pool).filter(|_| entry.written > 0) {
                Some(pool) => self.coding.backlog.note_write(hash, entry.written, ctx.now, pool),
                None if next.is_none() => {}
                None => self.coding.backlog.set_due(hash, ctx.now),
            }
        }
        Ok(())
    }

    pub(super) fn fail_job(&mut self, ctx: &mut PgContext<'_>) {
        if let Some(job) = &self.coding.job {
            self.coding.backlog.set_due(job.hash, ctx.now + RETRY);
        }
        self.drop_job(ctx);
        self.coding.wake(ctx.now + POLL);
    }

    pub(super) fn drop_job(&mut self, ctx: &mut PgContext<'_>) {
        ctx.shared.jobs.withdraw(self.id);
        if let Some(job) = self.coding.job.take() {
            ctx.shared.jobs.ended(ctx.now);
            ctx.requests.kick.extend(ctx.shared.jobs.next());
            if job.is_throttled {
                ctx.shared.throttle.object_finished(ctx.now);
            }
            self.coding.gathers.retain(|_, gather| gather.owner != Owner::Job);
            self.end_upload(Owner::Job);
        }
    }
}
