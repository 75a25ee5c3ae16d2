//! Memory and places that peers can make this end give them, shared out among entities: however
//! greedy one is, however many sessions it has, the others find room.

use nacre_types::Shares;
use std::cell::RefCell;
use std::rc::Rc;
use tokio::sync::Notify;

pub(super) struct Budget {
    shares: RefCell<Shares<u64>>,
    freed: Notify,
}

impl Budget {
    /// A budget of `total` bytes or places, of which one entity alone gets half.
    pub fn new(total: usize) -> Rc<Budget> {
        Rc::new(Budget { shares: RefCell::new(Shares::new(total as u64)), freed: Notify::new() })
    }

    /// How much all entities hold together.
    pub fn used(&self) -> usize {
        self.shares.borrow().used() as usize
    }

    /// How much the entity of that tag holds.
    pub fn of(&self, who: u64) -> u64 {
        self.shares.borrow().of(&who)
    }

    /// `amount` for the entity of that tag; nothing if its share is less.
    pub fn take(self: &Rc<Budget>, who: u64, amount: usize) -> Option<Held> {
        let taken = self.shares.borrow_mut().take(&who, amount as u64);
        taken.then(|| Held { budget: self.clone(), who, amount })
    }

    /// The same, waiting until others of the same entity give back enough. `amount` must be less
    /// than half of the total.
    pub async fn wait(self: &Rc<Budget>, who: u64, amount: usize) -> Held {
        loop {
            let freed = self.freed.notified();
            if let Some(held) = self.take(who, amount) {
                return held;
            }
            freed.await;
        }
    }
}

/// Given back when dropped.
pub(super) struct Held {
    budget: Rc<Budget>,
    who: u64,
    amount: usize,
}

impl Held {
    /// How much of the budget this holds.
    pub fn amount(&self) -> usize {
        self.amount
    }

    /// Takes that much more; false if the share does not allow it.
    pub fn grow(&mut self, amount: usize) -> bool {
        let taken = self.budget.shares.borrow_mut().take(&self.who, amount as u64);
        self.amount += if taken { amount } else { 0 };
        taken
    }

    /// Gives back part of what is held. Unlike dropping, it wakes nobody who waits.
    pub fn shrink(&mut self, amount: usize) {
        self.amount -= amount;
        self.budget.shares.borrow_mut().give_back(&self.who, amount as u64);
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.shrink(self.amount);
        self.budget.freed.notify_waiters();
    }
}
