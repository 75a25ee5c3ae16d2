//! The files of a repository, in a directory or an S3 store. A file appears whole or not at all.

use super::blocking;
use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use nacre_restic::{BLOB_BYTES_MAX, Id};
use nacre_s3_client::{Client, Config, Error as S3Error, split_url};
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

/// How long a store may be away. A lock that was confirmed before is not stale after it.
const OUTAGE_MAX: Duration = Duration::from_secs(300);
const OUTAGE_PAUSE: Duration = Duration::from_secs(1);

/// Where a repository is, and its secrets. What does not apply is empty.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Access {
    /// `/DIRECTORY` or `s3:https://HOST/BUCKET/PREFIX`.
    pub location: String,
    pub password: String,
    pub access_key: String,
    pub secret_key: String,
    pub region: String,
    pub ca_pem: String,
    /// The key file that the password opened, and its key. It saves each run the key derivation.
    pub opened: Option<(Id, nacre_restic::Key)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum FileKind {
    Config,
    Key,
    Lock,
    Snapshot,
    Index,
    Pack,
    /// Filler that a prune gives up when the store is full. restic ignores it.
    Reserve,
}

/// In the order of [`FileKind`].
const NAMES: [&str; 7] = ["config", "keys", "locks", "snapshots", "index", "data", "reserve"];

impl FileKind {
    pub fn path(self, id: Id) -> String {
        match (self, NAMES[self as usize]) {
            (FileKind::Config, name) => name.into(),
            (FileKind::Pack, name) => format!("{name}/{:02x}/{id}", id.0[0]),
            (_, name) => format!("{name}/{id}"),
        }
    }
}

enum Store {
    Directory(PathBuf),
    S3 { client: Box<Client>, bucket: String, prefix: String },
}

pub struct Backend {
    store: Store,
    location: String,
    /// It limits the average rate of packs.
    pub bytes_per_second: Cell<Option<u64>>,
    pub read_bytes: Cell<u64>,
    pub written_bytes: Cell<u64>,
    pub removed_files: Cell<u64>,
    /// Stores have no common error for being full, so any failed write may mean that.
    pub may_be_full: Cell<bool>,
    /// It is off until the store has replied once, so that a wrong address fails at once.
    pub outlasts_outages: Cell<bool>,
    failing_since: Cell<Option<Instant>>,
    next_transfer: Cell<Instant>,
}

fn connect(url: &str, access: &Access) -> Result<Store> {
    let (endpoint, bucket, prefix) = split_url(url)?;
    let client = Client::new(&Config {
        endpoint,
        region: if access.region.is_empty() { "us-east-1".into() } else { access.region.clone() },
        access_key: access.access_key.clone(),
        secret_key: access.secret_key.clone(),
        session_token: None,
        ca_pem: Some(access.ca_pem.clone()).filter(|pem| !pem.is_empty()),
    })?;
    Ok(Store::S3 {
        client: client.into(),
        bucket,
        prefix: if prefix.is_empty() { prefix } else { prefix + "/" },
    })
}

impl Backend {
    pub fn new(access: &Access) -> Result<Backend> {
        let location = access.location.clone();
        let store = match location.strip_prefix("s3:") {
            Some(url) => connect(url, access)?,
            None => {
                let forms = "give a directory's absolute path, or s3:https://HOST/BUCKET/PREFIX";
                ensure!(location.starts_with('/'), "the location is not supported: {forms}");
                Store::Directory(location.clone().into())
            }
        };
        Ok(Backend {
            store,
            location,
            bytes_per_second: Cell::default(),
            read_bytes: Cell::default(),
            written_bytes: Cell::default(),
            removed_files: Cell::default(),
            may_be_full: Cell::default(),
            outlasts_outages: Cell::default(),
            failing_since: Cell::default(),
            next_transfer: Cell::new(Instant::now()),
        })
    }

    /// A restart of the store must not undo the work of hours.
    async fn retry<T, F>(&self, request: impl Fn() -> F) -> Result<T, S3Error>
    where
        F: Future<Output = Result<T, S3Error>>,
    {
        let began = self.failing_since.get().unwrap_or_else(Instant::now);
        loop {
            let result = Box::pin(request()).await;
            let is_away = result.as_ref().is_err_and(S3Error::is_transient);
            self.failing_since.set(is_away.then_some(began));
            if !is_away || !self.outlasts_outages.get() || began.elapsed() > OUTAGE_MAX {
                return result;
            }
            sleep(OUTAGE_PAUSE).await;
        }
    }

    fn failure(&self, verb: &str, path: &str) -> String {
        format!("cannot {verb} {}/{path}", self.location)
    }

    async fn pace(&self, kind: FileKind, bytes: usize, counter: &Cell<u64>) {
        if matches!(kind, FileKind::Pack | FileKind::Index) {
            counter.update(|sum| sum + bytes as u64);
        }
        if let (FileKind::Pack, Some(rate @ 1..)) = (kind, self.bytes_per_second.get()) {
            let start = self.next_transfer.get().max(Instant::now());
            self.next_transfer.set(start + Duration::from_secs_f64(bytes as f64 / rate as f64));
            sleep_until(start).await;
        }
    }

    pub async fn prepare(&self) -> Result<()> {
        let prepared = match &self.store {
            Store::S3 { client, bucket, .. } => {
                client.ensure_bucket(bucket).await.map_err(Into::into)
            }
            Store::Directory(root) => {
                let root = root.clone();
                blocking(move || {
                    DirBuilder::new().recursive(true).mode(0o700).create(&root)?;
                    Ok(NAMES[1..].iter().try_for_each(|name| create_directory(&root.join(name)))?)
                })
                .await
            }
        };
        prepared.with_context(|| self.failure("create", ""))
    }

    /// `None` if there is no such file.
    pub async fn read(
        &self,
        kind: FileKind,
        id: Id,
        range: Option<Range<u64>>,
    ) -> Result<Option<Bytes>> {
        let path = kind.path(id);
        let bytes_max = match kind {
            _ if range.is_some() => BLOB_BYTES_MAX,
            FileKind::Pack | FileKind::Index => 256 << 20,
            _ => 16 << 20,
        };
        let content = match &self.store {
            Store::Directory(root) => {
                let path = root.join(&path);
                blocking(move || read_local(&path, range, bytes_max)).await
            }
            Store::S3 { client, bucket, prefix } => {
                let key = format!("{prefix}{path}");
                match self.retry(|| client.get(bucket, &key, range.clone(), bytes_max)).await {
                    Err(error) if error.is_not_found() => Ok(None),
                    result => result.map(Some).map_err(Into::into),
                }
            }
        };
        let content = content.with_context(|| self.failure("read", &path))?;
        self.pace(kind, content.as_ref().map_or(0, Bytes::len), &self.read_bytes).await;
        Ok(content)
    }

    pub async fn write(&self, kind: FileKind, id: Id, content: Vec<u8>) -> Result<()> {
        self.pace(kind, content.len(), &self.written_bytes).await;
        let path = kind.path(id);
        let written = match &self.store {
            Store::Directory(root) => {
                let path = root.join(&path);
                blocking(move || Ok(write_local(&path, &content)?)).await
            }
            Store::S3 { client, bucket, prefix } => {
                let (key, content) = (format!("{prefix}{path}"), Bytes::from(content));
                self.retry(|| client.put(bucket, &key, content.clone())).await.map_err(Into::into)
            }
        };
        self.may_be_full.update(|before| before || written.is_err());
        written.with_context(|| self.failure("write", &path))
    }

    pub async fn remove(&self, kind: FileKind, id: Id) -> Result<()> {
        let path = kind.path(id);
        let removed = match &self.store {
            Store::Directory(root) => {
                let path = root.join(&path);
                let remove = move || fs::remove_file(&path).and_then(|()| sync_parent(&path));
                blocking(move || Ok(if_present(remove()).map(drop)?)).await
            }
            Store::S3 { client, bucket, prefix } => {
                let key = format!("{prefix}{path}");
                self.retry(|| client.delete(bucket, &key)).await.map_err(Into::into)
            }
        };
        self.removed_files.update(|count| count + u64::from(kind != FileKind::Lock));
        removed.with_context(|| self.failure("remove", &path))
    }

    /// The files of a kind, with their sizes.
    pub async fn list(&self, kind: FileKind) -> Result<BTreeMap<Id, u64>> {
        let name = NAMES[kind as usize];
        let files = match &self.store {
            Store::Directory(root) => {
                let path = root.join(name);
                blocking(move || Ok(list_local(&path, kind == FileKind::Pack)?)).await
            }
            Store::S3 { client, bucket, prefix } => {
                self.list_remote(client, bucket, &format!("{prefix}{name}/")).await
            }
        };
        files.map(BTreeMap::from_iter).with_context(|| self.failure("list", name))
    }

    async fn list_remote(
        &self,
        client: &Client,
        bucket: &str,
        prefix: &str,
    ) -> Result<Vec<(Id, u64)>> {
        let (mut files, mut token) = (Vec::new(), None::<String>);
        loop {
            let page = self.retry(|| client.list(bucket, prefix, token.as_deref())).await?;
            for entry in page.entries {
                files
                    .extend(entry.key.rsplit('/').next().and_then(Id::parse).zip(Some(entry.size)));
            }
            let Some(next) = page.next else { return Ok(files) };
            ensure!(token.replace(next.clone()) != Some(next), "the store repeats a page");
        }
    }
}

fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

fn sync_parent(path: &Path) -> io::Result<()> {
    match File::open(parent(path))?.sync_all() {
        // Some network file systems cannot sync a directory.
        Err(error) if error.kind() == ErrorKind::InvalidInput => Ok(()),
        result => result,
    }
}

/// What root writes by hand must stay readable for jobs, which run as the monitor's user. Other
/// users and some network file systems cannot change an owner.
fn follow_owner(path: &Path) -> io::Result<()> {
    let owner = fs::metadata(parent(path))?;
    let _ = std::os::unix::fs::lchown(path, Some(owner.uid()), Some(owner.gid()));
    Ok(())
}

fn create_directory(path: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(0o700).create(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        result => result.and_then(|()| follow_owner(path)).and_then(|()| sync_parent(path)),
    }
}

fn write_local(path: &Path, content: &[u8]) -> io::Result<()> {
    create_directory(parent(path))?;
    nacre_os::file::replace(path, content, nacre_os::file::Access::Private)?;
    follow_owner(path)
}

fn read_local(path: &Path, range: Option<Range<u64>>, bytes_max: usize) -> Result<Option<Bytes>> {
    let Some(file) = if_present(File::open(path))? else { return Ok(None) };
    let size = file.metadata()?.len();
    let range = range.unwrap_or(0..size);
    ensure!(range.end <= size, "it is damaged: it has only {size} bytes");
    ensure!(range.end - range.start <= bytes_max as u64, "it exceeds {bytes_max} bytes");
    let mut content = vec![0; (range.end - range.start) as usize];
    file.read_exact_at(&mut content, range.start)?;
    Ok(Some(content.into()))
}

fn list_local(path: &Path, is_nested: bool) -> io::Result<Vec<(Id, u64)>> {
    let mut files = Vec::new();
    for entry in if_present(fs::read_dir(path))?.into_iter().flatten() {
        let name = entry?.file_name().to_string_lossy().into_owned();
        let Some(metadata) = if_present(fs::metadata(path.join(&name)))? else { continue };
        let is_old = metadata.modified()?.elapsed().is_ok_and(|age| age.as_secs() > 3_600);
        if let Some(id) = Id::parse(&name) {
            files.push((id, metadata.len()));
        } else if is_nested && metadata.is_dir() {
            files.extend(list_local(&path.join(name), false)?);
        } else if let Some(id) = name.get(1..65).and_then(Id::parse).filter(|_| is_old) {
            // No name is written twice, so no later write would remove what a killed one left.
            nacre_os::file::remove_leftovers(&path.join(id.to_string()));
        }
    }
    Ok(files)
}
