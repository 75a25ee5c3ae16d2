//! Files and block devices under an OSD's store: opened O_DIRECT and locked against a second
//! process, used synchronously before the store is mounted ([`FileDisk`]) and through an io_uring
//! afterwards ([`DiskRing`]).

mod buffer;
mod contents;
mod create;
mod devices;
mod discard;
mod encrypted;
mod error;
mod file;
mod geometry;
mod label;
mod lock;
mod owner;
mod region;
mod reservation;
mod ring;
mod search;
mod shared;
mod signature;
#[cfg(test)]
mod tests;

pub use buffer::{AlignedBuffer, BufferPool};
pub use contents::{Content, Contents};
pub use create::create_file;
pub use devices::BlockDevice;
pub use encrypted::EncryptedLabel;
pub use error::{OpenDiskError, Refusal};
pub use file::FileDisk;
pub use geometry::{FlushPolicy, Geometry};
pub use label::{INDEX_BYTES_MIN, Label, default_index_bytes};
pub(crate) use lock::{Refused, lock_exclusive};
pub(crate) use owner::{HEARTBEAT_PERIOD, Heartbeat, Owner, Record};
pub use region::LOOP_CONTROL;
pub(crate) use region::Region;
pub(crate) use reservation::{has_unregistered_path, is_conflict};
pub use ring::{DiskRing, RingStats, io_uring_obstacle};
#[doc(hidden)]
pub use search::search_free;
pub(crate) use shared::SharedDisk;
