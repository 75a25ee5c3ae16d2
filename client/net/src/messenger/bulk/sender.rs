//! Writes each batch of a lane to its QUIC stream or to its bulk connection.
//!
//! ```text
//!         large payloads             handshake done
//! Closed ───────────────> Changing ─────────────────> Open
//!    ^──────────────────────┘  ^───────────────────────┘
//!     closed, or failed and paused       unused for a period
//! ```

use super::{Link, Owner};
use bytes::Bytes;
use nacre_wire::Lane;
use nacre_wire::bulk::Marker;
use quinn::SendStream;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at, sleep};

/// A batch without a chunk of this size stays on QUIC: a marker costs more than TCP would save.
const CHUNK_BYTES_MIN: usize = 64 << 10;

enum State {
    Closed,
    /// A task opens or closes the connection. It ends with the session at the latest.
    Changing(JoinHandle<Option<Box<Link>>>),
    Open {
        link: Box<Link>,
        periods: Interval,
        was_used: bool,
    },
}

pub struct Sender {
    owner: Option<Owner>,
    lane: Lane,
    stream: SendStream,
    state: State,
}

impl Sender {
    /// Without `owner`, and on the control lane, everything is written to `stream`.
    pub(in crate::messenger) fn new(
        owner: Option<Owner>,
        lane: Lane,
        stream: SendStream,
    ) -> Sender {
        let owner = owner.filter(|_| lane != Lane::Control);
        Sender { owner, lane, stream, state: State::Closed }
    }

    /// Writes `batch`, which must end with the end of a frame. `None` if the lane has ended.
    pub async fn write(&mut self, batch: &mut [Bytes]) -> Option<()> {
        let is_large = batch.iter().any(|chunk| chunk.len() >= CHUNK_BYTES_MIN);
        match (self.owner.as_ref().filter(|_| is_large), &mut self.state) {
            (Some(owner), State::Open { link, was_used, .. }) => {
                *was_used = true;
                let bytes = batch.iter().map(|chunk| chunk.len() as u64).sum();
                self.stream.write_chunk(Marker::Batch(bytes).encode()).await.ok()?;
                // Lets quinn send the marker, so that the peer decrypts while this end encrypts.
                tokio::task::yield_now().await;
                return owner.transfer(link.write(batch)).await;
            }
            (Some(owner), State::Closed) => {
                self.state = State::Changing(spawn_local(open(owner.clone(), self.lane)));
            }
            _ => {}
        }
        self.stream.write_all_chunks(batch).await.ok()
    }

    /// Advances the state, and resolves when the connection was unused for a period. Cancel-safe.
    pub async fn until_unused(&mut self) {
        loop {
            match (&self.owner, &mut self.state) {
                (None, _) | (_, State::Closed) => std::future::pending().await,
                (Some(owner), State::Changing(task)) => {
                    self.state = task.await.ok().flatten().map_or(State::Closed, |link| {
                        let period = owner.inner.bulk.period.get();
                        let mut periods = interval_at(Instant::now() + period, period);
                        periods.set_missed_tick_behavior(MissedTickBehavior::Delay);
                        State::Open { link, periods, was_used: false }
                    });
                }
                (_, State::Open { periods, was_used, .. }) => {
                    periods.tick().await;
                    if !std::mem::take(was_used) {
                        return;
                    }
                }
            }
        }
    }

    /// Closes the bulk connection in the background.
    pub async fn close_bulk(&mut self) {
        if let Some(link) = self.take_link().await {
            self.state = State::Changing(spawn_local(async move {
                link.close().await;
                None
            }));
        }
    }

    /// Ends the lane. Resolves when the peer has received everything, or is gone.
    pub async fn finish(mut self) {
        if let Some(link) = self.take_link().await {
            link.close().await;
        }
        if self.stream.finish().is_ok() {
            let _ = self.stream.stopped().await;
        }
    }

    async fn take_link(&mut self) -> Option<Box<Link>> {
        let State::Open { link, .. } = std::mem::replace(&mut self.state, State::Closed) else {
            return None;
        };
        self.stream.write_chunk(Marker::Close.encode()).await.ok().map(|()| link)
    }
}

async fn open(owner: Owner, lane: Lane) -> Option<Box<Link>> {
    match owner.while_open(owner.request(lane)).await? {
        Ok(link) => Some(link),
        Err(error) => {
            tracing::debug!("no bulk connection to {}: {error}", owner.session.describe());
            owner.while_open(sleep(owner.inner.bulk.period.get())).await.and(None)
        }
    }
}
