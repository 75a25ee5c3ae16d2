//! Ends the sessions that must not hold up a mirror: those of jobs, and all of the peer's.

use super::check_lease;
use crate::site::{Site, peer_entity};
use nacre_admin::fs_clients::{Client, Clients, MdsCommand};
use nacre_client::fs::admin;
use nacre_client::fs::subvolume::mds_request;
use nacre_client::fs::tree::{MIRROR_PLACE, READER_PLACE, Tree};
use nacre_client::image::mirror::concurrently;
use nacre_client::{ErrorCode, Result, if_found};

const EVICTIONS_AT_ONCE: usize = 64;
/// A peer that is still there in the last of these rounds is locked out for a moment.
const ROUNDS_MAX: usize = 3;
const LOCKOUT_SECONDS: u64 = 30;

async fn list(site: &Site, tree: &Tree) -> Result<Vec<Client>> {
    let command = MdsCommand::ListClients {};
    Ok(admin::ask::<Clients>(site.pool.cluster(), tree.id(), &command).await?.clients)
}

async fn evict(site: &Site, tree: &Tree, clients: Vec<Client>) -> Result<()> {
    let evict = async |client: Client| {
        let command = MdsCommand::EvictClient { id: client.id }.to_json();
        if_found(mds_request(site.pool.cluster(), tree.id(), &command).await)
    };
    concurrently(clients, EVICTIONS_AT_ONCE, evict).await.map(drop)
}

/// Fences the mount of an earlier transfer, which has a client of its own.
pub(super) async fn evict_writer(site: &Site, tree: &Tree) -> Result<()> {
    let mut clients = list(site, tree).await?;
    clients.retain(|client| client.mount == MIRROR_PLACE);
    evict(site, tree, clients).await
}

/// Makes a change that needs an unmounted subvolume. `Busy` while a user has it mounted.
pub(super) async fn unmounted<F: Future<Output = Result<()>>>(
    site: &Site,
    tree: &Tree,
    change: impl Fn() -> F,
) -> Result<()> {
    let (peer, mut round) = (peer_entity(site.pool.name()), 0);
    loop {
        round += 1;
        check_lease(site).await?;
        let busy = match change().await {
            Err(error) if error.code == ErrorCode::Busy && round <= ROUNDS_MAX => error,
            result => return result,
        };
        let mut clients = list(site, tree).await?;
        if round == ROUNDS_MAX && clients.iter().any(|client| client.entity == peer) {
            site.fence(&peer, LOCKOUT_SECONDS).await?;
            clients = list(site, tree).await?;
        }
        let is_job = |client: &Client| [MIRROR_PLACE, READER_PLACE].contains(&&*client.mount);
        if !clients.iter().all(|client| is_job(client) || client.entity == peer) {
            return Err(busy);
        }
        evict(site, tree, clients).await?;
    }
}
