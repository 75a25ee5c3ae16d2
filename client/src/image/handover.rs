//! Asking an image's owner to release it, and its openings to follow it to another pool.
//!
//! Only a [`Disk`](super::Disk) agrees to either. The replies decide how long to wait, and nothing
//! else: the lock and its fence alone keep two writers apart. A client that waits holds a ticket,
//! and later ones let it go first, so a busy owner cannot take the image back before a slow client.

use super::address::Address;
use super::layout::header_name;
use super::relocate::{MOVER, is_temporary};
use super::{Image, OpenOptions, owner, printable};
use crate::{ErrorCode, Lease, LockRequest, ObjectRequest, OpError, Pool, Result, if_found};
use futures_util::future::{Either, select};
use std::collections::BTreeMap;
use std::pin::pin;
use std::task::Waker;
use std::time::Duration;

const RELEASE: &str = "release";
/// The target's address follows.
const FOLLOW: &str = "follow ";
const WATCHERS: &str = "watchers";
const PROTECTION: &str = "protection";
const MOVING: &str = "moving";
const READER: &str = "reader";
const AGREED: &str = "agreed";
const REFUSED: &str = "refused";
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_PERIOD_MIN: Duration = Duration::from_millis(2);
const RETRY_PERIOD_MAX: Duration = Duration::from_millis(50);
/// A shared lock on the header, held by the clients that wait for the image.
const TICKET_LOCK: &str = "waiting";
/// A client that dies while it waits delays the others for this long.
const TICKET_LEASE: Duration = Duration::from_secs(5);

/// How an opening replies to these requests.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Stance {
    /// As to any other notification.
    #[default]
    Plain,
    Agrees,
    Refuses,
}

impl Image {
    /// The reply to a notification, if it is one of these requests.
    pub(super) async fn handover_reply(&self, request: &[u8]) -> Option<&'static str> {
        let request = std::str::from_utf8(request).ok()?;
        let is_release = request == RELEASE && self.inner.lease.borrow().is_some();
        let is_mover = self.inner.place.starts_with(MOVER);
        match self.inner.stance.get() {
            _ if request == PROTECTION => Some(AGREED),
            _ if request == MOVING && is_mover => Some(MOVING),
            // A mover has opened the target, and a second check could time out.
            Stance::Agrees if is_mover && request.starts_with(FOLLOW) => Some(AGREED),
            Stance::Agrees if request == WATCHERS && self.read_only() => Some(READER),
            Stance::Refuses if is_release => Some(REFUSED),
            Stance::Agrees if is_release => {
                self.inner.is_wanted.set(true);
                self.inner.held.take().into_iter().for_each(Waker::wake);
                Some(AGREED)
            }
            Stance::Agrees if self.inner.snapshot.is_none() => {
                let target = Address::parse(request.strip_prefix(FOLLOW)?)?;
                Box::pin(self.check_access(&target)).await.ok().map(|()| AGREED)
            }
            _ => None,
        }
    }

    /// Tries the rights that this opening would need at the target, without changing it.
    async fn check_access(&self, target: &Address) -> Result<()> {
        let pool = target.pool(self.pool().cluster()).await?.with_timeout(Some(RELEASE_TIMEOUT));
        let header = pool.object(header_name(&target.id));
        header.watch().await?.close().await?;
        if !self.read_only() {
            check_may_write(&pool, &target.id).await?;
        }
        Ok(())
    }

    /// `Busy` unless every opening can follow the image to `target`.
    pub(super) async fn check_all_follow(&self, target: &Image) -> Result<()> {
        let request = format!("{FOLLOW}{}", Address::new(target.pool(), target.id()));
        let mut others = self.replies(request).await?;
        others.retain(|(_, reply)| reply != AGREED);
        let Some((_, who)) = others.first() else { return Ok(()) };
        let text = format!(
            "image '{}' is open in {who}, which cannot follow it to {}: close it there. Only a \
             librbd client that may use that pool can follow, unless it shows a snapshot or keeps the lock",
            self.name(),
            target.pool().path()
        );
        Err(OpError::new(ErrorCode::Busy, text))
    }

    /// `Busy` if a client has the image open whose I/O would fail once a snapshot is protected.
    pub(super) async fn check_all_know_protection(&self) -> Result<()> {
        let mut others = self.replies(PROTECTION.into()).await?;
        others.retain(|(_, reply)| reply != AGREED);
        let Some((_, who)) = others.first() else { return Ok(()) };
        let advice = match who.ends_with("(no reply)") {
            true => ": if it is dead, try again in 30 s",
            false => ", which may be too old for protected snapshots: upgrade or close it",
        };
        let text = format!("image '{}' is open in {who}{advice}", self.name());
        Err(OpError::new(ErrorCode::Busy, text))
    }

    /// Whether another client is moving the image, and so needs its snapshots.
    pub async fn is_being_moved(&self) -> Result<bool> {
        if !self.snapshots().iter().any(is_temporary) {
            return Ok(false);
        }
        let own = self.pool().cluster().client_id().number;
        let replies = self.replies(MOVING.into()).await?;
        Ok(replies.iter().any(|(client, reply)| *client != own && reply == MOVING))
    }

    /// Waits until the OSD has forgotten clients that died with the image open.
    pub(super) async fn outlast_dead_watchers(&self) -> Result<()> {
        let cluster = self.pool().cluster();
        let until = cluster.now() + super::OWNER_LEASE + REPLY_TIMEOUT;
        while cluster.now() < until
            && !self.notify(WATCHERS, REPLY_TIMEOUT).await?.missed.is_empty()
        {
            cluster.sleep(RELEASE_TIMEOUT).await;
        }
        Ok(())
    }

    async fn replies(&self, request: String) -> Result<Vec<(u64, String)>> {
        let cluster = self.pool().cluster();
        let until = cluster.now() + REPLY_TIMEOUT / 2;
        let mut told = self.notify(request.clone(), REPLY_TIMEOUT).await?;
        // A client that closes the image meanwhile counts as missed at once.
        while !told.missed.is_empty() && cluster.now() < until {
            cluster.sleep(REPLY_TIMEOUT / 100).await;
            told = self.notify(request.clone(), REPLY_TIMEOUT).await?;
        }
        let text = |reply: &[u8]| printable(&String::from_utf8_lossy(reply));
        let silent = told.missed.iter().map(|&run| (run, format!("client {run:x} (no reply)")));
        Ok(told.acks.iter().map(|ack| (ack.client, text(&ack.reply))).chain(silent).collect())
    }

    /// The client instances that have the image open, this one included, and what each says it is.
    /// A disk that only reads is left out, as in Ceph.
    pub async fn watchers(&self) -> Result<BTreeMap<u64, String>> {
        Ok(self
            .replies(WATCHERS.into())
            .await?
            .into_iter()
            .filter(|(_, who)| who != READER)
            .collect())
    }

    /// Waits until each client that has a ticket now has got the image, has given up or has died.
    async fn wait_for_turn(&self) -> Result<()> {
        let (header, mut pause) = (self.header_object(), RETRY_PERIOD_MIN);
        let mut ahead = header.lock_holders(TICKET_LOCK).await?;
        while ahead.iter().any(|ticket| !ticket.expired) {
            self.pool().cluster().sleep(pause).await;
            pause = RETRY_PERIOD_MAX.min(pause * 2);
            let mut left = header.lock_holders(TICKET_LOCK).await?;
            left.retain(|ticket| ahead.iter().any(|earlier| earlier.cookie == ticket.cookie));
            ahead = left;
        }
        for expired in &ahead {
            if_found(header.break_lock(TICKET_LOCK, expired).await)?;
        }
        Ok(())
    }

    pub(super) async fn take_ticket(&self) -> Result<Lease> {
        let cookie = format!("{:016x}", self.pool().cluster().random());
        let request = LockRequest::exclusive(TICKET_LOCK, &cookie);
        let request = LockRequest { shared: true, duration: Some(TICKET_LEASE), ..request };
        self.header_object().lease(request).await
    }

    /// Opens the image again, as an owner. It waits for an owner that agrees to release the image,
    /// and for the lease of a silent one. Any other owner makes it `Busy` after `options.wait`.
    pub(super) async fn request_ownership(&self, options: &OpenOptions) -> Result<Image> {
        self.wait_for_turn().await?;
        let (pool, cluster) = (self.pool(), self.pool().cluster());
        let (mut until, mut pause) = (cluster.now() + options.wait, RETRY_PERIOD_MIN);
        let (mut may_retry, mut ticket) = (true, None::<Lease>);
        loop {
            super::relocate::dismiss_dead_mover(self).await?;
            let at_once = OpenOptions { wait: Duration::ZERO, ..options.clone() };
            let busy = match Box::pin(pool.open_image_by_id(self.id(), at_once)).await {
                Err(error) if error.code == ErrorCode::Busy => error,
                // A mover's lease may have ended since the look above.
                Err(error)
                    if error.code == ErrorCode::NotPermitted && std::mem::take(&mut may_retry) =>
                {
                    continue;
                }
                opened => return opened.inspect(|image| image.inner.stance.set(Stance::Agrees)),
            };
            if ticket.as_ref().is_none_or(|ticket| ticket.lost().is_some()) {
                ticket = Some(self.take_ticket().await?);
            }
            let owners = self.owners().await?;
            // A dead reader delays the replies even after the owner has released the image.
            let released = async {
                cluster.sleep(RETRY_PERIOD_MAX / 2).await;
                while self.owners().await.is_ok_and(|owners| !owners.is_empty()) {
                    cluster.sleep(RETRY_PERIOD_MAX / 2).await;
                }
            };
            let acks =
                match select(pin!(self.notify(RELEASE, RELEASE_TIMEOUT)), pin!(released)).await {
                    Either::Left((told, _)) => told?.acks,
                    Either::Right(_) => Vec::new(),
                };
            self.reload().await?;
            self.inner.state.borrow().header.must_stay()?;
            let is_silent = |owner: &owner::ImageOwner| {
                acks.iter().all(|ack| owner.who.run != Some(ack.client))
            };
            if acks.iter().any(|ack| ack.reply == REFUSED) {
                return Err(busy);
            } else if acks.iter().any(|ack| ack.reply == AGREED) || owners.iter().any(is_silent) {
                until = cluster.now() + options.wait;
            } else if cluster.now() >= until && !owners.is_empty() {
                return Err(busy);
            }
            cluster.sleep(if acks.is_empty() { RETRY_PERIOD_MIN } else { pause }).await;
            pause = RETRY_PERIOD_MAX.min(pause * 2);
        }
    }

    /// Asks the owner to release the image. `ReadOnly` if it has locked it by hand.
    pub async fn request_release(&self) -> Result<()> {
        if self.replies(RELEASE.into()).await?.iter().all(|(_, reply)| reply != REFUSED) {
            return Ok(());
        }
        let text = format!("a client keeps the lock of image '{}': release it first", self.name());
        Err(OpError::new(ErrorCode::ReadOnly, text))
    }

    /// The owner, unless there is none or it shares the image.
    pub async fn sole_owner(&self) -> Result<Option<owner::ImageOwner>> {
        let holders = self.header_object().lock_holders(owner::OWNER_LOCK).await?;
        holders.iter().find(|holder| !holder.shared).map(owner::ImageOwner::of).transpose()
    }

    /// Who has the image open for writing.
    pub async fn owners(&self) -> Result<Vec<owner::ImageOwner>> {
        owner::owners(&self.header_object()).await
    }
}

/// Tries a write to an image's header that changes nothing.
pub(super) async fn check_may_write(pool: &Pool, id: &str) -> Result<()> {
    let request = ObjectRequest::new().stat().omap_remove([FOLLOW]);
    pool.object(header_name(id)).run(request).await.map(drop)
}
