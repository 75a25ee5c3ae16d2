//! Recognizing the truncation that the kernel sends after a failed `O_DIRECT` write.
//!
//! If such a write ends past the size that the kernel remembers, the kernel truncates the file to
//! that size, with the same request as for `ftruncate`. Another machine may have made the file
//! longer since, and its data must stay.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;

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

/// The furthest end of an open file's failed writes that the kernel is going to undo.
#[derive(Default)]
pub struct FailedWrites(Cell<u64>);

/// A direct write that counts as failed when this is dropped, as when its caller is killed.
pub struct Attempt<'a> {
    sizes: &'a KernelSizes,
    failed: &'a FailedWrites,
    ino: u64,
    end: u64,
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

    pub fn attempt<'a>(&'a self, ino: u64, failed: &'a FailedWrites, end: u64) -> Attempt<'a> {
        Attempt { sizes: self, failed, ino, end }
    }

    /// Whether a truncation to `size` through a file with these failed writes only undoes them.
    pub fn is_undoing(&self, ino: u64, failed: &FailedWrites, size: u64) -> bool {
        size < failed.0.take() && self.0.borrow().get(&ino).is_some_and(|known| known.least <= size)
    }
}

impl Attempt<'_> {
    pub fn succeed(self) {
        if let Some(bounds) = self.sizes.0.borrow_mut().get_mut(&self.ino) {
            bounds.most = bounds.most.max(self.end);
        }
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if self.sizes.0.borrow().get(&self.ino).is_some_and(|known| self.end > known.most) {
            self.failed.0.set(self.failed.0.get().max(self.end));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_truncation_after_a_failed_extending_write_is_the_kernels() {
        let (sizes, failed) = (KernelSizes::default(), FailedWrites::default());
        sizes.given(1, 0);
        sizes.attempt(1, &failed, 30).succeed();
        assert!(!sizes.is_undoing(1, &failed, 0));
        drop(sizes.attempt(1, &failed, 40));
        assert!(sizes.is_undoing(1, &failed, 0), "the second request of one write has failed");
        assert!(!sizes.is_undoing(1, &failed, 0), "the kernel sends one");
        sizes.raised(1, 100);
        drop(sizes.attempt(1, &failed, 50));
        assert!(!sizes.is_undoing(1, &failed, 10), "a write within the file is not undone");
    }
}
