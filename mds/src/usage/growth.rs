//! Totals as users see them: with the sizes that writers have announced and not yet reported.
//!
//! An announcement is kept in memory only, and decides nothing. Its bytes are reserved already.

use super::{ancestors, links, totals};
use crate::record::TotalsRecord;
use crate::view::{Step, View};

/// The totals of a directory. A growing file whose inode is not cached shows with its report.
pub fn shown_totals(view: &mut View<'_>, dir: u64) -> Step<TotalsRecord> {
    let (mut totals, holds) = (totals(view, dir)?, view.holds);
    totals.ctime = totals.ctime.max(links::ctime_floor(view)?);
    for growth in holds.growing() {
        if let Ok(inode) = view.inode(growth.ino)
            && ancestors(view, &inode).is_ok_and(|all| all.contains(&dir))
        {
            let added = growth.size.min(inode.limit).saturating_sub(inode.size);
            let sum = if inode.nlink > 0 { &mut totals.bytes } else { &mut totals.unlinked };
            *sum = sum.saturating_add(added);
            totals.reserved = totals.reserved.saturating_sub(added);
            totals.ctime = totals.ctime.max(growth.ctime);
        }
    }
    Ok(totals)
}
