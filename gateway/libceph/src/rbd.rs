//! `librbd`: block images.

mod absent;
mod cache;
mod create;
mod describe;
mod groups;
mod image;
mod io;
mod iterate;
mod lists;
mod locks;
mod metadata;
mod options;
mod pool;
mod progress;
mod relatives;
mod snapshots;

#[cfg(test)]
pub use absent::ABSENT;
