//! Opens a tree, and sends commands to its metadata server through failovers.

use crate::objecter::LinkShared;
use crate::{Cluster, ErrorCode, OpError, Result};
use nacre_admin::fs_control::{Control, Controlled, GetControlled};
use nacre_admin::fs_tree::{Open, Tree};
use nacre_maps::FsMap;
use nacre_types::{Epoch, Feature, Instant};
use nacre_wire::messages::{FsAdmin, FsAdminReply};
use nacre_wire::{Message, Packet};
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

/// The pause between attempts grows by a quarter each time, within these bounds.
const PAUSE_MIN: Duration = Duration::from_millis(4);
const PAUSE_MAX: Duration = Duration::from_millis(250);
/// A command without a reply is sent again after this time. An eviction takes about 3 s.
const RESEND_AFTER: Duration = Duration::from_secs(10);

/// The layout and the snapshots of a file system or a subvolume. At level 1 there are neither.
pub async fn tree(cluster: &Cluster, id: u32) -> Result<Tree> {
    Ok(controlled_tree(cluster, id).await?.tree)
}

/// Like [`tree`], with the tree's settings.
pub async fn controlled_tree(cluster: &Cluster, id: u32) -> Result<Controlled> {
    let map = cluster.fsmap_after(Epoch::ZERO, cluster.timeout()).await?;
    if let Some(fs) = map.file_systems.get(&id).filter(|fs| !fs.is_subvolume()) {
        // If an earlier server took a snapshot, the map that fences it has level 2.
        if !cluster.wait_for_map(fs.fenced_in).await?.has(Feature::FsSnapshots) {
            let (metadata_pool, data_pool) = (fs.metadata_pool.0, fs.data_pool.0);
            let tree = Tree { id, metadata_pool, data_pool, ..Tree::default() };
            return Ok(Controlled::new(tree, Control::default()));
        }
    }
    cluster.ask(&GetControlled::new(id)).await
}

/// Opens a subvolume, and waits for an fsmap that has seen this. `NotFound` if it was removed.
pub async fn open(cluster: &Cluster, id: u32) -> Result<()> {
    let before = cluster.ask(&Open { tree: id }).await?.fsmap_epoch.saturating_sub(1);
    cluster.fsmap_after(Epoch(before), cluster.timeout()).await.map(drop)
}

/// Sends a command to the server of a file system or a subvolume, which it opens if necessary.
/// The command may arrive more than once. A reply with an error code is an error.
pub async fn mds_request(cluster: &Cluster, id: u32, json: &str) -> Result<FsAdminReply> {
    let mut retries = Retries::new(cluster);
    loop {
        match request_if_open(&mut retries, id, json).await? {
            Some(reply) => return Ok(reply),
            None => open(cluster, id).await?,
        }
    }
}

/// The pauses and the deadline of one operation.
pub(in crate::fs) struct Retries<'a> {
    cluster: &'a Cluster,
    started: Instant,
    pause: Duration,
}

impl Retries<'_> {
    pub fn new(cluster: &Cluster) -> Retries<'_> {
        Retries { cluster, started: cluster.now(), pause: PAUSE_MIN }
    }

    pub fn time_left(&self) -> Duration {
        let elapsed = self.cluster.now().since(self.started);
        self.cluster.timeout().map_or(Duration::MAX, |timeout| timeout.saturating_sub(elapsed))
    }

    /// Waits before the next attempt, or fails with `reason` after the cluster's timeout.
    pub async fn pause(&mut self, id: u32, reason: &str) -> Result<()> {
        if self.time_left() <= self.pause {
            let map = self.cluster.current_fsmap();
            let name = map.and_then(|map| Some(map.file_systems.get(&id)?.name.clone()));
            let name = name.unwrap_or_else(|| nacre_admin::subvolume::by_id(id));
            let text = format!("timed out on file system '{name}': {reason}; see `nacre health`");
            return Err(OpError::new(ErrorCode::TimedOut, text));
        }
        self.cluster.sleep(self.pause).await;
        self.pause = PAUSE_MAX.min(self.pause + self.pause / 4);
        Ok(())
    }
}

/// Like [`mds_request`]. `None` once the fsmap here does not list the tree.
pub(super) async fn request_if_open(
    retries: &mut Retries<'_>,
    id: u32,
    json: &str,
) -> Result<Option<FsAdminReply>> {
    let cluster = retries.cluster;
    loop {
        let map = cluster.fsmap_after(Epoch::ZERO, cluster.timeout()).await?;
        if !map.file_systems.contains_key(&id) {
            return Ok(None);
        }
        let command = FsAdmin { fs: id, json: json.into() };
        match attempt(cluster, &map, command, RESEND_AFTER.min(retries.time_left())).await {
            Err(error) if error.code == ErrorCode::TryAgain => {
                retries.pause(id, &error.message).await?;
            }
            result => return result.map(Some),
        }
    }
}

async fn attempt(
    cluster: &Cluster,
    map: &FsMap,
    command: FsAdmin,
    timeout: Duration,
) -> Result<FsAdminReply> {
    let again = |text: &str| OpError::new(ErrorCode::TryAgain, text);
    let server = map.server_of(command.fs);
    let (name, info) = server.ok_or_else(|| again("it has no metadata server"))?;
    let mut moved = pin!(server_changes(cluster, map, command.fs));
    let mut timed_out = pin!(cluster.sleep(timeout));
    let exchange: Rc<LinkShared> = cluster.send_to_server(name, &info.address, command);
    let packet: Option<Packet> = poll_fn(|cx| {
        if let Some(packet) = exchange.inbox.borrow_mut().pop_front() {
            return Poll::Ready(packet);
        }
        *exchange.waker.borrow_mut() = Some(cx.waker().clone());
        let is_over = moved.as_mut().poll(cx).is_ready() || timed_out.as_mut().poll(cx).is_ready();
        if is_over { Poll::Ready(None) } else { Poll::Pending }
    })
    .await;
    match packet.map(|packet| packet.message) {
        Some(Message::FsAdminReply(reply)) => match ErrorCode::from_raw(reply.code) {
            ErrorCode::Ok => Ok(reply),
            code => Err(OpError::new(code, reply.message)),
        },
        Some(Message::Refused(_)) => {
            let text = format!("mds.{name} is too old for this command: upgrade it");
            Err(OpError::new(ErrorCode::NotSupported, text))
        }
        _ => Err(again(&format!("mds.{name} does not reply"))),
    }
}

/// Returns once the tree has closed or has lost its server.
async fn server_changes(cluster: &Cluster, known: &FsMap, id: u32) {
    let mut epoch = known.epoch;
    while let Ok(map) = cluster.fsmap_after(epoch, None).await
        && map.file_systems.get(&id) == known.file_systems.get(&id)
    {
        epoch = map.epoch;
    }
}
