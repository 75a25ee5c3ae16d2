//! Commands that read much of a tree's stored metadata. They run beside the machine, so they
//! neither displace its cache nor wait for its clients, and reply in pages of bounded effort.

mod diff;
mod divergence;

use crate::machine::Mds;
use crate::place::{CHUNK_INODES, Place, key};
use crate::record::QuotaRecord;
use crate::storage::Storage;
use crate::storage::reader::{Reader, damaged};
use crate::subvolume::Caller;
use diff::Comparison;
use futures_util::future::{Either, LocalBoxFuture, Shared, select};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use nacre_admin::fs_clients::encode_reply;
use nacre_admin::fs_quota::Quota;
use nacre_admin::fs_snapshots::{DiffPage, PATHS_MAX, QuotaPage, SnapshotCommand};
use nacre_client::fs::Service;
use nacre_client::{Cluster, ErrorCode, Heard, OpError};
use nacre_types::{EntityName, Instant, SnapId};
use nacre_wire::Message;
use prost::Message as _;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

/// Queries that run at once, and comparisons that are kept. More get `TryAgain`.
const QUERIES_MAX: usize = 4;
/// A page ends after this time, long before its client would send the command again.
const PAGE_TIME: Duration = Duration::from_secs(2);
const PAGE_QUOTAS: usize = 256;
/// An unused comparison is dropped after this time. Its next page prepares it again.
const IDLE_MAX: Duration = Duration::from_secs(20);

type Prepared<'a> = Shared<LocalBoxFuture<'a, Result<Rc<Comparison<'a>>, OpError>>>;
/// By the IDs of both snapshots, with the time of the last use.
type Comparisons<'a> = BTreeMap<(u64, u64), (Prepared<'a>, Instant)>;
type Query<'a> = LocalBoxFuture<'a, Result<String, OpError>>;

pub(crate) struct Queries<'a> {
    cluster: &'a Cluster,
    storage: &'a Storage,
    service: &'a Service,
    running: FuturesUnordered<LocalBoxFuture<'a, ()>>,
    comparisons: Rc<RefCell<Comparisons<'a>>>,
}

fn busy() -> OpError {
    OpError::new(ErrorCode::TryAgain, "the metadata server is starting, or runs too many queries")
}

impl<'a> Queries<'a> {
    pub fn new(cluster: &'a Cluster, storage: &'a Storage, service: &'a Service) -> Queries<'a> {
        let (running, comparisons) = Default::default();
        Queries { cluster, storage, service, running, comparisons }
    }

    /// Starts or refuses a command. False if the packet is for the machine.
    pub fn intercepts(&mut self, heard: &Heard, mds: &Mds) -> bool {
        let Heard::Packet { from, packet } = heard else { return false };
        let Message::FsAdmin(admin) = &packet.message else { return false };
        let Some(command) = SnapshotCommand::parse(&admin.json) else { return false };
        let caller = Caller { session: from.session, seq: packet.request.seq };
        let service = self.service;
        match self.start(&from.entity, command, mds) {
            Ok(None) => return false,
            Ok(Some(query)) => {
                self.running
                    .push(query.map(move |result| caller.reply(service, result)).boxed_local());
            }
            Err(refusal) => caller.reply(service, Err(refusal)),
        }
        true
    }

    pub fn poll(&mut self, cx: &mut Context<'_>) {
        while let Poll::Ready(Some(())) = self.running.poll_next_unpin(cx) {}
        self.comparisons.borrow_mut().retain(|_, (_, used)| self.cluster.now() < *used + IDLE_MAX);
    }

    fn start(
        &self,
        entity: &EntityName,
        command: SnapshotCommand,
        mds: &Mds,
    ) -> Result<Option<Query<'a>>, OpError> {
        let (cluster, storage) = (self.cluster, self.storage);
        if matches!(
            command,
            SnapshotCommand::Create { .. }
                | SnapshotCommand::Remove { .. }
                | SnapshotCommand::Rename { .. }
        ) {
            return storage.check_manager(entity).map(|()| None);
        }
        if !storage.rights(entity).read {
            storage.check_manager(entity)?;
        }
        if !mds.is_stored() || self.running.len() >= QUERIES_MAX {
            return Err(busy());
        }
        Ok(Some(match command {
            SnapshotCommand::Diff { from, to, cursor } => self.diff(mds, (from, to), cursor)?,
            SnapshotCommand::Divergence {} => divergence::query(cluster, storage).boxed_local(),
            SnapshotCommand::Quotas { cursor } => quotas(cluster, storage, cursor).boxed_local(),
            SnapshotCommand::Paths { dirs } if dirs.len() <= PATHS_MAX => {
                paths(storage, dirs).boxed_local()
            }
            _ => {
                return Err(OpError::new(ErrorCode::TooLarge, "the command names too many inodes"));
            }
        }))
    }

    fn diff(&self, mds: &Mds, ids: (u64, u64), cursor: Vec<u8>) -> Result<Query<'a>, OpError> {
        let (cluster, comparisons) = (self.cluster, self.comparisons.clone());
        let (from, to) = (mds.ready_snapshot(ids.0)?, mds.ready_snapshot(ids.1)?);
        let mut all = self.comparisons.borrow_mut();
        let prepared = match all.remove(&ids) {
            Some((known, _)) => known,
            None if all.len() >= QUERIES_MAX => return Err(busy()),
            None => Comparison::prepare(self.storage, from, to).boxed_local().shared(),
        };
        all.insert(ids, (prepared.clone(), cluster.now()));
        Ok(Box::pin(async move {
            let page = match select(prepared, pin!(cluster.sleep(PAGE_TIME))).await {
                Either::Left((Ok(comparison), _)) => {
                    let deadline = cluster.now() + PAGE_TIME;
                    comparison.page(&cursor, &|| cluster.now() >= deadline).await
                }
                Either::Left((Err(error), _)) => Err(error),
                Either::Right(_) => {
                    let mut empty = DiffPage::default();
                    empty.next = Some(cursor);
                    Ok(empty)
                }
            };
            if !page.as_ref().is_ok_and(|page| page.next.is_some()) {
                comparisons.borrow_mut().remove(&ids);
            }
            Ok(encode_reply(&page?))
        }))
    }
}

async fn paths(storage: &Storage, dirs: Vec<u64>) -> Result<String, OpError> {
    let (reader, mut paths) = (Reader::open(storage, SnapId::HEAD).await?, Vec::new());
    for dir in dirs {
        paths.push(reader.path_of_directory(dir).await?);
    }
    Ok(encode_reply(&paths))
}

/// The cursor is an inode number.
async fn quotas(cluster: &Cluster, storage: &Storage, cursor: u64) -> Result<String, OpError> {
    let reader = Reader::open(storage, SnapId::HEAD).await?;
    let (mut page, deadline) = (QuotaPage::default(), cluster.now() + PAGE_TIME);
    let mut rows = crate::table::Rows::new();
    for ino in cursor..reader.end_ino() {
        if page.quotas.len() >= PAGE_QUOTAS || cluster.now() >= deadline {
            page.next = Some(ino);
            break;
        }
        if ino == cursor || ino.is_multiple_of(CHUNK_INODES) {
            rows = reader.rows(Place::of_inode(ino)).await?;
        }
        let Some(row) = rows.get(&key::quota(ino)) else { continue };
        let quota = QuotaRecord::decode(&row[..]).map_err(|_| damaged(ino))?;
        let used = reader.totals(&rows, ino)?.used();
        page.quotas.extend(reader.path_of_directory(ino).await?.map(|path| Quota {
            path,
            bytes: used.bytes,
            max_bytes: Some(quota.max_bytes).filter(|&max| max > 0),
            files: used.files,
            max_files: Some(quota.max_files).filter(|&max| max > 0),
        }));
    }
    Ok(encode_reply(&page))
}
