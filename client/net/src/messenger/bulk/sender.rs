//! Writes each batch of a lane to its bulk connection while there is one, and else to its QUIC
//! stream. A marker in the one that is left keeps the order.

use super::{Link, Owner};
use bytes::Bytes;
use nacre_wire::Lane;
use nacre_wire::bulk::Marker;
use quinn::SendStream;
use std::rc::{Rc, Weak};
use std::task::Poll;

pub struct Sender {
    owner: Option<Owner>,
    lane: Lane,
    stream: SendStream,
    link: Option<Rc<Link>>,
    /// The last one used, until the peer has read all of it.
    left: Weak<Link>,
}

impl Sender {
    /// Without `owner`, everything is written to `stream`. A sender must stay in one task.
    pub(in crate::messenger) fn new(
        owner: Option<Owner>,
        lane: Lane,
        stream: SendStream,
    ) -> Sender {
        Sender { owner, lane, stream, link: None, left: Weak::new() }
    }

    /// Whether [`Sender::write`] must be called even without data. The task is woken for that.
    pub fn must_leave(&self) -> bool {
        self.link.as_ref().is_some_and(|link| link.is_closing.get())
    }

    /// Writes `batch`, which must end with the end of a frame. `None` if the lane has ended.
    pub async fn write(&mut self, batch: &mut [Bytes]) -> Option<()> {
        if self.must_leave() {
            Box::pin(self.leave()).await?;
        } else if self.link.is_none() {
            self.enter().await?;
        }
        let (Some(owner), Some(link)) = (&self.owner, &self.link) else {
            return self.stream.write_all_chunks(batch).await.ok();
        };
        owner.checked(link.write(batch).await).await
    }

    async fn enter(&mut self) -> Option<()> {
        let link = self.owner.as_ref().and_then(|owner| owner.slot(self.lane).link());
        if let Some(link) = link.filter(|link| link.is_confirmed.get() && !link.is_closing.get()) {
            let waker = std::future::poll_fn(|cx| Poll::Ready(cx.waker().clone())).await;
            link.writer.replace(Some(waker));
            self.link = Some(link);
            self.stream.write_chunk(Marker::OPEN.encode()).await.ok()?;
        }
        Some(())
    }

    async fn leave(&mut self) -> Option<()> {
        let (owner, link) = self.owner.as_ref().zip(self.link.take())?;
        owner.checked(link.write(&mut [Marker::Close.encode()]).await).await?;
        link.writer.take();
        link.close();
        self.left = Rc::downgrade(&link);
        Some(())
    }

    /// Ends the lane. Resolves when the peer has received everything, or is gone.
    pub async fn finish(mut self) {
        self.leave().await;
        if let Some(link) = self.left.upgrade() {
            link.ended.notified().await;
        }
        if self.stream.finish().is_ok() {
            let _ = self.stream.stopped().await;
        }
    }
}
