//! Writes through the page cache that a read has overtaken.
//!
//! The kernel copies a write into its pages and unlocks them before it sends the request. If such a
//! page is dropped and read again before the write is buffered here, it has the old bytes. It must
//! then be dropped once more, and must not undo the write if a mapping has dirtied it meanwhile.

use super::Mount;
use super::nodes::Node;
use super::pages::overlap;
use bytes::Bytes;
use futures_util::future::select;
use nacre_types::Instant;
use std::collections::VecDeque;
use std::ops::Range;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// Reads that are remembered one by one. Older ones are merged.
const READS_MAX: usize = 16;
/// A write may keep its last page locked until its reply, if it covers only a part of it. Dropping
/// that page is awaited for this long.
const LOCKED_PAGE_WAIT: Duration = Duration::from_millis(20);

#[derive(Debug, Default)]
pub(super) struct Overtaken {
    /// The ranges of recent reads into the cache, and when each began.
    reads: VecDeque<(Range<u64>, Instant)>,
    /// Overtaken writes whose pages are being dropped, with their offsets.
    writes: Vec<(u64, Bytes)>,
}

impl Overtaken {
    pub(super) fn read(&mut self, range: Range<u64>, now: Instant) {
        if self.reads.len() >= READS_MAX
            && let (Some((oldest, _)), Some((next, _))) =
                (self.reads.pop_front(), self.reads.front_mut())
        {
            *next = next.start.min(oldest.start)..next.end.max(oldest.end);
        }
        self.reads.push_back((range, now));
    }

    /// All pages that were read so far are about to be dropped.
    pub(super) fn forget_reads(&mut self) {
        self.reads.clear();
    }

    /// Notes a write that the kernel may have copied at `since` or later. True if a read has
    /// overtaken it; [`Mount::drop_overtaken`] must follow then.
    pub(super) fn write(
        &mut self,
        offset: u64,
        data: &[u8],
        page_bytes: u64,
        since: Instant,
    ) -> bool {
        let range = offset..offset + data.len() as u64;
        self.writes.retain(|(at, older)| !overlap(&(*at..at + older.len() as u64), &range));
        let is_overtaken =
            self.reads.iter().any(|(read, at)| *at >= since && overlap(read, &range));
        if is_overtaken {
            let pages = offset / page_bytes * page_bytes..range.end.next_multiple_of(page_bytes);
            self.reads.retain(|(read, _)| read.start < pages.start || read.end > pages.end);
            self.writes.push((offset, Bytes::copy_from_slice(data)));
        }
        is_overtaken
    }
}

impl Node {
    /// Buffers overtaken writes again, over the pages in `range` that a mapping has written back.
    pub(super) fn restore_overtaken(&mut self, range: &Range<u64>) {
        for (at, data) in &self.pages.overtaken.writes {
            let (start, end) = (range.start.max(*at), range.end.min(at + data.len() as u64));
            if start < end {
                self.dirty.write(start, &data[(start - at) as usize..(end - at) as usize]);
            }
        }
    }
}

impl Mount {
    /// Drops the pages of a write that was overtaken.
    pub(super) async fn drop_overtaken(self: &Rc<Mount>, ino: u64, range: Range<u64>) {
        let page_bytes = self.page_bytes();
        let last_page = (range.end - 1) / page_bytes * page_bytes;
        let is_whole = range.start <= last_page && range.end == last_page + page_bytes;
        let mount = self.clone();
        let dropped = self.in_background(async move {
            mount.invalidate(ino, range.clone()).await;
            let is_other = |(at, _): &(u64, Bytes)| *at != range.start;
            mount.with_node(ino, |node| node.pages.overtaken.writes.retain(is_other));
            Ok(())
        });
        // It fails only with the mount, whose pages are all dropped then.
        if is_whole {
            let _ = dropped.await;
        } else {
            select(pin!(dropped), pin!(self.cluster.sleep(LOCKED_PAGE_WAIT))).await;
        }
    }
}
