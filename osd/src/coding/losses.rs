//! Lists all that cannot be read in a PG: unfound objects, and the blocks of stripes with too few
//! shards.

use crate::objects::stripes;
use crate::pg::{Pg, PgContext};
use nacre_admin::osd_daemon::losses::{Unreadable, UnreadablePage};
use nacre_erasure::Shard;
use nacre_maps::OsdInfo;
use nacre_types::{BLOCK_U64, ObjectId, RangeSet};
use nacre_wire::ErrorCode;
use std::collections::BTreeSet;

/// The objects that one page looks at. Their rows lie together in the index.
const PAGE_OBJECTS: usize = 256;

fn unreadable(object: &ObjectId, ranges: Option<Vec<(u64, u64)>>, may_return: bool) -> Unreadable {
    let (namespace, name) = (object.namespace.clone(), object.name.clone());
    let clone_id = (!object.snap.is_head()).then_some(object.snap.0);
    Unreadable { namespace, name, is_clone: clone_id.is_some(), clone_id, ranges, may_return }
}

/// The blocks of an object that lie in data shards which are `lacking`. A shard that is only damaged
/// counts whole, until a rescue has taken its readable blocks. If the map cannot be loaded, no block
/// of the object can be read.
fn lost_blocks(
    ctx: &PgContext<'_>,
    object: &ObjectId,
    lacking: &BTreeSet<u64>,
) -> Option<Unreadable> {
    let is_away = |shard: &&Shard| {
        ctx.map.osd(shard.holder()).is_some_and(|it| !it.up && OsdInfo::may_return(it))
    };

    let Ok(map) = stripes::load(ctx.store, object) else {
        return Some(unreadable(object, None, true));
    };

    let (mut ranges, mut may_return) = (RangeSet::new(), true);
    for stripe in map.stripes {
        let is_lacking = |shard: &&Shard| lacking.contains(&shard.id);
        let lost = stripe.shards.iter().filter(is_lacking).filter(|it| !is_away(it)).count();
        for piece in
            stripe.pieces(stripe.used).iter().filter(|it| is_lacking(&&stripe.shards[it.shard]))
        {
            ranges.insert(piece.offset, piece.offset + piece.rows.len() as u64 * BLOCK_U64);
            may_return &=
                stripe.shards.len() - lost >= stripe.k || is_away(&&stripe.shards[piece.shard]);
        }
    }
    (!ranges.is_empty()).then(|| unreadable(object, Some(ranges.iter().collect()), may_return))
}

impl Pg {
    /// Looks at the next objects whose keys follow `after`.
    pub(crate) fn unreadable_page(
        &self,
        ctx: &PgContext<'_>,
        after: &[u8],
    ) -> Result<UnreadablePage, (ErrorCode, String)> {
        let census = self.coding.census.as_ref();
        if census.is_none() && self.coding.rules.is_some() {
            return Err((ErrorCode::Busy, format!("PG {} is still locating its shards", self.id)));
        }
        let lacking = census.map(|it| &it.unfound_shards).filter(|ids| !ids.is_empty());

        // An unfound object need not exist on this disk.
        let (first, end) = self.key_range(ctx);
        let from = after.max(&first).min(&end);
        let stored = match lacking {
            Some(_) => ctx.store.list(from, from != after, &end, PAGE_OBJECTS),
            None => Ok(Vec::new()),
        };
        let mut objects =
            BTreeSet::from_iter(stored.map_err(|it| (ErrorCode::Io, it.to_string()))?);
        let unfound = self.recovery.unfound.iter().filter(|object| object.key().as_slice() > after);
        objects.extend(unfound.take(PAGE_OBJECTS).cloned());

        let may_return = !self.absent(ctx).is_empty();
        let describe = |object: &ObjectId| match self.recovery.unfound.contains(object) {
            true => Some(unreadable(object, None, may_return)),
            false => lost_blocks(ctx, object, lacking?),
        };
        Ok(UnreadablePage {
            objects: objects.iter().take(PAGE_OBJECTS).filter_map(describe).collect(),
            next: objects.iter().nth(PAGE_OBJECTS - 1).map(ObjectId::key),
            is_partial: census.is_some_and(|it| it.is_partial),
        })
    }
}
