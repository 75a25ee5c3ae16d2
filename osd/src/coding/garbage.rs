//! Finds shards without a user, and deletes them. No other code of a primary deletes a shard.

use crate::log::Entry;
use crate::objects::stripes::{self, Sharers};
use crate::pg::state::coding::{CallFor, Garbage};
use crate::pg::{Pg, PgContext};
use nacre_erasure::messages::{Body, Confirm, Delete, Reply};
use nacre_erasure::{StripeMap, shard_object};
use nacre_store::{ObjectStore, StoreError};
use nacre_types::{ObjectId, OsdId, RequestId, checksum, mutant, reached};
use nacre_wire::transaction::Op;
use nacre_wire::{Data, ErrorCode, Transaction};
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A later survey finds those that did not fit.
const SUSPECTS_MAX: usize = 8192;
/// The shards that are checked at once, and the time over which fewer are collected.
const BATCH: usize = 256;
const PERIOD: Duration = Duration::from_millis(500);
/// The log entries that are compared before a deletion.
const COMPARED_MAX: usize = 256;

/// The maps of a transaction's objects before it, and the bytes that it writes.
pub(crate) struct Before(Vec<(ObjectId, StripeMap)>, u64);

impl Pg {
    pub(crate) fn maps_before(&self, ctx: &PgContext<'_>, t: &Transaction) -> Option<Before> {
        self.coding.rules.as_ref()?;
        let with_map =
            |it: &ObjectId| (it.clone(), stripes::load(ctx.store, it).unwrap_or_default());
        let length = |op: &Op| if let Op::Write(on) | Op::Zero(on) = op { on.length } else { 0 };
        Some(Before(t.objects().iter().map(with_map).collect(), t.ops().iter().map(length).sum()))
    }

    /// Notes what a transaction has left to delete or to code.
    pub(crate) fn coding_on_write(&mut self, ctx: &PgContext<'_>, Before(maps, bytes): Before) {
        let Some(pool) = ctx.map.pool(self.id.pool) else { return };
        for (object, old) in maps {
            let new = stripes::load(ctx.store, &object).unwrap_or_default();
            let has =
                |map: &StripeMap, shards: &[_]| map.stripes.iter().any(|it| it.shards == shards);
            for dropped in old.stripes.iter().filter(|stripe| !has(&new, &stripe.shards)) {
                dropped.shards.iter().for_each(|it| self.suspect(&object, it.id, it.holder()));
                let running = self.coding.survey.as_ref().map(|survey| &survey.census);
                if !self.are_shards_clean()
                    || running.is_some_and(|it| it.degraded + it.misplaced > 0)
                {
                    self.survey_soon(ctx.now);
                }
            }
            for added in new.stripes.iter().filter(|stripe| !has(&old, &stripe.shards)) {
                self.note_layout(ctx, added);
            }
            let stat = ctx.store.stat(&object).ok().flatten().unwrap_or_default();
            let has_enough = bytes > 0 && stat.allocated_bytes >= pool.erasure_min_bytes();
            if has_enough || !old.stripes.is_empty() && old != new {
                self.coding.backlog.note_write(object.hash, bytes, ctx.now, pool);
                self.coding.wake(ctx.now + PERIOD);
            }
        }
    }

    /// Has a shard checked. `user` is an object that may have named it.
    pub(super) fn suspect(&mut self, user: &ObjectId, id: u64, holder: OsdId) {
        let coding = &mut self.coding;
        let Some(rules) = &coding.rules else { return };
        if coding.suspects.len() >= SUSPECTS_MAX {
            coding.has_lost_suspects = true;
            return;
        }
        coding.suspects.insert((shard_object(user, rules.shard_pool, id), holder));
        coding.wake(coding.collect_at);
    }

    pub(super) fn collect_garbage(&mut self, ctx: &mut PgContext<'_>) -> Result<(), StoreError> {
        let is_due = ctx.now >= self.coding.collect_at && !self.coding.suspects.is_empty();
        if self.coding.condemned.keys().next().is_none_or(|&it| it <= ctx.shared.marks.confirmed) {
            self.coding.deleted_at = ctx.now;
        }
        let has_room = self.coding.condemned.values().map(Vec::len).sum::<usize>() < SUSPECTS_MAX;
        if is_due && has_room && self.coding.garbage.is_none() {
            let shards = self.check_suspects(ctx)?;
            self.coding.garbage = self.log_garbage(ctx, shards);
        }
        if self.coding.suspects.len() < BATCH && std::mem::take(&mut self.coding.has_lost_suspects)
        {
            self.survey_soon(ctx.now);
        }
        let committed = self.writes.committed_to();
        if let Some(Garbage { entry, unconfirmed: count @ None, shards }) = &mut self.coding.garbage
            && *entry <= committed
        {
            let replicas = self.members.acting[1..].to_vec();
            *count = Some(replicas.len());
            let (entry, shards) =
                (entry.seq, shards.iter().map(|(shard, _)| shard.into()).collect());
            let confirm =
                Body::Confirm(Confirm { shards, entry, log_digests: self.log_digests(entry) });
            for osd in replicas {
                self.call(ctx, osd, (confirm.clone(), Data::default()), CallFor::Confirm);
            }
        }
        let is_safe = |it: &mut Garbage| it.unconfirmed == Some(0) || mutant!(ShardBarrierSkipped);
        if let Some(garbage) = self.coding.garbage.take_if(is_safe) {
            let mark = if mutant!(ShardBarrierSkipped) { 0 } else { ctx.shared.marks.request() };
            self.coding.condemned.entry(mark).or_default().extend(garbage.shards);
        }
        let mut deletes = BTreeMap::<OsdId, Delete>::new();
        let confirmed =
            self.coding.condemned.extract_if(..=ctx.shared.marks.confirmed, |_, _| true);
        for (shard, holder) in confirmed.flat_map(|(_, shards)| shards) {
            deletes.entry(holder).or_default().shards.push((&shard).into());
        }
        // The return of an OSD that is down starts a survey.
        deletes.retain(|&holder, _| ctx.map.is_up(holder));
        for (holder, delete) in deletes {
            for shards in delete.shards.chunks(BATCH) {
                let delete = Delete { shards: shards.to_vec() };
                reached("erasure: shards deleted");
                self.call(ctx, holder, (Body::Delete(delete), Data::default()), CallFor::Delete);
            }
        }
        if self.coding.garbage.is_some() {
            self.coding.wake(ctx.now + super::POLL);
        } else if has_room && !self.coding.suspects.is_empty() {
            self.coding.wake(self.coding.collect_at);
        } else if !has_room || !self.coding.condemned.is_empty() {
            self.coding.wake(ctx.now + PERIOD / 2);
        }
        Ok(())
    }

    /// Logs an entry that changes nothing, and that differs from any which deletes other shards.
    fn log_garbage(
        &mut self,
        ctx: &mut PgContext<'_>,
        shards: Vec<(ObjectId, OsdId)>,
    ) -> Option<Garbage> {
        let object = ObjectId { pool: self.id.pool, ..shards.first()?.0.head() };
        let ids = shards.iter().fold(0_u64, |sum, (shard, _)| sum.wrapping_add(shard.snap.0));
        let mut entry = Entry::answer(&object, self.next_version(ctx), RequestId::default());
        entry.answer = ids.to_le_bytes().to_vec().into();
        self.pipeline.await_source(object.clone());
        self.replicate(ctx, object, Transaction::new(self.id), vec![entry.encode()], None);
        Some(Garbage { shards, entry: entry.version, unconfirmed: None })
    }

    /// Of this interval's entries, from the one with this number backwards.
    fn log_digests(&self, last: u64) -> Vec<u32> {
        let entries = self.log.entries().rev().skip_while(|entry| entry.version.seq > last);
        let recent = entries.take_while(|entry| entry.version.epoch >= self.interval());
        let digest = |entry: &Entry| checksum::crc32(&entry.encode().encode_to_vec());
        recent.take(COMPARED_MAX).map(digest).collect()
    }

    /// A replica's reply, if its log is the primary's. A commit does not show that, because a primary
    /// that was restored with its memory uses versions again. The primary may also have lost an object.
    pub(crate) fn confirm_deletion(
        &self,
        store: &dyn ObjectStore,
        asked: &Confirm,
    ) -> Option<Reply> {
        let own = self.log_digests(asked.entry);
        if own.iter().zip(&asked.log_digests).map(|(a, b)| a == b).min() != Some(true) {
            return None;
        }
        let shards: Result<Vec<ObjectId>, _> = asked.shards.iter().map(|it| it.decode()).collect();
        let needed = self.named(store, &shards.ok()?).ok()?.into_iter().collect();
        Some(Reply { needed, ..Reply::default() })
    }

    pub(super) fn on_confirmed(&mut self, ctx: &mut PgContext<'_>, reply: &Reply) {
        let Some(mut garbage) = self.coding.garbage.take() else { return };
        if reply.code == ErrorCode::Ok as i32 {
            garbage.shards.retain(|(it, _)| {
                !reply.needed.contains(&it.snap.0) || mutant!(ShardMissingIgnored)
            });
            garbage.unconfirmed = garbage.unconfirmed.map(|count| count - 1);
            self.coding.garbage = Some(garbage);
        } else {
            self.coding.calls.retain(|_, call| call.purpose != CallFor::Confirm);
            self.coding.suspects.extend(garbage.shards);
        }
        self.kick(ctx);
    }

    /// Takes some suspects, and returns those that are neither pinned nor named by a map.
    fn check_suspects(
        &mut self,
        ctx: &PgContext<'_>,
    ) -> Result<Vec<(ObjectId, OsdId)>, StoreError> {
        let mut suspects = std::mem::take(&mut self.coding.suspects);
        let is_known = |(shard, _): &(ObjectId, OsdId)| {
            !self.misses_hash(shard.hash) || mutant!(ShardMissingIgnored)
        };
        let mut batch = Vec::from_iter(suspects.extract_if(.., is_known).take(BATCH));
        self.coding.suspects = suspects;
        self.coding.collect_at = ctx.now + if batch.len() < BATCH { PERIOD } else { PERIOD / 50 };
        let uploads = self.coding.uploads.values().filter(|_| !mutant!(ShardPinIgnored));
        let pinned = uploads.flat_map(|upload| &upload.stripes).flat_map(|stripe| &stripe.shards);
        let mut needed =
            self.named(ctx.store, &Vec::from_iter(batch.iter().map(|it| it.0.clone())))?;
        needed.extend(pinned.map(|shard| shard.id));
        batch.retain(|(shard, _)| !needed.contains(&shard.snap.0));
        Ok(batch)
    }

    /// The IDs of those shards that a map on this disk may name.
    fn named(
        &self,
        store: &dyn ObjectStore,
        shards: &[ObjectId],
    ) -> Result<BTreeSet<u64>, StoreError> {
        let mut named = BTreeSet::new();
        for shards in shards.chunk_by(|a, b| a.hash == b.hash) {
            let ids = BTreeSet::from_iter(shards.iter().map(|shard| shard.snap.0));
            let sharers = match Sharers::load(store, self.id.pool, shards[0].hash) {
                Err(StoreError::Corrupt(_)) => {
                    named.extend(ids);
                    continue;
                }
                sharers => sharers?.0,
            };
            let users = sharers
                .iter()
                .filter(|(it, _)| it.snap.is_head() || !mutant!(ShardClonesIgnored))
                .filter(|(it, _)| it.name == sharers[0].0.name || !mutant!(ShardSiblingsIgnored));
            named.extend(users.flat_map(|(_, map)| map.shards()).filter_map(|it| ids.get(&it.id)));
        }
        Ok(named)
    }
}
