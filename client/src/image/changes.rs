//! What differs between two states of an image: the index of its series says which objects may, and
//! their clones which bytes.
//!
//! Whatever differs is named; some of what is named may be equal. What is written while somebody
//! compares the image as it is now is named or not.

use super::blocks::PROBED_OBJECTS_MAX;
use super::header::Header;
use super::layout::data_name;
use super::mirror::Purpose;
use super::numbers::Numbers;
use super::{Image, Snapshot, WINDOW};
use crate::{ErrorCode, OpError, OpenOptions, Pool, Result, concurrent};
use nacre_types::{RangeSet, SnapId};
use nacre_wire::op::{Rollback, SnapList};
use nacre_wire::snapshots::Resolved;
use std::ops::Range;

/// Objects looked at for one answer.
const PAGE_OBJECTS: usize = 512;

/// A comparison under way.
pub struct Changes {
    image: Image,
    /// `None`: with an image that never held anything.
    from: Option<State>,
    to: State,
    /// Objects that were not looked at yet.
    pub(super) left: Numbers,
    /// Those that are being looked at.
    page: Vec<u64>,
    objects: u64,
    inherits: bool,
}

/// An image at some time.
#[derive(Clone, PartialEq, Eq, Debug)]
struct State {
    /// The head is the last snapshot of all.
    snap: u64,
    size: u64,
    /// In force for it.
    rollbacks: Vec<Rollback>,
}

impl State {
    fn at(header: &Header, snapshot: Option<&Snapshot>) -> State {
        match snapshot {
            Some(snapshot) => State {
                snap: snapshot.id,
                size: snapshot.size,
                rollbacks: header.context_at(snapshot.id).rollbacks,
            },
            None => State {
                snap: SnapId::HEAD.0,
                size: header.fields.size,
                rollbacks: header.fields.rollbacks.clone(),
            },
        }
    }
}

/// An object whose writers knew of no snapshot from this one on is the same in both states.
fn changed_since(one: &State, other: &State) -> u64 {
    let older = one.snap.min(other.snap);
    if one.rollbacks == other.rollbacks {
        return older;
    }
    // What was not written since the oldest state that a rollback leads to is unchanged by all of
    // them.
    let back = one.rollbacks.iter().chain(&other.rollbacks).map(|rollback| rollback.to);
    back.chain([older]).min().unwrap_or(0)
}

/// Where an object may differ between two states.
fn differing(object: &SnapList, one: &State, other: &State) -> RangeSet {
    let (mut differs, clones) = (RangeSet::new(), &object.clones);
    // Its place among the states, oldest first, and its size; of nothing neither.
    let state = |at: &State| match object.resolve(at.snap, &at.rollbacks) {
        Resolved::Head => Some((clones.len(), object.size)),
        Resolved::Clone(id) => {
            clones.iter().position(|clone| clone.id == id).map(|place| (place, clones[place].size))
        }
        Resolved::Nothing => None,
    };
    match (state(one), state(other)) {
        (None, None) => {}
        (Some((_, size)), None) | (None, Some((_, size))) => differs.insert(0, size),
        (Some((one, size)), Some((other, other_size))) => {
            let end = size.max(other_size);
            // Each clone says what it has in common with the next newer state.
            for clone in &clones[one.min(other)..one.max(other)] {
                let mut at = 0;
                for same in &clone.overlap {
                    differs.insert(at, same.offset.min(end));
                    at = same.offset.saturating_add(same.length);
                }
                differs.insert(at, end);
            }
        }
    }
    differs
}

impl Pool {
    /// Like [`Image::changed`], for snapshots by ID, also those that are only kept for clones. The
    /// image is not held open, and the comparison fails if either snapshot goes.
    pub async fn snapshot_changes(&self, id: &str, from: Option<u64>, to: u64) -> Result<Changes> {
        let header = Header::read(self, id).await?;
        let find = |id: u64| -> Result<Snapshot> {
            let record = header.snaps.get(&id).filter(|one| !one.removing && !one.pending);
            let absent = || OpError::new(ErrorCode::NotFound, "the snapshot was removed");
            let size = record.ok_or_else(absent)?.size;
            Ok(Snapshot { id, size, name: String::new(), created_ms: 0, clones: Vec::new() })
        };
        let (from, view) = (from.map(find).transpose()?, (Some(find(to)?), Purpose::Plain));
        let place = (self.clone(), id.to_owned());
        let image = Image::new(place, header, view, OpenOptions::read_only(), None)?;
        image.changed_from(from.as_ref()).await
    }
}

impl Image {
    /// Begins to compare what this opening shows, the image as it is now or at a snapshot, with
    /// another snapshot. Without one, all that the image holds counts as changed.
    pub async fn changed(&self, since: Option<&str>) -> Result<Changes> {
        self.ready().await?;
        if let Some(name) = since {
            self.require(|header| header.snapshot(name)).await?;
        }
        let since = since.map(|name| self.inner.state.borrow().header.snapshot(name));
        self.changed_from(since.transpose()?.as_ref()).await
    }

    pub(super) async fn changed_from(&self, since: Option<&Snapshot>) -> Result<Changes> {
        let (header, data) = {
            let state = self.inner.state.borrow();
            (state.header.clone(), state.data.clone())
        };
        let to = State::at(&header, self.inner.snapshot.as_ref());
        let from = since.map(|snapshot| State::at(&header, Some(snapshot)));
        let possible = self.inner.layout.objects(to.size);
        let left = match &from {
            Some(from) => data.changed_since(changed_since(from, &to)).await?,
            None if possible <= PROBED_OBJECTS_MAX => (0..possible).collect(),
            None => data.stored_in(Some(&data.parts_of(0..possible).await?)).await?,
        };
        let objects = left.len();
        Ok(Changes {
            image: self.clone(),
            from,
            to,
            left,
            page: Vec::new(),
            objects,
            inherits: true,
        })
    }
}

impl Changes {
    /// Skips the objects that lie outside a range of bytes.
    #[must_use]
    pub fn within(self, range: Range<u64>) -> Changes {
        let bytes = self.image.object_bytes();
        let left: Numbers =
            self.left.within(range.start / bytes..range.end.div_ceil(bytes)).collect();
        Changes { objects: left.len(), left, ..self }
    }

    /// Skips the objects that a clone only inherits from its parent.
    #[must_use]
    pub fn without_inherited(self) -> Changes {
        Changes { inherits: false, ..self }
    }

    /// Which share of what may have changed has been looked at.
    pub fn share(&self) -> f64 {
        1.0 - self.left.len() as f64 / self.objects.max(1) as f64
    }

    /// Bytes of the image in the newer state: nothing beyond is named.
    pub fn size(&self) -> u64 {
        self.to.size
    }

    /// The next ranges that may differ, ascending; `None` at the end. They may be none before that.
    pub async fn next(&mut self) -> Result<Option<Vec<Range<u64>>>> {
        // One that failed is looked at again.
        if self.page.is_empty() {
            self.page = self.left.by_ref().take(PAGE_OBJECTS).collect();
        }
        let numbers = self.page.iter().copied();
        let found = concurrent::all(numbers, WINDOW, |number| self.look_at(number)).await?;
        // Only while they exist do objects keep what they were at snapshots.
        self.must_exist().await?;
        let page = std::mem::take(&mut self.page);
        if page.is_empty() {
            return Ok(None);
        }
        let (mut ranges, bytes) = (RangeSet::new(), self.image.object_bytes());
        for (number, differs) in page.into_iter().zip(found) {
            let base = number.saturating_mul(bytes);
            for (start, end) in differs.iter() {
                let place = |at: u64| base.saturating_add(at.min(bytes)).min(self.to.size);
                ranges.insert(place(start), place(end));
            }
        }
        Ok(Some(ranges.iter().map(|(start, end)| start..end).collect()))
    }

    pub(super) async fn look_at(&self, number: u64) -> Result<RangeSet> {
        let inner = &self.image.inner;
        let missing = |error: &OpError| error.code == ErrorCode::NotFound;
        let Some(from) = &self.from else {
            let data = self.image.data();
            let object = if self.inherits { data.object(number) } else { data.own_object(number) };
            let mut stored = RangeSet::new();
            match object.extents(0, self.image.object_bytes()).await {
                Err(error) if missing(&error) => {}
                extents => extents?
                    .into_iter()
                    .for_each(|(at, length)| stored.insert(at, at.saturating_add(length))),
            }
            return Ok(stored);
        };
        let name = {
            let fields = &inner.state.borrow().header.fields;
            data_name(fields.family(&inner.id), number, &inner.id)
        };
        // As it is stored, whatever it counts as.
        match inner.pool.object(name).list_snaps().await {
            Err(error) if missing(&error) => Ok(RangeSet::new()),
            object => Ok(differing(&object?, from, &self.to)),
        }
    }

    async fn must_exist(&self) -> Result<()> {
        let header = Header::read(&self.image.inner.pool, &self.image.inner.id).await?;
        self.image.confirm_read().await?;
        let states = self.from.iter().chain([&self.to]).filter(|one| one.snap != SnapId::HEAD.0);
        for state in states {
            if header.snaps.get(&state.snap).is_none_or(|record| record.removing) {
                let text = format!(
                    "a snapshot of image {} was removed while it was compared",
                    header.fields.name
                );
                return Err(OpError::new(ErrorCode::Canceled, text));
            }
        }
        Ok(())
    }
}
