//! A client's operation waits for its index rows as it does for its data: it holds back what it
//! would hold back during a read from the disk, and then runs again.

use crate::objects::ops::{self, Execution};
use crate::pg::state::pipeline::Stage;
use crate::pg::{Pg, PgContext};
use crate::token::{PgRows, Purpose};
use nacre_store::ObjectStore;
use nacre_wire::Data;

impl Pg {
    /// Whether the operation can run now. If not, `on_op_rows` follows.
    pub(super) fn op_has_rows(&mut self, ctx: &mut PgContext<'_>, id: u64) -> bool {
        let (version, uploaded, map) =
            (self.next_version(ctx), self.uploaded(ctx, id), ctx.map.clone());
        let (Some(op), Some(pool)) = (self.pipeline.get(id), map.pool(self.id.pool)) else {
            return true;
        };
        let request = self.request(ctx, op, pool, version);
        let rehearse = |store: &dyn ObjectStore| match ops::execute_uploaded(
            store, &request, &op.reads, &uploaded,
        ) {
            Ok((Execution::Done(executed), _)) => {
                executed.mutation.iter().for_each(|it| store.rehearse_submit(&it.transaction));
            }
            Ok((Execution::NeedData(wanted), _)) => wanted.iter().for_each(|read| {
                store.rehearse_read(&read.object, read.offset..read.offset + read.length);
            }),
            Err(_) => {}
        };

        let mut fetching = op.fetching;
        let purpose = Purpose::Rows(self.id, PgRows::Op { op: id, interval: self.interval() });
        let has_rows = ctx.has_rows(&mut fetching, purpose, rehearse);
        let Some(op) = self.pipeline.get_mut(id) else { return true };
        op.fetching = fetching;
        if has_rows {
            return true;
        }

        op.stage = Stage::Reading { outstanding: 1, failed: None, plain: None };
        (op.wanted, op.arrived) = (Vec::new(), vec![None]);
        let (head, write) = (op.head(), op.write);
        let queue = self.pipeline.queue_of(&head);
        if write {
            queue.executing = true;
        } else {
            queue.readers += 1;
        }
        false
    }

    pub(crate) fn on_op_rows(&mut self, ctx: &mut PgContext<'_>, id: u64) {
        if self.pipeline.get_mut(id).is_some_and(|op| op.fetching.end()) {
            self.on_op_read(ctx, id, 0, Ok(Data::default()));
        }
    }
}
