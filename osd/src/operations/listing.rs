//! Listing a PG's objects for a client, in hash order.

use crate::objects::listing;
use crate::pg::{Pg, PgContext};
use nacre_types::{Feature, ObjectId, mutant};
use nacre_wire::op::OsdOpReply;
use nacre_wire::{Data, ErrorCode};

impl Pg {
    pub(crate) fn list_objects(&mut self, ctx: &mut PgContext<'_>, id: u64) {
        let list = self.pipeline.get(id).and_then(|op| op.message.list.clone()).unwrap_or_default();
        let keys = ObjectId::pg_key_range(self.id, self.pg_num);
        match listing::page(&*ctx.store, &keys, &self.missing, &list) {
            Ok(mut page) => {
                // Without a cursor, a client goes on from the PG's end by its own map. Across a
                // split, that lies before objects which it has already listed.
                let may_split = ctx.map.has(Feature::PgSplit);
                if page.next.is_empty() && may_split && !mutant!(SplitListingRewinds) {
                    page.next = list.after.max(keys.1.into());
                }
                if let Some(op) = self.forget(ctx, id) {
                    let reply = OsdOpReply { list: Some(page), ..OsdOpReply::default() };
                    self.answer(ctx, &op, reply, Data::default());
                }
            }
            Err(error) => self.fail(ctx, id, ErrorCode::Io, &error.to_string()),
        }
    }
}
