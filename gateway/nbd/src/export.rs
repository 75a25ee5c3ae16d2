//! The names a server can open, and what NBD allows of the sizes that an export asks for.

use std::rc::Rc;

use nacre_gateway::listener::Peer;
use nacre_gateway::{BlockSizes, Export, ExportFuture, MAX_PAYLOAD_BYTES};

/// The names a server can open.
pub trait Exports {
    /// Opens the export called `name`; the empty name asks for a default one.
    ///
    /// Called for every information request, not only when a client attaches, so it should be cheap
    /// and should not yet claim exclusive ownership. It must end by itself: the server puts no
    /// deadline on it.
    fn lookup<'a>(&'a self, name: &'a str)
    -> ExportFuture<'a, Result<Rc<dyn Export>, ExportError>>;

    /// Opens an export for one connection. The server calls this, and the default is
    /// [`lookup`](Exports::lookup).
    fn lookup_for<'a>(
        &'a self,
        name: &'a str,
        _peer: &'a Peer,
    ) -> ExportFuture<'a, Result<Rc<dyn Export>, ExportError>> {
        self.lookup(name)
    }

    /// The same for a client that has shown this certificate, in DER, and proven that it has the key.
    #[doc(hidden)]
    fn lookup_for_certified<'a>(
        &'a self,
        name: &'a str,
        peer: &'a Peer,
        _certificate: &'a [u8],
    ) -> ExportFuture<'a, Result<Rc<dyn Export>, ExportError>> {
        self.lookup_for(name, peer)
    }

    /// The name that all aliases of an export share. It selects the export's reactor.
    fn canonical_name(&self, name: &str) -> String {
        name.to_owned()
    }

    /// The exports to show to a client that asks for a list.
    fn list(&self) -> ExportFuture<'_, Result<Vec<ExportInfo>, ExportError>>;
}

/// One line of the list of exports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExportInfo {
    pub name: String,
    /// For people; may be empty.
    pub description: String,
}

/// Why an export cannot be opened or listed. The text goes to the client.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ExportError {
    #[error("{0}")]
    NotFound(String),
    #[error("{0}")]
    Denied(String),
    #[error("{0}")]
    Unavailable(String),
    #[error("the server is shutting down")]
    ShuttingDown,
}

/// The nearest sizes the protocol allows.
pub(crate) fn legal(sizes: BlockSizes) -> BlockSizes {
    let minimum = sizes.minimum.clamp(1, 1 << 16).next_power_of_two();
    let preferred =
        sizes.preferred.clamp(minimum.max(512), MAX_PAYLOAD_BYTES / 2).next_power_of_two();
    let maximum = sizes.maximum.clamp(preferred, MAX_PAYLOAD_BYTES);
    BlockSizes { minimum, preferred, maximum: maximum - maximum % minimum }
}
