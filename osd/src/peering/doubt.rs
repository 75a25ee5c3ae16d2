//! Copies whose last write the store may have dropped.
//!
//! After a crash, a store cannot tell a torn write from one that was acknowledged and then damaged. A
//! copy that may have lost one does not answer alone for the interval that it last started: the PG
//! waits for the members that are down (I2). If all have been heard, nobody can know more.
//!
//! ```text
//! the mount drops a record --> in doubt, also after restarts --(a later start is stored)--> trusted
//! ```

use crate::pg::{Pg, PgContext};
use nacre_extension::{DoubtfulLog, carrier};
use nacre_store::{DOUBT_KEY, ObjectStore, StoreError};
use nacre_types::{Feature, OsdId, reached};
use nacre_wire::Transaction;

impl Pg {
    pub(crate) fn load_doubt(&mut self, store: &dyn ObjectStore) -> Result<(), StoreError> {
        if store.meta_get(self.id, DOUBT_KEY)?.is_some() {
            reached("osd: a copy may have lost its last write");
            self.doubted_start = Some(self.info.last_epoch_started);
        }
        Ok(())
    }

    /// Stores the doubt with the info. A later start ends it, because that peering has heard enough.
    pub(crate) fn write_doubt(&mut self, t: &mut Transaction) {
        let Some(start) = self.doubted_start else { return };
        if start == self.info.last_epoch_started {
            // The child of a split has no mark of its own yet.
            t.meta_set(DOUBT_KEY, Vec::new());
        } else {
            self.doubted_start = None;
            t.meta_remove(vec![DOUBT_KEY.into()]);
        }
    }

    /// Tells the primary what this copy has, and whether its log may end too early.
    pub(crate) fn send_notify(&self, ctx: &mut PgContext<'_>, primary: OsdId) {
        let mut packet = ctx.packet(self.notify(ctx)).on(self.id);
        if let Some(start) = self.doubted_start {
            // The store marks PGs only at this level, and learns of it just before the osdmap.
            let doubt = DoubtfulLog { started: start.0 };
            packet = carrier::attach(packet, doubt, Feature::DoubtfulLogs.level())
                .expect("the field belongs to this message and level");
        }
        self.send_packet(ctx, primary, packet);
    }
}
