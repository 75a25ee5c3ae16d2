//! Keeps the resident memory of the operator and of jobs small.

#![allow(unsafe_code)]

use std::ops::Range;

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
