//! One process at a time changes a mirror, under a lease on the registry.
//!
//! A record is stored only together with proof of the lease, and nothing is sent once that has
//! expired. Each turn first completes what an interrupted one has recorded.
//!
//! Monitors and metadata servers know nothing of the lease. So a client that has not released a
//! subvolume's lock is fenced as a whole. An image's writer is fenced as its owner.

use crate::record::{Record, Role};
use crate::site::{Site, not_mirrored};
use futures_util::FutureExt as _;
use futures_util::future::{Either, LocalBoxFuture, Shared, select};
use nacre_client::{ErrorCode, Lease, LockRequest, ObjectRequest, OpError, Result, if_found};
use nacre_types::mutant;
use prost::Message as _;
use std::pin::pin;
use std::time::Duration;

const TICKET: &str = ".wanted";
const LEASE: Duration = Duration::from_secs(20);
/// A command outwaits the lease of a dead job, and that of its image.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// Longer than any request lives. A later one is not sent, as its lease is lost.
const FENCE_SECONDS: u64 = 86_400;
pub(crate) const POLL_PERIOD: Duration = Duration::from_millis(200);

pub(crate) struct Turn {
    /// Under the lease.
    pub site: Site,
    pub record: Record,
    stored: Option<Record>,
    lock: LockRequest,
    /// Resolves once a command waits for the mirror.
    wanted: Shared<LocalBoxFuture<'static, ()>>,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Priority {
    /// It fails with `TryAgain` if another process has the mirror, or waits for it.
    Job,
    /// It waits, and interrupts a transfer.
    Command,
}

fn ticket_name(id: &str) -> String {
    format!("{id}{TICKET}")
}

fn contended() -> OpError {
    OpError::new(ErrorCode::TryAgain, "another process is changing this mirror: try again")
}

/// Whether a step only gave way to another process.
pub fn is_contention(error: &OpError) -> bool {
    *error == contended()
}

impl Site {
    fn lock_request(&self, name: &str) -> LockRequest {
        let cookie = format!("{:016x}", self.pool.cluster().random());
        let (duration, description) = (Some(LEASE), self.options.process.clone());
        LockRequest { duration, description, ..LockRequest::exclusive(name, &cookie) }
    }

    /// Blocklists `ENTITY` or `ENTITY:INSTANCE`.
    pub(crate) async fn fence(&self, client: &str, seconds: u64) -> Result<()> {
        let invalid = || OpError::new(ErrorCode::Io, format!("{client:?} is not a client"));
        let who = client.parse().ok().ok_or_else(invalid)?;
        self.pool.cluster().blocklist_add(&who, Duration::from_secs(seconds)).await
    }

    /// Whether a living process holds a lock. That of a dead one is broken.
    async fn is_locked(&self, name: &str) -> Result<bool> {
        let (registry, cluster) = (self.registry(), self.pool.cluster());
        for holder in if_found(registry.lock_holders(name).await)?.unwrap_or_default() {
            let is_dead = self.options.is_over.is_some_and(|is_over| is_over(&holder.description));
            let is_own = holder.client == cluster.client_id().number;
            let must_fence = self.fs.is_some() && !name.ends_with(TICKET) && !is_own;
            if must_fence && (is_dead || holder.expired) {
                self.fence(&format!("{}:{:x}", holder.entity, holder.client), FENCE_SECONDS)
                    .await?;
            }
            if is_dead {
                if_found(registry.break_lock(name, &holder).await)?;
            } else if !holder.expired {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Takes the lock, or fails with `Busy`. The OSD would forget an expired holder.
    async fn take_lock(&self, lock: &LockRequest) -> Result<Lease> {
        if self.fs.is_some() && self.is_locked(&lock.name).await? {
            return Err(OpError::new(ErrorCode::Busy, "the mirror is locked"));
        }
        self.registry().lease(lock.clone()).await
    }

    async fn acquire(&self, lock: &LockRequest, priority: Priority) -> Result<Lease> {
        let (cluster, queue) = (self.pool.cluster(), ticket_name(&lock.name));
        if priority == Priority::Job && self.is_locked(&queue).await? {
            return Err(contended());
        }
        let (until, mut ticket) = (cluster.now() + WAIT_MAX, None::<Lease>);
        loop {
            match self.take_lock(lock).await {
                Err(error) if error.code == ErrorCode::Busy => {}
                lease => {
                    if let Some(ticket) = ticket {
                        if_found(ticket.unlock().await)?;
                    }
                    return lease;
                }
            }
            if !self.is_locked(&lock.name).await? {
                continue;
            }
            if priority == Priority::Job || cluster.now() >= until {
                return Err(contended());
            }
            if ticket.is_none() {
                let request = LockRequest { shared: true, ..self.lock_request(&queue) };
                ticket = Some(self.registry().lease(request).await?);
            }
            cluster.sleep(POLL_PERIOD).await;
        }
    }

    async fn until_wanted(self, queue: String) {
        loop {
            self.pool.cluster().sleep(POLL_PERIOD).await;
            if self.is_locked(&queue).await.unwrap_or(true) {
                return;
            }
        }
    }

    /// Runs `work` under the lock `id`, with the record of that ID if there is one.
    pub(crate) async fn in_turn(
        &self,
        id: &str,
        priority: Priority,
        work: impl AsyncFnOnce(&mut Turn) -> Result<()>,
    ) -> Result<()> {
        let lock = self.lock_request(id);
        let lease = Box::pin(self.acquire(&lock, priority)).await?;
        let site = Site { pool: self.pool.under_lease(&lease), ..self.clone() };
        let run = async {
            let stored = site.read(id).await?;
            let wanted = site.clone().until_wanted(ticket_name(id)).boxed_local().shared();
            let record = stored.clone().unwrap_or_default();
            let mut turn = Turn { site, record, stored, lock, wanted };
            turn.complete().await?;
            work(&mut turn).await
        };
        let result = Box::pin(run).await;
        // A lock that cannot be released expires.
        let _ = lease.unlock().await;
        result
    }
}

impl Turn {
    pub fn exists(&self) -> bool {
        self.stored.is_some()
    }

    pub fn must_exist(&self) -> Result<()> {
        if self.exists() { Ok(()) } else { Err(not_mirrored()) }
    }

    fn guarded(&self) -> ObjectRequest {
        ObjectRequest::new().assert_locked(&self.lock.name, &self.lock.cookie)
    }

    pub async fn save(&mut self) -> Result<()> {
        if self.stored.as_ref() != Some(&self.record) {
            let pair = (&self.record.id, self.record.encode_to_vec());
            // Parts of it come from the peer, and one bad record would stop the whole site.
            Record::parse(pair.0.as_bytes(), &pair.1)?;
            self.site.registry().run(self.guarded().omap_set([pair])).await?;
            self.stored = Some(self.record.clone());
        }
        Ok(())
    }

    /// Waits for the peer, unless a command wants the mirror. A dead peer so delays no failover.
    pub async fn remote<T>(&self, request: impl Future<Output = Result<T>>) -> Result<T> {
        match select(self.wanted.clone(), pin!(request)).await {
            Either::Left(_) => Err(contended()),
            Either::Right((result, _)) => result,
        }
    }

    /// Stores the record, and then carries out what it says.
    pub async fn commit(&mut self) -> Result<()> {
        self.save().await?;
        self.complete().await
    }

    async fn complete(&mut self) -> Result<()> {
        if !self.record.is_interrupted() {
            return Ok(());
        }
        if self.record.role() == Role::Switching || self.record.is_leaving() {
            self.unseal().await?;
        }
        let Turn { site, record, .. } = &*self;
        if record.is_leaving() {
            storage!(site, prune(site, record, &[]))?;
            site.registry().run(self.guarded().omap_remove([&record.id])).await?;
            (self.record, self.stored) = (Record::default(), None);
            return Ok(());
        }
        if record.must_prune {
            if !record.is_primary() {
                storage!(site, show(site, record))?;
            }
            self.prune().await?;
        }
        self.save().await
    }

    pub async fn prune(&mut self) -> Result<()> {
        let keep: Vec<u64> = self.record.points.iter().map(|point| point.id).collect();
        storage!(self.site, prune(&self.site, &self.record, &keep))?;
        self.record.must_prune = false;
        Ok(())
    }

    /// Turns the members into ordinary images or subvolumes, with the data of the newest point.
    async fn unseal(&mut self) -> Result<()> {
        if self.record.partial.take().is_some() && !mutant!(MirrorKeepsPartial) {
            storage!(self.site, revert(&self.site, &self.record, self.record.newest_id()))?;
            // Once a client can write, this must never be repeated.
            self.save().await?;
        }
        storage!(self.site, unseal(&self.site, &self.record))?;
        if !self.record.is_leaving() {
            self.record.set_role(Role::Primary);
        }
        self.save().await
    }
}
