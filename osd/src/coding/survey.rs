//! Compares the maps of a PG with what the holders have, page by page.
//!
//! No index says where shards are, so a survey is how the primary learns of lost, misplaced and
//! orphaned shards, and of data to code. It changes nothing itself: it fills the backlog and the
//! suspects, and leaves a census for the reports. [`SurveyStage`] has the diagram.

use super::{POLL, read, up_since};
use crate::objects::ops::load_info;
use crate::objects::stripes::{Plan, Rules, Shared, Sharers, key_at, plans, position};
use crate::pg::shared::{Admission, COLD_MS, Task};
use crate::pg::state::coding::{
    CallFor, Census, NamedShard, Page, RANK_LAST, ShardScrub, Survey, SurveyStage, shard_id,
};
use crate::pg::{Pg, PgContext};
use crate::token::PgRows;
use nacre_erasure::Stripe;
use nacre_erasure::messages::{Body, Layout, List, Read, Reply};
use nacre_maps::OsdMap;
use nacre_store::{ObjectStore, StoreError};
use nacre_types::{BLOCK_U64, Instant, ObjectId, OsdId, PoolId, buggify, mutant};
use nacre_wire::{Data, ErrorCode};
use std::ops::Range;
use std::time::Duration;

/// The objects of a page, and the pause after it.
const PAGE_OBJECTS: usize = 64;
const PAGE_PAUSE: Duration = Duration::from_millis(20);
/// A survey that only refreshes the census follows no sooner than this.
const REPEAT_MIN: Duration = Duration::from_secs(3);
/// One that only follows clients' writes waits this long, or for so many times what a survey takes.
const REFRESH_MIN: Duration = Duration::from_secs(10);
const REFRESH_TIMES: u32 = 100;
/// The unreadable objects that a census lists by name. It counts all their stripes.
const UNFOUND_USERS_MAX: usize = 1000;

/// Which holders of a stripe have their shard. `lost` are the IDs that holders have failed to show.
fn layout(map: &OsdMap, stripe: &Stripe, lost: &[u64]) -> Layout {
    let mut layout = Layout { k: stripe.k as u32, ..Layout::default() };
    for shard in &stripe.shards {
        if map.is_up(shard.holder()) && !lost.contains(&shard.id) {
            layout.intact.push(shard.osd);
        } else {
            layout.lacking.push(shard.osd);
        }
    }

    layout.intact.sort();
    layout.lacking.sort();
    layout
}

/// The data that a job rewrites.
fn data_bytes(plan: &Plan) -> u64 {
    match plan {
        Plan::Replace { stripe, moves, .. } => (moves.len() * stripe.rows()) as u64 * BLOCK_U64,
        Plan::Recode(recode) if recode.is_rescue => 0,
        Plan::Recode(recode) => recode.blocks().bytes(),
    }
}

/// Reads the rows that `begin_page` would.
fn rehearse_page(store: &dyn ObjectStore, pool: PoolId, left: &Range<u64>) {
    let [first, end] = [left.start, left.end].map(|at| key_at(pool, at));
    for object in store.list(&first, true, &end, PAGE_OBJECTS).unwrap_or_default() {
        let _ = Sharers::load(store, pool, object.hash);
    }
}

impl Census {
    fn are_holders_up(&self, map: &OsdMap) -> bool {
        self.layouts.iter().flat_map(|layout| &layout.lacking).all(|&osd| map.is_up(OsdId(osd)))
    }

    /// Counts a stripe. If it needs a repair, returns the rank of that in the backlog.
    fn count(&mut self, rules: &Rules, shared: &Shared<'_>, layout: Layout) -> Option<u64> {
        let is_current = shared.stripe.has_profile(rules.profile);
        let is_placed = |osd: u32| is_current && rules.targets.contains(&OsdId(osd));
        let misplaced = layout.intact.iter().filter(|&&osd| !is_placed(osd)).count();
        let degraded = layout.lacking.len();
        let spare = layout.intact.len().checked_sub(shared.stripe.k);

        let Stripe { blocks, used, k, shards, .. } = &shared.stripe;
        self.dead_bytes += (*blocks - *used).bytes() * shards.len() as u64 / *k as u64;
        self.stripes += 1;
        self.degraded += degraded as u64;
        self.misplaced += misplaced as u64;
        if spare.is_none() {
            self.unfound += 1;
            let lacking = shards.iter().filter(|shard| layout.lacking.contains(&shard.osd));
            self.unfound_shards.extend(lacking.map(|shard| shard.id));
            let users = shared.users.iter().take(UNFOUND_USERS_MAX - self.unfound_users.len());
            self.unfound_users.extend(users.map(|&user| (user.clone(), layout.clone())));
        }
        self.layouts.insert(layout);

        match spare {
            _ if degraded == 0 && misplaced == 0 => None,
            Some(spare) if degraded > 0 => Some(spare as u64),
            // A move is not urgent, and a stripe with too few shards will probably fail again.
            _ => Some(RANK_LAST),
        }
    }
}

impl Pg {
    /// Requests a new census, late enough that surveys take at most a tenth of the time.
    pub(super) fn survey_soon(&mut self, now: Instant) {
        self.survey_within(now, REPEAT_MIN.max(self.coding.survey_took * 10));
    }

    /// Requests a new census, because the dead bytes or the backlog have changed.
    pub(super) fn refresh_census(&mut self, now: Instant) {
        if self.coding.survey_at.is_none() && !self.coding.wants_deep_survey {
            self.survey_within(now, REFRESH_MIN.max(self.coding.survey_took * REFRESH_TIMES));
        }
    }

    pub(super) fn survey_within(&mut self, now: Instant, delay: Duration) {
        let at = self.coding.survey_at.map_or(now + delay, |at| at.min(now + delay));
        self.coding.survey_at = Some(at);
        self.coding.wake(at);
    }

    /// A scrub has compared the replicas, and the shards are next.
    pub(crate) fn scrub_shards(
        &mut self,
        ctx: &mut PgContext<'_>,
        is_deep: bool,
        is_ordered: bool,
    ) {
        if self.coding.rules.is_none() {
            return;
        }

        // A deep survey that is running has read some shards before this scrub was requested.
        if is_deep {
            self.drop_deep_survey(ctx);
            self.coding.wants_deep_survey = true;
            self.coding.is_deep_ordered |= is_ordered;
            self.coding.deep_position = None;
            if ctx.defragments_unasked() {
                self.defragment_stripes(ctx.wall_ms.saturating_sub(COLD_MS));
            }
        }
        self.coding.backlog.retry_rescues();
        self.coding.survey_at = Some(ctx.now);
        self.coding.wake(ctx.now);
    }

    /// The pool has lost its last shard. A deep scrub that was yet to read them has not counted, so a
    /// requested one starts over. A scheduled one is still due.
    pub(super) fn scrub_without_shards(&mut self, ctx: &mut PgContext<'_>) {
        (self.coding.wants_deep_survey, self.coding.owes_deep_survey) = (false, false);
        if std::mem::take(&mut self.coding.is_deep_ordered) {
            self.scrub.want(ctx.now, true, false);
            self.kick(ctx);
        }
    }

    /// An OSD that is no target says that it has shards. If no map names them, a survey would not
    /// ask it otherwise.
    pub(crate) fn on_stray_shards(&mut self, ctx: &mut PgContext<'_>, osd: OsdId) {
        self.follow_map(ctx);
        if self.coding.rules.is_some() && !self.coding.holders.contains_key(&osd) {
            self.coding.holders.insert(osd, up_since(&ctx.map, osd));
            self.survey_soon(ctx.now);
        }
    }

    /// Adds a new stripe to the layouts, so that they cover every stripe between two surveys.
    pub(super) fn note_layout(&mut self, ctx: &PgContext<'_>, stripe: &Stripe) {
        for census in self.coding.censuses() {
            census.layouts.insert(layout(&ctx.map, stripe, &[]));
        }
    }

    pub(super) fn drop_survey(&mut self, ctx: &mut PgContext<'_>) {
        self.drop_page_calls(ctx);
        (self.coding.survey, self.coding.deep_position) = (None, None);
    }

    /// A deep survey takes long, so a census that is needed now must not wait for its end.
    pub(super) fn drop_deep_survey(&mut self, ctx: &mut PgContext<'_>) {
        if self.coding.survey.as_ref().is_some_and(|survey| survey.is_deep) {
            self.drop_survey(ctx);
        }
    }

    /// The same, but it goes on from there afterwards.
    pub(super) fn suspend_deep_survey(&mut self, ctx: &mut PgContext<'_>) {
        self.coding.needs_quick_survey = true;
        let Some(survey) = self.coding.survey.as_ref().filter(|it| it.is_deep) else { return };
        let position = survey.census.are_holders_up(&ctx.map).then_some(survey.left.start);
        self.drop_survey(ctx);
        self.coding.deep_position = position;
    }

    /// Late replies must not count for another page.
    fn drop_page_calls(&mut self, ctx: &mut PgContext<'_>) {
        ctx.shared.budget.finish(ctx.now, (self.id, Task::ShardScrub));
        let is_own = |purpose: &CallFor| matches!(purpose, CallFor::List(_) | CallFor::Scrub(_));
        self.coding.calls.retain(|_, call| !is_own(&call.purpose));
    }

    /// Takes every step that is possible now, but at most one page.
    pub(super) fn advance_survey(
        &mut self,
        ctx: &mut PgContext<'_>,
        rules: &Rules,
    ) -> Result<(), StoreError> {
        let Some(mut survey) = self.coding.survey.take().or_else(|| self.begin_survey(ctx)) else {
            if let Some(at) = self.coding.survey_at {
                self.coding.wake(at);
            }
            return Ok(());
        };

        let (pool, left) = (self.id.pool, survey.left.clone());
        if matches!(*survey.stage(), SurveyStage::Paused { until } if ctx.now >= until)
            && self.step_has_rows(ctx, PgRows::Survey, |store| rehearse_page(store, pool, &left))
        {
            let page = self.begin_page(ctx, rules, &mut survey)?;
            survey.enter(SurveyStage::Comparing(page));
        }

        if let Some(page) = survey.page().filter(|page| page.calls == 0) {
            if page.to_scrub.is_empty() {
                self.end_page(ctx, rules, &mut survey)?;
            } else if let Admission::Deferred(_) = self.scrub_next_shard(ctx, page)
                && self.coding.survey_at.take_if(|at| *at <= ctx.now).is_some()
            {
                // A census must not wait for the end of a pause. The deep survey goes on after it.
                let has_read_all = survey.census.are_holders_up(&ctx.map);
                self.coding.deep_position = has_read_all.then_some(survey.left.start);
                survey = Survey::new(ctx.now, false, self.positions());
            }
        }

        match *survey.stage() {
            SurveyStage::Committing { seen } if seen <= self.writes.committed_to() => {
                self.end_survey(ctx, survey);
                return Ok(());
            }
            SurveyStage::Paused { .. } | SurveyStage::Committing { .. } => {
                self.coding.wake(ctx.now + PAGE_PAUSE);
            }
            // The next reply, the budget or the end of a fetch brings a turn.
            SurveyStage::Comparing(_) => {}
        }
        self.coding.survey = Some(survey);
        Ok(())
    }

    /// Each read is a unit of the budget, so a deep survey is paced like the scrub of replicas.
    fn scrub_next_shard(&mut self, ctx: &mut PgContext<'_>, page: &mut Page) -> Admission {
        // A repair is queued only at the end of its page.
        let is_lost = |it: &NamedShard| !it.is_intact && ctx.map.is_up(it.shard.holder());
        let is_urgent = self.coding.is_deep_ordered
            || self.scrub_is_overdue(ctx, true)
            || page.named.values().any(is_lost);
        let admission = ctx.admit(self.id, Task::ShardScrub, is_urgent);
        if let Admission::Now(_) = admission {
            let ShardScrub { id, holder, read } = page.to_scrub.pop().expect("a shard is left");
            self.call(ctx, holder, (Body::Read(read), Data::default()), CallFor::Scrub(id));
            page.calls += 1;
        }
        admission
    }

    /// The positions of all hashes of this PG.
    fn positions(&self) -> Range<u64> {
        let (first, end) = ObjectId::pg_key_range(self.id, self.pg_num);
        let number = |key: Vec<u8>| key.into_iter().fold(0, |all, byte| all << 8 | u64::from(byte));
        let base = number(key_at(self.id.pool, 0));
        number(first) - base..number(end) - base
    }

    /// The permille of the PG whose shards a deep scrub has read, and whether it reads now. `None`
    /// unless one has yet to read them.
    pub(crate) fn shard_scrub_progress(&self) -> Option<(u64, bool)> {
        let deep = self.coding.survey.as_ref().filter(|survey| survey.is_deep);
        let all = self.positions();
        let at = deep.map(|survey| survey.left.start).or(self.coding.deep_position);
        let done = at.map_or(0, |at| at.clamp(all.start, all.end) - all.start);
        let permille = done * 1000 / (all.end - all.start).max(1);
        (self.coding.wants_deep_survey || deep.is_some()).then_some((permille, deep.is_some()))
    }

    /// `None` if no survey is due.
    fn begin_survey(&mut self, ctx: &PgContext<'_>) -> Option<Survey> {
        self.coding.survey_at.take_if(|at| *at <= ctx.now)?;

        // A deep survey is slow, so a quick one first gives the monitors a census.
        // So does defragmenting on request, but that can last, and must not keep shards unread.
        let is_urgent = self.coding.is_deep_ordered || self.scrub_is_overdue(ctx, true);
        let is_awaited = std::mem::take(&mut self.coding.needs_quick_survey)
            || self.coding.defragment_ordered_at.is_some() && !is_urgent;
        let is_deep = self.coding.wants_deep_survey && self.census().is_some() && !is_awaited;
        let mut survey = Survey::new(ctx.now, is_deep, self.positions());
        if let Some(position) = self.coding.deep_position.take_if(|_| is_deep) {
            (survey.left.start, survey.is_resumed) = (position, true);
        }
        Some(survey)
    }

    fn end_survey(&mut self, ctx: &mut PgContext<'_>, survey: Survey) {
        let are_holders_up = survey.census.are_holders_up(&ctx.map);

        // A deep scrub counts only if every shard was read. Otherwise it is repeated as soon as a
        // quick survey finds all holders up.
        if survey.is_deep {
            self.coding.wants_deep_survey = false;
            self.coding.owes_deep_survey = !are_holders_up;
            if are_holders_up {
                if std::mem::take(&mut self.coding.is_deep_ordered) {
                    self.end_scrub_order(ctx);
                }
                self.info.history.last_deep_scrub_ms = ctx.wall_ms;
                self.store_scrub_times(ctx);
            }
        } else {
            self.coding.survey_took = ctx.now.since(survey.began);
            self.coding.wants_deep_survey |= self.coding.owes_deep_survey && are_holders_up;
        }

        if survey.census.is_partial || survey.is_resumed || self.coding.wants_deep_survey {
            self.survey_soon(ctx.now);
        }
        self.follow_defragmenting(ctx, &survey);
        if !survey.is_resumed {
            self.coding.census = Some(survey.census);
        }
        self.recovery_changed(ctx);
    }

    /// The objects of a hash with their maps. `None` if a map is damaged, which is then reported.
    pub(super) fn sharers(
        &mut self,
        ctx: &mut PgContext<'_>,
        hash: u32,
    ) -> Result<Option<Sharers>, StoreError> {
        match Sharers::load(ctx.store, self.id.pool, hash) {
            Err(StoreError::Corrupt(why)) => {
                let first = key_at(self.id.pool, position(hash));
                let end = key_at(self.id.pool, position(hash) + 1);
                for object in ctx.store.list(&first, true, &end, 1)? {
                    self.note_inconsistent(ctx, &object, &why);
                }
                Ok(None)
            }
            sharers => sharers.map(Some),
        }
    }

    /// Reads the maps of the next hashes, and asks every holder for its shards of those.
    fn begin_page(
        &mut self,
        ctx: &mut PgContext<'_>,
        rules: &Rules,
        survey: &mut Survey,
    ) -> Result<Page, StoreError> {
        let most = if buggify("erasure: small survey page") { 2 } else { PAGE_OBJECTS };
        let [first, end] = [survey.left.start, survey.left.end].map(|at| key_at(self.id.pool, at));
        let mut objects = ctx.store.list(&first, true, &end, most)?;

        // A page ends between two hashes, so that it has all users of its stripes.
        let end = objects.get(most - 1).map_or(survey.left.end, |last| position(last.hash) + 1);
        let mut page = Page { end, ..Page::default() };
        objects.dedup_by_key(|object| object.hash);

        // An object that this OSD misses may have stripes that no map here shows.
        survey.census.is_partial |= !self.missing.is_empty();
        for hash in objects.into_iter().map(|object| object.hash) {
            let Some(sharers) = self.sharers(ctx, hash)? else {
                survey.census.is_partial = true;
                continue;
            };
            for shared in sharers.stripes() {
                self.expect_shards(ctx, rules, &mut page, &shared, survey.is_deep);
            }
            page.hashes.push_back((hash, sharers));
        }

        let [after, end] = [survey.left.start, end].map(|at| key_at(rules.shard_pool, at));
        let up = self.coding.holders.iter().filter(|(_, up_since)| up_since.is_some());
        for osd in Vec::from_iter(up.map(|(&osd, _)| osd)) {
            self.list_shards(ctx, osd, List { after: after.clone(), end: end.clone() });
            page.calls += 1;
        }
        Ok(page)
    }

    /// Adds the shards of a stripe to a page. Each counts as lost until its holder lists it.
    fn expect_shards(
        &mut self,
        ctx: &PgContext<'_>,
        rules: &Rules,
        page: &mut Page,
        Shared { stripe, users }: &Shared<'_>,
        is_deep: bool,
    ) {
        for &shard in &stripe.shards {
            let holder = shard.holder();
            page.named
                .insert(shard.id, NamedShard { shard, is_intact: mutant!(LostShardUnnoticed) });
            self.coding.holders.insert(holder, up_since(&ctx.map, holder));

            if is_deep && ctx.map.is_up(holder) {
                let whole = read::request(users[0], rules.shard_pool, &shard, &(0..stripe.rows()));
                let read = Read { is_scrub: true, ..whole };
                page.to_scrub.push(ShardScrub { id: shard.id, holder, read });
            }
        }
    }

    fn list_shards(&mut self, ctx: &mut PgContext<'_>, osd: OsdId, list: List) {
        self.call(ctx, osd, (Body::List(list.clone()), Data::default()), CallFor::List(list));
    }

    /// The page whose call has got a reply. A reply that says nothing about shards, such as a
    /// timeout, must not make them count as lost. The page then starts over, and this is `None`.
    fn replied_page(&mut self, ctx: &mut PgContext<'_>, is_usable: bool) -> Option<&mut Page> {
        self.kick(ctx);
        self.coding.survey.as_mut()?.page()?.calls -= 1;

        if !is_usable {
            self.drop_page_calls(ctx);
            self.coding.survey.as_mut()?.enter(SurveyStage::Paused { until: ctx.now + POLL });
        }
        self.coding.survey.as_mut()?.page()
    }

    pub(super) fn on_listed(
        &mut self,
        ctx: &mut PgContext<'_>,
        from: OsdId,
        list: List,
        reply: Reply,
    ) {
        let Some(page) = self.replied_page(ctx, reply.code == ErrorCode::Ok as i32) else { return };

        // The maps of this page say nothing about a shard outside its range.
        let mut unnamed = Vec::new();
        for listed in reply.listed.iter().filter(|it| it.key > list.after && it.key < list.end) {
            let Some(object) = ObjectId::from_key(&listed.key) else { continue };
            match page.named.get_mut(&shard_id(&object)).filter(|it| it.shard.holder() == from) {
                Some(named) => named.is_intact = listed.digest == Some(named.shard.digest),
                None => unnamed.push(object),
            }
        }

        // A listing goes on only if it has advanced, so that a faulty holder cannot repeat a part.
        if let Some(last) = reply.listed.last().filter(|it| reply.has_more && it.key > list.after) {
            page.calls += 1;
            self.list_shards(ctx, from, List { after: last.key.to_vec(), ..list });
        }

        // These may also have been uploaded since the page began. The check of suspects sees that.
        for shard in &unnamed {
            self.suspect(shard, shard_id(shard), from);
        }
    }

    pub(super) fn on_scrubbed(&mut self, ctx: &mut PgContext<'_>, id: u64, code: ErrorCode) {
        ctx.shared.budget.finish(ctx.now, (self.id, Task::ShardScrub));
        let is_usable = matches!(code, ErrorCode::Ok | ErrorCode::NotFound | ErrorCode::Io);
        let Some(page) = self.replied_page(ctx, is_usable) else { return };
        if let Some(named) = page.named.get_mut(&id) {
            named.is_intact &= code == ErrorCode::Ok;
        }
    }

    /// All holders have replied: counts the page's hashes, up to the first that waits for its rows. A
    /// whole page can need more rows than one rehearsal may fetch.
    fn end_page(
        &mut self,
        ctx: &mut PgContext<'_>,
        rules: &Rules,
        survey: &mut Survey,
    ) -> Result<(), StoreError> {
        let mut page = std::mem::take(survey.page().expect("a page is being compared"));
        while let Some(&(hash, _)) = page.hashes.front() {
            let rows = self.plan_rows(rules, hash);
            if !self.step_has_rows(ctx, PgRows::Survey, |store| drop(rows.rehearse(store))) {
                *survey.page().expect("the stage is the same") = page;
                return Ok(());
            }

            let first = page.hashes.pop_front().expect("it was just seen");
            self.count_hash(ctx, rules, first, &page, &mut survey.census)?;
        }

        survey.left.start = page.end;
        survey.enter(if survey.left.is_empty() {
            SurveyStage::Committing { seen: self.log.head() }
        } else {
            SurveyStage::Paused { until: ctx.now + PAGE_PAUSE }
        });
        Ok(())
    }

    /// Counts the stripes of one hash of a page, and queues the jobs that they need.
    fn count_hash(
        &mut self,
        ctx: &mut PgContext<'_>,
        rules: &Rules,
        (hash, mut sharers): (u32, Sharers),
        page: &Page,
        census: &mut Census,
    ) -> Result<(), StoreError> {
        let shards = sharers.0.iter().flat_map(|(_, map)| map.shards());
        let lost = shards.filter(|it| ctx.map.is_up(it.holder()) && !page.named[&it.id].is_intact);
        let lost = Vec::from_iter(lost.map(|shard| shard.id));

        // They may have been dropped and deleted since the page began, so the maps are read again.
        if !lost.is_empty() {
            sharers = self.sharers(ctx, hash)?.unwrap_or(sharers);
        }
        if !self.missing.is_empty() && self.misses_hash(hash) {
            census.is_partial = true;
            return Ok(());
        }

        let count = |shared: &Shared<'_>| {
            census.count(rules, shared, layout(&ctx.map, &shared.stripe, &lost))
        };
        let repair_rank = sharers.stripes().iter().filter_map(count).min();

        // After any other error of the store, the job plans again and reports it.
        let situation = self.situation(ctx, &lost, &[]);
        let planned = match plans(ctx.store, &ctx.map, rules, &sharers, &situation) {
            Ok(planned) if planned.is_empty() => return Ok(()),
            Err(StoreError::Corrupt(_)) => return Ok(()),
            planned => planned.unwrap_or_default(),
        };
        census.backlog_bytes += planned.iter().map(data_bytes).sum::<u64>();
        census.has_scattered |=
            planned.iter().any(Plan::is_defragmenting) && !self.scrub.doubts(hash);

        match repair_rank {
            Some(RANK_LAST) if self.coding.backlog.is_resting(hash) => return Ok(()),
            Some(rank) => self.coding.backlog.note_repair(hash, rank, &lost),
            None if self.coding.backlog.get_mut(hash).is_none() => {
                let due = ctx.now + self.time_until_idle(ctx, &sharers);
                self.coding.backlog.set_due(hash, due);
            }
            None => {}
        }
        self.hurry_for_gain(ctx, hash, &planned);
        Ok(())
    }

    /// How long it takes until none of these objects has been written for the pool's idle time.
    fn time_until_idle(&self, ctx: &PgContext<'_>, sharers: &Sharers) -> Duration {
        let infos = sharers.0.iter().filter_map(|(object, _)| load_info(ctx.store, object).ok()?);
        let modified_ms = infos.map(|info| info.modified_ms).max().unwrap_or(0);
        let age = Duration::from_millis(ctx.wall_ms.saturating_sub(modified_ms));

        let idle = ctx.map.pool(self.id.pool).map_or(Duration::ZERO, |pool| pool.erasure_idle());
        idle.saturating_sub(age)
    }
}
