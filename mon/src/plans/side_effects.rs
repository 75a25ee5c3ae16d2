//! Warnings about what a change does to pools, besides moving their data.

use super::forecast::next_map;
use crate::commands::Failure;
use crate::draft::Draft;
use crate::leader::Memory;
use crate::pg_count::autoscaler;

pub(super) fn warnings(draft: &Draft<'_>, memory: &Memory) -> Result<Vec<String>, Failure> {
    let (next, mut warnings) = (next_map(draft)?, Vec::new());
    let goals = autoscaler::goals_after(draft, &next, memory);
    for (id, pool) in next.pools() {
        let name = &pool.name;
        if let Some(goal) = goals.get(&id) {
            warnings.push(format!(
                "the autoscaler then splits pool '{name}' into {goal} PGs, which can move more data \
                 and cannot be reverted"
            ));
        }
        let is_resized = draft.state.osdmap.pool(id).is_some_and(|old| old.size != pool.size);
        if is_resized && pool.size == pool.min_size {
            warnings.push(format!("one failed OSD then stops I/O to pool '{name}'"));
        }
    }
    Ok(warnings)
}
