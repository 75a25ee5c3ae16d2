//! The image, the files and the bucket that age, and a model of what each of them and each snapshot
//! must contain.

use super::{IMAGES, NIGHT, Shape};
use crate::checkers::index::Condition;
use crate::cluster::SimCluster;
use crate::run::{POOL, admin};
use crate::workload::buckets::{self, BUCKET, NAMESPACE};
use crate::workload::files::{NAME, regular};
use bytes::Bytes;
use futures_util::future::join;
use nacre_bucket::{Bucket, Place, Store};
use nacre_client::fs::FileSystem;
use nacre_client::fs::layout::ROOT;
use nacre_client::fs::tree::Tree;
use nacre_client::image::{CreateOptions, OpenOptions};
use nacre_client::{Cluster, Image, Pool};
use nacre_types::{BLOCK_U64, Rng};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

const IMAGE: &str = "aged";
/// Requests that fill or read the whole image have so many blocks.
const RUN_BLOCKS: u64 = 256;
/// An overwrite has 4, 8, ... or 128 KiB.
const WRITE_SIZES: u64 = 6;
/// Files and keys have these sizes. A key's content is in the index, at its limit there, or in a blob.
const SIZES: [usize; 3] = [400, 16 << 10, 60_000];

/// For each block and each name, the night in which it was last written.
#[derive(Clone)]
struct Model {
    blocks: Vec<u32>,
    names: Vec<u32>,
}

pub(super) struct Tenants {
    shape: Shape,
    pool: Pool,
    image: Image,
    files: FileSystem,
    tree: Tree,
    bucket: Bucket,
    rng: RefCell<Rng>,
    model: RefCell<Model>,
    /// By their night, with the ID of the file system's.
    snapshots: RefCell<BTreeMap<u32, (u64, Rc<Model>)>>,
}

fn text(error: impl Debug) -> String {
    format!("{error:?}")
}

fn stamp(place: u64, night: u32) -> u64 {
    u64::from(night + 1) << 32 | place
}

fn blocks_content(first: u64, nights: &[u32]) -> Vec<u8> {
    let block = |(at, night)| stamp(at, night).to_le_bytes().repeat(BLOCK_U64 as usize / 8);
    Vec::from_iter((first..).zip(nights.iter().copied()).map(block)).concat()
}

fn size_of(name: u64, night: u32) -> usize {
    SIZES[(name as usize + night as usize) % SIZES.len()]
}

fn file_content(name: u64, night: u32) -> Vec<u8> {
    stamp(name, night).to_le_bytes().repeat(size_of(name, night) / 8)
}

fn name_of(number: impl ToString) -> Bytes {
    number.to_string().into()
}

impl Tenants {
    /// Creates and fills all three.
    pub fn open(cluster: &mut SimCluster, shape: Shape) -> Result<Rc<Tenants>, String> {
        let rng = cluster.world.rng.fork();
        let open = async move |handle| Tenants::create(&handle, shape, rng).await.map(Rc::new);
        let tenants = admin(cluster, NIGHT, "creating the tenants", open)?;

        let (files, store) = (tenants.files.clone(), tenants.bucket.store().clone());
        cluster.as_admin(async move |_| _ = join(files.run(), store.work(&|_| {})).await);

        let filled = tenants.clone();
        admin(cluster, NIGHT, "filling them", async move |_| {
            for first in (0..shape.image_bytes / BLOCK_U64).step_by(RUN_BLOCKS as usize) {
                filled.write(first..first + RUN_BLOCKS, 0).await?;
            }
            for name in 0..shape.names {
                filled.store(name, 0).await?;
            }
            Ok(())
        })?;
        Ok(tenants)
    }

    async fn create(handle: &Cluster, shape: Shape, rng: Rng) -> Result<Tenants, String> {
        let pool = handle.pool(IMAGES).await.map_err(text)?.with_timeout(None);
        let options = CreateOptions { size: shape.image_bytes, order: 22 };
        pool.create_image(IMAGE, options).await.map_err(text)?;
        let objects = handle.pool(POOL).await.map_err(text)?.with_timeout(None);
        let store = Store::open(objects.with_namespace(NAMESPACE)).await.map_err(text)?;

        let blocks = vec![0; (shape.image_bytes / BLOCK_U64) as usize];
        Ok(Tenants {
            shape,
            image: pool.open_image(IMAGE, OpenOptions::default()).await.map_err(text)?,
            pool,
            files: FileSystem::open(handle, NAME, "drill").await.map_err(text)?,
            tree: Tree::find(handle, NAME, None).await.map_err(text)?,
            bucket: store.create_bucket(BUCKET, "sim").await.map_err(text)?,
            rng: rng.into(),
            model: Model { blocks, names: vec![0; shape.names as usize] }.into(),
            snapshots: RefCell::default(),
        })
    }

    fn draw(&self, below: u64) -> u64 {
        self.rng.borrow_mut().below(below)
    }

    async fn write(&self, blocks: Range<u64>, night: u32) -> Result<(), String> {
        let nights = vec![night; (blocks.end - blocks.start) as usize];
        self.model.borrow_mut().blocks[blocks.start as usize..blocks.end as usize].fill(night);
        let content = blocks_content(blocks.start, &nights);
        self.image.write(blocks.start * BLOCK_U64, content).await.map_err(text)
    }

    /// Writes the file and the key of that name. After the first night, the old file is removed first.
    async fn store(&self, name: u64, night: u32) -> Result<(), String> {
        self.model.borrow_mut().names[name as usize] = night;
        if night > 0 {
            self.files.remove(ROOT, &name_of(name), false).await.map_err(text)?;
        }
        let file = self.files.make(ROOT, &name_of(name), regular()).await.map_err(text)?.ino;
        self.files.write(file, 0, &file_content(name, night), false).await.map_err(text)?;
        self.files.sync(file, false).await.map_err(text)?;

        let (place, id) = (Place::Key(self.bucket.clone(), name_of(name)), stamp(name, night));
        let stored = buckets::put(place, id, id, size_of(name, night), Condition::Nothing).await;
        stored.map(drop).map_err(text)
    }

    /// Overwrites 1 % of the image, replaces 2 % of the files and keys, and takes the snapshots.
    pub async fn work(&self, night: u32) -> Result<(), String> {
        let all = self.shape.image_bytes / BLOCK_U64;
        let mut left = all / 100;
        while left > 0 {
            let count = (1 << self.draw(WRITE_SIZES)).min(left);
            let first = self.draw(all - count + 1);
            self.write(first..first + count, night).await?;
            left -= count;
        }
        for _ in 0..self.shape.names.div_ceil(50) {
            self.store(self.draw(self.shape.names), night).await?;
        }
        self.bucket.store().walk(Duration::ZERO).await.map_err(text)?;

        self.image.create_snapshot(&night.to_string()).await.map_err(text)?;
        let id = self.tree.create_snapshot(ROOT, &night.to_string()).await.map_err(text)?.id;
        self.snapshots.borrow_mut().insert(night, (id, self.model.borrow().clone().into()));
        Ok(())
    }

    /// Keeps 7 daily, 4 weekly and 12 monthly snapshots. A part of each other one is read before it goes.
    pub async fn retain(&self, tonight: u32) -> Result<(), String> {
        let rules = [(1, 7), (self.shape.nights / 4, 4), (self.shape.nights, 12)];
        let is_kept = |night: u32| {
            let keeps =
                |&(every, count)| night.is_multiple_of(every) && tonight - night < every * count;
            rules.iter().any(keeps)
        };
        let old = Vec::from_iter(self.snapshots.borrow_mut().extract_if(.., |it, _| !is_kept(*it)));

        for (night, (id, model)) in old {
            let first = self.draw(model.blocks.len() as u64 - 16);
            check_blocks(&self.image_at(night).await?, first..first + 16, &model).await?;
            self.check_file(Some(night), self.draw(self.shape.names), &model).await?;

            self.image.remove_snapshot(&night.to_string()).await.map_err(text)?;
            self.tree.remove_snapshot(id).await.map_err(text)?;
        }
        Ok(())
    }

    pub async fn check_image(&self) -> Result<(), String> {
        let model = self.model.borrow().clone();
        check_blocks(&self.image, 0..model.blocks.len() as u64, &model).await
    }

    pub async fn check_names(&self) -> Result<(), String> {
        let model = self.model.borrow().clone();
        for (name, &night) in (0..).zip(&model.names) {
            self.check_file(None, name, &model).await?;
            let found = buckets::read(&self.bucket, &name.to_string(), None).await.map_err(text)?;
            if found != Some(stamp(name, night)) {
                return Err(format!("key {name} is not that of night {night}"));
            }
        }
        Ok(())
    }

    pub async fn check_snapshots(&self) -> Result<(), String> {
        let snapshots = self.snapshots.borrow().clone();
        for (night, (_, model)) in snapshots {
            check_blocks(&self.image_at(night).await?, 0..model.blocks.len() as u64, &model)
                .await?;
            for name in 0..self.shape.names {
                self.check_file(Some(night), name, &model).await?;
            }
        }
        Ok(())
    }

    async fn image_at(&self, night: u32) -> Result<Image, String> {
        let options = OpenOptions { snapshot: Some(night.to_string()), ..OpenOptions::default() };
        self.pool.open_image(IMAGE, options).await.map_err(text)
    }

    async fn check_file(&self, at: Option<u32>, name: u64, model: &Model) -> Result<(), String> {
        let folders = at.into_iter().flat_map(|night| [".snap".into(), name_of(night)]);
        let mut file = self.files.attributes(ROOT).await.map_err(text)?;
        for part in folders.chain([name_of(name)]) {
            let found = self.files.lookup(file.ino, &part).await.map_err(text)?;
            file = found.ok_or(format!("file {name} is missing in snapshot {at:?}"))?;
        }

        let found = match at {
            Some(_) => self.files.read_snapshot(&file, 0, 1 << 20).await,
            None => self.files.read(file.ino, 0, 1 << 20).await,
        };
        let is_right = found.map_err(text)? == file_content(name, model.names[name as usize]);
        is_right.then_some(()).ok_or(format!("file {name} differs in snapshot {at:?}"))
    }
}

async fn check_blocks(image: &Image, blocks: Range<u64>, model: &Model) -> Result<(), String> {
    for first in blocks.clone().step_by(RUN_BLOCKS as usize) {
        let end = blocks.end.min(first + RUN_BLOCKS);
        let found = image.read(first * BLOCK_U64, (end - first) * BLOCK_U64).await.map_err(text)?;
        if found != blocks_content(first, &model.blocks[first as usize..end as usize]) {
            return Err(format!("the image or a snapshot differs in the blocks from {first}"));
        }
    }
    Ok(())
}
