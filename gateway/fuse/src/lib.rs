//! FUSE: files that this process serves to the kernel.
//!
//! ```text
//!   mount ──► /dev/fuse ──► serve ──► FileSystem        a whole file system
//!                 ▲                       │
//!                 └────── Notifier ◄──────┘             what it tells the kernel unasked
//! ```
//!
//! [`protocol`] knows the bytes and does no I/O; [`Connection`] is an open `/dev/fuse`, also for
//! those who serve a single file without [`serve`].

mod callers;
mod connection;
mod execute;
mod files;
mod handoff;
mod invalidator;
mod kernel;
mod metrics;
mod mount;
mod notifier;
mod open_locks;
mod polling;
mod progress;
pub mod protocol;
mod root;
mod server;
mod write_back;

pub use callers::{acts_as_owner, acts_for_group, has_fsetid, has_sys_admin, is_in_ftruncate};
pub use connection::Connection;
pub use files::{Answer, Features, FileSystem};
pub use handoff::{Handoff, RowKey};
pub use invalidator::Invalidator;
pub use kernel::{direct_io_misses_mappings, page_bytes};
pub use metrics::collect_metrics;
pub use mount::{
    MountOptions, Unmount, Watchdog, is_read_only, mount, mount_file, mount_minor,
    mount_with_syncfs, open_device, unmount, unmount_file,
};
pub use notifier::{Notifier, fail_if_mounted};
pub use progress::has_continued;
pub use server::{Ended, Options, serve, serve_with_handoff};
pub use write_back::WriteBackBarrier;
