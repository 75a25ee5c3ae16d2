//! Removing data that nobody can reach any more.
//!
//! A removal is noted in the same batch as what made it necessary, and begins when that is durable.
//! An inode without a name waits until nobody has it open.

use super::requests::{CUT, PURGE};
use super::{Effect, Mds, Purpose, Wait};
use crate::event::Task;
use crate::execute::{forget, settle_writer};
use crate::place::{CHUNK_INODES, Place, key};
use crate::record::{is_directory, is_file};
use crate::view::Stop;
use bytes::Bytes;
use nacre_types::Outbox;
use nacre_wire::errno::EIO;
use std::collections::{BTreeMap, BTreeSet};

/// Removals at once: clients come first.
const PURGES_MAX: usize = 32;

#[derive(Debug, Default)]
pub(super) struct Purges {
    /// Old generations of files: up to where they have data, and the batch that says so.
    data: BTreeMap<(u64, u64), (u64, u64)>,
    /// Inodes without a name, and the batch that says so.
    orphans: BTreeMap<u64, u64>,
    /// Those of them that may have become free.
    candidates: BTreeSet<u64>,
    /// Those of them whose data is gone.
    emptied: BTreeSet<u64>,
    running: usize,
}

/// A removal under way.
#[derive(Clone, Copy, Debug)]
pub(super) enum Purging {
    Data { ino: u64, generation: u64 },
    Inode(u64),
}

impl Purges {
    /// A removal has failed. Its row stays, and the next server tries again.
    pub(super) fn left(&mut self) {
        self.running -= 1;
    }

    /// A row of the purge objects has changed.
    pub(super) fn noted(&mut self, key: &[u8], value: Option<&Bytes>, batch: u64) {
        let (Some(ino), Some(generation)) = (key::number(key), key.get(8..).and_then(key::number))
        else {
            return;
        };
        match (generation, value) {
            (u64::MAX, Some(_)) => {
                self.orphans.insert(ino, batch);
                self.candidates.insert(ino);
            }
            (u64::MAX, None) => drop(self.orphans.remove(&ino)),
            (_, Some(end)) => {
                let end = key::number(end).unwrap_or(0);
                self.data.insert((ino, generation), (end, batch));
            }
            (_, None) => {}
        }
    }

    /// Somebody holds less of an inode than before.
    pub(super) fn look_at(&mut self, ino: u64) {
        if self.orphans.contains_key(&ino) {
            self.candidates.insert(ino);
        }
    }

    pub(super) fn look_at_all(&mut self) {
        self.candidates = self.orphans.keys().copied().collect();
    }
}

impl Mds {
    pub(super) fn purge(&mut self, out: &mut Outbox<Effect>) {
        while self.purges.running < PURGES_MAX {
            let durable = self.durable;
            let ready = self.purges.data.iter().find(|(_, (_, batch))| *batch <= durable);
            let Some((&(ino, generation), &(to, _))) = ready else { break };
            self.purges.data.remove(&(ino, generation));
            self.purges.running += 1;
            // A clone hides what it inherits, or a scrub could rebuild the file from that.
            let what = Task::RemoveData { ino, generation, from: 0, to };
            self.start_task(Purpose::Purge(Purging::Data { ino, generation }), what, out);
        }
        // Who has not come back yet may have any of them open.
        if self.holds.any_absent() {
            return;
        }
        let mut at = 0;
        while self.purges.running < PURGES_MAX
            && let Some(&ino) = self.purges.candidates.range(at..).next()
        {
            at = ino + 1;
            match self.purges.orphans.get(&ino) {
                Some(&batch) if batch > self.durable => continue,
                Some(_) if !self.holds.is_held(ino) => self.purge_inode(ino, out),
                _ => {}
            }
            self.purges.candidates.remove(&ino);
        }
    }

    fn purge_inode(&mut self, ino: u64, out: &mut Outbox<Effect>) {
        let (inode, ..) = self.try_out(0, |view| view.find_inode(ino));
        let is_emptied = inode.is_ok() && self.purges.emptied.remove(&ino);
        match inode {
            // The orphan row is damage, which a scrub repairs.
            Ok(Some(inode)) if inode.nlink > 0 => {}
            Ok(Some(inode))
                if !is_emptied && is_file(&inode) && inode.limit.max(inode.size) > 0 =>
            {
                self.purges.orphans.remove(&ino);
                self.purges.running += 1;
                let to = inode.limit.max(inode.size);
                let what = Task::PurgeData { ino, generation: inode.generation, to };
                self.start_task(Purpose::Purge(Purging::Inode(ino)), what, out);
            }
            Ok(_) => {
                self.purges.orphans.remove(&ino);
                self.purges.running += 1;
                self.purged(Purging::Inode(ino));
            }
            Err(Stop::Load(places)) => {
                self.load(places[0], out);
                self.wait(Wait::Load(places[0]), (PURGE.0, ino));
            }
            // Damaged: what it had is found by nobody but a scrub.
            Err(_) => {}
        }
    }

    /// The data is gone, and so may be what led to it.
    pub(super) fn purged(&mut self, purging: Purging) {
        self.purges.running -= 1;
        let (result, outcome, _) = self.try_out(0, |view| {
            match purging {
                Purging::Data { ino, generation } => {
                    view.set(Place::of_purge(ino), key::purge(ino, generation), None);
                }
                Purging::Inode(ino) => {
                    view.set(Place::of_purge(ino), key::orphan(ino), None);
                    let place = Place::of_inode(ino);
                    let Some(inode) = view.find_inode(ino)? else { return Ok(()) };
                    let own = key::inode(ino)..key::inode(ino + 1);
                    let rows: Vec<Bytes> =
                        view.rows(place)?.range(own).map(|(key, _)| key.clone()).collect();
                    for key in rows {
                        view.set(place, key, None);
                    }
                    forget(view, &inode);
                }
            }
            Ok(())
        });
        if let (Err(Stop::Load(_)), Purging::Inode(ino)) = (result, purging) {
            // The inode was dropped from memory meanwhile: it goes when it has been read.
            self.purges.emptied.insert(ino);
            return self.purges.noted(&key::orphan(ino), Some(&Bytes::new()), 0);
        }
        self.commit(outcome);
        if let Purging::Inode(ino) = purging {
            self.end_chunk(ino);
        }
    }

    /// Numbers are not used again: an object whose inodes are all gone goes with them.
    pub(super) fn end_chunk(&mut self, ino: u64) {
        let place = Place::of_inode(ino);
        if !self.table.rows(place).is_some_and(|rows| rows.is_empty()) {
            return;
        }
        let main = self.table.rows(Place::Main).expect("the main object is always there");
        let of_sessions = main.range(key::numbers(0)..=key::numbers(u64::MAX)).map(|row| row.1);
        let mut nexts = of_sessions.chain(main.get(key::NEXT_INODE)).filter_map(|v| key::number(v));
        if !nexts.any(|next| Place::of_inode(next) == place && !next.is_multiple_of(CHUNK_INODES)) {
            let ended = vec![place];
            self.commit(crate::view::Outcome { ended, ..Default::default() });
        }
    }

    /// What a lost writer has left past a file's end.
    pub(super) fn cut(&mut self, ino: u64, out: &mut Outbox<Effect>) {
        if self.cutting.contains(&ino) {
            return;
        }
        let (inode, ..) = self.try_out(0, |view| view.inode(ino));
        let Ok(inode) = inode else { return self.wake(Wait::Cut(ino)) };
        assert!(!is_directory(&inode), "only files have data");
        self.cutting.insert(ino);
        let what = Task::RemoveData {
            ino,
            generation: inode.generation,
            from: inode.size,
            to: inode.limit,
        };
        self.start_task(Purpose::Cut(ino), what, out);
    }

    /// What lies past the end cannot be removed: whoever needs the file is told so.
    pub(super) fn not_cut(&mut self, ino: u64) {
        self.cutting.remove(&ino);
        for request in self.waits.remove(&Wait::Cut(ino)).into_iter().flatten() {
            self.refuse(request, EIO, 0);
        }
    }

    pub(super) fn was_cut(&mut self, ino: u64, out: &mut Outbox<Effect>) {
        let (result, outcome, _) = self.try_out(0, |view| settle_writer(view, ino));
        if let Err(Stop::Load(places)) = result {
            // It was dropped from memory meanwhile.
            self.load(places[0], out);
            return self.wait(Wait::Load(places[0]), (CUT, ino));
        }
        self.cutting.remove(&ino);
        self.commit(outcome);
        self.wake(Wait::Cut(ino));
    }
}
