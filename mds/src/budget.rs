//! One cache budget for all trees of a server.
//!
//! A tree may use what the others leave, and always an equal share. If it claims its share while
//! the budget is used up, the trees that are above theirs shrink at their next step.

use std::cell::Cell;
use std::rc::Rc;

#[derive(Debug)]
pub(crate) struct CacheBudget {
    bytes_max: usize,
    used_bytes: Cell<usize>,
    trees: Cell<usize>,
}

/// One tree's part of the budget, until it is dropped.
#[derive(Debug)]
pub(crate) struct CacheShare {
    budget: Rc<CacheBudget>,
    used_bytes: usize,
}

impl CacheBudget {
    pub fn new(bytes_max: usize) -> Rc<CacheBudget> {
        Rc::new(CacheBudget { bytes_max, used_bytes: Cell::new(0), trees: Cell::new(0) })
    }

    pub fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    pub fn join(self: &Rc<Self>) -> CacheShare {
        self.trees.update(|count| count + 1);
        CacheShare { budget: self.clone(), used_bytes: 0 }
    }
}

impl CacheShare {
    /// Records what the tree uses, and returns what it may use.
    pub fn update(&mut self, used_bytes: usize) -> usize {
        let budget = &self.budget;
        let others = budget.used_bytes.get() - std::mem::replace(&mut self.used_bytes, used_bytes);
        budget.used_bytes.set(others + used_bytes);
        budget.bytes_max.saturating_sub(others).max(budget.bytes_max / budget.trees.get())
    }
}

impl Drop for CacheShare {
    fn drop(&mut self) {
        self.update(0);
        self.budget.trees.update(|count| count - 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tree_uses_what_others_leave_and_yields_their_share() {
        let budget = CacheBudget::new(100);
        let (mut first, mut second) = (budget.join(), budget.join());
        assert_eq!(first.update(100), 100);
        assert_eq!(second.update(30), 50);
        assert_eq!(first.update(100), 70);
        assert_eq!(second.update(50), 50);
        assert_eq!(first.update(70), 50);
        drop(second);
        assert_eq!(first.update(50), 100);
    }
}
