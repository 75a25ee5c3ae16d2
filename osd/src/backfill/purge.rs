//! Making room: a target that is too full to be filled first gives up what it should not have.
//!
//! ```text
//!   refused: too full ─> list a window ─> remove what is not here ─> next window ... ─> ask again
//! ```
//!
//! Without this, an OSD full of what was deleted while it was away would wait for space that only
//! its backfill makes. The mark stays where it is: what lies behind it is compared once more when
//! the backfill runs, so that nothing depends on what is removed here, or is not.

use crate::pg::{Pg, PgContext};
use nacre_types::OsdId;

impl Pg {
    /// Something was removed here, and these targets are not told yet: they may have it.
    pub(crate) fn backfill_removed<'a>(&mut self, untold: impl IntoIterator<Item = &'a OsdId>) {
        for osd in untold {
            if let Some(backfill) = self.backfills.get_mut(osd) {
                backfill.note_removal();
            }
        }
    }

    /// The target has refused to be filled. Does nothing if the last time did not help and nothing
    /// was removed since.
    pub(crate) fn backfill_purge(&mut self, ctx: &mut PgContext<'_>, osd: OsdId) {
        if self.backfills.get_mut(&osd).is_some_and(|backfill| backfill.purge(ctx.now)) {
            self.ask_target(ctx, osd);
        }
    }

    /// What was found of a window has gone: on to the next one, or back to waiting for the target's
    /// slot.
    pub(super) fn purge_removed(&mut self, ctx: &mut PgContext<'_>, osd: OsdId) {
        let Some(backfill) = self.backfills.get_mut(&osd) else { return };
        match backfill.purge_removed(ctx.now) {
            None => self.ask_target(ctx, osd),
            Some(true) => {
                self.gate_ask_again(osd);
                ctx.requests.kick.insert(self.id);
            }
            Some(false) => {}
        }
    }
}
