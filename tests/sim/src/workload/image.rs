//! A client that uses block images. Each read is judged on the spot: an image holds what was last
//! written to it, a snapshot never changes, and what is rolled back or cloned goes on from what the
//! snapshot was. Tasks of several steps are killed at some step, and done again.

mod blocks;

use super::{Shared, Worker};
use blocks::{BLOCK, BLOCKS, Blocks, Taken};
use futures_util::future::select;
use nacre_client::image::{CreateOptions, OpenOptions};
use nacre_client::{ErrorCode, OpError, Pool};
use nacre_types::Rng;
use std::pin::pin;
use std::time::Duration;

/// Of the size of an image's objects.
const ORDER: u32 = 16;
const OPTIONS: CreateOptions = CreateOptions { size: BLOCKS * BLOCK, order: ORDER };
/// Images of one client, clones included.
const IMAGES_MAX: usize = 4;
const RETRY_PAUSE: Duration = Duration::from_millis(500);

pub struct ImageTask {
    pub worker: Worker,
    /// Decides when to discard or zero, if ever.
    pub discards: Option<Rng>,
    /// Decides when to clone, roll back, settle or remove, if ever.
    pub clones: Option<Rng>,
}

struct Member {
    name: String,
    blocks: Blocks,
    taken: Vec<Taken>,
}

impl ImageTask {
    pub async fn run(mut self) {
        let (history, name) =
            (self.worker.history.clone(), format!("image-{}", self.worker.number));
        Worker::complaining(history, format!("image {name}"), self.work(&name)).await;
    }

    async fn work(&mut self, name: &str) -> Result<(), String> {
        let text = |error: OpError| error.to_string();
        // Whoever uses a block device cannot be told that something timed out.
        let pool = self.worker.pool(None).await.map_err(text)?;
        let mut created = pool.create_image(name, OPTIONS).await;
        while full(&created) && self.worker.is_on() {
            self.worker.clock.sleep(RETRY_PAUSE).await;
            created = pool.create_image(name, OPTIONS).await;
        }
        match created {
            Err(error) if error.code == ErrorCode::NoSpace => return Ok(()),
            Err(error) if error.code != ErrorCode::AlreadyExists => {
                return Err(format!("creating: {error}"));
            }
            _ => {}
        }
        let image = pool.open_image(name, OpenOptions::default()).await.map_err(text)?;
        let blocks = Blocks::new(image, self.worker.history.clone());
        let mut family = vec![Member { name: name.into(), blocks, taken: Vec::new() }];
        while self.worker.is_on() {
            let mut at = 0;
            if let Some(rng) = &mut self.clones {
                at = rng.below(family.len() as u64) as usize;
                if rng.chance(1, 15) {
                    change(&pool, &mut family, at, rng, &mut self.worker).await?;
                    continue;
                }
            }
            let member = &mut family[at];
            if let Some(rng) = &mut self.discards
                && rng.chance(1, 12)
            {
                member.blocks.discard(rng).await?;
            }
            member.step(&pool, &mut self.worker).await?;
            self.worker.pause(2.0).await;
        }
        for member in &family {
            member.finish(&pool).await.map_err(|why| format!("{}: {why}", member.name))?;
        }
        Ok(())
    }
}

impl Member {
    async fn step(&mut self, pool: &Pool, worker: &mut Worker) -> Result<(), String> {
        match worker.rng.below(100) {
            0..50 => self.blocks.write(&mut worker.rng).await?,
            50..95 => self.blocks.read(&mut worker.rng).await?,
            95..97 => {
                let label = format!("s{}", worker.history.borrow_mut().fresh_id());
                killed(worker, self.blocks.snapshot(&label)).await;
                // The monitors may be away: then there is none.
                if let Ok(snapshot) = self.blocks.snapshot(&label).await {
                    self.taken.push(snapshot);
                }
            }
            97..99 => {
                if let Some(snapshot) = self.taken.last() {
                    self.blocks.check_snapshot(pool, &self.name, snapshot).await?;
                    self.blocks.check_changes(snapshot).await?;
                }
            }
            _ if self.taken.len() > 1 => {
                let snapshot = self.taken.remove(0);
                killed(worker, self.blocks.image.remove_snapshot(&snapshot.name)).await;
                // Likewise; it is trimmed some day or not.
                let _ = self.blocks.image.remove_snapshot(&snapshot.name).await;
            }
            _ => {}
        }
        Ok(())
    }

    async fn finish(&self, pool: &Pool) -> Result<(), String> {
        self.blocks.check_all().await?;
        for snapshot in &self.taken {
            self.blocks.check_snapshot(pool, &self.name, snapshot).await?;
            self.blocks.check_changes(snapshot).await?;
        }
        self.blocks.image.close().await.map_err(|error| format!("closing: {error}"))
    }

    /// Goes back to a snapshot, however often it takes to be told that it is done.
    async fn roll_back(&mut self, worker: &mut Worker, at: usize) -> Result<(), String> {
        let snapshot = &self.taken[at];
        killed(worker, self.blocks.image.rollback(&snapshot.name)).await;
        while let Err(error) = self.blocks.image.rollback(&snapshot.name).await {
            if error.code == ErrorCode::NotFound {
                return Err(format!("rolling back to {}: {error}", snapshot.name));
            }
            worker.clock.sleep(RETRY_PAUSE).await;
        }
        self.blocks.go_on_from(snapshot);
        Ok(())
    }

    /// What begins as one of the snapshots; `None` if the cluster is full.
    async fn clone(
        &self,
        pool: &Pool,
        worker: &mut Worker,
        at: usize,
    ) -> Result<Option<Member>, String> {
        let snapshot = &self.taken[at];
        let id = worker.history.borrow_mut().fresh_id();
        let name = format!("{}-{id}", self.name);
        let clone = || pool.clone_image(&self.name, &snapshot.name, &name);
        killed(worker, clone()).await;
        let cloned = loop {
            // The one that was killed may have made it, or may still hold what it has begun.
            match clone().await {
                Err(error) if error.code == ErrorCode::AlreadyExists => {
                    match pool.image_info(&name).await {
                        Ok(info) if info.incomplete => {}
                        found => break found,
                    }
                }
                Err(error) if error.code == ErrorCode::Busy => {}
                cloned => break cloned,
            }
            worker.clock.sleep(RETRY_PAUSE).await;
        };
        if full(&cloned) {
            return Ok(None);
        }
        cloned.map_err(|error| format!("cloning {}: {error}", snapshot.name))?;
        let image = pool.open_image(&name, OpenOptions::default()).await;
        let image = image.map_err(|error| format!("opening {name}: {error}"))?;
        let blocks = self.blocks.cloned(image, snapshot, id);
        Ok(Some(Member { name, blocks, taken: Vec::new() }))
    }

    /// Removes it with its snapshots, or leaves it as far as that cannot be done now.
    async fn remove(self, pool: &Pool, worker: &mut Worker) -> Result<(), OpError> {
        for snapshot in &self.taken {
            self.blocks.image.remove_snapshot(&snapshot.name).await?;
        }
        self.blocks.image.close().await?;
        let options = OpenOptions::default();
        killed(worker, pool.remove_image(&self.name, &options, &|_| ())).await;
        pool.remove_image(&self.name, &options, &|_| ()).await
    }
}

/// Changes what images there are, or what one of them is made of.
async fn change(
    pool: &Pool,
    family: &mut Vec<Member>,
    at: usize,
    rng: &mut Rng,
    worker: &mut Worker,
) -> Result<(), String> {
    let count = family.len();
    let member = &mut family[at];
    let snapshot =
        (!member.taken.is_empty()).then(|| rng.below(member.taken.len() as u64) as usize);
    match (rng.below(10), snapshot) {
        (0..4, Some(snapshot)) => member.roll_back(worker, snapshot).await?,
        (4..7, Some(snapshot)) if count < IMAGES_MAX => {
            let clone = member.clone(pool, worker, snapshot).await?;
            family.extend(clone);
        }
        (7, _) if count > 1 => {
            let _ = family.remove(at).remove(pool, worker).await;
        }
        // Full, or without monitors: the next one goes on from there.
        (8, _) => killed(worker, member.blocks.image.settle(&|_| ())).await,
        (9.., _) => drop(member.blocks.image.settle(&|_| ()).await),
        _ => {}
    }
    Ok(())
}

/// Lets a task run for up to a quarter of a second, and drops it wherever it is then. What it has
/// sent may still arrive.
async fn killed(worker: &mut Worker, task: impl Future) {
    let life = 1 << worker.rng.range(7, 18);
    let death = worker.clock.sleep(Duration::from_micros(worker.rng.range(life, 2 * life)));
    select(pin!(task), death).await;
}

/// A full cluster says so; whoever writes tries again.
fn full<T>(result: &Result<T, OpError>) -> bool {
    result.as_ref().is_err_and(|error| error.code == ErrorCode::NoSpace)
}
