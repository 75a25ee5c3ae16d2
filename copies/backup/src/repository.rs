//! A restic repository. Writes go packs first, then the index, then the snapshot, so a reader that
//! lists them in the opposite order finds all that a snapshot needs.

mod backend;
mod content;
mod inventory;
mod lock;
mod maintenance;
mod packer;
mod reserve;
mod rewritten;

pub use backend::{Access, FileKind};
pub use content::{ChunkWriter, Chunks, data_runs};
pub use lock::Intent;

use anyhow::{Context as _, Result, bail, ensure};
use backend::Backend;
use nacre_net::clock::Clock;
use nacre_restic::{BlobKind, Codec, Config, Id, Index, Key, Node, Snapshot};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// Each key file costs a run of scrypt. restic tries as many.
const KEYS_MAX: usize = 20;
/// Less than this is not worth the trip to another thread.
const OFFLOAD_BYTES_MIN: usize = 32 << 10;
/// The allocator and the compressor keep several MiB for each thread.
const THREADS_MAX: usize = 8;

pub struct Repository {
    pub backend: Backend,
    /// How long to wait for a lock.
    pub patience: Cell<Duration>,
    /// The bytes of content that were saved or loaded, whether the repository had them or not.
    pub content_bytes: Cell<u64>,
    /// It has no permits, and is closed to make all loads fail.
    interruption: Semaphore,
    codec: Arc<Codec>,
    key_file: Id,
    index: RefCell<Index>,
    packer: packer::Packer,
    buffers: content::Buffers,
    lock: tokio::sync::Mutex<Option<lock::Held>>,
}

pub fn now_ns() -> i64 {
    Clock::start().wall_ms().cast_signed() * 1_000_000
}

/// The cluster's thread must stay free to renew its leases.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    static THREADS: Semaphore = Semaphore::const_new(THREADS_MAX);
    // It is a task, so that a caller which is not being polled keeps no permit.
    let task = tokio::spawn(async move {
        let _thread = THREADS.acquire().await;
        tokio::task::spawn_blocking(work).await
    });
    task.await??
}

/// The error for a blob that no pack has.
#[derive(Debug)]
struct Missing(Id);

impl std::fmt::Display for Missing {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "blob {} is missing from the repository", self.0.short())
    }
}

fn damaged(kind: FileKind, id: Id) -> String {
    format!("the repository's file {} is damaged", kind.path(id))
}

impl Repository {
    /// Returns false if there is one already.
    pub async fn create(access: &Access) -> Result<bool> {
        let (backend, password) = (Backend::new(access)?, access.password.clone());
        if backend.read(FileKind::Config, Id::default(), None).await?.is_some() {
            return Ok(false);
        }
        backend.prepare().await?;
        ensure!(
            backend.list(FileKind::Key).await?.is_empty(),
            "{} has keys but no file `config`: put that file back, or choose an empty place",
            access.location
        );
        let key = Key::generate()?;
        let config = key.seal(&serde_json::to_vec(&Config::generate()?)?)?;
        let file = blocking(move || key.to_file(&password, now_ns())).await?;
        let id = Id::of(&file);
        backend.write(FileKind::Key, id, file).await?;
        if backend.list(FileKind::Key).await?.len() > 1 {
            backend.remove(FileKind::Key, id).await?;
            bail!("another program is creating a repository there: try again");
        }
        backend.write(FileKind::Config, Id::default(), config).await?;
        Ok(true)
    }

    pub async fn open(access: &Access) -> Result<Rc<Repository>> {
        let (backend, place) = (Backend::new(access)?, &access.location);
        let config = backend.read(FileKind::Config, Id::default(), None).await?;
        let config = config.with_context(|| {
            format!("there is no repository at {place}: make sure that this host can reach it")
        })?;
        backend.outlasts_outages.set(true);
        let (key_file, key) = find_key(&backend, access).await?;
        let config = key.open(&config).with_context(|| damaged(FileKind::Config, Id::default()))?;
        let version = serde_json::from_slice::<Config>(&config)?.version;
        ensure!(matches!(version, 1 | 2), "{place} has format version {version}: upgrade Nacre");
        Ok(Rc::new(Repository {
            backend,
            patience: Cell::default(),
            content_bytes: Cell::default(),
            interruption: Semaphore::new(0),
            codec: Arc::new(Codec { key, compresses: version == 2 }),
            key_file,
            index: RefCell::default(),
            packer: Default::default(),
            buffers: Default::default(),
            lock: Default::default(),
        }))
    }

    /// The value for [`Access::opened`].
    pub fn opened(&self) -> (Id, Key) {
        (self.key_file, self.codec.key.clone())
    }

    async fn compute<T: Send + 'static>(
        &self,
        bytes: usize,
        work: impl FnOnce(&Codec) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        if bytes < OFFLOAD_BYTES_MIN {
            tokio::task::coop::consume_budget().await;
            return work(&self.codec);
        }
        let codec = self.codec.clone();
        blocking(move || work(&codec)).await
    }

    /// `None` if it was removed since it was listed.
    async fn read_file<T: Send + 'static>(
        &self,
        kind: FileKind,
        id: Id,
        decode: fn(&[u8]) -> Result<T>,
    ) -> Result<Option<T>> {
        let Some(sealed) = self.backend.read(kind, id, None).await? else { return Ok(None) };
        let decoded = self.compute(sealed.len(), move |codec| {
            ensure!(Id::of(&sealed) == id, "its content does not match its name");
            decode(&codec.open_file(&sealed)?)
        });
        decoded.await.map(Some).with_context(|| damaged(kind, id))
    }

    async fn write_file(&self, kind: FileKind, json: Vec<u8>) -> Result<Id> {
        let sealed = self.compute(json.len(), move |codec| codec.seal_file(&json)).await?;
        let id = Id::of(&sealed);
        self.backend.write(kind, id, sealed).await.map(|()| id)
    }

    /// Stores all blobs that wait, and then the snapshot.
    pub async fn commit(self: &Rc<Self>, snapshot: &Snapshot) -> Result<Id> {
        self.flush().await?;
        self.confirm_lock().await?;
        self.write_file(FileKind::Snapshot, serde_json::to_vec(snapshot)?).await
    }

    pub fn interrupt(&self) {
        self.interruption.close();
    }

    pub fn check_interruption(&self) -> Result<()> {
        ensure!(!self.interruption.is_closed(), "it was interrupted");
        Ok(())
    }

    pub fn has(&self, kind: BlobKind, id: Id) -> bool {
        self.index.borrow_mut().find(kind, id).is_some()
    }

    pub async fn load(&self, kind: BlobKind, id: Id) -> Result<Vec<u8>> {
        let missing = || Missing(id);
        let location = *self.index.borrow_mut().find(kind, id).with_context(missing)?;
        let (pack, blob) = (self.index.borrow().packs[location.pack as usize], location.blob);
        let range = blob.offset.into()..u64::from(blob.offset) + u64::from(blob.length);
        let sealed = tokio::select! {
            sealed = self.backend.read(FileKind::Pack, pack, Some(range)) => sealed?,
            _ = self.interruption.acquire() => None,
        };
        self.check_interruption()?;
        let sealed = sealed.with_context(missing)?;
        let bytes = blob.length.max(blob.uncompressed_length) as usize;
        let content = self.compute(bytes, move |codec| codec.open_blob(&blob, &sealed)).await;
        content.with_context(|| damaged(FileKind::Pack, pack))
    }

    pub async fn load_tree(&self, id: Id) -> Result<Vec<Node>> {
        let json = self.load(BlobKind::Tree, id).await?;
        self.compute(json.len(), move |_| Node::decode_tree(&json)).await
    }

    pub async fn save_tree(self: &Rc<Self>, nodes: Vec<Node>) -> Result<Id> {
        let bytes = nodes.len() * size_of::<Node>();
        let json = self.compute(bytes, move |_| Node::encode_tree(nodes)).await?;
        self.save(BlobKind::Tree, json.into()).await
    }

    /// The node at a path below a tree.
    pub async fn find(&self, tree: Id, path: impl AsRef<[u8]>) -> Result<Option<Node>> {
        let mut node = Some(Node::directory(b"", tree));
        for name in path.as_ref().split(|byte| *byte == b'/').filter(|name| !name.is_empty()) {
            let Some(tree) = node.and_then(|node| node.subtree) else { return Ok(None) };
            node = self.load_tree(tree).await?.into_iter().find(|node| node.name == name);
        }
        Ok(node)
    }

    pub async fn node(&self, tree: Id, path: &str) -> Result<Node> {
        self.find(tree, path).await?.with_context(|| format!("the backup has no '{path}'"))
    }
}

async fn find_key(backend: &Backend, access: &Access) -> Result<(Id, Key)> {
    // A backup must fail once its password no longer opens the repository.
    if let Some((id, key)) = access.opened.clone()
        && backend.read(FileKind::Key, id, None).await?.is_some_and(|file| Id::of(&file) == id)
    {
        return Ok((id, key));
    }
    let files = backend.list(FileKind::Key).await?;
    ensure!(!files.is_empty(), "the repository at {} has lost its keys", access.location);
    let mut problem = format!("wrong password for the repository at {}", access.location);
    for id in files.into_keys().take(KEYS_MAX) {
        let Some(file) = backend.read(FileKind::Key, id, None).await? else { continue };
        let (password, is_intact) = (access.password.clone(), Id::of(&file) == id);
        match blocking(move || Key::from_file(&file, &password)).await {
            Ok(Some(key)) => return Ok((id, key)),
            Ok(None) if is_intact => {}
            _ => problem += &format!(", or {}", damaged(FileKind::Key, id)),
        }
    }
    bail!(problem)
}
