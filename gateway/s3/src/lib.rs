//! The S3 endpoint: HTTP requests become calls on the buckets of a pool.
//!
//! ```text
//!   client ──► server ──► front ──► s3s ──► requests ──► nacre_bucket::Store
//!              TLS        signature, limits  XML   rights
//! ```
//!
//! | to learn | read |
//! |---|---|
//! | which operations there are, and what each takes | `operations.rs`, a table |
//! | what is refused before a handler runs | `front.rs` |
//! | who may do what | `access.rs`, `policy.rs` |
//! | how a body is checked while it is written | `incoming.rs`, `digest.rs` |
//! | where secrets are kept, and how well | `seal.rs` |
//!
//! **Architecture Invariant:** it links neither the runtime nor the store, so it builds and tests
//! without them. One thread has a server, a client of the cluster, and everything between them:
//! s3s asks for `Send`, and a wrapper that checks the thread gives it that.

mod access;
mod access_log;
mod acl;
mod attributes;
mod auth;
mod config;
mod console;
mod cors;
mod describe;
mod digest;
mod encryption;
mod error;
mod events;
mod exchange;
mod form;
mod front;
mod gateway;
mod hashing;
mod iam;
mod incoming;
mod level;
mod lifecycle;
mod lock;
mod memory;
mod metrics;
mod operations;
mod origin;
mod outgoing;
mod payload;
mod policy;
mod preconditions;
mod prefetch;
mod query;
mod rates;
mod requests;
mod seal;
mod server;
mod settings;
mod shared;
mod signature;
mod socket;
mod sts;
mod target;
mod tls;
mod version;
mod website;
mod xml;

// These serve other crates of Nacre, and can change in any release.
#[doc(hidden)]
pub mod archive;
#[doc(hidden)]
pub mod replication;
#[doc(hidden)]
pub mod teams;

pub use access_log::AccessLog;
pub use config::Config;
pub use encryption::{DEFAULT_KEY, KeyError, MasterKeys};
pub use level::{pool_name, require_level};
pub use lifecycle::read_rules;
pub use origin::Network;
pub use policy::check_key_policy;
pub use seal::reseal::{has_secrets, reseal};
pub use seal::{KeyPair, Seal, SealError};
pub use server::{Endpoint, Server};
pub use shared::{SharedState, Transport};
pub use tls::Certificates;

#[cfg(test)]
mod tests;
