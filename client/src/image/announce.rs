//! Telling the openings of an image that its header has changed.
//!
//! A notification reaches those who watch the header just now. After a failover of the header's PG
//! at level 1, or once watches have expired, that may be nobody. So where it matters that writers
//! know, they are counted by their locks.

use super::layout::header_name;
use super::{Image, ImageOwner, barrier, owner, printable};
use crate::{ErrorCode, OpError, Result};
use futures_util::future::{Either, select};
use nacre_admin::qos;
use nacre_types::{ClientId, Feature};
use nacre_wire::op::{LockHolder, NotifyReply};
use std::pin::pin;
use std::time::Duration;

/// How long a change of the header waits for others to have seen it.
const NOTIFY_TIMEOUT: Duration = Duration::from_secs(5);
/// The same for an owner whose writes wait for a QoS limit: it replies only once they are done.
const LIMITED_TIMEOUT: Duration = Duration::from_secs(180);
/// Between notifications that did not reach an owner, who is about to watch again.
const RETRY_PERIOD: Duration = Duration::from_millis(100);
/// What openings are told where owners have to answer, and what an owner answers.
pub(super) const TO_OWNERS: &str = "hold";
pub(super) const OWNER: &str = "owner";
/// The question of who shows the image's current content, and the reply of a snapshot's opening.
pub(super) const TO_READERS: &str = "readers";
pub(super) const SNAPSHOT: &str = "snapshot";

/// Who has heard of a change of the header.
pub(super) struct Told {
    /// Every other opening has replied, also those that are no owners.
    pub has_all_replies: bool,
    /// The owners that were stopped instead.
    pub silent: Vec<LockHolder>,
}

impl Image {
    /// Tells all who have the image open, and waits a moment for them to follow.
    pub(super) async fn tell_others(&self) -> Result<()> {
        self.tell_within(NOTIFY_TIMEOUT).await
    }

    pub(super) async fn tell_within(&self, patience: Duration) -> Result<()> {
        match self.notify("header", patience).await {
            // Nobody was told, but the change stands: they see it when they next look.
            Err(error) if error.code == ErrorCode::TimedOut => Ok(()),
            result => result.map(drop),
        }
    }

    /// Resolves when no owner writes by an older header than the present one: each has answered, is
    /// shut out, or is held back until it has read the header. Whoever becomes an owner later reads
    /// the header after that.
    ///
    /// `TryAgain` names an owner that is silent, and whose lease has not ended.
    pub(super) async fn tell_owners(&self) -> Result<Told> {
        self.tell_owners_within(LIMITED_TIMEOUT).await
    }

    /// The same, with the `longest` wait for an owner that a limit holds back.
    pub(super) async fn tell_owners_within(&self, longest: Duration) -> Result<Told> {
        let (header, cluster) = (self.pool().object(header_name(self.id())), self.pool().cluster());
        // This opening needs no notification.
        self.inner.writes.drain().await;
        let began = cluster.now();
        let (mut until, mut limit) = (began + NOTIFY_TIMEOUT, None);
        loop {
            let mut silent: Vec<LockHolder> = header.lock_holders(owner::OWNER_LOCK).await?;
            let patience = until.since(cluster.now()).max(NOTIFY_TIMEOUT);
            let told = self.notify(TO_OWNERS, patience).await?;
            let answers = told.acks.iter().filter(|ack| ack.reply == OWNER);
            let mut heard: Vec<_> = answers.map(|ack| Some(ack.client)).collect();
            heard.extend(self.inner.lease.borrow().is_some().then(|| cluster.run_name().run));
            silent.retain(|holder| !heard.contains(&Some(holder.client)));
            let map = cluster.osdmap().await?;
            let Some(living) = Box::pin(self.stop_dead_owners(&silent)).await? else {
                let is_stopped = |run: &u64| silent.iter().any(|holder| holder.client == *run);
                return Ok(Told { has_all_replies: told.missed.iter().all(is_stopped), silent });
            };
            if living.lease_left.is_zero() {
                (until, limit) = (began + NOTIFY_TIMEOUT, None);
            } else if cluster.now() >= until && limit.is_none() && map.has(Feature::Qos) {
                limit = Box::pin(self.limit()).await;
                until = if limit.is_some() { began + longest } else { until };
            }
            if cluster.now() >= until {
                let advice = limit.map_or("try again".into(), |name| {
                    format!(
                        "its writes may wait for the limit of {name}, so raise that or try again"
                    )
                });
                let text = format!(
                    "image '{}' is open for writing by {}, which does not respond: {advice}; if that client is dead, take the image over first",
                    self.name(),
                    living.sentence(cluster.wall_ms())
                );
                return Err(OpError::new(ErrorCode::TryAgain, text));
            }
            cluster.sleep(RETRY_PERIOD).await;
        }
    }

    /// Stops the writes of silent owners that seem dead, and returns one that does not. Their locks
    /// stay: a successor tells by them that nobody else had the image.
    async fn stop_dead_owners(&self, silent: &[LockHolder]) -> Result<Option<ImageOwner>> {
        let header = self.header_object();
        let (map, id) = (self.pool().cluster().osdmap().await?, header.id()?);
        for holder in silent {
            let owner: ImageOwner = ImageOwner::of(holder)?;
            let is_over: bool = owner.is_over(self.inner.is_over);

            if map.is_fenced(&owner.who.entity, ClientId::claimed(holder.client), &id) {
                barrier::reach_primaries(self.pool()).await?;
            } else if (is_over || holder.expired) && barrier::hold_back(self.pool(), &owner).await?
            {
                // If it was only cut off, it reads the header before it writes again.
            } else if is_over {
                owner::shut_out(&header, &owner.who).await?;
            } else {
                return Ok(Some(owner));
            }
        }
        Ok(None)
    }

    /// The name of a QoS limit that covers this image, as far as the monitors tell.
    async fn limit(&self) -> Option<String> {
        let pool = self.pool();
        let all = pool.cluster().ask_within(&qos::Ls::default(), NOTIFY_TIMEOUT).await.ok()?;
        let scopes = [("", ""), (pool.namespace(), ""), (pool.namespace(), self.id())];
        let covers = |it: &qos::Limit| {
            it.pool_id == pool.id().0 && scopes.contains(&(&it.namespace, &it.group))
        };
        all.into_iter().find(covers).map(|limit| printable(&limit.name))
    }

    /// Fails with `Busy` if, after `wait`, another client still has the image open other than at a
    /// snapshot. Call it before a [`rollback`](Image::rollback): a file system that is mounted from
    /// the image, even read-only, would mix its cached blocks with the new content.
    pub async fn check_no_readers(&self, wait: Duration) -> Result<()> {
        let cluster = self.pool().cluster();
        let (own, until) = (cluster.run_name().run, cluster.now() + wait);
        loop {
            let reply = self.notify(TO_READERS, NOTIFY_TIMEOUT).await?;
            let readers =
                reply.acks.iter().filter(|ack| Some(ack.client) != own && ack.reply != SNAPSHOT);
            let named = readers.map(|ack| printable(&String::from_utf8_lossy(&ack.reply)));
            let silent = reply.missed.iter().map(|run| format!("client {run:x} (no reply)"));
            let readers: Vec<String> = named.chain(silent).collect();
            if readers.is_empty() {
                return Ok(());
            }
            if cluster.now() >= until {
                let text = format!(
                    "image '{}' is in use by {}, which would go on with cached old data: unmount \
                     and unmap it there first",
                    self.name(),
                    readers.join(", ")
                );
                return Err(OpError::new(ErrorCode::Busy, text));
            }
            cluster.sleep(RETRY_PERIOD).await;
        }
    }

    /// Has all openings read the header again, and says who did.
    pub(super) async fn notify(
        &self,
        word: impl Into<bytes::Bytes>,
        patience: Duration,
    ) -> Result<NotifyReply> {
        let mut pool = self.pool().clone();
        if patience > NOTIFY_TIMEOUT {
            pool = pool.with_timeout(Some(patience + NOTIFY_TIMEOUT));
        }
        let header = pool.object(header_name(self.id()));
        // This opening watches too and must answer itself.
        let told =
            match select(pin!(header.notify(word.into(), patience)), pin!(self.follow())).await {
                Either::Left((told, _)) => told,
                Either::Right(_) => unreachable!("following never ends"),
            };
        // Another client's notice that was taken from the watch just now wakes no other follower.
        let _ = self.ready().await;
        told
    }
}
