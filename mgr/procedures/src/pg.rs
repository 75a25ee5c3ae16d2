//! Listing PGs.

use nacre_admin::pg::{Ls, Pg};
use nacre_console::Context;

/// What the monitors know of the PGs, of one pool or of all. Long lists come in pages.
pub fn list(context: &Context, pool: Option<&str>) -> anyhow::Result<Vec<Pg>> {
    let (mut pgs, mut after) = (Vec::new(), None);
    loop {
        let page = context.ask(&Ls { pool: pool.map(String::from), after, ..Ls::default() })?;
        pgs.extend(page.pg_stats);
        after = page.next_after;
        if after.is_none() {
            return Ok(pgs);
        }
    }
}
