//! A call that arrives between the two steps of a handover completes it, instead of waiting for the
//! mover. That takes three reads and one write, which all calls of a worker share.

use super::Tree;
use crate::Result;
use crate::chores::Chore;
use futures_util::future::{FutureExt as _, LocalBoxFuture, Shared, WeakShared};
use nacre_index::{Mover, Reason};
use std::cell::RefCell;
use std::collections::BTreeMap;

type Opening = LocalBoxFuture<'static, Result<u64>>;

/// By target and source. Unlike a lock, a shared future goes on when its first caller stalls.
pub(super) type Openings = RefCell<BTreeMap<(u64, u64), WeakShared<Opening>>>;

impl Tree {
    /// Opens `target` if `source` has handed keys over to it. Returns the range to call next.
    pub(super) fn open(&self, target: u64, source: u64) -> Shared<Opening> {
        let mut openings = self.inner.openings.borrow_mut();
        openings.retain(|_, opening| opening.upgrade().is_some_and(|it| it.peek().is_none()));
        if let Some(opening) = openings.get(&(target, source)).and_then(WeakShared::upgrade) {
            return opening;
        }
        let tree = self.clone();
        let opening = async move {
            match tree.complete_handover(target, source).await {
                // The move is over, or another gateway is completing it.
                Err(error) if error.is(Reason::NoRange) || error.is_race() => Ok(target),
                result => result,
            }
        };
        let opening = opening.boxed_local().shared();
        openings.extend(opening.downgrade().map(|weak| ((target, source), weak)));
        opening
    }

    async fn complete_handover(&self, target: u64, source: u64) -> Result<u64> {
        let moved = self.header(source).await?.moved;
        let Some(moved) = moved.filter(|moved| moved.offer.to == target) else { return Ok(source) };
        if let Some(mut mover) = Mover::assist(source, moved, &self.header(target).await?) {
            self.drive_until(&mut mover, Mover::is_cleaning_up).await?;
            self.inner.chores.add(Chore::FinishMove(self.clone(), mover));
        }
        Ok(target)
    }
}
