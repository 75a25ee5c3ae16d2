//! RocksDB, twice: under an OSD's store ([`RocksKv`], without a write-ahead log of its own because
//! the store's journal is one) and under a monitor ([`MonStore`], every write synced).

mod busy_time;
mod cipher;
mod compaction;
mod completeness;
mod fetcher;
mod flusher;
mod handle;
mod mon_store;
mod options;
mod rocks;
mod row_cache;
mod spill;
#[cfg(test)]
mod tests;
mod wal;
mod written_logs;

pub use cipher::Cipher;
pub use flusher::{KvFlushed, KvFlushes};
pub use mon_store::{MonStore, MonWrite, Persisted};
pub use options::KvConfig;
pub use rocks::RocksKv;

/// What is linked, for `--version`.
pub const ROCKSDB_VERSION: &str = "RocksDB 11.8, lz4";
