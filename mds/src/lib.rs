//! Metadata servers of the POSIX file system.
//!
//! ```text
//!  client --request--> machine --changes--> table (memory) --settled--> omaps of objects
//!                          \--changes--> journal (objects) --durable--> what others see
//! ```
//!
//! One server has one file system's whole tree. It knows inodes, names, who holds what, and no file
//! data: clients read and write that at the OSDs. All it has in memory is a cache: a successor
//! reads the journal and goes on.
//!
//! - **Invariant F1:** a change that is not durable is seen by nobody but the client that made it.
//!   That client keeps it, and a successor carries it out again before anything else.
//! - **Invariant F2:** a request takes effect once, however often it is sent, and to whichever
//!   server.
//! - **Invariant F3:** what one client may keep, no other changes; what one may write, no other
//!   keeps.
//! - **Invariant F4:** data past a file's end is gone before the file can grow again.
//! - **Invariant F5:** data is removed only after it is durable that nobody can reach it.
//!
//! **Architecture Invariant:** no thread, socket, file or clock here. [`Mds`] is a machine;
//! [`attend`] drives it as a client of the cluster, under whatever driver that has.

mod attend;
mod budget;
mod event;
mod execute;
mod holds;
mod journal;
mod machine;
mod metrics;
mod paths;
mod place;
mod queries;
mod record;
mod report;
mod scrub;
mod serve;
mod sessions;
mod stamps;
mod storage;
mod subvolume;
mod table;
mod usage;
mod view;

pub use attend::{Ended, attend, attend_with_metrics};
pub use event::{Answer, Effect, Event, Rights, SnapshotTask, Task};
pub use journal::Segment;
pub use machine::{Config, Mds, Problems};
pub use metrics::Metrics;
pub use place::Place;
pub use scrub::objects::{DataCursor, DataObject, DataQuery, DataReply};
pub use sessions::LEASE;

#[cfg(test)]
mod tests;
