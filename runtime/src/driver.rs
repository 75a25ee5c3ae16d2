//! What runs the machines: daemons' directories, and the reactor loops that carry events in and
//! effects out.

mod claim;
mod directory;
mod heartbeat;
mod mon;
mod osd;
mod osd_dir;
mod reactor;
mod revocation;
#[cfg(test)]
mod tests;
mod volume;
mod whole_disk;

pub use claim::{Preview, UnmountedOsd, owner_of, set_owner_id};
pub use directory::{DirLock, DirectoryError, replace_binary_file, replace_file};
pub use heartbeat::{DiskHeartbeat, REFUSED_STATUS};
pub use mon::{MonParts, run_mon};
pub use nacre_net::client::{ConnectError, Connection, connect, connect_mds};
pub use osd::{OsdParts, run_osd};
pub use osd_dir::{
    FormatOsd, OpenOsdError, OpenedOsd, OsdIdentity, format_osd, kv_dir, open_disk, open_osd,
    osd_identity,
};
pub use reactor::{Ended, block_on};
pub use revocation::REVOKED_REASON;
#[doc(hidden)]
pub use volume::refresh_volume;
pub use whole_disk::{
    NewWholeDisk, create_mount_point, find_whole_disk, mount_osd, mount_points_of,
    remove_mount_point, unmount_if_failed, unmount_osd,
};
