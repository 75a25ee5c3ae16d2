//! A group of two images is mirrored between two namespaces, which stand for two sites.
//!
//! The model knows the content of every point. Transfers and commands are killed at random, and the
//! primary changes, and loses its points, while they are copied.

use super::Worker;
use futures_util::future::{Either, join, select};
use nacre_client::image::{CreateOptions, mirror};
use nacre_client::{ErrorCode, OpError, OpenOptions};
use nacre_mirroring::{Kind, Link, Record, Site, State};
use nacre_types::reached;
use std::collections::BTreeMap;
use std::time::Duration;

const IMAGES: [&str; 2] = ["x", "y"];
const BLOCK: usize = 4096;
const BLOCKS: usize = 6;
/// A whole transfer takes about this long, so that a kill can fall into it.
const TRANSFER_MS: u64 = 1_000;
/// A step may fail until a fault is healed and the leases have expired.
const ATTEMPTS_MAX: usize = 200;

/// The byte of each block of each image.
type Content = [[u8; BLOCKS]; 2];
type Checked<T = ()> = Result<T, String>;

struct Drill {
    worker: Worker,
    primary: Site,
    copy: Site,
    id: String,
    content: Content,
    points: BTreeMap<u64, Content>,
}

/// Runs until the time is over.
pub async fn run(worker: Worker) {
    let history = worker.history.clone();
    let work = async {
        let Ok(mut drill) = Drill::new(worker).await else { return Ok(()) };
        drill.take_point().await?;
        // Each kind of trouble comes in turn, so that a short run has them all.
        let mut step = drill.worker.rng.below(5);
        while drill.worker.is_on() {
            drill.converge().await?;
            step += 1;
            match step % 5 {
                0 => Box::pin(drill.race(false)).await?,
                1 => Box::pin(drill.move_by_force()).await?,
                2 => Box::pin(drill.race(true)).await?,
                3 => Box::pin(drill.move_as_planned()).await?,
                _ => Box::pin(drill.stay_away()).await?,
            }
            drill.worker.history.borrow_mut().count();
        }
        Ok(())
    };
    Worker::complaining(history, "mirrors".into(), Box::pin(work)).await;
}

fn ensure(holds: bool, otherwise: &str) -> Checked {
    if holds { Ok(()) } else { Err(otherwise.into()) }
}

async fn read(site: &Site) -> Result<Content, OpError> {
    let mut content = Content::default();
    for (name, blocks) in IMAGES.iter().zip(&mut content) {
        let image = site.pool().open_image(name, OpenOptions::read_only()).await?;
        let bytes = image.read(0, (BLOCKS * BLOCK) as u64).await?;
        *blocks = std::array::from_fn(|block| bytes[block * BLOCK]);
        image.close().await?;
    }
    Ok(content)
}

impl Drill {
    async fn new(worker: Worker) -> Result<Drill, OpError> {
        let pool = worker.pool(None).await?;
        let site = |name| Site::images(&pool.with_namespace(name), OpenOptions::default());
        let [primary, copy] = ["east", "west"].map(site);
        let group = primary.pool().image_group("g");
        group.create().await?;
        for name in IMAGES {
            let options = CreateOptions { size: (BLOCKS * BLOCK) as u64, order: 13 };
            primary.pool().create_image(name, options).await?;
            group.add_image(primary.pool(), name).await?;
        }
        primary.enable(Kind::Group, "g").await?;
        let id = primary.list().await?.remove(0).id;
        Ok(Drill {
            worker,
            primary,
            copy,
            id,
            content: Content::default(),
            points: BTreeMap::new(),
        })
    }

    async fn retry<T>(&self, step: impl AsyncFn() -> Result<T, OpError>) -> Checked<T> {
        for _ in 1..ATTEMPTS_MAX {
            match Box::pin(step()).await {
                Ok(value) => return Ok(value),
                Err(error) if error.code == ErrorCode::InvalidArgument => break,
                Err(_) => self.worker.clock.sleep(Duration::from_millis(500)).await,
            }
        }
        Box::pin(step()).await.map_err(|error| error.to_string())
    }

    async fn kill_after(&self, ms: u64, step: impl Future) {
        let death = self.worker.clock.sleep(Duration::from_millis(ms));
        if let Either::Right(_) = select(Box::pin(step), death).await {
            reached("mirrors: a killed step");
        }
    }

    async fn record(&self, site: &Site) -> Checked<Record> {
        self.retry(async || site.get(&self.id).await).await
    }

    async fn newest(&self, site: &Site) -> Checked<u64> {
        Ok(self.record(site).await?.newest().ok_or("a site has no point")?.id)
    }

    async fn expect(&self, site: &Site, expected: Content, what: &str) -> Checked {
        let found = self.retry(async || read(site).await).await?;
        ensure(found == expected, &format!("{what} has {found:?}, not {expected:?}"))
    }

    /// Overwrites or discards the first blocks of both images.
    async fn write(&mut self, blocks: usize) -> Checked {
        for (index, name) in IMAGES.iter().enumerate() {
            let byte = (self.content[index][0] + 1 + self.worker.rng.below(9) as u8) % 10;
            let write = async || {
                let image = self.primary.pool().open_image(name, OpenOptions::exclusive()).await?;
                match byte {
                    0 => image.discard(0, (blocks * BLOCK) as u64).await?,
                    _ => image.write(0, vec![byte; blocks * BLOCK]).await?,
                }
                image.close().await
            };
            self.retry(write).await?;
            self.content[index][..blocks].fill(byte);
        }
        Ok(())
    }

    async fn take_point(&mut self) -> Checked {
        self.retry(async || self.primary.advance(&self.id).await).await?;
        let known = self.points.insert(self.newest(&self.primary).await?, self.content);
        ensure(known.is_none_or(|known| known == self.content), "a change got no point")
    }

    async fn sync(&self, site: &Site, peer: &Site) -> Checked {
        self.retry(async || site.sync(&self.id, peer, &Link::new(None)).await).await
    }

    async fn converge(&mut self) -> Checked {
        self.take_point().await?;
        self.sync(&self.copy, &self.primary).await?;
        self.sync(&self.primary, &self.copy).await?;
        self.expect(&self.copy, self.content, "a copy that is up to date").await
    }

    /// Takes a point in which all blocks have changed, and returns its slow transfer.
    async fn slow_transfer(&mut self) -> Checked<impl Future<Output = ()> + use<>> {
        self.write(BLOCKS).await?;
        self.take_point().await?;
        let link = Link::new(Some((2 * BLOCKS * BLOCK) as u64 * 1000 / TRANSFER_MS));
        let (copy, primary, id) = (self.copy.clone(), self.primary.clone(), self.id.clone());
        Ok(async move { drop(copy.sync(&id, &primary, &link).await) })
    }

    /// During a transfer, the primary takes another point, or an old client removes all of them.
    async fn race(&mut self, purges: bool) -> Checked {
        let transfer = self.slow_transfer().await?;
        self.write(BLOCKS).await?;
        let delay = Duration::from_millis(self.worker.rng.below(TRANSFER_MS));
        let disturb = async {
            self.worker.clock.sleep(delay).await;
            if !purges {
                return self.take_point().await;
            }
            let purge = async || {
                let pool = self.primary.pool();
                let id = pool.image_id(IMAGES[1]).await?;
                mirror::prune(&mirror::open(pool, &id, Default::default()).await?, &[], false).await
            };
            self.retry(purge).await
        };
        join(transfer, disturb).await.1?;
        self.retry(async || self.copy.advance(&self.id).await).await?;
        let (point, shown) = (self.newest(&self.copy).await?, "a copy after a disturbed transfer");
        self.expect(&self.copy, *self.points.get(&point).unwrap_or(&self.content), shown).await
    }

    async fn stay_away(&mut self) -> Checked {
        for _ in 0..7 {
            self.write(1).await?;
            self.take_point().await?;
        }
        let common =
            self.record(&self.primary).await?.common_point(&self.record(&self.copy).await?);
        ensure(common.is_some(), "the last common point was removed")
    }

    async fn promote(&mut self, force: bool) -> Checked {
        let life_ms = self.worker.rng.below(100);
        self.kill_after(life_ms, self.copy.promote(&self.id, force)).await;
        self.retry(async || self.copy.promote(&self.id, force).await).await?;
        std::mem::swap(&mut self.primary, &mut self.copy);
        Ok(())
    }

    async fn move_as_planned(&mut self) -> Checked {
        self.write(2).await?;
        let life_ms = self.worker.rng.below(200);
        self.kill_after(life_ms, self.primary.demote(&self.id)).await;
        self.retry(async || self.primary.demote(&self.id).await).await?;
        self.sync(&self.copy, &self.primary).await?;
        self.promote(false).await?;
        let old = self.copy.pool().open_image(IMAGES[0], OpenOptions::exclusive()).await;
        ensure(old.is_err(), "both sites are writable after a planned move")?;
        reached("mirrors: a planned move");
        self.expect(&self.primary, self.content, "the primary after a planned move").await
    }

    async fn move_by_force(&mut self) -> Checked {
        let (transfer, life_ms) =
            (self.slow_transfer().await?, self.worker.rng.below(2 * TRANSFER_MS));
        self.kill_after(life_ms, transfer).await;
        self.promote(true).await?;
        let (loser, point) = (self.content, self.newest(&self.primary).await?);
        self.content = *self.points.get(&point).unwrap_or(&loser);
        self.expect(&self.primary, self.content, "the primary after a forced move").await?;
        self.write(1).await?;
        self.take_point().await?;
        self.retry(async || self.copy.demote(&self.id).await).await?;
        let has_parted = self.newest(&self.copy).await? != point;
        self.sync(&self.copy, &self.primary).await?;
        let is_split = self.record(&self.copy).await?.state() == State::SplitBrain;
        ensure(is_split == has_parted, "a split brain is missed or imagined")?;
        if is_split {
            reached("mirrors: a split brain");
            self.expect(&self.copy, loser, "the losing side before its resync").await?;
        }
        self.retry(async || self.copy.resync(&self.id).await).await
    }
}
