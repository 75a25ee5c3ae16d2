//! Counts that heal: uses whose engine never said that they ended, and volumes that nobody uses.
//!
//! The truth is the kernel's: a use counts as long as any mount but our own shows the volume, in
//! any mount namespace. So neither does an engine's crash leave a volume "in use" for ever, nor is
//! one taken from a container that outlived its engine.

use crate::driver::Driver;
use crate::ledger::{Entries, Entry};
use nacre_node::mounts::{Attachment, Table, mounted_elsewhere};
use nacre_node::{Refusal, Step};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, sleep};

/// How long the kernel may take to end the mounts of a container whose processes have ended.
const ENDING_MAX: Duration = Duration::from_secs(2);
const ENDING_LOOK: Duration = Duration::from_millis(50);
/// With a shorter one, looking would be all that is done.
const PERIOD_MIN: Duration = Duration::from_secs(1);

impl Driver {
    /// Looks after all volumes that were ever mounted here, again and again.
    pub async fn upkeep(self: Arc<Driver>) {
        if let Err(refusal) = self.adopt().await {
            tracing::warn!("volumes that were mounted before may stay mounted: {refusal}");
        }
        let mut period = tokio::time::interval(self.config.use_age.max(PERIOD_MIN));
        period.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            period.tick().await;
            // Learn of volumes that other machines created, before the cluster is needed for them.
            self.catalog.names().await;
            let names: Vec<String> = self.ledger.entries().await.into_keys().collect();
            if let Err(refusal) = self.drop_stale(&names).await {
                tracing::warn!("cannot say which volumes are in use: {refusal}");
            }
            let idle = self.ledger.entries().await.into_iter();
            let idle = idle.filter(|(_, entry)| entry.uses.is_empty());
            let mut releases = JoinSet::new();
            for (name, _) in idle {
                let driver = self.clone();
                releases.spawn(async move {
                    if let Err(refusal) = driver.release(&name).await {
                        tracing::warn!(
                            "volume '{name}' is not in use, but remains attached: {refusal}"
                        );
                    }
                });
            }
            releases.join_all().await;
        }
    }

    /// Takes up mounts that the ledger does not know: its file was lost.
    async fn adopt(&self) -> Result<(), Refusal> {
        let devices = self.mounts.attachments().await?;
        for mount in Table::read()?.mounts() {
            let name =
                mount.target.strip_prefix(&self.config.mounts).ok().and_then(|name| name.to_str());
            let Some(name) = name.filter(|name| !name.is_empty() && !name.contains('/')) else {
                continue;
            };
            let device = devices.iter().find(|device| mount.shows(device.number));
            match device {
                Some(device) => self.ledger.identify(name, &device.volume).await?,
                None => {
                    tracing::warn!("{} is not a mount of a Nacre volume", mount.target.display())
                }
            }
        }
        Ok(())
    }

    /// Drops the older uses of those volumes that no container shows.
    async fn drop_stale(&self, names: &[String]) -> Result<(), Refusal> {
        let age = self.config.use_age;
        let mut entries = self.ledger.entries().await;
        entries.retain(|name, entry| names.contains(name) && entry.has_older(age));
        if entries.is_empty() {
            return Ok(());
        }
        let shown = self.shown_elsewhere(&entries).await?;
        for name in entries.keys().filter(|name| !shown.contains_key(*name)) {
            tracing::info!("volume '{name}' has recorded uses without a container: dropping them");
            self.ledger.remove_older(name, age).await?;
        }
        Ok(())
    }

    /// Which volumes are mounted anywhere but in their own place, and the processes that see them.
    pub(crate) async fn shown_elsewhere(
        &self,
        entries: &Entries,
    ) -> Result<BTreeMap<String, Vec<String>>, Refusal> {
        let devices = self.mounts.attachments().await?;
        let table = Table::read()?;
        // As the kernel has it; the devices, if their own mount is gone.
        let number = |name: &String, entry: &Entry| {
            let of = |device: &&Attachment| Some(&device.volume) == entry.volume.as_ref();
            let mounted = table.top(&self.place(name)).map(|mount| mount.number);
            mounted.or_else(|| devices.iter().find(of).map(|device| device.number))
        };
        let numbers = entries.iter().filter_map(|(name, entry)| Some((number(name, entry)?, name)));
        let names: BTreeMap<(u32, u32), &String> = numbers.collect();
        let places = names.iter().map(|(number, name)| (*number, self.place(name)));
        let mut shown = BTreeMap::<String, Vec<String>>::new();
        for (number, process) in mounted_elsewhere(places.collect()).await? {
            shown.entry(names[&number].clone()).or_default().push(process);
        }
        Ok(shown)
    }

    /// Unmounts a volume and gives its device back, if it has no use left.
    pub(crate) async fn release(self: &Arc<Driver>, name: &str) -> Result<(), Refusal> {
        let (driver, volume) = (self.clone(), name.to_owned());
        let work = async move |step: Step| driver.release_now(&volume, &step).await.map(drop);
        self.works.run(name, &format!("unmounting volume '{name}'"), work).await
    }

    /// Does that, or says who uses the volume.
    pub(crate) async fn release_now(
        &self,
        name: &str,
        step: &Step,
    ) -> Result<Option<Entry>, Refusal> {
        // Right after a start, the background task may not have adopted the mount yet.
        let is_mounted: bool = Table::read()?.top(&self.place(name)).is_some();
        if is_mounted && self.ledger.entry(name).await.is_none() {
            self.adopt().await?;
        }
        self.drop_stale(&[name.to_owned()]).await?;
        let Some(entry) = self.ledger.entry(name).await else { return Ok(None) };
        if !entry.uses.is_empty() {
            return Ok(Some(entry));
        }
        if let Some(volume) = entry.volume.clone() {
            step.is("its container is ending");
            let entries = Entries::from([(name.to_owned(), entry.clone())]);
            let deadline = Instant::now() + ENDING_MAX;
            while !self.shown_elsewhere(&entries).await?.is_empty() {
                if Instant::now() > deadline {
                    // The ledger was lost while a container had it.
                    return Ok(Some(entry));
                }
                sleep(ENDING_LOOK).await;
            }
            step.is("unmounting it");
            let place = self.place(name);
            self.mounts.unstage(&volume, &place).await?;
            // An engine that still takes it for mounted must fail, and not write into a folder.
            let _ = tokio::fs::remove_dir(&place).await;
        }
        self.ledger.forget(name).await?;
        Ok(None)
    }
}
