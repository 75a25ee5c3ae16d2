//! The store: where accounts, keys and buckets are found.

use crate::accounts::AccountRecord;
use crate::chores::{Chore, Chores};
use crate::documents::Documents;
use crate::lookup::Lookups;
use crate::quota::Quotas;
use crate::records::{BucketRecord, KeyRecord, Records, UserRecord};
use crate::shared_reads::SharedReads;
use crate::tree::Tree;
use crate::{Bucket, Error, GcStatus, MasterKey, PieceCache, Result, hex};
use bytes::Bytes;
use futures_util::future::join_all;
use nacre_client::Pool;
use nacre_index::SealedPart;
use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap};
use std::rc::Rc;

/// Trees whose ranges are remembered, and lists of parts: more than these are looked up anew.
const TREES_MAX: usize = 4096;
const LISTS_MAX: usize = 64;
/// One split at a time would fall behind a few hundred writers.
const CHORES_AT_ONCE: usize = 4;

/// All buckets of a pool. Cheap to clone; belongs to one thread, as the client does.
#[derive(Clone)]
pub struct Store {
    pub(crate) shared: Rc<Shared>,
}

type Parts = Rc<Vec<SealedPart>>;

pub(crate) struct Shared {
    pub pool: Pool,
    pub chores: Chores,
    pub users: Records<UserRecord>,
    pub keys: Records<KeyRecord>,
    pub names: Records<BucketRecord>,
    pub key_reads: SharedReads<KeyRecord>,
    pub lookups: Lookups,
    /// The namespace for everything that release 0.1.0 does not know.
    pub meta: Pool,
    pub accounts: Records<AccountRecord>,
    pub quotas: Quotas,
    pub master_keys: Records<MasterKey>,
    pub documents: Documents,
    pub gc: Records<GcStatus>,
    pub subscriptions: Records<crate::Subscription>,
    pub pieces: RefCell<Option<PieceCache>>,
    trees: RefCell<HashMap<String, Tree>>,
    /// Parts of completed uploads, which never change.
    lists: RefCell<HashMap<(Bytes, u32), Parts>>,
}

/// A bucket as a listing tells it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BucketInfo {
    pub name: String,
    pub owner: String,
    pub created_ms: u64,
}

impl Store {
    /// Opens the store of a pool, and makes it if there is none.
    pub async fn open(pool: Pool) -> Result<Store> {
        let chores = Chores::default();
        let tree = |name: &str| Tree::new(&pool, name.into(), &chores);
        let meta = match pool.namespace() {
            "" => pool.with_namespace("meta"),
            own => pool.with_namespace(&format!("{own}.meta")),
        };
        let meta_tree = |name: &str| Tree::new(&meta, name.into(), &chores);
        let (keys, names) = (Records::new(tree("keys")), Records::new(tree("names")));
        let shared = Shared {
            accounts: Records::lazy(meta_tree("accounts")),
            quotas: Quotas::new(meta_tree("quotas")),
            master_keys: Records::lazy(meta_tree("master-keys")),
            documents: Documents::new(meta_tree("documents")),
            gc: Records::lazy(meta_tree("gc")),
            subscriptions: Records::lazy(meta_tree("subscriptions")),
            meta: meta.clone(),
            users: Records::new(tree("users")),
            key_reads: SharedReads::new(keys.clone()),
            lookups: Lookups::new(names.clone()),
            keys,
            names,
            pieces: RefCell::default(),
            trees: RefCell::default(),
            lists: RefCell::default(),
            chores: chores.clone(),
            pool: pool.clone(),
        };
        for tree in [&shared.users.tree, &shared.keys.tree, &shared.names.tree] {
            tree.ensure().await?;
        }
        Ok(Store { shared: Rc::new(shared) })
    }

    /// The pool, with its namespace, in which everything of this store lies.
    pub fn pool(&self) -> &Pool {
        &self.shared.pool
    }

    /// Reads object content through `cache` from now on. A store begins without one.
    pub fn set_piece_cache(&self, cache: Option<PieceCache>) {
        self.shared.pieces.replace(cache);
    }

    fn tree(&self, name: String) -> Tree {
        let mut trees = self.shared.trees.borrow_mut();
        if trees.len() >= TREES_MAX {
            trees.clear();
        }
        let new = || Tree::new(&self.shared.pool, name.clone(), &self.shared.chores);
        trees.entry(name.clone()).or_insert_with(new).clone()
    }

    pub(crate) fn bucket_tree(&self, id: &[u8]) -> Tree {
        self.tree(format!("b-{}", hex(id)))
    }

    /// Of an upload, which is used for a while and then never again.
    pub(crate) fn upload_tree(&self, id: &[u8]) -> Tree {
        Tree::new(&self.shared.pool, format!("u-{}", hex(id)), &self.shared.chores)
    }

    /// The parts of a completed upload.
    pub(crate) async fn parts(&self, upload: &Bytes, list: u32) -> Result<Parts> {
        let key = (upload.clone(), list);
        if let Some(parts) = self.shared.lists.borrow().get(&key) {
            return Ok(parts.clone());
        }
        let parts = Rc::new(crate::upload::sealed(&self.upload_tree(upload), list).await?);
        let mut lists = self.shared.lists.borrow_mut();
        if lists.len() >= LISTS_MAX {
            lists.clear();
        }
        lists.insert(key, parts.clone());
        Ok(parts)
    }

    /// Does what others noticed and nobody waits for. Never ends; `failed` hears of what did not
    /// work, which the walk tries again.
    pub async fn work(&self, failed: &dyn Fn(&Error)) {
        let moving = RefCell::new(BTreeSet::new());
        let work = async |_| loop {
            let done = match self.shared.chores.next().await {
                Chore::Split(tree, range) => {
                    let name = (tree.name().to_string(), range);
                    if !moving.borrow_mut().insert(name.clone()) {
                        continue;
                    }
                    let done = tree.move_if_needed(range).await;
                    moving.borrow_mut().remove(&name);
                    done
                }
                Chore::FinishMove(tree, mover) => match tree.drive(mover).await {
                    Err(error) if error.is_race() => Ok(()),
                    done => done,
                },
                Chore::Abandon(place, blob) => place.abandon(blob).await,
            };
            if let Err(error) = done {
                failed(&error);
            }
        };
        join_all((0..CHORES_AT_ONCE).map(&work)).await;
    }

    /// A bucket by its name.
    pub async fn bucket(&self, name: &str) -> Result<Bucket> {
        match self.shared.names.get(name).await? {
            Some((record, _)) if !record.id.is_empty() => {
                Ok(Bucket::new(self.clone(), name, record))
            }
            _ => Err(Error::NoBucket(name.into())),
        }
    }

    /// Buckets after a name, and whether more follow. With an owner, only those.
    pub async fn buckets(
        &self,
        owner: Option<&str>,
        prefix: &str,
        after: &str,
        max: usize,
    ) -> Result<(Vec<BucketInfo>, bool)> {
        let (mut found, mut after) = (Vec::new(), after.to_string());
        loop {
            let (page, more) = self.shared.names.list(prefix, &after, 1000).await?;
            for listed in page {
                after = listed.name.clone();
                if !listed.is_live || owner.is_some_and(|owner| owner != listed.owner) {
                    continue;
                }
                if found.len() == max {
                    return Ok((found, true));
                }
                let (name, owner, created_ms) = (listed.name, listed.owner, listed.created_ms);
                found.push(BucketInfo { name, owner, created_ms });
            }
            if !more {
                return Ok((found, false));
            }
        }
    }
}
