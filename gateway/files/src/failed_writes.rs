//! Recognizing the truncation that the kernel sends after a failed `O_DIRECT` write.
//!
//! If such a write ends past the size that the kernel remembers, the kernel truncates the file to
//! that size, with the same request as for `ftruncate`. Another machine may have made the file
//! longer since, and its data must stay.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;

/// By inode, the size that the kernel was given last or has learned from a write here.
#[derive(Default)]
pub struct KernelSizes(RefCell<HashMap<u64, u64>>);

impl KernelSizes {
    pub fn given(&self, ino: u64, size: u64) {
        self.0.borrow_mut().insert(ino, size);
    }

    pub fn forget(&self, ino: u64) {
        self.0.borrow_mut().remove(&ino);
    }

    /// Whether a truncation to `size` through a file with these failed writes only undoes them.
    pub fn is_undoing(&self, ino: u64, failed: &FailedWrites, size: u64) -> bool {
        size < failed.0.take() && self.0.borrow().get(&ino).is_some_and(|&known| known <= size)
    }
}

/// The furthest end of an open file's direct writes that have failed or were cancelled.
#[derive(Default)]
pub struct FailedWrites(Cell<u64>);

/// A write that counts as failed when this is dropped.
pub struct Attempt<'a>(&'a FailedWrites, u64);

impl FailedWrites {
    pub fn attempt(&self, end: u64) -> Attempt<'_> {
        Attempt(self, end)
    }
}

impl Attempt<'_> {
    pub fn succeed(mut self) {
        self.1 = 0;
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        self.0.0.set(self.0.0.get().max(self.1));
    }
}
