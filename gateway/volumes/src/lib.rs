//! The volume backend: images of the cluster behind the traits of `nacre-node`.
//!
//! | module | job |
//! |---|---|
//! | [`volumes`] | create, find, snapshot and remove volumes |
//! | [`disks`], [`served_image`] | an open image as the data behind a device or an NBD export |
//! | [`exported`], [`fencing`] | an image's NBD connections, and which of their clients may write |
//! | [`shares`], [`fs_session`] | subvolumes as FUSE mounts that outlive the node daemon |
//! | [`trash`] | how long removed images are kept, and the task that purges them |
//! | [`doors`] | the front ends of a node daemon: command line, kubelet, Docker |
//! | [`roster`], [`membership`], [`watch`] | which nodes exist, and failover when one is lost |
//!
//! Architecture invariant: this crate does not depend on the command line.

mod bitmaps;
pub mod dead_mounts;
pub mod disks;
pub mod doors;
pub mod exported;
pub mod fencing;
pub mod fs_session;
mod image_metrics;
pub mod image_spec;
pub mod membership;
pub mod monitors;
pub mod opening;
pub mod roster;
pub mod served_image;
pub mod shares;
pub mod trash;
pub mod volumes;
pub mod watch;

pub use image_metrics::collect_metrics;
