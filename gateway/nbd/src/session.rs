//! One connection, from its first byte to its last: handshake, then transmission, then one line in
//! the log.

pub(crate) mod budget;
mod contexts;
mod handshake;
mod input;
mod operation;
mod output;
mod transmission;

use std::rc::Rc;
use std::sync::Arc;

use nacre_gateway::listener::Peer;
use nacre_gateway::reactors::Placement;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::watch;

use crate::config::Config;
use crate::export::Exports;
use crate::protocol::option::ClientFlags;
use crate::stats::Counters;
use budget::ServerBudget;
use handshake::{Handshake, Negotiated, Outcome};
pub(crate) use handshake::{Moved, tls};
use transmission::{Closed, Transmission};

/// What a connection knows of its server.
#[derive(Clone)]
pub(crate) struct SessionContext {
    pub(crate) exports: Rc<dyn Exports>,
    pub(crate) config: Arc<Config>,
    pub(crate) budget: Arc<ServerBudget>,
    pub(crate) counters: Arc<Counters>,
    /// Becomes true when the server stops.
    pub(crate) stop: watch::Receiver<bool>,
    /// Who is at the other end, for the log.
    pub(crate) peer: String,
    /// The same, for the exports.
    pub(crate) origin: Peer,
    /// The table of reactors and the number of this one, if the connection can move.
    pub(crate) reactor: Option<(Placement, usize)>,
    /// What the client said before it started TLS, if it has.
    pub(crate) tls_flags: Option<ClientFlags>,
    /// The client's own certificate, in DER.
    pub(crate) certificate: Option<Arc<[u8]>>,
}

impl SessionContext {
    pub(crate) async fn stopped(&self) {
        // An error means that the server is gone, which stops us as well.
        let _ = self.stop.clone().wait_for(|stop| *stop).await;
    }
}

/// Serves a connection until it ends, or has to continue on another reactor.
pub(crate) async fn serve<S: AsyncRead + AsyncWrite + Unpin>(
    context: SessionContext,
    stream: &mut S,
    moved: Option<Moved>,
) -> Option<Moved> {
    let peer = context.peer.as_str();
    let handshake = tokio::select! {
        biased;
        () = context.stopped() => return None,
        outcome = Handshake::new(&context, &mut *stream).run(moved) => outcome,
    };
    match handshake {
        Ok(Outcome::Transmission { name, negotiated, assignment }) => {
            transmit(&context, stream, &name, negotiated).await;
            drop(assignment);
        }
        Ok(Outcome::Moved(moved)) => return Some(moved),
        Ok(Outcome::Ended) => tracing::debug!(peer, "connection ended during the handshake"),
        Err(error) => error.log(peer),
    }
    None
}

async fn transmit<S: AsyncRead + AsyncWrite + Unpin>(
    context: &SessionContext,
    stream: &mut S,
    name: &str,
    negotiated: Negotiated,
) {
    let peer = context.peer.as_str();
    tracing::info!(peer, export = name, "attached");
    let export = Rc::clone(&negotiated.export);
    let closed = Transmission::new(context, &mut *stream, negotiated).run(context.stopped()).await;
    export.connection_ended(closed.ending());
    drop(export);
    if closed.is_violation() {
        tracing::warn!(peer, export = name, reason = %closed, "closed");
    } else {
        tracing::info!(peer, export = name, reason = %closed, "closed");
    }
    // The peer may be gone already; there is nobody left to tell.
    if !matches!(closed, Closed::DrainTimeout { .. } | Closed::Stalled { .. }) {
        let _ = tokio::time::timeout(context.config.stall_timeout, stream.shutdown()).await;
    }
}
