//! What must hold in every run, whatever happened.

pub mod audit;
pub mod buckets;
pub mod chatter;
pub mod compound;
pub mod events;
pub mod evictions;
pub mod fs_scrub;
pub mod history;
pub mod index;
pub mod lifecycle;
pub mod linearizability;
pub mod map_hash;
pub(crate) mod movement;
pub mod one_writer;
pub mod quotas;
pub mod series_index;
pub mod shards;
pub mod shared_disks;
pub mod splits;
pub mod subvolumes;
pub mod trimming;
