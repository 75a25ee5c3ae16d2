//! The program's allocator, with a cache of the buffers of large requests.
//!
//! glibc returns those to the kernel, so each request would fault its pages in again. The cache has
//! no lock, which a `fork` could leave taken.

use std::alloc::{GlobalAlloc, Layout, System};
use std::ptr::null_mut;
use std::sync::atomic::AtomicPtr;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};

/// The classes are powers of two from 128 KiB to 4 MiB, with room to align a payload.
const BYTES_MIN: usize = 128 << 10;
const CLASSES: usize = 6;
const SPARE_BYTES: usize = 4 << 10;
/// A class keeps at most so many buffers and bytes.
const SLOTS: usize = 16;
const CLASS_BYTES_MAX: usize = 16 << 20;

#[global_allocator]
pub static ALLOCATOR: Allocator = Allocator::new();

pub struct Allocator([[AtomicPtr<u8>; SLOTS]; CLASSES]);

fn class_of(layout: Layout) -> Option<usize> {
    if layout.size() < BYTES_MIN || layout.align() > 1 {
        return None;
    }
    (0..CLASSES).find(|&class| layout.size() <= layout_of(class).size())
}

fn layout_of(class: usize) -> Layout {
    Layout::array::<u8>((BYTES_MIN << class) + SPARE_BYTES).expect("it is small")
}

/// What the system's allocator is asked for.
fn rounded(layout: Layout) -> Layout {
    class_of(layout).map_or(layout, layout_of)
}

impl Allocator {
    const fn new() -> Allocator {
        Allocator([const { [const { AtomicPtr::new(null_mut()) }; SLOTS] }; CLASSES])
    }

    fn take(&self, class: usize) -> Option<*mut u8> {
        self.0[class].iter().map(|slot| slot.swap(null_mut(), Acquire)).find(|it| !it.is_null())
    }

    fn keep(&self, class: usize, start: *mut u8) -> bool {
        let mut slots = self.0[class].iter().take(CLASS_BYTES_MAX / (BYTES_MIN << class));
        slots.any(|slot| slot.compare_exchange(null_mut(), start, Release, Relaxed).is_ok())
    }

    /// Frees the cached buffers.
    pub fn trim(&self) {
        for class in 0..CLASSES {
            while let Some(start) = self.take(class) {
                // SAFETY: the slot owned this buffer, which has the layout of its class.
                unsafe { System.dealloc(start, layout_of(class)) };
            }
        }
    }
}

// SAFETY: each block comes from the system with its rounded layout, and has one owner or one slot.
unsafe impl GlobalAlloc for Allocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let kept = class_of(layout).and_then(|class| self.take(class));
        // SAFETY: the caller's layout is not empty.
        kept.unwrap_or_else(|| unsafe { System.alloc(rounded(layout)) })
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's layout is not empty.
        unsafe { System.alloc_zeroed(rounded(layout)) }
    }

    unsafe fn realloc(&self, start: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller promises a valid new layout, and a block with the old one.
        unsafe {
            let new = Layout::from_size_align_unchecked(size, layout.align());
            System.realloc(start, rounded(layout), rounded(new).size())
        }
    }

    unsafe fn dealloc(&self, start: *mut u8, layout: Layout) {
        if !class_of(layout).is_some_and(|class| self.keep(class, start)) {
            // SAFETY: the caller gives up the block, which was allocated with this layout.
            unsafe { System.dealloc(start, rounded(layout)) };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_is_reused_only_within_its_class_until_a_trim() {
        let cache = Allocator::new();
        let [small, largest, over] =
            [600 << 10, 1028 << 10, (1028 << 10) + 1].map(|it| Layout::array::<u8>(it).unwrap());
        // SAFETY: each block is freed once, with its layout.
        unsafe {
            let first = cache.alloc(small);
            cache.dealloc(first, small);
            let other = cache.alloc(over);
            assert_ne!(other, first);
            assert_eq!(cache.alloc(largest), first);
            cache.dealloc(first, largest);
            cache.dealloc(other, over);
        }
        cache.trim();
        assert!((0..CLASSES).all(|class| cache.take(class).is_none()));
    }
}
