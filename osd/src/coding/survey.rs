//! Compares the maps of a PG with what the holders have, page by page.

use super::{POLL, read, up_since};
use crate::objects::ops::load_info;
use crate::objects::stripes::{Rules, Shared, Sharers, key_at, plan, position};
use crate::pg::state::coding::{CallFor, Census, Page, Survey};
use crate::pg::{Pg, PgContext};
use nacre_erasure::Stripe;
use nacre_erasure::messages::{Body, Layout, List, Read, Reply};
use nacre_maps::{ErasureProfile, OsdMap};
use nacre_store::StoreError;
use nacre_types::{Instant, ObjectId, OsdId, buggify, mutant};
use nacre_wire::{Data, ErrorCode};
use std::collections::BTreeMap;
use std::time::Duration;

/// The objects of a page, and the pause after it.
const PAGE_OBJECTS: usize = 64;
const PAGE_PAUSE: Duration = Duration::from_millis(20);
/// A survey that only refreshes the result follows no sooner.
const REPEAT_MIN: Duration = Duration::from_secs(3);
const UNFOUND_USERS_MAX: usize = 1000;

fn layout(map: &OsdMap, stripe: &Stripe, lost: &[u64]) -> Layout {
    let mut layout = Layout { k: stripe.k as u32, ..Layout::default() };
    for shard in &stripe.shards {
        let is_intact = map.is_up(shard.holder()) && !lost.contains(&shard.id);
        if is_intact { &mut layout.intact } else { &mut layout.lacking }.push(shard.osd);
    }
    layout.intact.sort();
    layout.lacking.sort();
    layout
}

impl Census {
    /// Counts a stripe. If it needs a repair, returns how many shards it can still lose.
    fn count(&mut self, rules: &Rules, shared: &Shared<'_>, layout: Layout) -> Option<usize> {
        let is_current = shared.stripe.has_profile(rules.profile);
        let is_placed = |osd: &&u32| is_current && rules.targets.contains(&OsdId(**osd));
        let misplaced = layout.intact.len() - layout.intact.iter().filter(is_placed).count();
        let spare = layout.intact.len().checked_sub(shared.stripe.k);
        self.stripes += 1;
        self.degraded += layout.lacking.len() as u64;
        self.misplaced += misplaced as u64;
        if spare.is_none() {
            self.unfound += 1;
            let users = shared.users.iter().take(UNFOUND_USERS_MAX - self.unfound_users.len());
            self.unfound_users.extend(users.map(|&user| (user.clone(), layout.clone())));
        }
        let (is_whole, last) = (layout.lacking.is_empty(), ErasureProfile::WIDTH_MAX as usize);
        self.layouts.insert(layout);
        if is_whole { (misplaced > 0).then_some(last) } else { Some(spare.unwrap_or(last)) }
    }
}

impl Pg {
    /// Has the result refreshed. That takes at most a tenth of the time.
    pub(super) fn survey_soon(&mut self, now: Instant) {
        self.survey_within(now, REPEAT_MIN.max(self.coding.survey_took * 10));
    }

    pub(super) fn survey_within(&mut self, now: Instant, delay: Duration) {
        let at = self.coding.survey_at.map_or(now + delay, |at| at.min(now + delay));
        self.coding.survey_at = Some(at);
        self.coding.wake(at);
    }

    /// A scrub has compared the replicas, and the shards are next.
    pub(crate) fn scrub_shards(&mut self, now: Instant, is_deep: bool) {
        if self.coding.rules.is_some() {
            if is_deep {
                self.drop_deep_survey();
            }
            self.coding.wants_deep_survey |= is_deep;
            self.coding.survey_at = Some(now);
            self.coding.wake(now);
        }
    }

    /// An OSD that is no target says that it has shards.
    pub(crate) fn on_stray_shards(&mut self, ctx: &mut PgContext<'_>, osd: OsdId) {
        self.follow_map(ctx);
        if self.coding.rules.is_some() && !self.coding.holders.contains_key(&osd) {
            self.coding.holders.insert(osd, up_since(&ctx.map, osd));
            self.survey_soon(ctx.now);
        }
    }

    pub(super) fn note_layout(&mut self, ctx: &PgContext<'_>, stripe: &Stripe) {
        let coding = &mut *self.coding;
        let running = coding.survey.iter_mut().map(|survey| &mut survey.census);
        for census in running.chain(&mut coding.census) {
            census.layouts.insert(layout(&ctx.map, stripe, &[]));
        }
    }

    pub(super) fn drop_survey(&mut self) {
        self.drop_page();
        self.coding.survey = None;
    }

    /// It takes long, so a result that is needed now must not wait for it.
    pub(super) fn drop_deep_survey(&mut self) {
        if self.coding.survey.as_ref().is_some_and(|survey| survey.is_deep) {
            self.drop_survey();
        }
    }

    fn drop_page(&mut self) {
        self.coding.survey.iter_mut().for_each(|survey| survey.page = None);
        let is_own = |purpose: &CallFor| matches!(purpose, CallFor::List(_) | CallFor::Scrub(_));
        self.coding.calls.retain(|_, call| !is_own(&call.purpose));
    }

    pub(super) fn advance_survey(
        &mut self,
        ctx: &mut PgContext<'_>,
        rules: &Rules,
    ) -> Result<(), StoreError> {
        let Some(mut survey) = self.coding.survey.take().or_else(|| self.begin_survey(ctx)) else {
            self.coding.survey_at.into_iter().for_each(|at| self.coding.wake(at));
            return Ok(());
        };
        if survey.page.is_none() && !survey.left.is_empty() && ctx.now >= survey.next_page_at {
            survey.page = Some(self.begin_page(ctx, rules, &mut survey)?);
        }
        if let Some(mut page) = survey.page.take_if(|page| page.calls == 0) {
            if let Some((shard, read)) = page.to_scrub.pop() {
                self.call(ctx, shard.holder(), (read, Data::default()), CallFor::Scrub(shard.id));
                survey.page = Some(Page { calls: 1, ..page });
            } else {
                (survey.left.start, survey.next_page_at) = (page.end, ctx.now + PAGE_PAUSE);
                survey.seen = self.log.head();
                self.end_page(ctx, rules, page, &mut survey.census)?;
            }
        }
        if survey.left.is_empty() && survey.seen <= self.writes.committed_to() {
            self.end_survey(ctx, survey);
            return Ok(());
        }
        if survey.page.is_none() {
            self.coding.wake(ctx.now + PAGE_PAUSE);
        }
        self.coding.survey = Some(survey);
        Ok(())
    }

    fn begin_survey(&mut self, ctx: &PgContext<'_>) -> Option<Survey> {
        self.coding.survey_at.take_if(|at| *at <= ctx.now)?;
        let (first, end) = ObjectId::pg_key_range(self.id, self.pg_num);
        let number = |key: Vec<u8>| key.into_iter().fold(0, |all, byte| all << 8 | u64::from(byte));
        let base = number(key_at(self.id.pool, 0));
        Some(Survey {
            began: ctx.now,
            // A deep survey is slow, so it does not delay the first result.
            is_deep: self.coding.wants_deep_survey && self.census().is_some(),
            left: number(first) - base..number(end) - base,
            next_page_at: ctx.now,
            page: None,
            seen: self.log.head(),
            census: Census::default(),
        })
    }

    fn end_survey(&mut self, ctx: &mut PgContext<'_>, survey: Survey) {
        let mut lacking = survey.census.layouts.iter().flat_map(|layout| &layout.lacking);
        let are_all_up = lacking.all(|&osd| ctx.map.is_up(OsdId(osd)));
        if survey.is_deep {
            (self.coding.wants_deep_survey, self.coding.owes_deep_survey) = (false, !are_all_up);
            if are_all_up {
                self.info.history.last_deep_scrub_ms = ctx.wall_ms;
                self.store_scrub_times(ctx);
            }
        } else {
            self.coding.survey_took = ctx.now.since(survey.began);
            self.coding.wants_deep_survey |= self.coding.owes_deep_survey && are_all_up;
        }
        if survey.census.is_partial || self.coding.wants_deep_survey {
            self.survey_soon(ctx.now);
        }
        self.coding.census = Some(survey.census);
        self.recovery_changed(ctx);
    }

    /// `None` if a map is damaged, which is then reported.
    pub(super) fn sharers(
        &mut self,
        ctx: &mut PgContext<'_>,
        hash: u32,
    ) -> Result<Option<Sharers>, StoreError> {
        match Sharers::load(ctx.store, self.id.pool, hash) {
            Err(StoreError::Corrupt(why)) => {
                let [first, end] = [0, 1].map(|more| key_at(self.id.pool, position(hash) + more));
                for object in ctx.store.list(&first, true, &end, 1)? {
                    self.note_inconsistent(ctx, &object, &why);
                }
                Ok(None)
            }
            sharers => sharers.map(Some),
        }
    }

    fn begin_page(
        &mut self,
        ctx: &mut PgContext<'_>,
        rules: &Rules,
        survey: &mut Survey,
    ) -> Result<Page, StoreError> {
        let most = if buggify("erasure: small survey page") { 2 } else { PAGE_OBJECTS };
        let [first, end] = [survey.left.start, survey.left.end].map(|at| key_at(self.id.pool, at));
        let mut objects = ctx.store.list(&first, true, &end, most)?;
        let end = objects.get(most - 1).map_or(survey.left.end, |last| position(last.hash) + 1);
        objects.dedup_by_key(|object| object.hash);
        survey.census.is_partial |= !self.missing.is_empty();
        let (hashes, to_scrub) = Default::default();
        let mut page = Page { end, hashes, named: BTreeMap::new(), to_scrub, calls: 0 };
        for hash in objects.into_iter().map(|object| object.hash) {
            let Some(sharers) = self.sharers(ctx, hash)? else {
                survey.census.is_partial = true;
                continue;
            };
            for Shared { stripe, users } in sharers.stripes() {
                for shard in &stripe.shards {
                    page.named.insert(shard.id, (*shard, mutant!(LostShardUnnoticed)));
                    self.coding.holders.insert(shard.holder(), up_since(&ctx.map, shard.holder()));
                    if survey.is_deep && ctx.map.is_up(shard.holder()) {
                        let all =
                            read::request(users[0], rules.shard_pool, shard, &(0..stripe.rows()));
                        page.to_scrub.push((*shard, Body::Read(Read { is_scrub: true, ..all })));
                    }
                }
            }
            page.hashes.push((hash, sharers));
        }
        let [after, end] = [survey.left.start, end].map(|at| key_at(rules.shard_pool, at));
        for (osd, _) in self.coding.holders.clone().into_iter().filter(|(_, up)| up.is_some()) {
            self.list_shards(ctx, osd, List { after: after.clone(), end: end.clone() });
            page.calls += 1;
        }
        Ok(page)
    }

    fn list_shards(&mut self, ctx: &mut PgContext<'_>, osd: OsdId, list: List) {
        self.call(ctx, osd, (Body::List(list.clone()), Data::default()), CallFor::List(list));
    }

    /// The page whose call has got a reply. If that says nothing about shards, it starts over.
    fn replied_page(&mut self, ctx: &mut PgContext<'_>, is_usable: bool) -> Option<&mut Page> {
        self.kick(ctx);
        if !is_usable {
            self.drop_page();
        }
        let survey = self.coding.survey.as_mut()?;
        survey.next_page_at = ctx.now + POLL;
        survey.page.iter_mut().for_each(|page| page.calls -= 1);
        survey.page.as_mut()
    }

    pub(super) fn on_listed(
        &mut self,
        ctx: &mut PgContext<'_>,
        from: OsdId,
        list: List,
        reply: Reply,
    ) {
        let Some(page) = self.replied_page(ctx, reply.code == ErrorCode::Ok as i32) else { return };
        let mut unnamed = Vec::new();
        // The maps of this PG say nothing about a shard outside its range.
        for listed in reply.listed.iter().filter(|it| it.key > list.after && it.key < list.end) {
            let Some(object) = ObjectId::from_key(&listed.key) else { continue };
            match page.named.get_mut(&object.snap.0).filter(|(shard, _)| shard.holder() == from) {
                Some((shard, is_intact)) => *is_intact = listed.digest == Some(shard.digest),
                None => unnamed.push(object),
            }
        }
        if let Some(last) = reply.listed.last().filter(|it| reply.has_more && it.key > list.after) {
            page.calls += 1;
            self.list_shards(ctx, from, List { after: last.key.to_vec(), ..list });
        }
        unnamed.iter().for_each(|shard| self.suspect(shard, shard.snap.0, from));
    }

    pub(super) fn on_scrubbed(&mut self, ctx: &mut PgContext<'_>, id: u64, code: ErrorCode) {
        let is_usable = matches!(code, ErrorCode::Ok | ErrorCode::NotFound | ErrorCode::Io);
        let named = self.replied_page(ctx, is_usable).and_then(|page| page.named.get_mut(&id));
        named.into_iter().for_each(|(_, is_intact)| *is_intact &= code == ErrorCode::Ok);
    }

    fn end_page(
        &mut self,
        ctx: &mut PgContext<'_>,
        rules: &Rules,
        page: Page,
        census: &mut Census,
    ) -> Result<(), StoreError> {
        for (hash, mut sharers) in page.hashes {
            let shards = sharers.0.iter().flat_map(|(_, map)| map.shards());
            let lost = shards.filter(|it| ctx.map.is_up(it.holder()) && !page.named[&it.id].1);
            let lost = Vec::from_iter(lost.map(|shard| shard.id));
            // They may have been dropped and deleted since the page began.
            if !lost.is_empty() {
                sharers = self.sharers(ctx, hash)?.unwrap_or(sharers);
            }
            if !self.missing.is_empty() && self.misses_hash(hash) {
                census.is_partial = true;
                continue;
            }
            let count =
                |it: &Shared<'_>| census.count(rules, it, layout(&ctx.map, &it.stripe, &lost));
            let spare = sharers.stripes().iter().filter_map(count).min();
            if matches!(
                plan(ctx.store, (&ctx.map, rules), &sharers, &lost),
                Ok(None) | Err(StoreError::Corrupt(_))
            ) {
                continue;
            }
            if let Some(spare) = spare {
                self.coding.backlog.note_repair(hash, spare, &lost);
            } else if self.coding.backlog.get_mut(hash).is_none() {
                let infos = sharers.0.iter().filter_map(|(it, _)| load_info(ctx.store, it).ok()?);
                let age =
                    ctx.wall_ms.saturating_sub(infos.map(|it| it.modified_ms).max().unwrap_or(0));
                let idle =
                    ctx.map.pool(self.id.pool).map_or(Duration::ZERO, |it| it.erasure_idle());
                let left = idle.saturating_sub(Duration::from_millis(age));
                self.coding.backlog.set_due(hash, ctx.now + left);
            }
        }
        Ok(())
    }
}
