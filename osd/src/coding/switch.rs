//! The last step of a job: the objects that still have what it has read get new maps.
//!
//! Clients have gone on writing since the job's read, so the maps are loaded again. Each object
//! changes in an ordinary logged write, which keeps the version that clients see.

use super::slice;
use crate::log::Entry;
use crate::objects::ops::{INFO_ATTR, load_versioned};
use crate::objects::stripes::{self, Plan, Recode, Sharers};
use crate::pg::state::coding::{JobStage, Owner};
use crate::pg::{Pg, PgContext, Readiness};
use nacre_erasure::{Blocks, Stripe, StripeMap};
use nacre_store::StoreError;
use nacre_types::{BLOCK, EVersion, Feature, ObjectId, mutant, reached};
use nacre_wire::messages::LogKind;
use nacre_wire::op::Extent;
use nacre_wire::{Data, Transaction};

/// The objects that get copies of their own from one job, if they cannot share the blocks. Further
/// jobs serve the other users.
const COPIES_MAX: usize = 4;

/// What happens to one object.
struct Switch {
    object: ObjectId,
    transaction: Transaction,
    /// The range of its replicas that changes, which recovery has to copy.
    extent: Option<Extent>,
}

/// What a job has made of its blocks.
#[derive(Clone, Copy)]
enum Output<'a> {
    Stripe(&'a Stripe),
    Replicas(&'a Data),
}

/// Removes the stripes that a recode replaces from a map, and returns the blocks that they served.
/// A stripe stays if the object uses a block of it that the job has not read. After a rescue or
/// defragmenting, it then keeps only those.
fn take_sources(map: &mut StripeMap, recode: &Recode) -> Blocks {
    if recode.is_rescue || recode.is_defragmenting {
        let common = |read: &Stripe| {
            Some(map.stripes.iter().find(|own| own.shards == read.shards)?.used & read.used)
        };
        let taken = recode.stripes.iter().filter_map(common).fold(Blocks::default(), |a, b| a | b);
        taken.ranges(recode.window).for_each(|(start, end)| _ = map.release(start, end));
        return taken;
    }

    let is_replaced = |own: &mut Stripe| {
        recode
            .stripes
            .iter()
            .any(|read| read.shards == own.shards && (own.used - read.used).is_empty())
    };
    map.stripes.extract_if(.., is_replaced).fold(Blocks::default(), |all, stripe| all | stripe.used)
}

/// The range from the first of some blocks to the last.
fn span(window: u32, blocks: Blocks) -> Option<Extent> {
    let (offset, end) = blocks.ranges(window).reduce(|(offset, _), (_, end)| (offset, end))?;
    Some(Extent { offset, length: end - offset })
}

/// Gives an object the blocks that this job has `written` to others, and returns those that are left.
fn share_written(
    transaction: &mut Transaction,
    object: &ObjectId,
    window: u32,
    mut blocks: Blocks,
    written: &[(ObjectId, Blocks)],
) -> Blocks {
    for (source, has) in written {
        let common = blocks & *has;
        if !common.is_empty() {
            reached("erasure: shared in the replicas");
            let extent = |(offset, end): (u64, u64)| Extent { offset, length: end - offset };
            transaction.share(source, object, common.ranges(window).map(extent).collect());
            blocks = blocks - common;
        }
    }
    blocks
}

impl Pg {
    /// Returns false if an object cannot be written now. Then none has changed.
    pub(super) fn switch_maps(&mut self, ctx: &mut PgContext<'_>) -> Result<bool, StoreError> {
        let Some(job) = &self.coding.job else { return Ok(true) };
        let sharers = Sharers::load(ctx.store, self.id.pool, job.hash)?;
        let output = match job.stage() {
            JobStage::Buffered(data) => Output::Replicas(data),
            _ => Output::Stripe(self.stripe_of_job()),
        };

        let (mut moved_blocks, mut defragmented_bytes) = (0, 0);
        let switches = match &job.plan {
            Plan::Recode(recode) => {
                if recode.is_defragmenting {
                    reached("erasure: defragmented");
                    defragmented_bytes = recode.blocks().bytes();
                }
                self.recoded(ctx, recode, job.read_at, sharers, output)?
            }
            Plan::Replace { stripe, moves, .. } => {
                moved_blocks = moves.len() * stripe.rows();
                self.replaced(sharers, stripe, self.stripe_of_job())
            }
        };

        // If only some users switched, the old and the new stripe would both have to be kept.
        if switches.iter().any(|it| self.ready_to_write(ctx, &it.object.head()) != Readiness::Ready)
        {
            return Ok(false);
        }

        self.recovery.recovered_bytes += (moved_blocks * BLOCK) as u64;
        ctx.shared.defragmented_bytes += defragmented_bytes;
        for switch in switches {
            self.log_switch(ctx, switch)?;
        }
        Ok(true)
    }

    fn stripe_of_job(&self) -> &Stripe {
        let upload = self.coding.uploads.get(&Owner::Job).expect("E3: a new stripe is pinned");
        assert!(upload.is_durable(), "E2: a stripe enters a map only when it is durable");
        &upload.stripes[0]
    }

    fn log_switch(&mut self, ctx: &mut PgContext<'_>, switch: Switch) -> Result<(), StoreError> {
        let Switch { object, mut transaction, extent } = switch;
        let Some((info, shown)) = load_versioned(ctx.store, &object)? else { return Ok(()) };

        let version = self.next_version(ctx);
        let entry = Entry {
            modified_ms: ctx.wall_ms,
            extents: extent.into_iter().collect(),
            whole: false,
            omap_changed: false,
            ..Entry::new(LogKind::Modify, object.clone(), version, info.version())
        };

        transaction.set_attr(&object, INFO_ATTR, info.numbered(version).to_attr_with(shown));
        self.replicate(ctx, object.head(), transaction, vec![entry.encode()], None);
        Ok(())
    }

    /// E3: `new` keeps some IDs of `old`, so it enters only maps that name those now. If none does,
    /// they may have been deleted already.
    fn replaced(&self, sharers: Sharers, old: &Stripe, new: &Stripe) -> Vec<Switch> {
        reached("erasure: shards replaced");

        let mut switches = Vec::new();
        for (object, mut map) in sharers.0 {
            let Some(stripe) = map.stripes.iter_mut().find(|it| it.shards == old.shards) else {
                continue;
            };
            stripe.shards = new.shards.clone();

            let mut transaction = Transaction::new(self.id);
            stripes::save(&mut transaction, &object, &map);
            switches.push(Switch { object, transaction, extent: None });
        }
        switches
    }

    /// The replicated blocks that nothing has written since `read_at`. If the log cannot tell,
    /// there are none.
    fn unwritten(&self, recode: &Recode, read_at: EVersion) -> Blocks {
        let Some(changes) = self.log.changes_of(&recode.user, read_at) else {
            return Blocks::default();
        };

        let mut blocks = recode.replicated;
        for entry in changes {
            if entry.whole || entry.kind != LogKind::Modify {
                return Blocks::default();
            }
            for extent in entry.extents.iter().filter(|_| !mutant!(RecodeIgnoresWrites)) {
                let end = extent.offset.saturating_add(extent.length);
                blocks = blocks - Blocks::touching(recode.window, extent.offset, end);
            }
        }
        blocks
    }

    fn recoded(
        &self,
        ctx: &PgContext<'_>,
        recode: &Recode,
        read_at: EVersion,
        sharers: Sharers,
        output: Output<'_>,
    ) -> Result<Vec<Switch>, StoreError> {
        let window = recode.window;
        let packed = recode.blocks();
        let unwritten = self.unwritten(recode, read_at);

        // A replica can share the blocks of another object only if it has that. One that misses
        // any clone of it, even a deleted one, is not sent its write.
        let is_everywhere = |object: &ObjectId| {
            let has = |&osd: &_| {
                self.is_whole_at(osd, object)
                    && self.backfill_ships(osd, object)
                    && !self.peer_lacks(osd, object)
            };
            self.replicas().iter().all(has)
        };
        let may_share = matches!(output, Output::Replicas(_))
            && ctx.map.has(Feature::CodedUpkeep)
            && sharers.0.iter().all(|(object, _)| is_everywhere(object));
        let mut written: Vec<(ObjectId, Blocks)> = Vec::new();

        let mut switches = Vec::new();
        for (object, mut map) in sharers.0 {
            // Another object has the content that was read only where it shares the disk blocks.
            let mut replicated = unwritten;
            if object != recode.user && !unwritten.is_empty() {
                let shared = ctx.store.shared_ranges(&recode.user, &object)?;
                replicated = unwritten & Blocks::inside(window, shared.iter());
            }

            // A write takes its blocks out of the map, so those that are left are unchanged too.
            let used = replicated | take_sources(&mut map, recode);
            if used.is_empty() {
                continue;
            }

            let mut transaction = Transaction::new(self.id);
            let extent = match output {
                Output::Stripe(new) => {
                    reached(if switches.is_empty() {
                        "erasure: recoded"
                    } else {
                        "erasure: shared"
                    });
                    map.stripes.push(Stripe { used, ..new.clone() });
                    for (start, end) in replicated.ranges(window) {
                        transaction.zero(&object, start, end - start);
                    }
                    span(window, replicated)
                }
                Output::Replicas(_) if !may_share && switches.len() >= COPIES_MAX => break,
                Output::Replicas(data) => {
                    reached("erasure: written to the replicas");
                    let own = share_written(&mut transaction, &object, window, used, &written);
                    for (run, (start, _)) in own.runs().zip(own.ranges(window)) {
                        let blocks = packed.rank(run.start)..packed.rank(run.end);
                        transaction.write(&object, start, slice(data, blocks));
                    }
                    written.extend((may_share && !own.is_empty()).then(|| (object.clone(), own)));
                    span(window, used)
                }
            };

            stripes::save(&mut transaction, &object, &map);
            switches.push(Switch { object, transaction, extent });
        }
        Ok(switches)
    }
}
