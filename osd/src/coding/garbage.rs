//! Finds shards without a user, and deletes them (E4). No other code of a primary deletes a shard.
//!
//! # When a shard may be deleted
//!
//! A shard becomes a *suspect* when a map drops it, when its upload ends, or when a survey finds it
//! on a holder but in no map. That is only a hint, and most uploads end with their shards in use.
//! The active primary deletes a suspect only after all these steps have succeeded in one interval.
//! [`BatchStage`] has the diagram.
//!
//! 1. **Check.** No upload pins the shard, no member misses an object of its hash, and no map of
//!    that hash on the primary names it. An ID enters a map only from a pin or from another map of
//!    the hash (E3), so no later write can name the shard. It stays garbage, however long the other
//!    steps take, provided that the primary's maps are really the PG's. The other steps prove that.
//! 2. **Log** an empty entry, and wait until it has committed on all members. The write that
//!    dropped the shard has then committed too, so peering cannot roll it back. A primary that has
//!    been replaced without knowing it cannot commit the entry.
//! 3. **Confirm.** Every replica compares the end of its log with the primary's, and checks its own
//!    maps. A primary that was restored from a VM snapshot does not know the shards that it wrote
//!    after that snapshot, and takes them for garbage. It also uses log versions again, so a
//!    replica can take its entry for a resend and acknowledge it. The content of the logs shows
//!    the truth.
//! 4. **Condemn.** Wait until the monitors have recorded a new mark of this OSD. A mark is a
//!    counter that an OSD raises and the monitors remember, so they notice an OSD that has gone
//!    back in time. This exposes a restored primary whose replicas agree with it because they do
//!    not know of the newer interval either. Without a monitor quorum, no batch passes this step.
//! 5. **Delete.** The holder obeys only the PG's primary, as its own osdmap has it.
//!
//! Giving up at any step is safe: the shard stays, and a later survey finds it again.
//!
//! A holder removes shards on its own only if their whole pool has been deleted, or belongs to a
//! history that the operator has discarded. That is in `machine/shards.rs`.

use super::POLL;
use crate::log::Entry;
use crate::objects::stripes::Sharers;
use crate::pg::state::coding::{Batch, BatchStage, CallFor, HeldShard, shard_id};
use crate::pg::{Pg, PgContext};
use crate::token::PgRows;
use nacre_erasure::messages::{Body, Confirm, Delete, Reply};
use nacre_erasure::shard_object;
use nacre_store::{ObjectStore, StoreError};
use nacre_types::{Instant, ObjectId, OsdId, RequestId, checksum, mutant, reached};
use nacre_wire::{Data, ErrorCode, ObjectName, Transaction};
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The most suspects, and the most condemned shards. A later survey finds those that did not fit.
const SHARDS_MAX: usize = 8192;
/// The most shards in one batch, and in one request to a holder.
const BATCH_MAX: usize = 256;
/// Each batch costs a commit, so suspects are collected for this long unless they fill one.
const PERIOD: Duration = Duration::from_millis(500);
/// The most log entries that a replica compares before a deletion.
const COMPARED_MAX: usize = 256;

/// Whether two logs have the same entries, as far back as both lists of digests go. A log that has
/// nothing to compare proves nothing.
fn logs_agree(own: &[u32], primary: &[u32]) -> bool {
    let common = own.len().min(primary.len());
    common > 0 && own[..common] == primary[..common]
}

impl Pg {
    /// Queues a shard for the check. `user` is an object that may have named it.
    pub(super) fn suspect(&mut self, user: &ObjectId, id: u64, holder: OsdId) {
        let coding = &mut self.coding;
        let Some(rules) = &coding.rules else { return };
        if coding.garbage.suspects.len() >= SHARDS_MAX {
            coding.garbage.has_overflowed = true;
            return;
        }

        let object = shard_object(user, rules.shard_pool, id);
        coding.garbage.suspects.insert(HeldShard { object, holder });
        coding.wake(coding.garbage.check_at);
    }

    /// Takes every step that is possible now. Only one batch at a time is in steps 1 to 3.
    pub(super) fn collect_garbage(&mut self, ctx: &mut PgContext<'_>) -> Result<(), StoreError> {
        assert!(self.is_active() && self.is_primary(), "E4: only an active primary deletes");

        let garbage = &mut self.coding.garbage;
        if garbage.condemned.first().is_none_or(|it| it.is_deletable(ctx.shared.marks.confirmed)) {
            garbage.progress_at = ctx.now;
        }

        let has_room = garbage.condemned_shards() < SHARDS_MAX;
        let is_due = !garbage.suspects.is_empty() && ctx.now >= garbage.check_at;
        if is_due && has_room && garbage.batch.is_none() && self.suspects_have_rows(ctx) {
            let batch = self.check_suspects(ctx)?;
            self.log_batch(ctx, batch);
        }
        self.request_confirmations(ctx);
        self.condemn_confirmed(ctx);
        self.delete_condemned(ctx);

        self.schedule_collection(ctx.now, has_room);
        Ok(())
    }

    /// If they have not, the check is due again a moment later.
    fn suspects_have_rows(&mut self, ctx: &mut PgContext<'_>) -> bool {
        let suspects = self.coding.garbage.suspects.iter().take(BATCH_MAX);
        let (pool, hashes) = (self.id.pool, BTreeSet::from_iter(suspects.map(|it| it.object.hash)));
        let has_rows = self.step_has_rows(ctx, PgRows::Garbage, |store| {
            hashes.iter().for_each(|&hash| drop(Sharers::load(store, pool, hash)));
        });
        if !has_rows {
            self.coding.garbage.check_at = ctx.now + PERIOD / 50;
        }
        has_rows
    }

    /// Step 1: takes some suspects, and returns those that are neither pinned nor named by a map.
    /// The others are forgotten, because their release or a later survey finds them again.
    fn check_suspects(&mut self, ctx: &PgContext<'_>) -> Result<Batch, StoreError> {
        // A missing object's map may name the shard, so such suspects wait for its recovery.
        let mut suspects = std::mem::take(&mut self.coding.garbage.suspects);
        let has_all_maps =
            |it: &HeldShard| !self.misses_hash(it.object.hash) || mutant!(ShardMissingIgnored);
        let mut shards = Vec::from_iter(suspects.extract_if(.., has_all_maps).take(BATCH_MAX));
        self.coding.garbage.suspects = suspects;

        let pause = match shards.len() {
            BATCH_MAX.. => PERIOD / 50,
            _ if self.pressure(ctx).is_tight => PERIOD / 5,
            _ => PERIOD,
        };
        self.coding.garbage.check_at = ctx.now + pause;

        let objects = Vec::from_iter(shards.iter().map(|shard| shard.object.clone()));
        let mut needed = self.named_by_maps(ctx.store, &objects)?;
        if !mutant!(ShardPinIgnored) {
            needed.extend(self.coding.uploads.values().flat_map(|it| it.shards()).map(|it| it.id));
        }

        shards.retain(|shard| !needed.contains(&shard_id(&shard.object)));
        Ok(Batch::checked(shards))
    }

    /// Step 2: logs an entry that changes no object.
    fn log_batch(&mut self, ctx: &mut PgContext<'_>, mut batch: Batch) {
        let Some(first) = batch.shards.first() else { return };
        let object = ObjectId { pool: self.id.pool, ..first.object.head() };

        // With the sum of the IDs, the entry differs from one that a restored primary has logged
        // under the same version for other shards.
        let ids = batch.shards.iter().map(|shard| shard_id(&shard.object));
        let mut entry = Entry::answer(&object, self.next_version(ctx), RequestId::default());
        entry.answer = ids.fold(0, u64::wrapping_add).to_le_bytes().to_vec().into();

        // Awaiting the object gives this PG a turn as soon as the entry has committed.
        self.pipeline.await_source(object.clone());
        self.replicate(ctx, object, Transaction::new(self.id), vec![entry.encode()], None);

        batch.enter(BatchStage::Logged { entry: entry.version });
        self.coding.garbage.batch = Some(batch);
    }

    /// Step 3 begins: once the entry has committed, asks every replica whether it agrees.
    fn request_confirmations(&mut self, ctx: &mut PgContext<'_>) {
        let Some(batch) = &mut self.coding.garbage.batch else { return };
        let BatchStage::Logged { entry } = batch.stage() else { return };
        if entry > self.writes.committed_to() {
            return;
        }

        // The next peering may choose the log and the maps of any acting member.
        let replicas = self.members.acting[1..].to_vec();
        batch.enter(BatchStage::Confirming { replicas_left: replicas.len() });

        let shards = batch.shards.iter().map(|shard| ObjectName::from(&shard.object)).collect();
        let log_digests = self.log_digests(entry.seq);
        let confirm = Body::Confirm(Confirm { shards, entry: entry.seq, log_digests });
        for osd in replicas {
            self.call(ctx, osd, (confirm.clone(), Data::default()), CallFor::Confirm);
        }
    }

    /// Step 3 on a replica: `None` refuses the whole batch. A reply lists the shards that this
    /// replica's maps still name, as they do if the primary's disk has lost an object.
    pub(crate) fn confirm_deletion(
        &self,
        store: &dyn ObjectStore,
        request: &Confirm,
    ) -> Option<Reply> {
        if !logs_agree(&self.log_digests(request.entry), &request.log_digests) {
            return None;
        }

        let shards: Result<Vec<_>, _> = request.shards.iter().map(ObjectName::decode).collect();
        let needed = self.named_by_maps(store, &shards.ok()?).ok()?;
        Some(Reply { needed: needed.into_iter().collect(), ..Reply::default() })
    }

    /// Step 3 goes on: a replica has replied, or its call has expired.
    pub(super) fn on_confirmed(&mut self, ctx: &mut PgContext<'_>, reply: &Reply) {
        let garbage = &mut self.coding.garbage;
        let Some(batch) = &mut garbage.batch else { return };
        let BatchStage::Confirming { replicas_left } = batch.stage() else { return };

        if reply.code == ErrorCode::Ok as i32 {
            if !mutant!(ShardMissingIgnored) {
                batch.shards.retain(|shard| !reply.needed.contains(&shard_id(&shard.object)));
            }
            batch.enter(BatchStage::Confirming { replicas_left: replicas_left - 1 });
        } else {
            // The shards start over. The other replicas' replies must not count for the next batch.
            garbage.suspects.extend(batch.shards.drain(..));
            garbage.batch = None;
            self.coding.calls.retain(|_, call| call.purpose != CallFor::Confirm);
        }

        self.kick(ctx);
    }

    /// Step 4: once all replicas have confirmed, requests a mark that this OSD does not have yet.
    fn condemn_confirmed(&mut self, ctx: &mut PgContext<'_>) {
        let is_confirmed = |batch: &mut Batch| {
            batch.stage() == BatchStage::Confirming { replicas_left: 0 }
                || mutant!(ShardBarrierSkipped)
        };
        let Some(batch) = self.coding.garbage.batch.take_if(is_confirmed) else { return };

        let mark = if mutant!(ShardBarrierSkipped) { 0 } else { ctx.shared.marks.request() };
        self.coding.garbage.condemn(batch, mark);
    }

    /// Step 5: tells the holders to delete the shards whose mark the monitors have recorded.
    fn delete_condemned(&mut self, ctx: &mut PgContext<'_>) {
        let is_deletable = |batch: &mut Batch| batch.is_deletable(ctx.shared.marks.confirmed);
        let mut by_holder = BTreeMap::<OsdId, Vec<ObjectName>>::new();
        for batch in self.coding.garbage.condemned.extract_if(.., is_deletable) {
            for HeldShard { object, holder } in batch.shards {
                by_holder.entry(holder).or_default().push(ObjectName::from(&object));
            }
        }

        // A holder that is down keeps its shards. Its return starts a survey, which finds them.
        by_holder.retain(|&holder, _| ctx.map.is_up(holder));
        for (holder, shards) in by_holder {
            for shards in shards.chunks(BATCH_MAX) {
                reached("erasure: shards deleted");
                let delete = Body::Delete(Delete { shards: shards.to_vec() });
                self.call(ctx, holder, (delete, Data::default()), CallFor::Delete);
            }
        }
    }

    /// Requests the next turn, and a survey for the suspects that did not fit once there is room.
    fn schedule_collection(&mut self, now: Instant, has_room: bool) {
        let garbage = &mut self.coding.garbage;
        if garbage.suspects.len() < BATCH_MAX && std::mem::take(&mut garbage.has_overflowed) {
            self.survey_soon(now);
        }

        let garbage = &self.coding.garbage;
        let next_turn = if garbage.batch.is_some() {
            now + POLL
        } else if has_room && !garbage.suspects.is_empty() {
            garbage.check_at
        } else if !has_room || !garbage.condemned.is_empty() {
            // No event tells a PG that the monitors have recorded a mark.
            now + POLL / 2
        } else {
            return;
        };
        self.coding.wake(next_turn);
    }

    /// The checksums of this interval's log entries, from the one numbered `last` backwards.
    fn log_digests(&self, last: u64) -> Vec<u32> {
        let entries = self.log.entries().rev().skip_while(|entry| entry.version.seq > last);
        let recent = entries.take_while(|entry| entry.version.epoch >= self.interval());
        let digest = |entry: &Entry| checksum::crc32(&entry.encode().encode_to_vec());
        recent.take(COMPARED_MAX).map(digest).collect()
    }

    /// The IDs of those of `shards` that a map on this disk names, or may name. Every object of the
    /// shard's hash counts: heads, their snapshots, and the objects of cloned images.
    fn named_by_maps(
        &self,
        store: &dyn ObjectStore,
        shards: &[ObjectId],
    ) -> Result<BTreeSet<u64>, StoreError> {
        let mut named = BTreeSet::new();
        for shards in shards.chunk_by(|a, b| a.hash == b.hash) {
            let ids = BTreeSet::from_iter(shards.iter().map(shard_id));
            let sharers = match Sharers::load(store, self.id.pool, shards[0].hash) {
                Ok(Sharers(sharers)) => sharers,
                // A map that does not decode could name any shard of its hash.
                Err(StoreError::Corrupt(_)) => {
                    named.extend(ids);
                    continue;
                }
                Err(error) => return Err(error),
            };

            for (object, map) in &sharers {
                if mutant!(ShardClonesIgnored) && !object.snap.is_head() {
                    continue;
                }
                if mutant!(ShardSiblingsIgnored) && object.name != sharers[0].0.name {
                    continue;
                }
                named.extend(map.shards().map(|shard| shard.id).filter(|id| ids.contains(id)));
            }
        }
        Ok(named)
    }
}

#[cfg(test)]
mod tests {
    use super::logs_agree;

    #[test]
    fn logs_agree_only_if_they_have_entries_and_all_are_equal() {
        assert!(logs_agree(&[1, 2], &[1, 2, 3]));
        assert!(logs_agree(&[1, 2, 3], &[1]));
        assert!(!logs_agree(&[1, 9, 3], &[1, 2, 3]));
        assert!(!logs_agree(&[], &[1]));
        assert!(!logs_agree(&[1], &[]));
    }
}
