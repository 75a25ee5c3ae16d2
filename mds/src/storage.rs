//! Carries out what the machine asks of the cluster.

use crate::event::{Answer, Rights, Task};
use crate::place::Place;
use crate::record::namespace;
use bytes::Bytes;
use nacre_client::fs::Content;
use nacre_client::{Cluster, ErrorCode, Object, ObjectRequest, OpError, Pool};
use nacre_maps::{Access, Fence, FileSystem};
use nacre_types::{EntityName, Epoch, Level, PoolId};
use std::time::Duration;

const HEAD: &str = "head";
const HEAD_BYTES_MAX: u64 = 64 << 10;
/// Rows changed by one request.
const ROWS_AT_ONCE: usize = 1000;
const BYTES_AT_ONCE: usize = 1 << 20;
/// An evicted client's run is over: a day is longer than any packet lives.
const EVICTION: Duration = Duration::from_secs(24 * 3600);
/// Pause before something is tried again that the cluster could not do.
const PAUSE: Duration = Duration::from_millis(500);

/// Where a file system lies.
#[derive(Clone, Debug)]
pub struct Storage {
    cluster: Cluster,
    metadata: Pool,
    data: Pool,
}

impl Storage {
    /// Finds the pools; a file system has a namespace in each.
    pub async fn open(cluster: &Cluster, info: &FileSystem, fs: u32) -> Result<Storage, OpError> {
        let map = cluster.osdmap().await?;
        let place = async |id: PoolId| {
            let name = map.pool(id).map_or_else(|| id.0.to_string(), |pool| pool.name.clone());
            let pool = cluster.pool(&name).await?;
            // Nobody gains by an operation that gives up: it would have to be tried again.
            Ok(pool.with_namespace(&namespace(fs)).with_timeout(None))
        };
        let (metadata, data) = (place(info.metadata_pool).await?, place(info.data_pool).await?);
        Ok(Storage { cluster: cluster.clone(), metadata, data })
    }

    /// The name of the pool that holds file data.
    pub fn data_pool(&self) -> &str {
        self.data.name()
    }

    /// What somebody may do with the file system: what their caps say of its data.
    pub fn rights(&self, entity: &EntityName) -> Rights {
        let Some(map) = self.cluster.authmap() else { return Rights::default() };
        let may =
            |access| map.allow_object(entity, access, self.data.name(), self.data.namespace());
        Rights { read: may(Access::READ), write: may(Access::WRITE) }
    }

    pub fn is_fenced(&self, entity: &EntityName, client: nacre_types::ClientId) -> bool {
        self.cluster.current_osdmap().is_some_and(|map| map.is_blocklisted(entity, client))
    }

    /// Why a client that knows the level `known` may not mount. A file system's client level is
    /// that of its data pool.
    pub fn refuses_level(&self, client: &EntityName, known: Level) -> Option<String> {
        let map = self.cluster.current_osdmap()?;
        let of_pool = || map.pool(self.data.id())?.refuses_level(client, known);
        map.refuses_level(client, known).or_else(of_pool)
    }

    /// Whether somebody may change the cluster through the monitors, as an administrator may.
    pub fn is_admin(&self, entity: &EntityName) -> bool {
        let access = Access { read: true, write: true, execute: false };
        let map = self.cluster.authmap();
        map.is_some_and(|map| map.caps(entity, "mon").is_some_and(|c| c.allow_anywhere(access)))
    }

    /// Does it, however long that takes. An error is for good.
    pub async fn carry_out(&self, task: &Task) -> Result<Answer, String> {
        loop {
            match self.once(task).await {
                Ok(answer) => return Ok(answer),
                Err(error) if is_passing(error.code) => self.cluster.sleep(PAUSE).await,
                Err(error) => return Err(error.message),
            }
        }
    }

    async fn once(&self, task: &Task) -> Result<Answer, OpError> {
        match task {
            Task::ReadHead => {
                let head = self.metadata.object(HEAD).read(0, HEAD_BYTES_MAX).await;
                Ok(Answer::Bytes(found(head)?))
            }
            Task::WriteHead(bytes) => {
                self.metadata.object(HEAD).write_full(bytes.clone()).await?;
                Ok(Answer::Done)
            }
            Task::Load(place) => {
                let rows = self.object(*place).omap("").await;
                Ok(Answer::Rows(found(rows)?.unwrap_or_default()))
            }
            Task::Save { place, rows } => {
                save(&self.object(*place), rows).await?;
                Ok(Answer::Done)
            }
            Task::RemoveObject(place) => done(self.object(*place).remove().await),
            Task::ReadJournal(segment) => {
                let object = self.metadata.object(segment.object_name());
                let bytes = object.read(0, crate::journal::SEGMENT_BYTES_MAX as u64).await;
                Ok(Answer::Bytes(found(bytes)?))
            }
            Task::WriteJournal { segment, offset, bytes } => {
                let object = self.metadata.object(segment.object_name());
                object.write(*offset, bytes.clone()).await?;
                Ok(Answer::Done)
            }
            Task::RemoveJournal(segment) => {
                done(self.metadata.object(segment.object_name()).remove().await)
            }
            Task::RemoveData { ino, generation, from, to } => {
                Content::of(&self.data, *ino, *generation).cut(*from, *to).await?;
                Ok(Answer::Done)
            }
            Task::Evict { entity, client } => Ok(Answer::Epoch(self.evict(entity, *client).await?)),
        }
    }

    fn object(&self, place: Place) -> Object {
        self.metadata.object(place.object_name())
    }

    async fn evict(&self, entity: &EntityName, client: u64) -> Result<Epoch, OpError> {
        let fence = Fence::run(entity.clone(), client);
        let added = self.cluster.blocklist_add(&fence, EVICTION).await;
        let map = self.cluster.osdmap().await?;
        // An administrator's fence serves as well, if it lasts long enough.
        let needed_ms = self.cluster.wall_ms() + EVICTION.as_millis() as u64 / 2;
        let suffices =
            |(set, &until_ms): (&Fence, &u64)| set.covers(&fence) && until_ms >= needed_ms;
        match added {
            Err(error) if !map.blocklist().iter().any(suffices) => Err(error),
            _ => Ok(map.epoch()),
        }
    }
}

/// Sets and removes rows, so many at a time: each request is atomic, all together are not.
async fn save(object: &Object, rows: &[(Bytes, Option<Bytes>)]) -> Result<(), OpError> {
    let mut rest = rows;
    while !rest.is_empty() {
        let mut bytes = 0;
        let fits = rest.iter().take(ROWS_AT_ONCE).take_while(|(key, value)| {
            let fits = bytes < BYTES_AT_ONCE;
            bytes += key.len() + value.as_ref().map_or(0, Bytes::len);
            fits
        });
        let (now, later) = rest.split_at(fits.count());
        let set = now.iter().filter_map(|(key, value)| Some((key, value.clone()?)));
        let removed = now.iter().filter(|(_, value)| value.is_none()).map(|(key, _)| key);
        let request = ObjectRequest::new().create(false).omap_set(set).omap_remove(removed);
        object.run(request).await?;
        rest = later;
    }
    Ok(())
}

/// What does not exist is no error.
fn found<T>(result: Result<T, OpError>) -> Result<Option<T>, OpError> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if error.code == ErrorCode::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn done(result: Result<(), OpError>) -> Result<Answer, OpError> {
    found(result).map(|_| Answer::Done)
}

/// Whether it may go away by itself, or once somebody has done something about it.
fn is_passing(code: ErrorCode) -> bool {
    use ErrorCode::*;
    // A fenced server is no reason to fail a request: its next beacon ends this instance.
    matches!(code, NoSpace | QuotaExceeded | TryAgain | TimedOut | NoQuorum | Fenced)
}
