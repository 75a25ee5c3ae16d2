//! Clients' operations on the primary: their queues, what they wait for, how they run and are
//! answered.

mod admission;
mod execute;
mod listing;
mod pipeline;
pub(crate) mod replica_reads;
mod rows;
mod snap_trim;
mod sources;
mod watchers;
