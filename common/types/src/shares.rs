//! Something of which there is only so much, shared out among those who ask for it: memory for what
//! waits, places in a table.

use std::collections::BTreeMap;

/// Who holds how much.
///
/// One may take more as long as no less is left for the others than it holds itself. Alone it gets
/// half of all there is; the more are greedy, the less each gets; and whoever comes next always
/// finds something.
#[derive(Clone, Debug)]
pub struct Shares<K> {
    total: u64,
    used: u64,
    /// One holder is kept here instead of in `held`, also while it has nothing. It would otherwise
    /// enter and leave the map with each request.
    first: Option<(K, u64)>,
    held: BTreeMap<K, u64>,
}

impl<K: Ord + Clone> Shares<K> {
    /// Shares out `total`, in whatever unit the caller counts; nobody holds anything yet.
    pub fn new(total: u64) -> Shares<K> {
        Shares { total, used: 0, first: None, held: BTreeMap::new() }
    }

    /// Takes `amount` for `who`; false, and nothing taken, if that is more than its share.
    #[must_use]
    pub fn take(&mut self, who: &K, amount: u64) -> bool {
        if amount == 0 {
            return true;
        }
        let after = self.of(who).saturating_add(amount);
        let left = self.left().saturating_sub(amount);
        if after > left {
            return false;
        }
        self.charge(who, amount);
        true
    }

    /// Notes what `who` has already, whatever its share.
    pub fn charge(&mut self, who: &K, amount: u64) {
        self.used += amount;
        if let Some(held) = self.held_by(who) {
            *held += amount;
        } else if self.first.as_ref().is_none_or(|(_, held)| *held == 0) {
            self.first = Some((who.clone(), amount));
        } else if amount > 0 {
            self.held.insert(who.clone(), amount);
        }
    }

    fn held_by(&mut self, who: &K) -> Option<&mut u64> {
        match &mut self.first {
            Some((first, held)) if first == who => Some(held),
            _ => self.held.get_mut(who),
        }
    }

    /// Whether `who` holds more than is left for the others.
    pub fn is_over(&self, who: &K) -> bool {
        self.of(who) > self.left()
    }

    /// What `take` gave is free again.
    pub fn give_back(&mut self, who: &K, amount: u64) {
        if amount == 0 {
            return;
        }
        let held = self.held_by(who).expect("only who took something gives it back");
        *held = held.checked_sub(amount).expect("nobody gives back more than it took");
        if *held == 0 && !self.held.is_empty() {
            self.held.remove(who);
        }
        self.used -= amount;
    }

    /// How much `who` holds; 0 if nothing.
    pub fn of(&self, who: &K) -> u64 {
        match &self.first {
            Some((first, held)) if first == who => *held,
            _ => self.held.get(who).copied().unwrap_or(0),
        }
    }

    /// How much all hold together. Only `charge` can bring it above the total.
    pub fn used(&self) -> u64 {
        self.used
    }

    fn left(&self) -> u64 {
        self.total.saturating_sub(self.used)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_greedy_leave_room_for_others() {
        let mut shares = Shares::new(1000);
        while shares.take(&"a", 10) {}
        assert_eq!(shares.of(&"a"), 500);
        while shares.take(&"b", 10) {}
        assert_eq!(shares.of(&"b"), 250);
        assert!(shares.take(&"c", 125) && !shares.take(&"c", 1));
        shares.give_back(&"a", 500);
        assert_eq!((shares.of(&"a"), shares.used()), (0, 375));
        assert!(shares.take(&"c", 10), "what one gives back is there for all");
    }

    #[test]
    fn what_is_there_already_counts() {
        let mut shares = Shares::new(1000);
        shares.charge(&"a", 500);
        assert!(!shares.is_over(&"a"));
        shares.charge(&"a", 1);
        assert!(shares.is_over(&"a") && !shares.is_over(&"b") && !shares.take(&"a", 1));
        shares.charge(&"a", 1000);
        assert!(!shares.take(&"b", 1));
        shares.give_back(&"a", 1501);
        assert_eq!(shares.used(), 0);
    }

    #[test]
    fn sizes_that_nobody_has_take_nothing() {
        let mut shares = Shares::new(1000);
        assert!(shares.take(&1, 0) && !shares.take(&1, u64::MAX));
        assert_eq!(shares.used(), 0);
    }
}
