//! One process at a time changes a mirror, under a lease on the registry. That is its *turn*.
//!
//! ```text
//!  1. acquire --> 2. read the --> 3. complete what an --> 4. work -------------> 5. release
//!     the lease      record          interrupted turn        change the record,
//!                                    has recorded            save, complete
//! ```
//!
//! A step is first recorded and then carried out, so a turn may die anywhere. A record is stored
//! only together with proof of the lease, and nothing is sent once that has expired. A command that
//! waits for the lease takes a shared *ticket* lock, which tells a job to give way.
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
    /// The working copy, which counts only once it is saved.
    pub record: Record,
    /// What the registry has.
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
        LockRequest {
            duration: Some(LEASE),
            description: self.options.process.clone(),
            ..LockRequest::exclusive(name, &cookie)
        }
    }

    /// Blocklists `ENTITY` or `ENTITY:INSTANCE`.
    pub(crate) async fn fence(&self, client: &str, seconds: u64) -> Result<()> {
        let invalid = || OpError::new(ErrorCode::Io, format!("{client:?} is not a client"));
        let who = client.parse().ok().ok_or_else(invalid)?;
        self.pool.cluster().blocklist_add(&who, Duration::from_secs(seconds)).await
    }

    /// Whether a living process holds a lock. That of a dead one is broken.
    async fn is_locked(&self, name: &str) -> Result<bool> {
        let registry = self.registry();
        for holder in if_found(registry.lock_holders(name).await)?.unwrap_or_default() {
            let is_dead = self.options.is_over.is_some_and(|is_over| is_over(&holder.description));

            // A former holder's requests to monitors and metadata servers may still be on their
            // way. The holder of a ticket has sent none.
            let is_own = holder.client == self.pool.cluster().client_id().number;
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

    /// Takes the lock, or fails with `Busy`. For a subvolume it looks at the holders first, because
    /// the OSD would replace an expired one before that is fenced.
    async fn take_lock(&self, lock: &LockRequest) -> Result<Lease> {
        if self.fs.is_some() && self.is_locked(&lock.name).await? {
            return Err(OpError::new(ErrorCode::Busy, "the mirror is locked"));
        }
        self.registry().lease(lock.clone()).await
    }

    async fn acquire(&self, lock: &LockRequest, priority: Priority) -> Result<Lease> {
        let cluster = self.pool.cluster();
        let queue = ticket_name(&lock.name);
        if priority == Priority::Job && self.is_locked(&queue).await? {
            return Err(contended());
        }

        let until = cluster.now() + WAIT_MAX;
        let mut ticket = None::<Lease>;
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

            // The holder may have left since, or be dead.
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
        // Stage 1: acquire the lease.
        let lock = self.lock_request(id);
        let lease = Box::pin(self.acquire(&lock, priority)).await?;
        let site = Site { pool: self.pool.under_lease(&lease), ..self.clone() };

        let run = async {
            // Stage 2: read the record, which no other process can change now.
            let stored = site.read(id).await?;
            let wanted = site.clone().until_wanted(ticket_name(id)).boxed_local().shared();
            let record = stored.clone().unwrap_or_default();
            let mut turn = Turn { site, record, stored, lock, wanted };

            // Stage 3: complete an interrupted step, so that the work never meets half of one.
            turn.complete().await?;
            assert!(!turn.record.is_interrupted(), "work begins with a settled record");

            // Stage 4: the work.
            work(&mut turn).await
        };
        let result = Box::pin(run).await;

        // Stage 5: release the lease. One that cannot be released expires.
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

    /// Stores the record, if it has changed. Every change of a role passes the check here.
    pub async fn save(&mut self) -> Result<()> {
        if self.stored.as_ref() == Some(&self.record) {
            return Ok(());
        }

        // The stored role is input, so a change that the diagram lacks is an error, not a panic.
        let from = self.stored.as_ref().map(Record::role);
        let to = self.record.role();
        if !to.may_follow(from) {
            let from = from.map_or("none".into(), |role| format!("{role:?}"));
            let problem = format!(
                "cannot change its role from {from} to {to:?}: see `nacre mirror status`, and try \
                 again"
            );
            return Err(self.record.error(ErrorCode::Internal, &problem));
        }

        // Parts of it come from the peer, and one bad record would stop the whole site.
        let bytes = self.record.encode_to_vec();
        Record::parse(self.record.id.as_bytes(), &bytes)?;

        self.site.registry().run(self.guarded().omap_set([(&self.record.id, bytes)])).await?;
        self.stored = Some(self.record.clone());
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

    /// Makes the members match the record. Each step can be repeated.
    async fn complete(&mut self) -> Result<()> {
        if !self.record.is_interrupted() {
            return Ok(());
        }

        // This finishes a promotion. It also undoes a demotion that has not recorded its last
        // point, from which the peer therefore cannot have taken over.
        if self.record.role() == Role::Switching || self.record.is_leaving() {
            self.unseal().await?;
        }

        // The record goes last, because only it leads a later turn to what is left.
        let Turn { site, record, .. } = &*self;
        if record.is_leaving() {
            storage!(site, prune(site, record, &[]))?;
            site.registry().run(self.guarded().omap_remove([&record.id])).await?;
            self.record = Record::default();
            self.stored = None;
            return Ok(());
        }

        // New readers of a sealed image must get the newest point before an older one is removed.
        if record.must_prune {
            if !record.is_primary() {
                storage!(site, show(site, record))?;
            }
            self.prune().await?;
        }
        self.save().await
    }

    /// Removes the snapshots of the points that the record does not list.
    pub async fn prune(&mut self) -> Result<()> {
        let keep: Vec<u64> = self.record.points.iter().map(|point| point.id).collect();
        storage!(self.site, prune(&self.site, &self.record, &keep))?;
        self.record.must_prune = false;
        Ok(())
    }

    /// Turns the members into ordinary images or subvolumes, with the data of the newest point.
    async fn unseal(&mut self) -> Result<()> {
        // Half a transfer is a state that the primary never had.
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
