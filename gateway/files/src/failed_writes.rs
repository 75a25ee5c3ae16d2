//! Recognizing the truncation that the kernel sends after a failed `O_DIRECT` write.
//!
//! If such a write ends past the size that the kernel remembers, the kernel truncates the file to
//! that size, with the same request as for `ftruncate`. Another machine may have made the file
//! longer since, and its data must stay.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::ops::Range;

/// Bounds of the kernel's size of a file. The kernel splits a direct write into requests, and
/// raises its size only if all of them succeed.
#[derive(Clone, Copy)]
struct Bounds {
    least: u64,
    most: u64,
}

/// By inode.
#[derive(Default)]
pub struct KernelSizes(RefCell<HashMap<u64, Bounds>>);

/// What has failed of an open file's last direct write.
#[derive(Clone, Copy, Default)]
pub struct Failures {
    /// The furthest end of the failed requests that ended past the kernel's size, or 0.
    past: u64,
    /// The end of the last series of adjacent requests, which may be one write.
    series_end: u64,
    has_series_failed: bool,
}

impl Failures {
    pub fn exist(self) -> bool {
        self.past > 0 || self.has_series_failed
    }
}

/// A direct write that counts as failed when this is dropped, as when its caller is killed.
pub struct Attempt<'a> {
    sizes: &'a KernelSizes,
    failures: &'a Cell<Failures>,
    ino: u64,
    end: u64,
    is_extending: bool,
    has_succeeded: bool,
}

impl KernelSizes {
    pub fn given(&self, ino: u64, size: u64) {
        self.0.borrow_mut().insert(ino, Bounds { least: size, most: size });
    }

    /// Notes a call after which the kernel's size is at least `end`.
    pub fn raised(&self, ino: u64, end: u64) {
        if let Some(bounds) = self.0.borrow_mut().get_mut(&ino) {
            *bounds = Bounds { least: bounds.least.max(end), most: bounds.most.max(end) };
        }
    }

    pub fn forget(&self, ino: u64) {
        self.0.borrow_mut().remove(&ino);
    }

    pub fn retain(&self, stays: impl Fn(u64) -> bool) {
        self.0.borrow_mut().retain(|&ino, _| stays(ino));
    }

    pub fn contains(&self, ino: u64) -> bool {
        self.0.borrow().contains_key(&ino)
    }

    /// Whether the kernel may have this size for the file.
    pub fn may_be(&self, ino: u64, size: u64) -> bool {
        self.0.borrow().get(&ino).is_some_and(|known| (known.least..=known.most).contains(&size))
    }

    pub fn attempt<'a>(
        &'a self,
        ino: u64,
        failures: &'a Cell<Failures>,
        range: Range<u64>,
    ) -> Attempt<'a> {
        let (before, end) = (failures.get(), range.end);
        // The kernel locks the file from an extending write until it has undone that.
        let before = if range.start == before.series_end { before } else { Failures::default() };
        failures.set(Failures { series_end: end, ..before });
        let is_extending = self.0.borrow().get(&ino).is_some_and(|known| end > known.most);
        Attempt { sizes: self, failures, ino, end, is_extending, has_succeeded: false }
    }

    /// What another process needs to recognize the truncation after these failures.
    pub fn export(&self, ino: u64, failures: Failures) -> [u64; 5] {
        let known = self.0.borrow().get(&ino).map(|known| (known.least, known.most));
        let (least, most) = known.unwrap_or_default();
        [least, most, failures.past, failures.series_end, failures.has_series_failed.into()]
    }

    pub fn import(&self, ino: u64, [least, most, past, series_end, failed]: [u64; 5]) -> Failures {
        self.0.borrow_mut().insert(ino, Bounds { least, most });
        Failures { past, series_end, has_series_failed: failed != 0 }
    }

    /// Whether a truncation from `actual` to `size` only undoes these failed writes.
    pub fn is_undoing(&self, ino: u64, failures: Failures, actual: u64, size: u64) -> bool {
        let Some(known) = self.0.borrow().get(&ino).copied() else { return false };
        // Another request of the failed write may have been the one past the kernel's size. In
        // doubt, data that the kernel has never seen stays.
        let may_be =
            failures.has_series_failed && size < failures.series_end && known.most < actual;
        known.least <= size && (size < failures.past || may_be)
    }
}

impl Attempt<'_> {
    pub fn succeed(mut self) {
        self.has_succeeded = true;
        if let Some(bounds) = self.sizes.0.borrow_mut().get_mut(&self.ino) {
            bounds.most = bounds.most.max(self.end);
        }
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if !self.has_succeeded {
            let before = self.failures.get();
            let past = before.past.max(if self.is_extending { self.end } else { 0 });
            self.failures.set(Failures { past, has_series_failed: true, ..before });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// After requests that succeed or fail, on a file of which the kernel knows 100 bytes.
    fn is_undoing(requests: &[(Range<u64>, bool)], actual: u64, size: u64) -> bool {
        let (sizes, failures) = (KernelSizes::default(), Cell::default());
        sizes.given(1, 0);
        sizes.raised(1, 100);
        let begin = |(range, succeeds): &(Range<u64>, bool)| {
            (sizes.attempt(1, &failures, range.clone()), *succeeds)
        };
        let attempts: Vec<_> = requests.iter().map(begin).collect();
        for (attempt, _) in attempts.into_iter().rev().filter(|(_, succeeds)| *succeeds) {
            attempt.succeed();
        }
        let is_undoing = sizes.is_undoing(1, failures.get(), actual, size);
        let successor = KernelSizes::default();
        let imported = successor.import(1, sizes.export(1, failures.get()));
        assert_eq!(successor.is_undoing(1, imported, actual, size), is_undoing);
        is_undoing
    }

    #[test]
    fn the_truncation_is_the_kernels_whichever_request_of_a_write_has_failed() {
        assert!(is_undoing(&[(900..910, false)], 900, 100));
        assert!(is_undoing(&[(900..910, true), (910..920, false)], 910, 100));
        assert!(is_undoing(&[(900..910, false), (910..920, true)], 920, 100));
        assert!(is_undoing(&[(0..100, false), (100..200, true)], 900, 100));
    }

    #[test]
    fn other_truncations_are_the_programs() {
        assert!(!is_undoing(&[(100..200, true)], 900, 100));
        assert!(!is_undoing(&[(0..50, false)], 900, 100));
        assert!(!is_undoing(&[(900..910, false)], 900, 10));
    }
}
