//! Clients' operations on the primary: their queues, what they wait for, how they run and are
//! answered.

mod execute;
mod listing;
mod pipeline;
mod snap_trim;
mod sources;
mod watchers;
