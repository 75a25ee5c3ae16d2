//! A change of many writes that takes effect as a whole, or not at all.
//!
//! The header names a hidden snapshot of the former state. Until the change ends, no other opening
//! reads or writes the image, or takes a snapshot. If its owner dies, the next one rolls it back.

use super::header::Header;
use super::{Image, OpenOptions, Ownership};
use crate::{ErrorCode, OpError, Pool, Result};
use futures_util::future::LocalBoxFuture;
use nacre_types::Feature;

pub(super) const UNDO: &str = ".nacre-undo";

impl Header {
    pub(super) fn end_change(&mut self) {
        if let Some(id) = self.fields.undo.take() {
            self.snaps.entry(id).and_modify(|record| record.removed = true);
            self.drop_unneeded();
        }
    }
}

impl Pool {
    /// Owns the image for a moment, which undoes an abandoned change.
    pub(super) async fn recover(&self, name: &str, id: &str, options: OpenOptions) -> Result<()> {
        let owner = Some(Ownership::Alone);
        let options = OpenOptions { owner, read_only: false, ..options };
        self.open_found(name, id.into(), options).await?.close().await
    }
}

impl Image {
    /// Begins a change, as an owner. Its next snapshot commits it, or [`Image::commit_change`].
    #[doc(hidden)]
    pub async fn begin_change(&self) -> Result<()> {
        if !self.pool().cluster().latest_osdmap().await?.has(Feature::Mirroring) {
            let text = "applying a diff needs a finished upgrade: run `nacre upgrade finish` first";
            return Err(OpError::new(ErrorCode::NotSupported, text));
        }
        let mark = |header: &mut Header| {
            header.fields.undo = Some(header.fields.snap_seq);
            Ok(())
        };
        self.enter_snapshot(UNDO, false, mark).await?;
        self.inner.is_changing.set(true);
        self.tell_owners().await.map(drop)
    }

    #[doc(hidden)]
    pub async fn commit_change(&self) -> Result<()> {
        if self.inner.is_changing.get() {
            let commit = &mut |header: &mut Header| {
                header.end_change();
                Ok(())
            };
            self.change(commit).await?;
            self.inner.is_changing.set(false);
            // What fails here is finished with the next snapshot.
            let _ = self.finish_removals().await;
        }
        Ok(())
    }

    /// Returns false if this opening has no change to undo. No write may be under way.
    #[doc(hidden)]
    pub async fn undo_change(&self) -> Result<bool> {
        self.refresh().await?;
        let is_open = self.inner.is_changing.get() && self.has_change();
        let undone = if is_open { self.rollback(UNDO).await } else { Ok(()) };
        self.inner.is_changing.set(false);
        undone.map(|()| is_open)
    }

    fn has_change(&self) -> bool {
        self.inner.state.borrow().header.fields.undo.is_some()
    }

    /// Completes an opening. A sole owner has fenced the client whose change it finds.
    pub(super) fn recovered(self, is_sole_owner: bool) -> LocalBoxFuture<'static, Result<Image>> {
        Box::pin(async move {
            if is_sole_owner && self.has_change() {
                self.inner.is_changing.set(true);
                if let Err(error) = self.undo_change().await {
                    let _ = self.close().await;
                    let text = format!("cannot undo an interrupted import: {}", error.message);
                    return Err(OpError::new(error.code, text));
                }
            }
            Ok(self)
        })
    }

    /// Fails while the content that this opening shows is half changed by another.
    pub(super) fn check_whole(&self, header: &Header) -> Result<()> {
        let inner = &self.inner;
        if header.fields.undo.is_none() || inner.snapshot.is_some() || inner.is_changing.get() {
            return Ok(());
        }
        let text = format!(
            "a diff is being imported into image '{}': wait for that. If it was killed, open the \
             image again with write access, which undoes it",
            header.fields.name
        );
        Err(OpError::new(ErrorCode::Busy, text))
    }
}
