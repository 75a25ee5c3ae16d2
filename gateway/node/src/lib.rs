//! Volumes of this machine: how an image of the cluster becomes a block device, and a mounted file
//! system, and how both survive the end of the process that serves them.
//!
//! The doors to it (CSI, Docker, the command line) reach the cluster through [`Volumes`] and this
//! machine's devices through [`Devices`], and know neither the client library nor the kernel's ways
//! to a block device.

mod abortable;
mod aside;
mod attached;
pub mod control;
mod copies;
mod devices;
mod disk;
mod joined;
pub mod keeper;
mod kernel;
mod local;
mod luks;
pub mod mounts;
mod names;
mod node;
mod program;
mod record;
mod refusal;
mod shares;
mod stray;
mod volumes;

pub use aside::aside;
pub use copies::{BlockPages, Copies, MirrorChange, MirrorStatus};
pub use devices::{Attach, Condition, Device, Devices};
pub use disk::{Disk, Disks};
pub use joined::{Joined, Step};
pub use kernel::Driver;
pub use local::Local;
pub use luks::{LUKS_HEADER_BYTES, Passphrases};
pub use mounts::Mounts;
pub use node::{Config, Node, NodeGroup};
pub use refusal::{Kind, Refusal};
pub use shares::{Share, ShareMount, Shares};
pub use volumes::{
    Call, Content, Groups, NewVolume, Page, Snapshot, Source, Volume, Volumes, is_shared,
};
