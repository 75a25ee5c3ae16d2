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
use nacre_admin::fs_tree::{Purged, TreeCommand, Update};
use nacre_admin::subvolume::manager_refusal;
use nacre_client::fs::Service;
use nacre_client::fs::subvolume::delete_objects;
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
struct Caller {
    session: SessionId,
    seq: u64,
}

impl Caller {
    fn reply(self, service: &Service, result: Result<String, OpError>) {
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
    cluster: &Cluster,
    storage: &Storage,
    entity: &EntityName,
    command: &TreeCommand,
) -> Result<(), OpError> {
    let pool = storage.data_pool();
    if cluster.authmap().is_some_and(|map| map.manages_subvolumes(entity, pool))
        || matches!(command, TreeCommand::Usage {}) && storage.rights(entity).read
    {
        return Ok(());
    }
    Err(OpError::new(ErrorCode::NotPermitted, manager_refusal(entity, pool)))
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
                Some(close @ TreeCommand::Close {}) => {
                    check_rights(cluster, storage, &from.entity, &close)
                }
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
