//! Settling: changes go from the journal to the objects they belong to, and the journal gets
//! shorter.
//!
//! ```text
//!  growing --16 MiB or 30 s--> sealed --durable--> written, object by object
//!      --> head --> segments go
//! ```
//!
//! The journal goes on in a new segment when a table is sealed: all that comes later lies from
//! there on, and all before it is no longer needed once the table is in place.

use super::{Effect, Mds, Purpose, Wait};
use crate::event::Task;
use crate::journal::Segment;
use crate::place::Place;
use crate::record::{HeadRecord, JournalRecord};
use crate::table::Changed;
use bytes::Bytes;
use nacre_types::Outbox;
use nacre_types::mutant;
use nacre_types::{Instant, Level};
use prost::Message as _;
use std::time::Duration;

const TABLE_BYTES: usize = 16 << 20;
const TABLE_AGE: Duration = Duration::from_secs(30);
/// Objects that are written at once: clients come first.
const SAVES_MAX: usize = 16;

/// A sealed table on its way to its objects.
#[derive(Debug)]
pub(super) struct Settling {
    /// Nothing of it is written before this batch is durable.
    needs: u64,
    left: Vec<Place>,
    running: usize,
    /// Where the journal begins once it is in place.
    tail: Segment,
}

impl Mds {
    pub(super) fn settle(&mut self, out: &mut Outbox<Effect>) {
        if self.settling.is_none() && self.head_level < self.level {
            // Counts as settling nothing, because heads are written one after the other.
            let tail = self.journal.segment;
            self.settling = Some(Settling { needs: 0, left: Vec::new(), running: 0, tail });
            self.write_head(Vec::new(), out);
        }
        // Replayed changes are dated zero, which is recent in a process that has just started.
        let is_old = |since| since == Instant::ZERO || self.now.since(since) >= TABLE_AGE;
        let due =
            self.table.growing_bytes() >= TABLE_BYTES || self.growing_since.is_some_and(is_old);
        if self.settling.is_none() && due && self.table.has_changes() {
            self.seal();
        }
        let Some(settling) = &mut self.settling else { return };
        if settling.needs > self.durable {
            return;
        }
        let mut tasks = Vec::new();
        while settling.running < SAVES_MAX
            && let Some(place) = settling.left.pop()
        {
            settling.running += 1;
            tasks.push(place);
        }
        for place in tasks {
            let changes = self.table.oldest().expect("a table is being settled");
            let what = match &changes[&place] {
                Changed::Gone => Task::RemoveObject(place),
                Changed::Rows(rows) => {
                    let rows = rows.iter().map(|(key, value)| (key.clone(), value.clone()));
                    Task::Save { place, rows: rows.collect() }
                }
            };
            self.start_task(Purpose::Save(place), what, out);
        }
    }

    fn seal(&mut self) {
        self.table.seal();
        self.growing_since = None;
        self.journal.next_segment();
        let needs = if self.open.is_empty() { self.journal.last } else { self.open_batch() };
        let places = self.table.oldest().expect("it was just sealed").keys().copied();
        let mut left: Vec<Place> = places.collect();
        if left.len() > 1 && mutant!(JournalCutEarly) {
            left.pop();
        }
        self.settling = Some(Settling { needs, left, running: 0, tail: self.journal.segment });
    }

    pub(super) fn saved(&mut self, place: Place, out: &mut Outbox<Effect>) {
        if let Some(loading) = self.loading.get_mut(&place) {
            loading.changed = true;
        }
        let Some(settling) = &mut self.settling else { return };
        settling.running -= 1;
        if settling.running > 0 || !settling.left.is_empty() {
            return;
        }
        // Only now may it be forgotten what the table said.
        let tail = settling.tail;
        self.table.settled();
        self.journals = vec![JournalRecord { run: tail.run, first: tail.number }];
        let needed = self.segments.split_off(&tail);
        let obsolete = std::mem::replace(&mut self.segments, needed).into_iter().collect();
        self.write_head(obsolete, out);
    }

    /// Says where the journal begins; what is obsolete then goes.
    fn write_head(&mut self, obsolete: Vec<Segment>, out: &mut Outbox<Effect>) {
        let what = Task::WriteHead(self.head());
        self.start_task(Purpose::Head { obsolete, level: self.level }, what, out);
    }

    /// From its next write on, the head closes the file system to releases below `level`.
    pub fn raise_level(&mut self, level: Level) {
        self.level = self.level.max(level);
    }

    pub(super) fn head(&self) -> Bytes {
        HeadRecord { format: self.level.get(), journals: self.journals.clone() }
            .encode_to_vec()
            .into()
    }

    pub(super) fn head_written(
        &mut self,
        obsolete: Vec<Segment>,
        level: Level,
        out: &mut Outbox<Effect>,
    ) {
        self.head_level = level;
        for segment in obsolete {
            self.start_task(Purpose::Forgotten, Task::RemoveJournal(segment), out);
        }
        // The next table is sealed only now: heads are written one after the other.
        self.settling = None;
        self.wake(Wait::Room);
    }
}

/// Whether a head can be read by this version.
pub(super) fn is_known(head: &HeadRecord) -> bool {
    (1..=Level::NEWEST.get()).contains(&head.format)
}
