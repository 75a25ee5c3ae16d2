//! A subvolume's life on its server, around the machine that serves its files.
//!
//! ```text
//!  assigned --> served --idle, or about to be removed--> machine dropped --> closed
//!      +------> objects deleted --> purged
//! ```

mod control;

pub(crate) use control::Control;

use crate::serve::Term;
use crate::storage::Storage;
use nacre_admin::Command;
use nacre_admin::fs_control::{Rewrite, Rewritten};
use nacre_admin::fs_tree::{Purged, Tree, TreeCommand, Update};
use nacre_client::fs::Service;
use nacre_client::fs::subvolume::delete_objects;
use nacre_client::fs::tree::{MIRROR_PLACE, READER_PLACE};
use nacre_client::{Cluster, ErrorCode, Heard, OpError};
use nacre_types::EntityName;
use nacre_wire::errno::EAGAIN;
use nacre_wire::messages::{FsAdminReply, FsAttached};
use nacre_wire::{Message, SessionId};
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

/// Pause before a command is sent to the monitors again.
const RETRY: Duration = Duration::from_millis(500);

/// Where the reply to a command goes.
#[derive(Clone, Copy)]
pub(crate) struct Caller {
    pub session: SessionId,
    pub seq: u64,
}

impl Caller {
    pub fn reply(self, service: &Service, result: Result<String, OpError>) {
        let reply = match result {
            Ok(json) => FsAdminReply { json, ..FsAdminReply::default() },
            Err(error) => FsAdminReply {
                code: error.code as i32,
                message: error.message,
                json: String::new(),
            },
        };
        service.send(self.session, self.seq, reply.into());
    }
}

fn check_rights(
    storage: &Storage,
    entity: &EntityName,
    command: &TreeCommand,
) -> Result<(), OpError> {
    if matches!(command, TreeCommand::Usage {}) && storage.rights(entity).read {
        return Ok(());
    }
    storage.check_manager(entity)
}

/// Why a session at this mount place is refused. A mirror's copy can be half written, so it has no
/// ordinary mounts.
pub(crate) fn refuses_place(
    storage: &Storage,
    is_read_only: bool,
    entity: &EntityName,
    place: &str,
) -> Option<String> {
    match (place, is_read_only) {
        (MIRROR_PLACE, true) => storage.check_manager(entity).err().map(|error| error.message),
        (MIRROR_PLACE, false) => Some("this subvolume is not a mirror's copy".into()),
        (READER_PLACE, _) | (_, false) => None,
        (_, true) => {
            Some("this subvolume is a mirror's copy: promote it, or clone a snapshot".into())
        }
    }
}

/// Rolls a subvolume back or flattens it, and reports the result. Fails if it cannot be served.
pub(crate) async fn rewrite(
    cluster: &Cluster,
    storage: &Storage,
    term: &Term,
    tree: &Tree,
    rewrite: Rewrite,
) -> Result<(), String> {
    let result = match rewrite {
        Rewrite::Rollback { snapshot, marker } => {
            match tree.snapshots.iter().find(|one| one.id == snapshot) {
                Some(snapshot) => storage.roll_back(snapshot, marker).await,
                None => Err(OpError::new(ErrorCode::NotFound, "the snapshot was removed")),
            }
        }
        Rewrite::Flatten => storage.flatten().await,
        _ => return Err("upgrade this metadata server".into()),
    };
    let failure = result.err().map(|error| error.message);
    let continues =
        failure.is_some() && rewrite != Rewrite::Flatten && storage.is_rolling_back().await;
    commit(cluster, &Rewritten::new(tree.id, term.config.run, failure.clone(), continues)).await;
    failure.filter(|_| continues).map_or(Ok(()), |why| Err(format!("its rollback failed: {why}")))
}

/// Repeats a command until the monitors accept it. If they refuse it because this run is over, the
/// next fsmap drops the future.
pub(crate) async fn commit(cluster: &Cluster, command: &impl Command) {
    while cluster.ask(command).await.is_err() {
        cluster.sleep(RETRY).await;
    }
}

/// Deletes all objects of a removed subvolume. Its remaining snapshots keep what they need.
pub(crate) async fn purge(
    cluster: &Cluster,
    storage: &Storage,
    term: &Term,
) -> Result<(), OpError> {
    delete_objects(&storage.data()).await?;
    delete_objects(&storage.metadata()).await?;
    commit(cluster, &Purged { tree: term.config.fs, run: term.config.run }).await;
    Ok(())
}

/// Waits for the next attempt to load a subvolume that failed for the reason `why`. It has no
/// session, and must stay removable: if a manager closes it, this returns the command for that.
pub(crate) async fn wait_after_failure(
    cluster: &Cluster,
    storage: &Storage,
    term: &Term,
    why: &str,
    pause: Duration,
) -> Option<Update> {
    let service = Service::open(cluster, term.config.fs);
    let mut pause = pin!(cluster.sleep(pause));
    loop {
        let next = poll_fn(|cx| match pause.as_mut().poll(cx) {
            Poll::Ready(()) => Poll::Ready(None),
            Poll::Pending => service.poll_next(cx).map(Some),
        });
        let Heard::Packet { from, packet } = next.await? else { continue };
        let caller = Caller { session: from.session, seq: packet.request.seq };
        let message = format!("it cannot be loaded: {why}");
        if packet.message.fs_attachment().is_some() {
            let refused = FsAttached { errno: EAGAIN, message, ..FsAttached::default() };
            service.send(caller.session, caller.seq, refused.into());
        } else if let Message::FsAdmin(admin) = packet.message {
            let result = match TreeCommand::parse(&admin.json) {
                Some(close @ TreeCommand::Close {}) => check_rights(storage, &from.entity, &close),
                _ => Err(OpError::new(ErrorCode::TryAgain, message)),
            };
            let close = result.is_ok();
            caller.reply(&service, result.map(|()| String::new()));
            if close {
                let (tree, run) = (term.config.fs, term.config.run);
                return Some(Update { tree, run, close, ..Update::default() });
            }
        }
    }
}
