//! The CSI driver: volumes of the cluster for Kubernetes, and whoever else speaks the Container
//! Storage Interface 1.
//!
//! The crate knows neither the cluster nor the kernel's ways to a device: it stands on
//! [`Volumes`](nacre_node::Volumes) and [`Mounts`](nacre_node::Mounts).
//!
//! ```text
//!   sidecars, kubelet ──> server ──> services ──> identity
//!        gRPC on         (sockets)   (the table)  controller ──> Volumes
//!      UNIX sockets                      │        node ────────> Mounts
//!                                      calls      registration
//!                                    (limits)
//! ```
//!
//! Guarantees:
//! - Every call may be repeated, by anybody, several at a time, and be cut short anywhere.
//! - Each but a stream is answered within 10 s. What takes longer goes on; the same call again gets
//!   its outcome.
//! - Of all secrets, only those that may hold the passphrase of a volume are decoded.

mod calls;
mod ceph;
mod check;
mod config;
mod controller;
mod driver;
mod encryption;
mod extensions;
mod identity;
pub mod kubernetes;
pub mod loss;
mod metrics;
mod names;
mod node;
mod nodes;
pub mod proto;
mod refused;
mod registration;
mod server;
mod services;
mod topology;
mod usage;
mod words;

pub use ceph::ROOK_DRIVERS;
pub use config::{Config, ConfigError, ControllerConfig, NodeConfig};
pub use driver::{ServeError, serve, serve_cluster};
pub use metrics::collect_metrics;
pub use nodes::{FixedNodes, Nodes, may_publish, unknown as unknown_node};
