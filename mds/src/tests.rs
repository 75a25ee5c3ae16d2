//! The machine over a simulated object store: whatever it is asked, and whenever it dies, what was
//! answered is what a plain tree in memory says.

mod admin;
mod claims;
mod crashes;
mod evictions;
mod holding;
mod limits;
mod listings;
mod losses;
mod nfs;
mod quotas;
mod scrub;
mod snapshots;
mod stamps;
mod takeovers;
mod tree;
mod whiteouts;
mod world;
mod write_behind;
mod xattrs;
