//! Snapshots of several images at one moment.
//!
//! ```text
//!  each header: hold --> every opening has ended its writes --> each header: snapshot, no hold
//! ```
//!
//! Between the two changes all images are at rest, and each snapshot is of that moment. A writer
//! that has waited too long removes the hold itself. The second change then fails, so no clock
//! decides whether the snapshots belong together.

use super::gate::Pass;
use super::header::Header;
use super::{Image, Snapshot, barrier};
use crate::{ErrorCode, OpError, Result};
use futures_util::future::{join_all, select};
use nacre_types::mutant;
use nacre_wire::op::LockHolder;
use std::collections::BTreeSet;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

/// Most images of one [`snapshot_together`].
pub const GROUP_IMAGES_MAX: usize = 100;
/// How long a write waits for whoever has set a hold.
const HOLD_MAX: Duration = Duration::from_secs(10);
/// How often a write looks for news itself, as nobody may [`follow`](Image::follow) them.
const LOOK_PERIOD: Duration = Duration::from_millis(100);

/// Takes a snapshot of each image, all of one moment: none has a write that began after a write
/// which another lacks. The images may lie in several pools. Their writers pause meanwhile.
///
/// `TryAgain` if an opening does not answer, or a writer has stopped waiting. After an error the
/// snapshots that were taken are removed. A caller that dies may leave some of them.
pub async fn snapshot_together(members: &[(Image, String)]) -> Result<Vec<Snapshot>> {
    members.iter().try_for_each(|(image, name)| image.check_may_name(name))?;
    take_together(members).await
}

/// Like [`snapshot_together`], also with reserved names.
pub(super) async fn take_together(members: &[(Image, String)]) -> Result<Vec<Snapshot>> {
    let distinct: BTreeSet<&str> = members.iter().map(|(image, _)| image.id()).collect();
    if distinct.len() != members.len() || !(1..=GROUP_IMAGES_MAX).contains(&members.len()) {
        let text = format!("a group must have 1 to {GROUP_IMAGES_MAX} different images");
        return Err(OpError::new(ErrorCode::InvalidArgument, text));
    }
    let hold = members[0].0.pool().cluster().random().max(1);
    let held = join_all(members.iter().map(|(image, _)| image.hold(hold))).await;
    let mut taken = Vec::new();
    let mut error = held.iter().find_map(|one| one.clone().err());
    if error.is_none() {
        taken = join_all(members.iter().map(|(image, name)| image.snapshot_held(name, hold))).await;
        error = taken.iter().find_map(|one| one.clone().err());
    }
    for ((image, _), silent) in members.iter().zip(held.iter().flatten()) {
        if error.is_none() && !silent.is_empty() {
            error = image.check_still_silent(silent).await.err();
        }
    }
    let Some(error) = error else { return taken.into_iter().collect() };
    // Where these fail, writers end the hold themselves, and a snapshot stays for people to see.
    let release = async |image: &Image| image.end_hold(hold).await.and(image.tell_others().await);
    join_all(members.iter().map(|(image, _)| release(image))).await;
    for ((image, name), _) in members.iter().zip(&taken).filter(|(_, one)| one.is_ok()) {
        let _ = image.remove_snapshot(name).await;
    }
    Err(error)
}

impl Image {
    /// Resolves when nobody writes to the image, nor will while its header has this hold. Only
    /// the silent owners that it returns could, if they came back.
    async fn hold(&self, hold: u64) -> Result<Vec<LockHolder>> {
        self.check_writable()?;
        let update = Header::update(self.pool(), self.id(), |header| {
            header.fields.hold = hold;
            header.must_stay()
        });
        self.set_header(update.await?)?;
        let told = self.tell_owners_within(HOLD_MAX).await?;
        if told.has_all_replies {
            return Ok(told.silent);
        }
        let text =
            format!("a client has image {} open and does not respond: try again", self.name());
        Err(OpError::new(ErrorCode::TryAgain, text))
    }

    async fn check_still_silent(&self, silent: &[LockHolder]) -> Result<()> {
        let text = format!("the owner of image {} has come back meanwhile: try again", self.name());
        let version = barrier::still_silent(&self.header_object(), silent).await?;
        version.map(drop).ok_or(OpError::new(ErrorCode::TryAgain, text))
    }

    async fn snapshot_held(&self, name: &str, hold: u64) -> Result<Snapshot> {
        let end = |header: &mut Header| {
            if std::mem::take(&mut header.fields.hold) == hold {
                return Ok(());
            }
            let text =
                format!("image {} did not wait for the others: try again", header.fields.name);
            Err(OpError::new(ErrorCode::TryAgain, text))
        };
        let number = self.enter_snapshot(name, false, end).await?;
        self.tell_others().await?;
        self.snapshot_numbered(name, number)
    }

    async fn end_hold(&self, hold: u64) -> Result<()> {
        let update = Header::update(self.pool(), self.id(), |header| {
            if header.fields.hold == hold {
                header.fields.hold = 0;
            }
            Ok(())
        });
        self.set_header(update.await?)
    }

    fn held_by(&self) -> u64 {
        self.inner.state.borrow().header.fields.hold
    }

    /// Lets a write begin, once the image is not held.
    pub(super) async fn begin_write(&self) -> Result<Pass<'_>> {
        loop {
            let pass = self.inner.writes.enter().await;
            if self.held_by() == 0 || mutant!(HoldIgnored) {
                let header = &self.inner.state.borrow().header;
                return self.check_view(header).and(self.check_whole(header)).map(|()| pass);
            }
            drop(pass);
            // Boxed, as the future of every write would be as large.
            Box::pin(self.wait_out(self.held_by())).await?;
        }
    }

    async fn wait_out(&self, hold: u64) -> Result<()> {
        let cluster = self.pool().cluster();
        let until = cluster.now() + HOLD_MAX;
        while self.held_by() == hold {
            if cluster.now() >= until {
                return self.end_hold(hold).await;
            }
            let ended = poll_fn(|cx| {
                self.wake_on_change(cx);
                if self.held_by() == hold { Poll::Pending } else { Poll::Ready(()) }
            });
            select(ended, pin!(cluster.sleep(LOOK_PERIOD))).await;
            self.ready().await?;
        }
        Ok(())
    }
}
