//! An image's blocks, and what each has to be: every block says which it is and which write brought
//! it.

use super::{ORDER, RETRY_PAUSE, Shared, full};
use bytes::Bytes;
use nacre_client::image::OpenOptions;
use nacre_client::{ErrorCode, Image, OpError, Pool};
use nacre_types::{RangeSet, Rng};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

pub(super) const BLOCK: u64 = 4096;
pub(super) const BLOCKS: u64 = 64;
/// Objects are small, so that a run sees many and requests cross their ends.
const OBJECT_BLOCKS: u64 = (1 << ORDER) / BLOCK;
const BLOCKS_PER_REQUEST_MAX: u64 = 6;

/// A snapshot, and the number of each block's latest write before it.
pub(super) struct Taken {
    pub(super) name: String,
    writes: Vec<u64>,
}

/// One at a time uses them, so a read sees what was acknowledged, neither more nor less.
pub(super) struct Blocks {
    pub(super) image: Image,
    /// Number of each block's latest write; 0 if there was none.
    writes: Vec<u64>,
    /// Of the image's latest write. Images of one family have ranges of their own.
    latest: u64,
    /// Writes that were discards, of all images of the family: they leave zeroes.
    discards: Discards,
    history: Shared,
}

type Discards = Rc<RefCell<BTreeSet<u64>>>;

impl Blocks {
    pub(super) fn new(image: Image, history: Shared) -> Blocks {
        Blocks {
            image,
            writes: vec![0; BLOCKS as usize],
            latest: 0,
            discards: Discards::default(),
            history,
        }
    }

    /// Those of an image that was cloned at a snapshot; `id` is no other clone's.
    pub(super) fn cloned(&self, image: Image, snapshot: &Taken, id: u64) -> Blocks {
        let (discards, history) = (self.discards.clone(), self.history.clone());
        Blocks { image, writes: snapshot.writes.clone(), latest: id << 32, discards, history }
    }

    /// The image was rolled back.
    pub(super) fn go_on_from(&mut self, snapshot: &Taken) {
        self.writes.clone_from(&snapshot.writes);
    }

    pub(super) async fn write(&mut self, rng: &mut Rng) -> Result<(), String> {
        let (first, count) = range(rng);
        self.latest += 1;
        let content: Vec<u8> =
            (first..first + count).flat_map(|block| encode(block, self.latest)).collect();
        let content = Bytes::from(content);
        let mut result = self.image.write(first * BLOCK, content.clone()).await;
        while full(&result) {
            self.image.pool().cluster().sleep(RETRY_PAUSE).await;
            result = self.image.write(first * BLOCK, content.clone()).await;
        }
        self.written(first, count, result).map_err(|why| format!("writing {why}"))
    }

    /// Discards or zeroes blocks, which counts as a write of theirs.
    pub(super) async fn discard(&mut self, rng: &mut Rng) -> Result<(), String> {
        // Of whole objects nothing is left, or all of it, empty.
        let (first, count) = match rng.chance(1, 3) {
            true => (rng.below(BLOCKS / OBJECT_BLOCKS) * OBJECT_BLOCKS, OBJECT_BLOCKS),
            false => range(rng),
        };
        self.latest += 1;
        self.discards.borrow_mut().insert(self.latest);
        let (offset, length) = (first * BLOCK, count * BLOCK);
        let discards = rng.chance(1, 2);
        let order = async || match discards {
            true => self.image.discard(offset, length).await,
            false => self.image.write_zeroes(offset, length).await,
        };
        let mut result = order().await;
        while full(&result) {
            self.image.pool().cluster().sleep(RETRY_PAUSE).await;
            result = order().await;
        }
        self.written(first, count, result).map_err(|why| format!("discarding {why}"))
    }

    fn written(
        &mut self,
        first: u64,
        count: u64,
        result: Result<(), OpError>,
    ) -> Result<(), String> {
        self.history.borrow_mut().count();
        result.map_err(|error| format!("blocks {first} to {}: {error}", first + count - 1))?;
        self.writes[first as usize..(first + count) as usize].fill(self.latest);
        nacre_types::reached("work: an image written");
        Ok(())
    }

    pub(super) async fn read(&self, rng: &mut Rng) -> Result<(), String> {
        let (first, count) = range(rng);
        self.check(first, count).await
    }

    pub(super) async fn check_all(&self) -> Result<(), String> {
        self.check(0, BLOCKS).await
    }

    async fn check(&self, first: u64, count: u64) -> Result<(), String> {
        let bytes = self.image.read(first * BLOCK, count * BLOCK).await;
        self.history.borrow_mut().count();
        let bytes = bytes
            .map_err(|error| format!("reading blocks {first} to {}: {error}", first + count - 1))?;
        let writes = &self.writes[first as usize..(first + count) as usize];
        judge(first, &bytes, writes, &self.discards.borrow())
    }

    /// What is said to have changed since a snapshot leaves out no block that did.
    pub(super) async fn check_changes(&self, snapshot: &Taken) -> Result<(), String> {
        let text = |error: OpError| format!("changes since {}: {error}", snapshot.name);
        let mut changes = self.image.changed(Some(&snapshot.name)).await.map_err(text)?;
        let mut named = RangeSet::new();
        while let Some(page) = changes.next().await.map_err(text)? {
            page.into_iter().for_each(|range| named.insert(range.start, range.end));
        }
        let discards = self.discards.borrow();
        let content = |write: u64| if discards.contains(&write) { 0 } else { write };
        for (block, (&then, &now)) in (0..).zip(snapshot.writes.iter().zip(&self.writes)) {
            let changed = content(then) != content(now);
            if changed && !named.contains(block * BLOCK, (block + 1) * BLOCK) {
                return Err(format!(
                    "block {block} was as of write {then} at snapshot {} and is as of {now}, but does not count as changed",
                    snapshot.name
                ));
            }
        }
        Ok(())
    }

    pub(super) async fn snapshot(&self, name: &str) -> Result<Taken, OpError> {
        match self.image.create_snapshot(name).await {
            // It is there if an attempt that was killed has got that far.
            Err(error) if error.code != ErrorCode::AlreadyExists => Err(error),
            _ => Ok(Taken { name: name.into(), writes: self.writes.clone() }),
        }
    }

    pub(super) async fn check_snapshot(
        &self,
        pool: &Pool,
        image: &str,
        snapshot: &Taken,
    ) -> Result<(), String> {
        let text = |error: OpError| format!("snapshot {}: {error}", snapshot.name);
        let at = pool.open_image(image, OpenOptions::at(&snapshot.name)).await.map_err(text)?;
        let bytes = at.read(0, BLOCKS * BLOCK).await.map_err(text)?;
        judge(0, &bytes, &snapshot.writes, &self.discards.borrow())
            .map_err(|why| format!("snapshot {}: {why}", snapshot.name))?;
        at.close().await.map_err(text)
    }
}

fn range(rng: &mut Rng) -> (u64, u64) {
    let count = rng.range(1, BLOCKS_PER_REQUEST_MAX + 1);
    (rng.below(BLOCKS - count + 1), count)
}

fn encode(block: u64, number: u64) -> Bytes {
    [block.to_le_bytes(), number.to_le_bytes()].concat().repeat(BLOCK as usize / 16).into()
}

/// Whether each block is whole, itself, and as of the write it has to be.
fn judge(first: u64, bytes: &[u8], writes: &[u64], discards: &BTreeSet<u64>) -> Result<(), String> {
    for ((block, bytes), &number) in (first..).zip(bytes.chunks(BLOCK as usize)).zip(writes) {
        let is_zero = number == 0 || discards.contains(&number);
        let right =
            if is_zero { Bytes::from(vec![0; BLOCK as usize]) } else { encode(block, number) };
        if bytes == right {
            continue;
        }
        let at =
            bytes.iter().zip(&right).position(|(one, other)| one != other).unwrap_or(0) / 16 * 16;
        let word = |at: usize| {
            bytes.get(at..at + 8).map(|word| u64::from_le_bytes(word.try_into().unwrap()))
        };
        return Err(format!(
            "block {block} should be as of write {number}{}, and holds at {at} what write {:?} brought to block {:?}",
            if is_zero { ", zeroes" } else { "" },
            word(at + 8),
            word(at)
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_are_judged() {
        let none = BTreeSet::new();
        let two = [encode(4, 7), encode(5, 1)].concat();
        assert_eq!(judge(4, &two, &[7, 1], &none), Ok(()));
        assert!(judge(4, &two, &[8, 1], &none).is_err(), "a lost write");
        assert!(judge(4, &two, &[6, 1], &none).is_err(), "from the future");
        assert!(judge(3, &two, &[7, 1], &none).is_err(), "misplaced");
        assert!(judge(4, &two, &[7, 1], &[7].into()).is_err(), "a discard without effect");
        let mut torn = two.clone();
        torn[600..616].copy_from_slice(&encode(4, 6)[..16]);
        assert!(judge(4, &torn, &[7, 1], &none).is_err(), "torn");
        assert_eq!(judge(0, &[0; 4096], &[0], &none), Ok(()));
        assert_eq!(judge(0, &[0; 4096], &[2], &[2].into()), Ok(()), "a discard");
        assert!(judge(0, &[0; 4096], &[3], &[2].into()).is_err(), "written since");
    }
}
