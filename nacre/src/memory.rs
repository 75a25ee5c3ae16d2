//! Keeps the resident memory of small processes small.

#![allow(unsafe_code)]

use std::ops::Range;
use std::sync::OnceLock;

const HUGE_PAGE_BYTES: usize = 2 << 20;
/// An idle daemon's heap is scattered over less than this.
const HEAP_START_BYTES: usize = 32 << 20;

/// Chooses whether the start of the heap gets huge pages, which the rest always does. The first
/// call must come before much is allocated.
pub fn use_huge_pages_from_start(is_used: bool) {
    static START: OnceLock<usize> = OnceLock::new();
    let start: usize = *START.get_or_init(|| {
        let early: Box<u8> = std::hint::black_box(Box::new(0));
        std::ptr::from_ref::<u8>(&early).addr() / HUGE_PAGE_BYTES * HUGE_PAGE_BYTES
    });
    let advice: libc::c_int = if is_used { libc::MADV_HUGEPAGE } else { libc::MADV_NOHUGEPAGE };
    // SAFETY: neither advice changes the contents of any memory, whatever is mapped there.
    unsafe { libc::madvise(start as *mut libc::c_void, HEAP_START_BYTES, advice) };
}

/// The allocator asks for huge pages, which can triple the resident size of a small heap.
pub fn disable_huge_pages() {
    let (on, unused): (libc::c_ulong, libc::c_ulong) = (1, 0);
    // SAFETY: this operation takes only integers, and does not change the contents of any memory.
    unsafe { libc::prctl(libc::PR_SET_THP_DISABLE, on, unused, unused, unused) };
}

/// Unmaps the code that has run so far, such as the parsers of all commands. What is needed again
/// returns from the page cache.
pub fn release_startup_code() {
    let maps: String = std::fs::read_to_string("/proc/self/maps").unwrap_or_default();
    for code in maps.lines().filter_map(code_range) {
        // SAFETY: the range maps a file and was never writable, so its contents stay the same.
        unsafe { libc::madvise(code.start as *mut libc::c_void, code.len(), libc::MADV_DONTNEED) };
    }
}

fn code_range(line: &str) -> Option<Range<usize>> {
    let (range, _) = line.split_once(" r-xp ").filter(|(_, rest)| rest.contains(" /"))?;
    let (start, end) = range.split_once('-')?;
    Some(usize::from_str_radix(start, 16).ok()?..usize::from_str_radix(end, 16).ok()?)
}
