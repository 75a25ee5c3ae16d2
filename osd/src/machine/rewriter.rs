//! Walks the copies of PGs, and has the store rewrite their fragmented objects, and compress
//! the objects of pools that ask for that.
//!
//! A deep scrub nominates a PG, and an administrator can nominate all. The PGs of a compressed pool
//! nominate themselves. The work is local to this OSD
//! and changes no version, so it goes on in every state of a PG. It shares the lane of the scrubs:
//!
//! ```text
//!   next PG -> search some objects -> read a window -> write it -> committed
//!                 ^      | none is scattered   | cancelled             |
//!                 +------+---------------------+-----------------------+
//! ```

use super::Osd;
use super::boot::Phase;
use crate::OsdEffect;
use crate::objects::ops::load_info;
use crate::pg::fetching::Fetching;
use crate::pg::shared::{Admission, COLD_MS, Task};
use crate::pg::{Pg, State};
use crate::token::Purpose;
use nacre_admin::osd_daemon::background::Defragmenting;
use nacre_store::{Algorithm, OSD_META, ObjectStore, StoreError};
use nacre_types::{BLOCK_U64, Instant, ObjectId, Outbox, PgId, buggify};
use nacre_wire::Data;
use nacre_wire::messages::LogLevel;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

/// How often the PGs of a compressed pool are walked. A nearly full OSD cannot
/// wait that long, because recovery brings it plain data.
const COMPRESS_PERIOD: Duration = Duration::from_secs(6 * 3600);
const COMPRESS_PERIOD_NEARFULL: Duration = Duration::from_secs(60);
/// It waits a second longer for so many objects, so that a large disk is not walked all the time.
const OBJECTS_PER_SECOND: u64 = 1000;
/// How often those PGs are looked for.
const LOOK_PERIOD: Duration = Duration::from_secs(10);
/// The objects that one unit looks at. Each may cost a seek in the index.
const OBJECTS_PER_UNIT: usize = 8;
/// The offset in an object that the walk is done with.
const PASSED: u64 = 1 << 40;
/// The claim belongs to no PG, so that the end of an interval does not drop it.
const CLAIM: (PgId, Task) = (OSD_META, Task::Rewrite);

/// How far the walk has come. It is not stored: the next deep scrub nominates a PG again.
#[derive(Debug, Default)]
pub(crate) struct Rewriter {
    /// The PG that is being walked, and the last object that was looked at up to an offset.
    walk: Option<Walk>,
    /// The PG whose walk began last.
    last_pg: Option<PgId>,
    /// A read or a commit is under way.
    is_busy: bool,
    /// The window that is being rewritten.
    window: Option<(ObjectId, Range<u64>)>,
    /// Its data, while rows that have left the cache during the read are fetched again.
    read: Option<Data>,
    fetching: Fetching,
    /// An administrator waits, so neither a pause nor recent writes count.
    is_ordered: bool,
    /// How often damage has kept the walk from data since the OSD started.
    errors: u64,
    /// The cluster log has a line about damage in the current walk.
    has_reported: bool,
    /// When each PG of a compressed pool was last nominated, and for which algorithm.
    compressed: BTreeMap<PgId, (Instant, Algorithm)>,
    next_look: Instant,
}

type Walk = (PgId, Option<(ObjectId, u64)>);

fn is_cold(store: &dyn ObjectStore, object: &ObjectId, before_ms: u64) -> Result<bool, StoreError> {
    Ok(load_info(store, object)?.is_none_or(|info| info.modified_ms <= before_ms))
}

/// Reads the rows of the next unit: the objects that it searches, and the first scattered one's clones.
fn rehearse(
    store: &dyn ObjectStore,
    walk: &Option<Walk>,
    pg_num: u32,
    with: Option<Algorithm>,
    cold_before_ms: u64,
) {
    let Some((id, last)) = walk else { return };
    let (first, end) = ObjectId::pg_key_range(*id, pg_num);
    let from = last.as_ref().map_or(first, |(object, _)| object.key());
    let objects = store.list(&from, true, &end, OBJECTS_PER_UNIT + 1).unwrap_or_default();

    for (at, object) in objects.iter().enumerate().take(OBJECTS_PER_UNIT) {
        if !is_cold(store, object, cold_before_ms).unwrap_or(true) {
            continue;
        }
        // A clone is compared with the next member of its family.
        let compared = objects[at..].iter().take(if object.snap.is_head() { 1 } else { 2 });
        compared.for_each(|one| store.rehearse_read(one, 0..u64::MAX));

        let offset = last.as_ref().filter(|last| last.0 == *object).map_or(0, |last| last.1);
        if let Ok(Some(window)) = store.find_scattered(object, offset, with) {
            return store.rehearse_rewrite(object, window);
        }
    }
}

impl<S: ObjectStore> Osd<S> {
    /// `osd defragment`: walks all PGs from their start, and has the coded ones gather their stripes.
    pub(super) fn order_rewrite(
        &mut self,
        now: Instant,
        out: &mut Outbox<OsdEffect>,
    ) -> Defragmenting {
        for id in Vec::from_iter(self.pgs.keys().copied()) {
            self.with_pg(now, out, id, Pg::order_defragmenting);
        }
        self.walk_all(now, out);
        self.defragmenting()
    }

    fn walk_all(&mut self, now: Instant, out: &mut Outbox<OsdEffect>) {
        self.core.shared.fragmented.extend(self.pgs.keys());
        (self.core.rewriter.walk, self.core.rewriter.is_ordered) = (None, true);
        self.rewrite_turn(now, out);
    }

    fn pgs_to_walk(&self) -> u64 {
        let is_walking = self.core.rewriter.walk.is_some() || self.core.rewriter.is_busy;
        self.core.shared.fragmented.len() as u64 + u64::from(is_walking)
    }

    pub(super) fn defragmenting(&self) -> Defragmenting {
        let (shared, map) = (&self.core.shared, self.core.maps.current());
        let coded = self.pgs.values().filter(|pg| pg.is_defragmenting_stripes(map));
        let further = coded.filter(|pg| !shared.fragmented.contains(&pg.id)).count() as u64;
        let pgs = (self.pgs_to_walk() + further).min(self.pgs.len().max(1) as u64);
        let errors = self.core.rewriter.errors;
        Defragmenting { pgs, rewritten_bytes: shared.defragmented_bytes, errors }
    }

    fn algorithm_of(&self, pg: PgId) -> Option<Algorithm> {
        match self.core.maps.current().pool(pg.pool)?.compression() {
            Some("zstd") => Some(Algorithm::Zstd),
            Some(_) => Some(Algorithm::Lz4),
            None => buggify("osd: compression").then_some(Algorithm::Lz4),
        }
    }

    fn is_nearfull(&self) -> bool {
        let used = self.core.shared.fullness.own(self.core.store.usage());
        used >= self.core.maps.current().ratios().nearfull_permille
    }

    fn frees_needed_space(&self, pg: PgId) -> bool {
        self.algorithm_of(pg).is_some() && self.is_nearfull()
    }

    fn nominate_compressed(&mut self, now: Instant) {
        let objects: u64 = self.pgs.values().map(|pg| pg.info.objects).sum();
        let soon = COMPRESS_PERIOD_NEARFULL + Duration::from_secs(objects / OBJECTS_PER_SECOND);
        let period = if self.is_nearfull() { soon.min(COMPRESS_PERIOD) } else { COMPRESS_PERIOD };
        let before = std::mem::take(&mut self.core.rewriter.compressed);

        // An order ends only when no PG is nominated, so the period begins after it.
        let is_ordered = self.core.rewriter.is_ordered;
        for &id in self.pgs.keys() {
            let Some(with) = self.algorithm_of(id) else { continue };
            let last = before.get(&id).map(|&last| if is_ordered { (now, last.1) } else { last });
            let last = last.filter(|last| last.1 == with && now < last.0 + period);
            if last.is_none() {
                self.core.shared.fragmented.insert(id);
            }
            self.core.rewriter.compressed.insert(id, last.unwrap_or((now, with)));
        }
    }

    /// Looks for PGs that were nominated since the last tick.
    pub(super) fn rewrite_tick(&mut self, now: Instant, out: &mut Outbox<OsdEffect>) {
        if now >= self.core.rewriter.next_look {
            self.core.rewriter.next_look = now + LOOK_PERIOD;
            self.nominate_compressed(now);
        }
        if self.pgs_to_walk() == 0 && buggify("store: needless rewrites") {
            let wall_ms = self.core.ctx(now, out).wall_ms;
            self.pgs.values_mut().for_each(|pg| pg.defragment_stripes(wall_ms));
            self.walk_all(now, out);
        } else if self.core.rewriter.walk.is_none() && !self.core.shared.fragmented.is_empty() {
            self.rewrite_turn(now, out);
        }
    }

    /// Takes the nominated PGs in a circle. On a large disk, the first ones are nominated again
    /// before the last have had their turn. Those that free needed space come first.
    fn next_pg(&mut self) -> Option<PgId> {
        let (nominated, last) = (&self.core.shared.fragmented, self.core.rewriter.last_pg);
        let rank = |&id: &PgId| (!self.frees_needed_space(id), Some(id) <= last, id);
        let id = nominated.iter().copied().min_by_key(rank)?;

        self.core.shared.fragmented.remove(&id);
        self.core.rewriter.last_pg = Some(id);
        self.core.rewriter.has_reported = false;
        Some(id)
    }

    /// Runs one unit, if the budget admits it.
    pub(super) fn rewrite_turn(&mut self, now: Instant, out: &mut Outbox<OsdEffect>) {
        let is_stopping = matches!(self.core.phase, Phase::Stopping(_) | Phase::Stopped);
        if self.core.rewriter.is_busy || is_stopping {
            return;
        }
        if self.core.rewriter.walk.is_none() {
            self.core.rewriter.walk = self.next_pg().map(|pg| (pg, None));
        }
        let Some(pg) = self.core.rewriter.walk.as_ref().map(|(id, _)| *id) else {
            self.core.rewriter.is_ordered = false;
            return;
        };

        let is_ordered = self.core.rewriter.is_ordered || self.frees_needed_space(pg);
        let mut ctx = self.core.ctx(now, out);
        let (admission, wall_ms) = (ctx.admit(CLAIM.0, CLAIM.1, is_ordered), ctx.wall_ms);
        match admission {
            Admission::Now(_) => {}
            Admission::Queued => return,
            Admission::Deferred(_) => return self.yield_walk(pg),
        }

        let cold_before_ms = if is_ordered { u64::MAX } else { wall_ms.saturating_sub(COLD_MS) };
        let walk = self.core.rewriter.walk.clone();
        let with = walk.as_ref().and_then(|(id, _)| self.algorithm_of(*id));
        let pg_num = walk.as_ref().and_then(|(id, _)| self.pgs.get(id)).map_or(1, |pg| pg.pg_num);
        if !self
            .core
            .ctx(now, out)
            .unit_has_rows(CLAIM, |store| rehearse(store, &walk, pg_num, with, cold_before_ms))
        {
            return;
        }

        match self.start_window(cold_before_ms) {
            Ok(true) => self.core.rewriter.is_busy = true,
            Ok(false) => self.end_rewrite_unit(now, out),
            Err(error) => {
                self.report_rewrite_error(pg, &error, out);
                self.end_rewrite_unit(now, out);
            }
        }
    }

    /// One line for each walk is enough, because a repair covers the whole PG.
    fn report_rewrite_error(&mut self, pg: PgId, error: &StoreError, out: &mut Outbox<OsdEffect>) {
        if matches!(error, StoreError::NoSpace | StoreError::NotFound { .. }) {
            return;
        }
        self.core.rewriter.errors += 1;
        if std::mem::replace(&mut self.core.rewriter.has_reported, true) {
            return;
        }

        let text = format!("PG {pg}: a rewrite cannot read: {error}; run `nacre pg repair {pg}`");
        self.log_to_cluster(text.clone(), out);
        self.core.log(out, LogLevel::Error, text);
    }

    /// A walk that waits in a pause starts over later, if it would keep back a PG that must not wait.
    fn yield_walk(&mut self, pg: PgId) {
        if self.core.shared.fragmented.iter().any(|&id| self.frees_needed_space(id)) {
            self.core.shared.fragmented.insert(pg);
            self.core.rewriter.walk = None;
        }
    }

    /// Searches on from the last place. True if the store has begun to read a window. After an error,
    /// the walk goes on behind the damaged object, or with the next PG if this one cannot be listed.
    fn start_window(&mut self, cold_before_ms: u64) -> Result<bool, StoreError> {
        let Some((id, last)) = self.core.rewriter.walk.take() else { return Ok(false) };
        let (with, core) = (self.algorithm_of(id), &mut self.core);
        let Some(pg) = self.pgs.get(&id).filter(|pg| *pg.state() != State::Removing) else {
            return Ok(false);
        };
        let (first, end) = ObjectId::pg_key_range(id, pg.pg_num);
        let from = last.as_ref().map_or(first, |(object, _)| object.key());
        let objects = core.store.list(&from, true, &end, OBJECTS_PER_UNIT)?;

        for object in &objects {
            let offset = last.as_ref().filter(|last| last.0 == *object).map_or(0, |last| last.1);
            core.rewriter.walk = Some((id, Some((object.clone(), PASSED))));
            if offset == PASSED || !is_cold(&core.store, object, cold_before_ms)? {
                continue;
            }
            let Some(window) = core.store.find_scattered(object, offset, with)? else {
                with.map_or(Ok(()), |with| core.store.mark_compressed(object, with))?;
                continue;
            };

            core.rewriter.walk = Some((id, Some((object.clone(), window.end))));
            core.rewriter.window = Some((object.clone(), window.clone()));
            let token = core.tokens.issue(Purpose::Rewrite);
            let has_begun = core.store.begin_rewrite(token, object, window, with);
            if has_begun != Ok(true) {
                core.tokens.redeem(token);
            }
            return has_begun;
        }

        if objects.len() < OBJECTS_PER_UNIT {
            core.rewriter.walk = None;
        }
        Ok(false)
    }

    /// A window that cannot be read stays where it is, for a deep scrub to repair.
    pub(super) fn on_rewrite_read(
        &mut self,
        now: Instant,
        result: Result<Data, StoreError>,
        out: &mut Outbox<OsdEffect>,
    ) {
        if let Err(error) = &result
            && let Some(pg) =
                self.core.rewriter.window.as_ref().and_then(|it| self.map().object_pg(&it.0))
        {
            self.report_rewrite_error(pg, error, out);
        }
        self.core.rewriter.read = result.ok();
        self.finish_window(now, out);
    }

    /// Writes the window that was read, once its rows are in memory. The end of a fetch calls this again.
    pub(super) fn finish_window(&mut self, now: Instant, out: &mut Outbox<OsdEffect>) {
        let rewriter = &mut self.core.rewriter;
        let (Some(data), Some((object, window))) = (rewriter.read.take(), rewriter.window.clone())
        else {
            return self.end_rewrite_unit(now, out);
        };

        let mut fetching = rewriter.fetching;
        fetching.end();
        let work = |store: &dyn ObjectStore| store.rehearse_rewrite(&object, window.clone());
        let has_rows = self.core.ctx(now, out).has_rows(&mut fetching, Purpose::Rewrite, work);
        let core = &mut self.core;
        core.rewriter.fetching = fetching;
        if !has_rows {
            core.rewriter.read = Some(data);
            return;
        }

        let token = core.tokens.issue(Purpose::Rewrite);
        match core.store.finish_rewrite(token, &data) {
            Ok(blocks @ 1..) => core.shared.defragmented_bytes += blocks * BLOCK_U64,
            _ => {
                core.tokens.redeem(token);
                self.end_rewrite_unit(now, out);
            }
        }
    }

    /// Ends the unit, and joins the lane's queue for the next.
    pub(super) fn end_rewrite_unit(&mut self, now: Instant, out: &mut Outbox<OsdEffect>) {
        self.core.rewriter.is_busy = false;
        self.core.shared.budget.finish(now, CLAIM);
        self.rewrite_turn(now, out);
    }
}

#[cfg(test)]
mod tests;
