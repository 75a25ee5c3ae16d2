//! Keys that move to another range: begun when a range has too many, or two neighbours have few,
//! and finished by whoever finds them on the way.

use super::Tree;
use crate::id::fresh_number;
use crate::{Error, Result};
use bytes::Bytes;
use nacre_client::ErrorCode;
use nacre_index::{Header, List, Listing, MOVER_SILENT_MS, Mover, Reason, Step, Tidy, Withdraw};
use nacre_types::Feature;
use std::time::Duration;

const SIGN_OF_LIFE_PERIOD: Duration = Duration::from_millis(MOVER_SILENT_MS / 4);
/// So many answers of one move may be lost.
const LOST_MAX: u32 = 10;
/// How long puts to a crowded range with a single key ask for no split.
const SINGLE_KEY_PAUSE: Duration = Duration::from_secs(10);
/// With more open uploads, a range is worth splitting for them alone.
const UPLOADS_IGNORED_MAX: u64 = 100;

impl Tree {
    /// Gives half of a range to a new one.
    pub async fn split(&self, range: u64) -> Result<()> {
        let new = fresh_number(self.pool().cluster());
        match self.drive(Mover::split(range, new)).await {
            // It has a single key, or somebody else is at it.
            Err(error) if error.is_race() => {}
            result => result?,
        }
        self.note_next(range).await
    }

    pub(super) fn had_single_key(&self, range: u64) -> bool {
        let now = self.pool().cluster().now();
        let mut known = self.inner.single_key.borrow_mut();
        known.retain(|_, at| now.since(*at) < SINGLE_KEY_PAUSE);
        known.contains_key(&range)
    }

    /// Whether all versions in a range are of one key. Two seeks tell that, whereas a split would
    /// read all rows only to find no place to split.
    async fn has_single_key(&self, range: u64, header: &Header) -> Result<bool> {
        let (listing, from) = (Listing::Versions as i32, header.low.clone());
        let list = List { listing, from, max: 1, ..List::default() };
        let first = match self.call(range, list.clone()).await {
            // It has been merged since.
            Err(error) if error.reason().is_some() => None,
            result => result?.items.pop(),
        };
        let Some(first) = first else { return Ok(false) };
        let others = self.call(range, List { after: first.name, ..list }).await?.items;
        let is_single = others.is_empty() && header.counters.uploads <= UPLOADS_IGNORED_MAX;
        if is_single {
            self.inner.single_key.borrow_mut().insert(range, self.pool().cluster().now());
        }
        Ok(is_single)
    }

    async fn note_next(&self, range: u64) -> Result<()> {
        let next = self.header(range).await?.next;
        if next != 0 {
            let header = self.header(next).await?;
            self.note_in_map(next, &header).await?;
        }
        Ok(())
    }

    /// Splits a range or goes on with its move, unless that was done since a put asked for it.
    pub async fn move_if_needed(&self, range: u64) -> Result<()> {
        let header = self.header(range).await?;
        if header.needs_mover(self.pool().cluster().wall_ms()) {
            self.tend(range, &header).await?;
            if header.is_moving() {
                self.note_next(range).await?;
            }
        }
        Ok(())
    }

    /// Splits the range that has a key.
    pub async fn split_at(&self, key: &Bytes) -> Result<()> {
        let list = List { from: key.clone(), max: 1, ..List::default() };
        let (range, _) = self.ask_range(key, list).await?;
        self.split(range).await
    }

    /// Takes the keys of the next range, if there are few in both. Answers whether it has them now.
    pub async fn merge_next(&self, range: u64, header: &Header) -> Result<bool> {
        let next = match self.header(header.next).await {
            Err(error) if error.is(Reason::NoRange) => return Ok(false),
            result => result?,
        };
        if !header.can_take(&next) {
            return Ok(false);
        }
        match self.drive(Mover::merge(header.next, range, next.low.clone())).await {
            Err(error) if error.is_race() => return Ok(false),
            result => result?,
        }
        let is_taken = self.header(range).await?.next != header.next;
        if is_taken {
            self.forget(header.next, &next.low).await?;
        }
        Ok(is_taken)
    }

    /// Runs a mover to its end.
    pub async fn drive(&self, mut mover: Mover) -> Result<()> {
        if self
            .pool()
            .cluster()
            .current_osdmap()
            .is_some_and(|map| map.has(Feature::FastIndexSplit))
        {
            mover = mover.unthrottled();
        }
        self.drive_until(&mut mover, |_| false).await
    }

    pub(super) async fn drive_until(
        &self,
        mover: &mut Mover,
        stop: fn(&Mover) -> bool,
    ) -> Result<()> {
        let cluster = self.pool().cluster();
        let (mut lost, mut told) = (0, cluster.now());
        loop {
            if cluster.now().since(told) >= SIGN_OF_LIFE_PERIOD
                && let Some((source, call)) = mover.sign_of_life()
            {
                told = cluster.now();
                // If it is lost, another mover takes over at worst.
                let _ = self.range(source).index_call(call).await;
            }
            let (range, call) = match mover.step() {
                _ if stop(mover) => return Ok(()),
                Step::Ask(range, call) => (range, call),
                Step::Done => return Ok(()),
                Step::Refused(refused) => return Err(refused.into()),
            };
            match self.range(range).index_call(call).await {
                Ok(reply) => mover.answered(Some(&reply)),
                Err(error) if error.code == ErrorCode::TimedOut && lost < LOST_MAX => {
                    lost += 1;
                    mover.answered(None);
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Has moves on this range end, unless somebody else is at it.
    pub async fn tend(&self, range: u64, header: &Header) -> Result<()> {
        match self.settle(range, header).await {
            Err(error) if error.is_race() => Ok(()),
            result => result,
        }
    }

    /// Ends what a dead mover began on this range; splits it if it is too large.
    pub async fn settle(&self, range: u64, header: &Header) -> Result<()> {
        if let Some(moved) = &header.moved {
            self.drive(Mover::finish(range, moved.clone())).await?;
        } else if let Some(offer) = &header.offer {
            self.drive(Mover::merge(range, offer.to, offer.at.clone())).await?;
        } else if let Some(filling) = &header.filling {
            // The source knows whether it is still wanted.
            let from = match self.header(filling.from).await {
                Err(error) if error.is(Reason::NoRange) => Header::default(),
                result => result?,
            };
            let offer = from.offer.as_ref().or(from.moved.as_ref().map(|moved| &moved.offer));
            if offer.is_some_and(|offer| (offer.number, offer.to) == (filling.offer, range)) {
                // So it is the source where the move goes on.
                return Box::pin(self.settle(filling.from, &from)).await;
            }
            self.call(range, Withdraw { number: filling.token }).await?;
            while self.call(range, Tidy { offer: 0 }).await?.more {}
        } else if header.untidy {
            while self.call(range, Tidy { offer: 0 }).await?.more {}
        } else if header.is_crowded() && !self.has_single_key(range, header).await? {
            self.split(range).await?;
        }
        Ok(())
    }
}

impl Error {
    /// Somebody else does it, or has done it.
    pub(crate) fn is_race(&self) -> bool {
        self.is(Reason::Overtaken) || self.is(Reason::NotNow)
    }
}
