//! restic's locks: a program writes its lock file, and then looks for one that conflicts with it.

use super::{FileKind, Repository, now_ns};
use anyhow::{Context as _, Result, bail, ensure};
use nacre_admin::text::{printable, utc};
use nacre_net::client::process;
use nacre_restic::{Id, Lock};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// `restic unlock` removes a lock that is older than this.
const STALE_NS: i64 = 30 * 60 * 1_000_000_000;
const LISTINGS_MAX: usize = 100;
const REFRESH_PERIOD: Duration = Duration::from_secs(240);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Intent {
    /// Works without a lock file if the repository is full or read-only.
    Read,
    Append,
    Prune,
}

#[derive(Clone, Copy)]
pub struct Held {
    id: Id,
    time_ns: i64,
}

impl Repository {
    pub async fn locked<T>(
        &self,
        intent: Intent,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let refresh = async {
            loop {
                sleep(REFRESH_PERIOD).await;
                // A lock that could not be refreshed fails `confirm_lock` before it is stale.
                let _ = self.refresh_lock(intent).await;
            }
        };
        let result = match self.acquire(intent).await {
            Ok(()) => {
                tokio::select! { result = Box::pin(work) => result, never = refresh => never }
            }
            Err(error) => Err(error),
        };
        // The work is done, and the next run removes a lock that stays behind.
        let _ = self.release().await;
        result
    }

    async fn acquire(&self, intent: Intent) -> Result<()> {
        let deadline = Instant::now() + self.patience.get();
        loop {
            let held = match self.write_lock(intent).await {
                Err(_) if intent == Intent::Read => None,
                held => Some(held?),
            };
            *self.lock.lock().await = held;
            let own = held.map(|held| held.id);
            let Some(other) = self.conflict(intent, own).await? else { return Ok(()) };
            self.release().await?;
            if Instant::now() >= deadline {
                bail!(
                    "the repository is locked by process {} on {} as of {}: wait for it, or run \
                     `restic unlock` if it is dead. A restore can use --no-lock",
                    other.pid,
                    printable(&other.hostname, 100),
                    utc(other.time.unsigned_abs() / 1_000_000)
                );
            }
            // Two programs that have both given way must not return together.
            sleep(Duration::from_millis(500 + u64::from(own.map_or(0, Id::prefix) / 32))).await;
        }
    }

    async fn conflict(&self, intent: Intent, own: Option<Id>) -> Result<Option<Lock>> {
        'listing: for _ in 0..LISTINGS_MAX {
            let mut files = self.backend.list(FileKind::Lock).await?;
            // An interrupted upload can leave an empty file, which restic ignores too.
            files.retain(|_, bytes| *bytes > 0);
            for id in files.into_keys() {
                let decode = |json: &[u8]| Ok(serde_json::from_slice::<Lock>(json)?);
                let lock = self.read_file(FileKind::Lock, id, decode).await;
                let advice = "cannot read a lock: delete it if no program uses the repository";
                // Its owner may have replaced it with one that this listing lacks.
                let Some(lock) = lock.context(advice)? else { continue 'listing };
                // Only our own programs are known to stop when they have lost their lock.
                let is_old = now_ns().saturating_sub(lock.time) > STALE_NS;
                if lock.nacre_process.as_ref().is_some_and(|one| is_old || process::is_over(one)) {
                    if own.is_some() {
                        self.backend.remove(FileKind::Lock, id).await?;
                    }
                } else if Some(id) != own && (lock.exclusive || intent == Intent::Prune) {
                    return Ok(Some(lock));
                }
            }
            return Ok(None);
        }
        bail!("the repository keeps listing locks that do not exist")
    }

    async fn write_lock(&self, intent: Intent) -> Result<Held> {
        let lock = Lock {
            time: now_ns(),
            exclusive: intent == Intent::Prune,
            hostname: nacre_net::host::host_name(),
            pid: std::process::id(),
            nacre_process: Some(process::current()),
        };
        let id = self.write_file(FileKind::Lock, serde_json::to_vec(&lock)?).await?;
        Ok(Held { id, time_ns: lock.time })
    }

    async fn refresh_lock(&self, intent: Intent) -> Result<()> {
        let mut held = self.lock.lock().await;
        // The old lock must outlive the writing of the new one, or a prune could fit in between.
        let new = self.write_lock(intent).await?;
        let obsolete = match self.check(*held).await {
            Ok(()) => held.replace(new),
            Err(_) => None,
        };
        self.backend.remove(FileKind::Lock, obsolete.unwrap_or(new).id).await
    }

    async fn check(&self, held: Option<Held>) -> Result<()> {
        let lost = "this run has lost its lock on the repository, and stops: run it again";
        let held = held.context(lost)?;
        let exists = self.backend.read(FileKind::Lock, held.id, None).await?.is_some();
        ensure!(exists && now_ns() - held.time_ns < STALE_NS * 2 / 3, lost);
        Ok(())
    }

    /// Call this before a step that would do damage if another program had broken the lock.
    pub(super) async fn confirm_lock(&self) -> Result<()> {
        let held = self.lock.lock().await;
        self.check(*held).await
    }

    async fn release(&self) -> Result<()> {
        let Some(held) = self.lock.lock().await.take() else { return Ok(()) };
        self.backend.remove(FileKind::Lock, held.id).await
    }
}
