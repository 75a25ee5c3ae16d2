//! Names the daemons that try to join with a release that is too old for the cluster.

use super::{Found, codes};
use crate::commands::Context;
use crate::service::Service;
use nacre_wire::messages::PeerRelease;

pub(super) fn refused_daemons(state: &Service, context: &Context<'_>, found: &mut Found) {
    let level = state.osdmap.level();
    let item = |peer: &PeerRelease| {
        format!("{} knows level {}: install {}", peer.entity, peer.level, level.release())
    };
    let refused = context.quorum.census.peers.iter().filter(|peer| peer.is_refused);
    let items: Vec<String> = refused.map(item).collect();
    if !items.is_empty() {
        let count = super::plural(items.len(), "daemon", "daemons");
        found.add(
            &codes::DAEMON_BELOW_LEVEL,
            format!("{count} refused: too old for the cluster's level {level}"),
            items,
        );
    }
}
