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

/// An open file's failed direct writes since its last truncation: the furthest end of those that
/// certainly ended past the kernel's size, or 0.
#[derive(Default)]
pub struct FailedWrites(Cell<Option<u64>>);

impl FailedWrites {
    pub fn exist(&self) -> bool {
        self.0.get().is_some()
    }
}

/// A direct write that counts as failed when this is dropped, as when its caller is killed.
pub struct Attempt<'a> {
    sizes: &'a KernelSizes,
    failed: &'a FailedWrites,
    ino: u64,
    /// `None` once it has succeeded.
    end: Option<u64>,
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
        Attempt { sizes: self, failed, ino, end: Some(end) }
    }

    /// Whether a truncation from `actual` to `size` through a file with these failed writes only
    /// undoes them.
    pub fn is_undoing(&self, ino: u64, failed: &FailedWrites, actual: u64, size: u64) -> bool {
        let known = self.0.borrow().get(&ino).copied();
        // Another request of the failed write may have been the one past the kernel's size. In
        // doubt, data that the kernel has never seen stays.
        failed.0.take().zip(known).is_some_and(|(end, known)| {
            known.least <= size && (size < end || size < known.most && known.most < actual)
        })
    }
}

impl Attempt<'_> {
    pub fn succeed(mut self) {
        let end = self.end.take().unwrap_or(0);
        if let Some(bounds) = self.sizes.0.borrow_mut().get_mut(&self.ino) {
            bounds.most = bounds.most.max(end);
        }
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if let Some((end, known)) = self.end.zip(self.sizes.0.borrow().get(&self.ino)) {
            let past = if end > known.most { end } else { 0 };
            self.failed.0.set(self.failed.0.get().max(Some(past)));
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
        assert!(!sizes.is_undoing(1, &failed, 30, 0));
        drop(sizes.attempt(1, &failed, 40));
        assert!(sizes.is_undoing(1, &failed, 30, 0), "the second request of one write has failed");
        assert!(!sizes.is_undoing(1, &failed, 30, 0), "the kernel sends one");
        sizes.raised(1, 100);
        drop(sizes.attempt(1, &failed, 50));
        assert!(!sizes.is_undoing(1, &failed, 100, 10), "a write within the file is not undone");
        drop(sizes.attempt(1, &failed, 100));
        sizes.attempt(1, &failed, 200).succeed();
        assert!(sizes.is_undoing(1, &failed, 900, 100), "the first request has failed");
    }
}
