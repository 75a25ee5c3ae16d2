//! The store as a whole, over the crash-faulting models.

mod block_usage;
mod compression;
mod costs;
mod crashes;
mod discards;
mod doubts;
mod faults;
mod growth;
mod host;
mod omap_usage;
mod ordering;
mod rehearsals;
mod rewrites;
mod shards;
mod sharing;
mod space;
mod spill;
